//! The released traits, for the stores that have the contract.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use weir_protocol::{
    Described, HeadError, ListError, ListPage, ListRequest, Offset, ReadError, ReadFrom, ReadResult, StreamMetadata,
    StreamName,
};

use super::convert::apply_released;
use super::extended::ExtendedBatch;
use super::op::{Applied, Batch};
use super::{replica, storage};
use crate::backends::Backend;
use crate::backends::redb::{ChildProgress, ChildStore, RedbStorage};
use crate::contract::{
    Caches, Export, Maintenance, PendingCheckpoint, Queries, RemoteForks, Replication, Space, Storage,
};
use crate::features::forks;
use crate::features::tier::{
    self, BoundaryQuery, Candidate, CutPage, Extent, LeavingPage, LocalBoundary, LostPage, Pack, ScanPage,
};
use crate::types::damage::{Damage, RowRange, ScrubCursor, Scrubbed};
use crate::types::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
use crate::types::entry::{Entry, KeyRange};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;
use crate::types::memtable_budget::MemtableBudget;
use crate::types::moment::Moment;
use crate::types::reference::{Fetched, Inherited, Reference, ReferenceCursor, ReferencePage, RemoteRange};
use crate::types::slots::SlotSet;
use crate::types::split::{Ownership, Size};
use crate::types::tier::Blocks;
use crate::types::usage::{Usage, UsageQuery};
use crate::types::version::RulesVersion;

impl<B: Backend> storage::Storage for B {
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError> {
        self.apply_extended(batch.into())
    }

    fn apply_extended(&self, batch: ExtendedBatch) -> Result<Applied, StorageError> {
        apply_released(self, batch)
    }

    fn read_described(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Result<Described<ReadResult>, ReadError> {
        self.read_limited(name, from, max_bytes, now, &Blocks::default())
    }

    fn head_described(&self, name: &StreamName, now: Moment) -> Result<Described<StreamMetadata>, HeadError> {
        Storage::head(self, name, now)
    }

    fn read_limited(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadError> {
        Ok(Queries::read_tiered(self, name, from, max_bytes, now, blocks)?)
    }

    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, ListError> {
        Storage::list_streams(self, request, now)
    }

    fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64, now: Moment) -> Result<ReadResult, ReadError> {
        Ok(self.read_described(name, from, max_bytes, now)?.value)
    }

    fn head(&self, name: &StreamName, now: Moment) -> Result<StreamMetadata, HeadError> {
        Ok(Storage::head(self, name, now)?.value)
    }

    fn usage(&self, query: &UsageQuery, now: Moment) -> Result<Usage, StorageError> {
        Queries::usage(self, query, now)
    }

    fn fork_names(&self, source: &StreamName, request: &ListRequest) -> Result<Vec<StreamName>, StorageError> {
        Queries::fork_names(self, source, request)
    }

    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError> {
        Queries::has_due(self, cutoff)
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        Queries::entries(self, from, until, limit)
    }

    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError> {
        Queries::entries_of(self, first, second, limit)
    }

    fn applied(&self) -> Result<Option<Bytes>, StorageError> {
        Queries::applied(self)
    }

    fn rules(&self) -> Result<RulesVersion, StorageError> {
        Queries::rules(self)
    }

    fn checkpoint(&self) -> Result<(), StorageError> {
        Maintenance::checkpoint(self)
    }

    fn maintain(&self) -> Result<bool, StorageError> {
        Maintenance::maintain(self)
    }

    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        Maintenance::erase(self, erasure)
    }

    fn scrub(&self, cursor: &mut ScrubCursor, max_bytes: u64) -> Result<Scrubbed, StorageError> {
        Maintenance::scrub(self, cursor, max_bytes)
    }

    fn damage(&self) -> Option<Damage> {
        Maintenance::damage(self)
    }

    fn may_block(&self) -> bool {
        Maintenance::may_block(self)
    }

    fn replica(&self) -> Option<&dyn replica::ReplicaStore> {
        let store: &dyn Any = self;
        Some(store.downcast_ref::<RedbStorage>()?)
    }
}

impl replica::ReplicaStore for RedbStorage {
    fn export(&self) -> Result<Box<dyn Export>, StorageError> {
        Replication::export(self)
    }

    fn copy_bytes(&self) -> Result<u64, StorageError> {
        Replication::copy_bytes(self)
    }

    fn size_of(&self, slots: &SlotSet) -> Result<Size, StorageError> {
        Replication::size_of(self, slots)
    }

    fn export_rows(&self, range: &RowRange) -> Result<Option<Bytes>, StorageError> {
        Replication::export_rows(self, range)
    }

    fn patch_rows(&self, range: &RowRange, rows: Bytes) -> Result<(), StorageError> {
        Replication::patch_rows(self, range, rows)
    }

    fn rewrite(&self) -> Result<bool, StorageError> {
        Replication::rewrite(self)
    }

    fn is_in_place(&self) -> bool {
        Replication::is_in_place(self)
    }

    fn inherited(&self, name: &StreamName, now: Moment) -> Result<Described<Inherited>, ReadError> {
        Ok(RemoteForks::inherited(self, name, now)?)
    }

    fn fetch(&self, range: &RemoteRange, from: Offset, max_bytes: u64, blocks: &Blocks) -> Result<Fetched, ReadError> {
        Ok(RemoteForks::fetch(self, range, from, max_bytes, blocks)?)
    }

    fn outbox(&self, limit: usize) -> Result<Vec<Reference>, StorageError> {
        RemoteForks::outbox(self, limit)
    }

    fn references(&self, after: Option<&ReferenceCursor>, limit: usize) -> Result<ReferencePage, StorageError> {
        RemoteForks::references(self, after, limit)
    }

    fn try_read(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Option<Result<Described<ReadResult>, ReadError>> {
        Some(Caches::try_read(self, name, from, max_bytes, now)?.map_err(Into::into))
    }

    fn try_head(&self, name: &StreamName, now: Moment) -> Option<Result<Described<StreamMetadata>, HeadError>> {
        Some(Caches::try_head(self, name, now)?.map_err(Into::into))
    }

    fn cache_bytes(&self) -> usize {
        Caches::cache_bytes(self)
    }

    fn limit_cache(&self, bytes: usize) {
        Caches::limit_cache(self, bytes)
    }

    fn share_budget(&self, budget: Arc<MemtableBudget>) {
        Caches::share_budget(self, budget)
    }

    fn memtable_bytes(&self) -> u64 {
        Caches::memtable_bytes(self)
    }

    fn flush(&self) -> Result<bool, StorageError> {
        Caches::flush(self)
    }

    fn has_room(&self, payload_bytes: u64) -> Result<bool, StorageError> {
        Space::has_room(self, payload_bytes)
    }

    fn reusable_bytes(&self) -> u64 {
        Space::reusable_bytes(self)
    }

    fn reclaim(&self, now: Instant, pressure: DiskPressure) -> Result<Reclaimed, StorageError> {
        Space::reclaim(self, now, pressure)
    }

    fn disk_usage(&self) -> Option<DiskUsage> {
        Space::disk_usage(self)
    }

    fn shrink(&self) -> Result<bool, StorageError> {
        Space::shrink(self)
    }

    fn read_tiered(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadError> {
        Ok(Queries::read_tiered(self, name, from, max_bytes, now, blocks)?)
    }

    fn ownership(&self) -> Arc<Ownership> {
        Queries::ownership(self)
    }

    fn scan_tier(&self, after: Option<&StreamName>, age: Duration, now: Moment) -> Result<ScanPage, StorageError> {
        tier::scan_tier(self, after, age, now)
    }

    fn scan_leaving(&self, after: Option<&StreamName>) -> Result<LeavingPage, StorageError> {
        tier::scan_leaving(self, after)
    }

    fn local_boundary(&self, query: &BoundaryQuery) -> Result<LocalBoundary, StorageError> {
        self.view(|view| tier::local_boundary(view, query))
    }

    fn scan_cuts(&self, after: Option<&StreamName>, among: Option<&[Extent]>) -> Result<CutPage, StorageError> {
        self.view(|view| tier::scan_cuts(view, after, among))
    }

    fn scan_lost(&self, after: Option<&StreamName>) -> Result<LostPage, StorageError> {
        self.view(|view| tier::scan_lost(view, after))
    }

    fn pack(&self, pack: &mut Pack, stream: &mut Candidate) -> Result<(), StorageError> {
        self.view(|view| tier::pack(view, pack, stream))
    }

    fn scan_inheritances(
        &self,
        after: Option<&StreamName>,
    ) -> Result<crate::types::reference::InheritancePage, StorageError> {
        self.view(|view| forks::scan_inheritances(view, after))
    }

    fn fork_depth(&self, name: &StreamName) -> Result<Option<u32>, StorageError> {
        self.view(|view| forks::fork_depth(view, name))
    }

    fn build_child(&self, child: &mut ChildStore) -> Result<ChildProgress, StorageError> {
        child.advance(self)
    }

    fn begin_checkpoint(&self, applied: Bytes) -> Result<PendingCheckpoint, StorageError> {
        let pending = self.try_checkpoint(applied)?;
        let deferred_writes = self.deferred_writes();
        Ok(Box::new(move || match pending() {
            Err(StorageError::Full) => deferred_writes(),
            result => result,
        }))
    }
}

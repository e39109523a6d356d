//! Implements [`Replication`].

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use weir_protocol::{Described, HeadError, Offset, ReadError, ReadFrom, ReadResult, StreamMetadata, StreamName};

use super::commit::End;
use super::export::RedbExport;
use super::store::Extent;
use super::{RedbStorage, patch, shrink};
use crate::backends::Backend as _;
use crate::contract::{Caches, Export, PendingCheckpoint, RemoteForks, Replication, SplitViewer, StoreSpace, Viewer};
use crate::features::split::{Size, SlotSet};
use crate::features::tier::read::WithBlocks;
use crate::features::tier::{Blocks, BoundaryQuery, LocalBoundary, local_boundary};
use crate::rules::{self, ShortRead};
use crate::types::command::{Batch, Command};
use crate::types::damage::RowRange;
use crate::types::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
use crate::types::error::StorageError;
use crate::types::memtable_budget::MemtableBudget;
use crate::types::moment::Moment;
use crate::types::ranges;
use crate::types::reference::{Fetched, Inherited, Reference, ReferenceCursor, ReferencePage, RemoteRange};
use crate::types::tracker::ChangeTracker;
use crate::types::view::{Lookup as _, Mutations, View as _};

/// About how much a stream takes besides its name and payload.
const RECORD_BYTES: u64 = 128;

impl Replication for RedbStorage {
    fn show(&self, viewer: Viewer<'_>) -> Result<(), StorageError> {
        self.view(viewer)
    }

    fn show_between_batches(&self, viewer: SplitViewer<'_>) -> Result<(), StorageError> {
        self.store.open().control.read(|| {
            let (view, ownership) = self.store.owned_snapshot()?;
            viewer(&view, &ownership)
        })
    }

    fn track_changes(&self, tracker: &Arc<ChangeTracker>) -> Result<bool, StorageError> {
        self.store.track_changes(tracker)
    }

    fn rehearse(&self, at: Moment, command: Command) -> Result<(), StorageError> {
        let version = self.committed_rules()?;
        let batch = Batch {
            commands: vec![(at, command)],
            ..Batch::default()
        };
        self.store.open().control.read(|| {
            let (view, ownership) = self.store.owned_snapshot()?;
            rules::run(&view, version, &ownership, batch).map(drop)
        })
    }

    fn export(&self) -> Result<Box<dyn Export>, StorageError> {
        let export = self.store.write(|_| {
            self.store.check_room()?;
            self.store.flush()?;
            // Only a failed write makes the store refuse further ones.
            Ok(RedbExport::begin(&self.store.open()))
        })??;
        Ok(Box::new(export))
    }

    fn copy_bytes(&self) -> Result<u64, StorageError> {
        Ok(self.size_of(&SlotSet::default().complement())?.file_bytes)
    }

    fn size_of(&self, slots: &SlotSet) -> Result<Size, StorageError> {
        let mut payload_bytes = 0;
        let mut other_bytes = 0;
        self.with_view(|view| {
            view.streams("", None, &mut |name, record| {
                if slots.contains(weir_protocol::slot::of_name(name.as_str())) {
                    payload_bytes += ranges::size(&record.local());
                    other_bytes += RECORD_BYTES + name.as_str().len() as u64;
                }
                ControlFlow::Continue(())
            })
        })?;
        // The records do not say how well their payload is compressed, but no part takes more than the whole store.
        let store_bytes = self.store.open().control.disk_bytes()? + self.store.memtable_bytes();
        let plain_bytes = payload_bytes + other_bytes;
        Ok(Size {
            payload_bytes,
            plain_bytes,
            file_bytes: shrink::copy_bytes(plain_bytes.min(store_bytes)),
        })
    }

    fn export_rows(&self, range: &RowRange) -> Result<Option<Bytes>, StorageError> {
        self.with_view(|view| patch::export_rows(view, range))
    }

    fn patch_rows(&self, range: &RowRange, rows: Bytes) -> Result<(), StorageError> {
        self.store.patch_rows(range, rows)
    }

    fn rewrite(&self) -> Result<bool, StorageError> {
        self.housekeeping(|| self.store.rewrite(&self.options, &self.files))
    }

    fn is_in_place(&self) -> bool {
        self.store.open().control.is_at(&self.options.path)
    }
}

impl RemoteForks for RedbStorage {
    fn inherited(&self, name: &StreamName, now: Moment) -> Result<Described<Inherited>, ReadError> {
        self.serve(Some(name), |view| rules::inherited(view, name, now))
    }

    fn fetch(&self, range: &RemoteRange, from: Offset, max_bytes: u64, blocks: &Blocks) -> Result<Fetched, ReadError> {
        self.serve(Some(&range.source), |view| {
            blocks.separate_loss(rules::fetch(&WithBlocks { view, blocks }, range, from, max_bytes))
        })?
    }

    fn outbox(&self, limit: usize) -> Result<Vec<Reference>, StorageError> {
        self.with_view(|view| view.outbox(limit))
    }

    fn references(&self, after: Option<&ReferenceCursor>, limit: usize) -> Result<ReferencePage, StorageError> {
        if self.store.snapshot()?.has_fork_changes() {
            self.store.write(|_| self.store.flush())?;
        }
        self.with_view(|view| view.lower.lower.references(after, limit))
    }
}

impl Caches for RedbStorage {
    fn try_read(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Option<Result<Described<ReadResult>, ReadError>> {
        self.try_serve(name, |view| rules::read(view, name, from, max_bytes, now))
    }

    fn try_fetch(&self, range: &RemoteRange, from: Offset, max_bytes: u64) -> Option<Result<Fetched, ReadError>> {
        self.try_serve(&range.source, |view| rules::fetch(view, range, from, max_bytes))
    }

    fn try_local_boundary(&self, query: &BoundaryQuery) -> Option<LocalBoundary> {
        if query.bytes() > rules::SHORT_READ_BYTES {
            return None;
        }
        self.store
            .try_read(|view| local_boundary(&ShortRead::new(view), query).ok())
    }

    fn try_head(&self, name: &StreamName, now: Moment) -> Option<Result<Described<StreamMetadata>, HeadError>> {
        self.try_serve(name, |view| rules::head(view, name, now))
    }

    fn cache_bytes(&self) -> usize {
        self.store.open().control.cache_bytes.load(Ordering::Relaxed)
    }

    fn limit_cache(&self, bytes: usize) {
        self.store.cache_limit.fetch_min(bytes, Ordering::Relaxed);
    }

    fn share_budget(&self, budget: Arc<MemtableBudget>) {
        self.store.share_budget(budget);
    }

    fn memtable_bytes(&self) -> u64 {
        self.store.memtable_bytes()
    }

    fn is_in_memtable(&self, name: &str) -> bool {
        self.store.is_in_memtable(name)
    }

    fn prefetch(&self, name: &StreamName, producer: Option<&str>) -> Result<(), StorageError> {
        self.with_view(|view| match (view.stream(name)?, producer) {
            (Some(record), Some(producer)) => view.producer(record.id, producer).map(drop),
            _ => Ok(()),
        })
    }

    fn bulk_bytes(&self) -> u64 {
        self.store.bulk_bytes()
    }

    fn changed_streams(&self) -> u64 {
        self.store.changed_streams()
    }

    fn flush(&self) -> Result<bool, StorageError> {
        self.store.flush_in_background(Extent::All)
    }

    fn flush_partly(&self) -> Result<bool, StorageError> {
        self.store.flush_in_background(Extent::EarlyRows)
    }

    fn try_checkpoint(&self, applied: Bytes) -> Result<PendingCheckpoint, StorageError> {
        self.store.write(|writer| {
            let mutations = Mutations {
                applied: Some(applied),
                ..Mutations::default()
            };
            self.store.check_room()?;
            self.store.insert(writer, mutations)?;
            self.store.freeze(End::Checkpoint)
        })?;
        let store = Arc::clone(&self.store);
        Ok(Box::new(move || {
            store.latch(|| store.write_immutable())?;
            store.write_deferred()
        }))
    }
}

impl StoreSpace for RedbStorage {
    fn has_room(&self, payload_bytes: u64) -> Result<bool, StorageError> {
        self.store.has_room(payload_bytes)
    }

    fn lacks_space(&self) -> bool {
        self.store.open().control.has_deferred()
    }

    fn reusable_bytes(&self) -> u64 {
        self.store.reusable_bytes()
    }

    fn reclaim(&self, now: Instant, pressure: DiskPressure) -> Result<Reclaimed, StorageError> {
        self.housekeeping(|| self.store.reclaim(now, pressure))
    }

    fn disk_usage(&self) -> Option<DiskUsage> {
        self.store.open().control.usage()
    }

    fn shrink(&self) -> Result<bool, StorageError> {
        self.housekeeping(|| self.store.shrink(&self.options, &self.files))
    }
}

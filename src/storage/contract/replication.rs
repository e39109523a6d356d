//! What a store needs to be one of several replicas.
//!
//! Unless noted, methods may block, and reads and writes go on meanwhile.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use weir_protocol::{Described, HeadError, Offset, ReadError, ReadFrom, ReadResult, StreamMetadata, StreamName};

use super::{Export, Storage};
use crate::types::command::Command;
use crate::types::damage::RowRange;
use crate::types::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
use crate::types::error::StorageError;
use crate::types::memtable_budget::MemtableBudget;
use crate::types::moment::Moment;
use crate::types::reference::{Fetched, Inherited, Reference, ReferenceCursor, ReferencePage, RemoteRange};
use crate::types::slots::SlotSet;
use crate::types::split::{Ownership, Size};
use crate::types::tier::{Blocks, BoundaryQuery, LocalBoundary};
use crate::types::tracker::ChangeTracker;
use crate::types::view::View;

/// Reads a view.
pub type Viewer<'a> = &'a mut dyn FnMut(&dyn View) -> Result<(), StorageError>;

/// Reads a view, and knows which slots that has.
pub type SplitViewer<'a> = &'a mut dyn FnMut(&dyn View, &Ownership) -> Result<(), StorageError>;

/// The second step of a checkpoint. It blocks, and may run on any thread.
pub type PendingCheckpoint = Box<dyn FnOnce() -> Result<(), StorageError> + Send>;

/// Copies a store, or parts of it, and repairs it from such copies.
pub trait Replication: Storage + RemoteForks + Caches + StoreSpace {
    /// Shows everything that was applied, for the features' scans. Waits for no batch, so it may show a part of one.
    fn show(&self, viewer: Viewer<'_>) -> Result<(), StorageError>;

    /// Waits for a batch in progress, and shows the store with exactly the slots that it has then. A split needs that.
    fn show_between_batches(&self, viewer: SplitViewer<'_>) -> Result<(), StorageError>;

    /// Records the changes of all later batches in `tracker`, until that is dropped. Returns whether this store did so before.
    fn track_changes(&self, tracker: &Arc<ChangeTracker>) -> Result<bool, StorageError>;

    /// Runs a command, and discards its changes. Damage that it meets is recorded, but does not fail the store, as it would in a batch.
    fn rehearse(&self, at: Moment, command: Command) -> Result<(), StorageError>;

    /// A view of the whole store that can be read in chunks.
    fn export(&self) -> Result<Box<dyn Export>, StorageError>;

    /// About how many bytes a copy of the store would have. Reads all records.
    fn copy_bytes(&self) -> Result<u64, StorageError>;

    /// The size of the streams in these slots. Reads all records.
    fn size_of(&self, slots: &SlotSet) -> Result<Size, StorageError>;

    /// Payload for [`Self::patch_rows`] of another replica; `None` unless this store has all of it.
    fn export_rows(&self, range: &RowRange) -> Result<Option<Bytes>, StorageError>;

    /// Replaces payload that a scrub has reported as lost. [`Replication::rewrite`] completes the repair.
    fn patch_rows(&self, range: &RowRange, rows: Bytes) -> Result<(), StorageError>;

    /// Copies the store into a new file, without free space or damage in data that is no longer needed. Writes to the file
    /// wait meanwhile. Returns whether it succeeded.
    fn rewrite(&self) -> Result<bool, StorageError>;

    /// Whether the store's path still leads to the open file. If not, a scrub's first step reports damage, and
    /// [`Replication::rewrite`] repairs it. May also be false while a copy takes the file's place.
    fn is_in_place(&self) -> bool;
}

impl dyn Replication + '_ {
    /// [`Replication::show`] with a result.
    pub fn scan<T: Default>(
        &self,
        mut scan: impl FnMut(&dyn View) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut result = T::default();
        self.show(&mut |view| scan(view).map(|value| result = value))?;
        Ok(result)
    }
}

/// Forks between groups.
pub trait RemoteForks {
    /// Describes a stream whose read failed with [`ReadError::Elsewhere`]: it begins in a part that it inherited from
    /// another group. Fails for a stream without such a part.
    fn inherited(&self, name: &StreamName, now: Moment) -> Result<Described<Inherited>, ReadError>;

    /// Reads what a fork in another group inherited from this store, from `from` up to [`RemoteRange::until`]. Works like
    /// [`Queries::read_tiered`](super::Queries::read_tiered), but also on tombstones.
    fn fetch(&self, range: &RemoteRange, from: Offset, max_bytes: u64, blocks: &Blocks) -> Result<Fetched, ReadError>;

    /// Up to `limit` pending releases, which other groups must receive.
    fn outbox(&self, limit: usize) -> Result<Vec<Reference>, StorageError>;

    /// References to streams of this store from forks in other groups, after `after`. Examines about `limit` entries.
    fn references(&self, after: Option<&ReferenceCursor>, limit: usize) -> Result<ReferencePage, StorageError>;
}

/// The memory in front of the file: cached pages, and the memtables with changes that the file lacks.
pub trait Caches {
    /// As [`Storage::read`]. Returns `None` unless the read is short and needs only memory.
    fn try_read(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Option<Result<Described<ReadResult>, ReadError>>;

    /// As [`RemoteForks::fetch`], with the limits of [`Self::try_read`].
    fn try_fetch(&self, range: &RemoteRange, from: Offset, max_bytes: u64) -> Option<Result<Fetched, ReadError>>;

    /// As [`crate::features::tier::local_boundary`], with the limits of [`Self::try_read`].
    fn try_local_boundary(&self, query: &BoundaryQuery) -> Option<LocalBoundary>;

    /// As [`Storage::head`]. Returns `None` unless it needs only memory.
    fn try_head(&self, name: &StreamName, now: Moment) -> Option<Result<Described<StreamMetadata>, HeadError>>;

    /// The size of the open file's page cache.
    fn cache_bytes(&self) -> usize;

    /// Gives a smaller cache to the files that replace the open one. redb cannot resize a cache that is in use.
    fn limit_cache(&self, bytes: usize);

    /// Counts this store's memtables against `budget` from now on.
    fn share_budget(&self, budget: Arc<MemtableBudget>);

    /// About how much memory the changes take that a checkpoint would write.
    fn memtable_bytes(&self) -> u64;

    /// How much of that belongs to streams which have received hundreds of kilobytes each. Looks at all rows in memory.
    fn bulk_bytes(&self) -> u64;

    /// Whether a memtable has this stream's record, so that a command finds it without the disk.
    fn is_in_memtable(&self, name: &str) -> bool;

    /// Brings the pages into the cache that a command for this stream, and by this producer, would read first.
    fn prefetch(&self, name: &StreamName, producer: Option<&str>) -> Result<(), StorageError>;

    /// About how many streams have changed since the last checkpoint. Each costs the next one a page, and a replay a read.
    fn changed_streams(&self) -> u64;

    /// Frees the memtable by writing it to the file, without making it durable. Returns `false` if the file is busy or the
    /// disk has no room.
    fn flush(&self) -> Result<bool, StorageError>;

    /// As [`Self::flush`], but may keep the changes that would cost the most disk operations for their memory.
    fn flush_partly(&self) -> Result<bool, StorageError>;

    /// A checkpoint in two steps, so that reads and batches need not wait for the disk. This step freezes what was applied
    /// so far, with this position of the log. The returned closure makes exactly that durable. Without disk space it fails
    /// with [`StorageError::Full`], and the checkpoint may still become durable later.
    fn try_checkpoint(&self, applied: Bytes) -> Result<PendingCheckpoint, StorageError>;
}

/// The store's disk space.
pub trait StoreSpace {
    /// Whether the store can take batches with this many payload bytes in total: on disk with some reserve, or in memory
    /// until the disk has space. A caller that must not lose a batch checks this first, and waits.
    fn has_room(&self, payload_bytes: u64) -> Result<bool, StorageError>;

    /// Whether the disk has refused writes, for lack of space or quota. They wait in memory, and checkpoints and
    /// [`Maintenance::maintain`](super::Maintenance::maintain) try them again. Never blocks.
    fn lacks_space(&self) -> bool;

    /// A low estimate of the payload that the store can take without more disk space.
    fn reusable_bytes(&self) -> u64;

    /// Does a bounded step of returning free pages to the file system. The owner calls this every few seconds, after
    /// [`Maintenance::maintain`](super::Maintenance::maintain).
    fn reclaim(&self, now: Instant, pressure: DiskPressure) -> Result<Reclaimed, StorageError>;

    /// The disk space as [`Self::reclaim`] last measured it. Never blocks.
    fn disk_usage(&self) -> Option<DiskUsage>;

    /// Calls [`Replication::rewrite`] if that frees enough space and the copy fits. Returns whether it did.
    fn shrink(&self) -> Result<bool, StorageError>;
}

//! The trait that every backend implements.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use weir_protocol::producer::ProducerState;
use weir_protocol::{
    Append, AppendError, Appended, ContentType, Create, CreateError, Created, DeleteError, Fault, HeadError,
    Incarnation, ListError, ListPage, ListRequest, Offset, ReadError, ReadFrom, ReadResult, StreamMetadata, StreamName,
    Timestamp, Windowed,
};

use crate::command::{Applied, Batch, Command, Op, Outcome};
use crate::damage::{Damage, Phase, RowRange, ScrubCursor, Scrubbed};
use crate::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
use crate::entry::{Entry, KeyRange};
use crate::erasure::Erasure;
use crate::error::StorageError;
use crate::extended::ExtendedBatch;
use crate::memtable_budget::MemtableBudget;
use crate::moment::Moment;
use crate::reference::{Fetched, ForkOf, Reference, ReferenceCursor, ReferencePage, RemoteRange};
use crate::retention::{Usage, UsageQuery};
use crate::tier::{Blocks, BoundaryQuery, Candidate, CutPage, LocalBoundary, LostPage, Object, Pack, ScanPage};
use crate::version::RulesVersion;

/// Persistent streams.
///
/// All methods are synchronous and may block on the disk. Threads can share a store: it applies one batch at a time. Reads
/// run concurrently and see the store before or after a batch, never in between.
///
/// Every backend guarantees:
/// - A stream's offsets only grow, and the bytes before an offset never change.
/// - Commands and batches are atomic.
/// - A producer's repeated append stores nothing and returns the outcome of the first one.
/// - A read is a coherent snapshot, and reports correctly whether it reached the tail.
/// - From its deadline on, an expired stream behaves as if it did not exist.
/// - A deleted stream with forks is kept as a tombstone until its last fork is removed.
///
/// Time is always an argument, never taken from a clock.
pub trait Storage: Send + Sync + 'static {
    /// Applies a batch in one transaction. The caller must not report any outcome before this returns.
    ///
    /// # Errors
    /// [`StorageError`]; then nothing of the batch was applied.
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError>;

    /// As [`Storage::apply`], for operations of any version.
    ///
    /// # Errors
    /// [`StorageError`]; then nothing of the batch was applied.
    fn apply_extended(&self, batch: ExtendedBatch) -> Result<Applied, StorageError> {
        let unknown = || StorageError::Io("this backend has only the operations of versions 1 to 5".to_owned());
        self.apply(batch.into_basic().ok_or_else(unknown)?)
    }

    /// Whether [`Storage::apply`] of a small batch that need not be durable might block now, on the disk or on a lock,
    /// beyond reading the few pages that it needs. Cheap, and only a hint: it may change a moment later.
    fn may_block(&self) -> bool {
        false
    }

    /// Reads whole messages from `from` on, together at most `max_bytes` stored bytes, but at least one message if there is
    /// one. Does not renew a TTL; [`Op::Touch`] does.
    ///
    /// # Errors
    /// [`ReadError`]; [`ReadError::Elsewhere`] where the read begins in the part that a fork inherited from another group.
    /// [`Storage::inherited`] names the stream that has it. [`crate::tier::TIERED`] where it needs [`Storage::read_tiered`].
    fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64, now: Moment) -> Result<ReadResult, ReadError>;

    /// Like [`Storage::read_windowed`], for a thread that must not block. Returns `None` unless the read is short and
    /// needs only memory.
    fn try_read(
        &self,
        _name: &StreamName,
        _from: ReadFrom,
        _max_bytes: u64,
        _now: Moment,
    ) -> Option<Result<Windowed<ReadResult>, ReadError>> {
        None
    }

    /// Like [`Storage::head_windowed`], for a thread that must not block. Returns `None` unless it needs only memory.
    fn try_head(&self, _name: &StreamName, _now: Moment) -> Option<Result<Windowed<StreamMetadata>, HeadError>> {
        None
    }

    /// Describes a stream whose inherited beginning is stored in another group.
    ///
    /// # Errors
    /// [`ReadError`]; a fault when the stream has no such beginning.
    fn inherited(&self, _name: &StreamName, _now: Moment) -> Result<Inherited, ReadError> {
        Err(NO_GROUPS.into())
    }

    /// Reads, for a fork in another group, what it inherited from a stream of this store: whole messages as in
    /// [`Storage::read`], from `from` up to [`RemoteRange::until`]. Tombstones are readable as well.
    ///
    /// # Errors
    /// [`ReadError`].
    fn fetch(&self, _place: &RemoteRange, _from: Offset, _max_bytes: u64) -> Result<Fetched, ReadError> {
        Err(NO_GROUPS.into())
    }

    /// As [`Storage::read_windowed`], with blocks from the cold tier.
    ///
    /// # Errors
    /// [`ReadError`]; [`crate::tier::TIERED`] if it needs more blocks, which [`Blocks::take_missing`] names.
    fn read_tiered(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        _blocks: &Blocks,
    ) -> Result<Windowed<ReadResult>, ReadError> {
        self.read_windowed(name, from, max_bytes, now)
    }

    /// As [`Storage::fetch`], with blocks from the cold tier.
    ///
    /// # Errors
    /// As [`Storage::read_tiered`].
    fn fetch_tiered(
        &self,
        place: &RemoteRange,
        from: Offset,
        max_bytes: u64,
        _blocks: &Blocks,
    ) -> Result<Fetched, ReadError> {
        self.fetch(place, from, max_bytes)
    }

    /// Finds a message boundary without the cold tier's blocks. A backend without a tier need not find any.
    ///
    /// # Errors
    /// [`StorageError`].
    fn local_boundary(&self, _query: &BoundaryQuery) -> Result<LocalBoundary, StorageError> {
        Ok(LocalBoundary::default())
    }

    /// One page of the streams after `after` that are tiered, or have rows of at least this `age`.
    ///
    /// # Errors
    /// [`StorageError`].
    fn scan_tier(&self, _after: Option<&StreamName>, _age: Duration, _now: Moment) -> Result<ScanPage, StorageError> {
        Ok(ScanPage::default())
    }

    /// One page of the streams after `after` whose tiered payload is partly lost.
    ///
    /// # Errors
    /// [`StorageError`].
    fn scan_lost(&self, _after: Option<&StreamName>) -> Result<LostPage, StorageError> {
        Ok(LostPage::default())
    }

    /// A page of the streams after `after`, as the extents of which a trim has freed only a part.
    ///
    /// # Errors
    /// [`StorageError`].
    fn scan_cuts(&self, _after: Option<&StreamName>) -> Result<CutPage, StorageError> {
        Ok(CutPage::default())
    }

    /// Adds a stream's due rows to an object until that is full, and sets [`Candidate::due_bytes`] to the rest.
    ///
    /// # Errors
    /// [`StorageError`]. The object stays valid.
    fn pack(&self, _pack: &mut Pack, _stream: &mut Candidate) -> Result<(), StorageError> {
        Err(StorageError::Io("this backend has no cold tier".to_owned()))
    }

    /// Up to `limit` pending releases, which other groups must receive.
    ///
    /// # Errors
    /// [`StorageError`].
    fn outbox(&self, _limit: usize) -> Result<Vec<Reference>, StorageError> {
        Ok(Vec::new())
    }

    /// References to streams of this store from forks in other groups, after `after`. Examines about `limit` entries.
    ///
    /// # Errors
    /// [`StorageError`].
    fn references(&self, _after: Option<&ReferenceCursor>, _limit: usize) -> Result<ReferencePage, StorageError> {
        Ok(ReferencePage::default())
    }

    /// Up to `limit` entries of subscriptions from a key on, up to another one, in order: see [`crate::subscriptions`].
    ///
    /// # Errors
    /// [`StorageError`].
    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// All entries of the range `first`, then those of `second` until there are `limit` in all. Nothing moves from one range to
    /// the other while they are read.
    ///
    /// # Errors
    /// [`StorageError`].
    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// Describes a stream.
    ///
    /// # Errors
    /// [`HeadError`].
    fn head(&self, name: &StreamName, now: Moment) -> Result<StreamMetadata, HeadError>;

    /// As [`Storage::read`], with the stream's window.
    ///
    /// # Errors
    /// [`ReadError`].
    fn read_windowed(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Result<Windowed<ReadResult>, ReadError> {
        self.read(name, from, max_bytes, now).map(Windowed::whole)
    }

    /// As [`Storage::inherited`], with the stream's window.
    ///
    /// # Errors
    /// [`ReadError`].
    fn inherited_windowed(&self, name: &StreamName, now: Moment) -> Result<Windowed<Inherited>, ReadError> {
        self.inherited(name, now).map(Windowed::whole)
    }

    /// As [`Storage::head`], with the stream's window.
    ///
    /// # Errors
    /// [`HeadError`].
    fn head_windowed(&self, name: &StreamName, now: Moment) -> Result<Windowed<StreamMetadata>, HeadError> {
        self.head(name, now).map(Windowed::whole)
    }

    /// Adds up one page of the streams below a prefix.
    ///
    /// # Errors
    /// [`StorageError`].
    fn usage(&self, _query: &UsageQuery, _now: Moment) -> Result<Usage, StorageError> {
        Err(StorageError::Io("this backend does not report usage".to_owned()))
    }

    /// One page of the streams that exist at `now`, ordered by name.
    ///
    /// # Errors
    /// [`ListError`].
    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, ListError>;

    /// The names of the forks that `source` is kept for, in order, as far as `request` selects them. Some may no longer
    /// exist. Reads the key of every fork of `source`.
    ///
    /// # Errors
    /// [`StorageError`].
    fn fork_names(&self, _source: &StreamName, _request: &ListRequest) -> Result<Vec<StreamName>, StorageError> {
        Err(StorageError::Io("this backend does not list forks".to_owned()))
    }

    /// The last value of [`Batch::applied`]; `None` in a new store.
    ///
    /// # Errors
    /// [`StorageError`].
    fn applied(&self) -> Result<Option<Bytes>, StorageError>;

    /// The version of the rules that applies to the next command.
    ///
    /// # Errors
    /// [`StorageError`].
    fn rules(&self) -> Result<RulesVersion, StorageError>;

    /// Whether the store can take batches with this many payload bytes in total: on disk with some reserve, or in memory
    /// until the disk has space. A caller that must not lose a batch checks this first, and waits.
    ///
    /// # Errors
    /// [`StorageError`].
    fn has_room(&self, _payload_bytes: u64) -> Result<bool, StorageError> {
        Ok(true)
    }

    /// A low estimate of the payload that the store can take without more disk space.
    fn reusable_bytes(&self) -> u64 {
        0
    }

    /// Makes everything durable that was applied before the call. Dropping a store does not.
    ///
    /// # Errors
    /// [`StorageError`].
    fn checkpoint(&self) -> Result<(), StorageError>;

    /// A checkpoint in two steps, so that reads and batches need not wait for the disk. This step freezes what was applied
    /// so far, with `applied` as [`Batch::applied`]. The returned closure makes exactly that durable.
    ///
    /// # Errors
    /// [`StorageError`], of either step.
    fn begin_checkpoint(&self, applied: Bytes) -> Result<PendingCheckpoint, StorageError> {
        self.apply(Batch {
            commands: Vec::new(),
            applied: Some(applied),
            durable: true,
        })?;
        Ok(Box::new(|| Ok(())))
    }

    /// Counts this store's memtables against `budget` from now on.
    fn share_budget(&self, _budget: Arc<MemtableBudget>) {}

    /// Frees the memtable by writing it to the file, without making it durable. Batches are applied meanwhile. Returns
    /// `false` if the file is busy or the disk has no room.
    ///
    /// # Errors
    /// [`StorageError`].
    fn flush(&self) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// About how much memory the changes take that a checkpoint would write, in bytes.
    fn memtable_bytes(&self) -> u64 {
        0
    }

    /// Does a bounded amount of housekeeping: frees deleted and trimmed payload, and joins small rows. Returns whether more
    /// is left to do. Never changes what a read returns.
    ///
    /// # Errors
    /// [`StorageError`].
    fn maintain(&self) -> Result<bool, StorageError>;

    /// Does a bounded step of returning free pages to the file system, while reads and writes go on. The owner calls this
    /// every few seconds, after [`Storage::maintain`].
    ///
    /// # Errors
    /// [`StorageError`].
    fn reclaim(&self, _now: Instant, _pressure: DiskPressure) -> Result<Reclaimed, StorageError> {
        Ok(Reclaimed::Done)
    }

    /// The disk space as [`Storage::reclaim`] last measured it, if the backend does. Never blocks.
    fn disk_usage(&self) -> Option<DiskUsage> {
        None
    }

    /// Gives the disk back what deleted streams held, where that is worth it and there is room for a copy of the rest. Says
    /// whether it did. Reads go on; writes to the files wait. Never changes what anybody reads.
    ///
    /// # Errors
    /// [`StorageError`].
    fn shrink(&self) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// Does a bounded step towards files without any payload that was deleted, expired or trimmed before the first step. Reads
    /// and writes go on. The owner must go on making checkpoints, and call this until [`Erasure::result`] has one.
    ///
    /// # Errors
    /// [`StorageError`]. The erasure must then begin again.
    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        erasure.phase = crate::erasure::Phase::Done;
        Ok(())
    }

    /// About how many bytes a copy of the store would have. Reads all records.
    ///
    /// # Errors
    /// [`StorageError`].
    fn copy_bytes(&self) -> Result<u64, StorageError> {
        Ok(0)
    }

    /// The damage that an operation has met since the store was opened or rewritten.
    fn damage(&self) -> Option<Damage> {
        None
    }

    /// Verifies about `max_bytes` of the store, and advances `cursor`. Reads and writes go on.
    ///
    /// # Errors
    /// [`StorageError`]. Damage is a result, not an error.
    fn scrub(&self, cursor: &mut ScrubCursor, _max_bytes: u64) -> Result<Scrubbed, StorageError> {
        cursor.0 = Phase::Done;
        Ok(Scrubbed::default())
    }

    /// Payload for [`Storage::patch_rows`] of another replica; `None` unless this store has all of it.
    ///
    /// # Errors
    /// [`StorageError`].
    fn export_rows(&self, _range: &RowRange) -> Result<Option<Bytes>, StorageError> {
        Ok(None)
    }

    /// Replaces payload that a scrub has reported as lost. [`Storage::rewrite`] completes the repair.
    ///
    /// # Errors
    /// [`StorageError`].
    fn patch_rows(&self, _range: &RowRange, _rows: Bytes) -> Result<(), StorageError> {
        Err(StorageError::Io("this backend has no replicas".to_owned()))
    }

    /// Copies the store into new files, as [`Storage::shrink`] does. That leaves behind damage in data that is no longer
    /// needed. Returns whether it succeeded.
    ///
    /// # Errors
    /// [`StorageError`].
    fn rewrite(&self) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// Whether [`Op::Expire`] with this cutoff would find anything to do.
    ///
    /// # Errors
    /// [`StorageError`].
    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError>;

    /// A view of the whole store that can be read in chunks; `None` from a backend that has no such format.
    ///
    /// # Errors
    /// [`StorageError`].
    fn export(&self) -> Result<Option<Box<dyn Export>>, StorageError> {
        Ok(None)
    }

    /// Whether a stream exists at `now`.
    ///
    /// # Errors
    /// [`Fault`].
    fn exists(&self, name: &StreamName, now: Moment) -> Result<bool, Fault> {
        match self.head(name, now) {
            Ok(_) => Ok(true),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(false),
            Err(HeadError::Fault(fault)) => Err(fault),
        }
    }

    /// Creates one stream or fork, durably.
    ///
    /// # Errors
    /// [`CreateError`].
    fn create_stream(&self, name: &StreamName, create: Create, at: Moment) -> Result<Created, CreateError> {
        match self.apply_one(Op::Create(name.clone(), create), at) {
            Ok(Outcome::Create(result)) => result,
            other => Err(CreateError::Fault(unexpected(other))),
        }
    }

    /// Appends to one stream, closes it, or both, durably.
    ///
    /// # Errors
    /// [`AppendError`].
    fn append(&self, name: &StreamName, append: Append, at: Moment) -> Result<Appended, AppendError> {
        match self.apply_one(Op::Append(name.clone(), append), at) {
            Ok(Outcome::Append(result)) => result,
            other => Err(AppendError::Fault(unexpected(other))),
        }
    }

    /// Closes one stream, durably. Closing a closed stream changes nothing.
    ///
    /// # Errors
    /// [`AppendError`].
    fn close_stream(&self, name: &StreamName, at: Moment) -> Result<Appended, AppendError> {
        self.append(name, Append::close(), at)
    }

    /// Deletes one stream, durably.
    ///
    /// # Errors
    /// [`DeleteError`].
    fn delete(&self, name: &StreamName, at: Moment) -> Result<(), DeleteError> {
        match self.apply_one(Op::Delete(name.clone()), at) {
            Ok(Outcome::Delete(result)) => result,
            other => Err(DeleteError::Fault(unexpected(other))),
        }
    }

    /// Removes every stream whose deadline has passed at `at`, durably. Returns how many.
    ///
    /// # Errors
    /// [`StorageError`].
    fn cleanup_expired_streams(&self, at: Moment) -> Result<usize, StorageError> {
        let limit = 1000;
        let mut removed = 0;
        loop {
            let Outcome::Expire(expired) = self.apply_one(Op::Expire { cutoff: at, limit }, at)? else {
                return Ok(removed);
            };
            removed += expired.removed;
            if !expired.more {
                return Ok(removed);
            }
        }
    }

    /// Applies one command, durably.
    ///
    /// # Errors
    /// [`StorageError`].
    fn apply_one(&self, op: Op, at: Moment) -> Result<Outcome, StorageError> {
        let batch = Batch {
            commands: vec![Command { at, op }],
            applied: None,
            durable: true,
        };
        let outcome = self.apply(batch)?.outcomes.pop();
        outcome.ok_or_else(|| StorageError::Failed("a command had no outcome".to_owned()))
    }
}

/// A stream whose inherited beginning is stored in another group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inherited {
    /// The stream's incarnation.
    pub incarnation: Incarnation,
    /// Its content type.
    pub content_type: ContentType,
    /// Its tail.
    pub tail: Offset,
    /// Whether it is closed.
    pub closed: bool,
    /// For a stream with a TTL: when it expires unless it is renewed.
    pub ttl_deadline: Option<Timestamp>,
    /// Which stream has the inherited part, and where that part ends.
    pub place: RemoteRange,
}

const NO_GROUPS: Fault = Fault::Unavailable("this backend has no streams of several groups");

/// A coherent view of a whole store, read in chunks. While it exists, the store cannot reuse the space of what it shows.
pub trait Export: Send + Sync {
    /// The chunk after `cursor`, of about `max_bytes`, and the next cursor, which is `None` after the last chunk. An empty
    /// cursor begins with the first.
    ///
    /// # Errors
    /// [`StorageError`].
    fn piece(&self, cursor: &Bytes, max_bytes: usize) -> Result<(Bytes, Option<Bytes>), StorageError>;

    /// Whether so much was written since the view was taken that it keeps a large part of the store from being reused.
    fn is_stale(&self) -> bool {
        false
    }

    /// Hashes the replicated state: stores that applied the same commands in the same order have the same hash. How
    /// commands were batched, the value of [`Batch::applied`] and the progress of housekeeping do not affect it. Reads the
    /// whole store.
    ///
    /// # Errors
    /// [`StorageError`], also for damage found on the way.
    fn digest(&self) -> Result<u128, StorageError>;

    /// The producers' states of each stream that clients see.
    ///
    /// # Errors
    /// [`StorageError`], also for damage found on the way.
    fn producers(&self) -> Result<ProducerTable, StorageError>;

    /// The objects of the cold tier that the export refers to.
    ///
    /// # Errors
    /// [`StorageError`].
    fn objects(&self) -> Result<Vec<Object>, StorageError> {
        Ok(Vec::new())
    }

    /// Every fork.
    ///
    /// # Errors
    /// [`StorageError`], also for damage that is found on the way.
    fn forks(&self) -> Result<Vec<ForkOf>, StorageError>;
}

/// By stream, by producer.
pub type ProducerTable = BTreeMap<StreamName, BTreeMap<String, ProducerState>>;

/// The second step of a checkpoint. It blocks, and may run on any thread.
pub type PendingCheckpoint = Box<dyn FnOnce() -> Result<(), StorageError> + Send>;

/// A store that is being built from the chunks of an export, in order.
pub trait Import: Send {
    /// Adds the next chunk.
    ///
    /// # Errors
    /// [`StorageError`].
    fn put(&mut self, piece: Bytes) -> Result<(), StorageError>;

    /// Makes the store durable. Only then can it be opened.
    ///
    /// # Errors
    /// [`StorageError`].
    fn finish(self: Box<Self>) -> Result<(), StorageError>;
}

fn unexpected(response: Result<Outcome, StorageError>) -> Fault {
    match response {
        Ok(outcome) => Fault::Storage(format!("unexpected outcome of a command: {outcome:?}")),
        Err(error) => error.into(),
    }
}

//! The released form of the contract.

use bytes::Bytes;
use weir_protocol::{
    Append, AppendError, Appended, Create, CreateError, Created, DeleteError, Described, Fault, HeadError, ListError,
    ListPage, ListRequest, ReadError, ReadFrom, ReadResult, StreamMetadata, StreamName, Windowed,
};

use crate::compat::extended::ExtendedBatch;
use crate::compat::op::{Applied, Batch, Op, Outcome};
use crate::compat::provided;
use crate::compat::replica::ReplicaStore;
use crate::features::retention::{Usage, UsageQuery};
use crate::features::tier::Blocks;
use crate::types::damage::{Damage, ScrubCursor, Scrubbed};
use crate::types::entry::{Entry, KeyRange};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::version::RulesVersion;

/// The earlier form of [`crate::contract::Storage`], which has the guarantees. Every backend has both, so import only one.
#[deprecated = "use weir_storage::contract::Storage, or weir_storage::prelude::*"]
pub trait Storage: Send + Sync + 'static {
    // Streams.

    /// Creates a stream or a fork, or confirms that it exists with this configuration.
    fn create_stream(&self, name: &StreamName, create: Create, at: Moment) -> Result<Created, CreateError> {
        provided::created(self.apply_one(Op::Create(name.clone(), create), at))
    }

    /// Appends messages, closes the stream, or both. Checks the producer and `Stream-Seq`, if given.
    fn append(&self, name: &StreamName, append: Append, at: Moment) -> Result<Appended, AppendError> {
        provided::appended(self.apply_one(Op::Append(name.clone(), append), at))
    }

    /// Closes a stream. Closing a closed stream changes nothing.
    fn close_stream(&self, name: &StreamName, at: Moment) -> Result<Appended, AppendError> {
        self.append(name, Append::close(), at)
    }

    /// Deletes a stream.
    fn delete(&self, name: &StreamName, at: Moment) -> Result<(), DeleteError> {
        provided::deleted(self.apply_one(Op::Delete(name.clone()), at))
    }

    /// Reads whole messages: at most `max_bytes`, but at least one if there is one. Only [`Op::Touch`] renews a TTL.
    fn read(&self, name: &StreamName, from: ReadFrom, max_bytes: u64, now: Moment) -> Result<ReadResult, ReadError>;

    /// Returns a stream's metadata.
    fn head(&self, name: &StreamName, now: Moment) -> Result<StreamMetadata, HeadError>;

    /// Whether a stream exists.
    fn exists(&self, name: &StreamName, now: Moment) -> Result<bool, Fault> {
        provided::exists(self.head(name, now))
    }

    /// One page of the streams, ordered by name.
    fn list_streams(&self, request: &ListRequest, now: Moment) -> Result<ListPage, ListError>;

    /// Removes every stream whose deadline has passed. Returns how many.
    fn cleanup_expired_streams(&self, at: Moment) -> Result<usize, StorageError> {
        provided::expire_all(self, at)
    }

    // Batches. Every write above is a batch of one command.

    /// Applies a batch in one transaction, or nothing of it. Reads see the store before or after it.
    fn apply(&self, batch: Batch) -> Result<Applied, StorageError>;

    /// As [`Storage::apply`], for operations of any version.
    fn apply_extended(&self, batch: ExtendedBatch) -> Result<Applied, StorageError> {
        self.apply(batch.into_basic()?)
    }

    /// Applies one command, durably.
    fn apply_one(&self, op: Op, at: Moment) -> Result<Outcome, StorageError> {
        provided::apply_one(self, op, at)
    }

    /// A cheap hint: whether a small batch that need not be durable might now wait for the disk or a lock.
    fn may_block(&self) -> bool {
        false
    }

    /// The last value of [`Batch::applied`]; `None` in a new store.
    fn applied(&self) -> Result<Option<Bytes>, StorageError>;

    /// The version of the rules that applies to the next command.
    fn rules(&self) -> Result<RulesVersion, StorageError>;

    // Queries for Weir's extensions of the protocol.

    /// As [`Storage::read`], with the stream's window and snapshot.
    fn read_described(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
    ) -> Result<Described<ReadResult>, ReadError> {
        Ok(Windowed::whole(self.read(name, from, max_bytes, now)?).into())
    }

    /// As [`Storage::read_described`], within [`Blocks::limit_message`].
    #[doc(hidden)]
    fn read_limited(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        _blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadError> {
        self.read_described(name, from, max_bytes, now)
    }

    /// As [`Storage::head`], with the stream's window and snapshot.
    fn head_described(&self, name: &StreamName, now: Moment) -> Result<Described<StreamMetadata>, HeadError> {
        Ok(Windowed::whole(self.head(name, now)?).into())
    }

    /// Adds up one page of the streams below a prefix.
    fn usage(&self, _query: &UsageQuery, _now: Moment) -> Result<Usage, StorageError> {
        Err(StorageError::Io("this backend does not report usage".to_owned()))
    }

    /// One page of the names of a stream's forks. Some may no longer exist. Reads the keys of all its forks.
    fn fork_names(&self, _source: &StreamName, _request: &ListRequest) -> Result<Vec<StreamName>, StorageError> {
        Err(StorageError::Io("this backend does not list forks".to_owned()))
    }

    /// Up to `limit` entries with keys in `from..until`. Subscriptions, retention and the cold tier keep their state there.
    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// All entries in `first`, then those in `second` up to `limit` in all, from one snapshot.
    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError>;

    // Maintenance, which the store's owner schedules. Reads and writes go on meanwhile.

    /// Makes everything durable that was applied before the call. Dropping a store does not.
    fn checkpoint(&self) -> Result<(), StorageError>;

    /// Whether [`Op::Expire`] with this cutoff would find anything to do.
    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError>;

    /// Does a bounded step of freeing deleted and trimmed payload, and of joining small rows. Returns whether more is left.
    fn maintain(&self) -> Result<bool, StorageError>;

    /// Does a bounded step of removing from the files all payload that was dropped before the first step. Repeat it, with
    /// checkpoints in between, until there is an [`Erasure::result`]. After an error, begin a new erasure.
    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        erasure.phase = crate::types::erasure::Phase::Done;
        Ok(())
    }

    /// Verifies about `max_bytes` of the store, and advances `cursor`. Damage is a result, not an error.
    fn scrub(&self, cursor: &mut ScrubCursor, _max_bytes: u64) -> Result<Scrubbed, StorageError> {
        cursor.0 = crate::types::damage::Phase::Done;
        Ok(Scrubbed::default())
    }

    /// The damage that an operation has met since the store was opened or rewritten.
    fn damage(&self) -> Option<Damage> {
        None
    }

    /// What a replica in a cluster needs besides. Only the redb backend has it.
    fn replica(&self) -> Option<&dyn ReplicaStore> {
        None
    }

    crate::compat::deprecated::replica_forwards!();
}

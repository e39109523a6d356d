//! The reads that Weir's own features need.

use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::{Described, ListRequest, ReadError, ReadFrom, ReadResult, StreamName};

use super::Replication;
use crate::types::entry::{Entry, KeyRange};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::split::Ownership;
use crate::types::tier::Blocks;
use crate::types::usage::{Usage, UsageQuery};
use crate::types::version::RulesVersion;

/// Every backend gets these from its view.
pub trait Queries {
    /// Reads whole messages, also from these blocks of the cold tier, and renews nothing. If it needs more blocks, it fails with
    /// [`FaultReason::Tiered`](weir_protocol::reason::FaultReason::Tiered), and [`Blocks::take_missing`] names them.
    fn read_tiered(
        &self,
        name: &StreamName,
        from: ReadFrom,
        max_bytes: u64,
        now: Moment,
        blocks: &Blocks,
    ) -> Result<Described<ReadResult>, ReadError>;

    /// Adds up one page of the streams below a prefix.
    fn usage(&self, query: &UsageQuery, now: Moment) -> Result<Usage, StorageError>;

    /// One page of the names of a stream's forks. Some may no longer exist. Reads the keys of all its forks.
    fn fork_names(&self, source: &StreamName, request: &ListRequest) -> Result<Vec<StreamName>, StorageError>;

    /// Whether an expiry with this cutoff would find anything to do.
    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError>;

    /// Up to `limit` entries with keys in `from..until`. Subscriptions, retention and the cold tier keep their state there.
    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// All entries in `first`, then those in `second` up to `limit` in all, from one snapshot.
    fn entries_of(&self, first: &KeyRange, second: &KeyRange, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// The last value of [`Batch::applied`](crate::command::Batch::applied); `None` in a new store.
    fn applied(&self) -> Result<Option<Bytes>, StorageError>;

    /// The version of the rules that applies to the next command.
    fn rules(&self) -> Result<RulesVersion, StorageError>;

    /// About how much memory the streams take, if that is the only place where the store has them.
    fn streams_in_memory_bytes(&self) -> u64 {
        0
    }

    /// What a replica in a cluster needs besides. Only the redb backend has it.
    fn replica(&self) -> Option<&dyn Replication>;

    /// Which slots the store serves. It is at least as new as any view taken before. Never blocks.
    fn ownership(&self) -> Arc<Ownership>;

    /// As [`Self::replica`], for work that cannot be done without it.
    fn require_replica(&self) -> Result<&dyn Replication, StorageError> {
        let unsupported = || StorageError::Io("this backend serves one node only".to_owned());
        self.replica().ok_or_else(unsupported)
    }
}

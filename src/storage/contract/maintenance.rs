//! The work that a store's owner schedules.

use crate::types::damage::{self, Damage, ScrubCursor, Scrubbed};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;

/// Reads and writes go on meanwhile. The defaults do nothing, which suits a backend that leaves this work to a database.
pub trait Maintenance {
    /// Makes everything durable that was applied before the call. Dropping a store does not.
    fn checkpoint(&self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Does a bounded step of freeing deleted and trimmed payload, and of joining small rows. Returns whether more is left.
    fn maintain(&self) -> Result<bool, StorageError> {
        Ok(false)
    }

    /// Does a bounded step of removing from the files all payload that was dropped before the first step. Repeat it, with
    /// checkpoints in between, until there is an [`Erasure::result`]. After an error, begin a new erasure.
    ///
    /// The default fails, as only a backend knows where dropped bytes remain.
    fn erase(&self, _erasure: &mut Erasure) -> Result<(), StorageError> {
        Err(StorageError::Io("this backend cannot erase".to_owned()))
    }

    /// Verifies about `max_bytes` of the store, and advances `cursor`. Damage is a result, not an error.
    fn scrub(&self, cursor: &mut ScrubCursor, _max_bytes: u64) -> Result<Scrubbed, StorageError> {
        cursor.0 = damage::Phase::Done;
        Ok(Scrubbed::default())
    }

    /// The damage that an operation has met since the store was opened or rewritten.
    fn damage(&self) -> Option<Damage> {
        None
    }

    /// A cheap hint: whether a small batch that need not be durable might now wait for the disk or a lock.
    fn may_block(&self) -> bool {
        false
    }
}

//! The blocks that a caller has fetched for a read.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use super::{Block, Extent};

/// A read needs a block that it was not given.
pub const TIERED: Fault = FaultReason::Tiered.fault();

/// The blocks of one read, and the extents that its last attempt was missing.
#[derive(Debug, Default)]
pub struct Blocks {
    /// By stream id and start. Repacking moves a block, but never changes it.
    pub(crate) fetched: BTreeMap<(u64, u64), Arc<Block>>,
    /// The blocks that the bucket did not have intact, by the same key.
    pub(crate) unreadable: BTreeSet<(u64, u64)>,
    pub(crate) missing: RefCell<Option<Missing>>,
    pub(crate) hit_lost_extent: Cell<bool>,
    pub(crate) max_message_bytes: Option<u64>,
}

/// Where a read stopped for lack of a block.
#[derive(Debug)]
pub struct Missing {
    /// The position in the stream.
    pub at: u64,
    /// The extent that contains the position, and some that follow.
    pub extents: Vec<Extent>,
}

impl Blocks {
    /// Makes the next attempts fail with [`Fault::TooLarge`] instead of collecting more than this much of their first message.
    pub fn limit_message(&mut self, max_bytes: u64) {
        self.max_message_bytes = Some(max_bytes);
    }

    /// Adds a block for the next attempt.
    pub fn insert(&mut self, extent: &Extent, block: Arc<Block>) {
        self.fetched.insert((extent.stream_id, extent.start), block);
    }

    /// Notes that the bucket does not have a block intact. If its extent is recorded as lost, the next attempt reports damage.
    /// The record alone fails no read, as the block may be back.
    pub fn insert_unreadable(&mut self, extent: &Extent) {
        self.unreadable.insert((extent.stream_id, extent.start));
    }

    /// Moves the error of a read that hit lost extents to the inner result, as it does not mean that the store is damaged.
    pub(crate) fn separate_loss<T, E>(&self, result: Result<T, E>) -> Result<Result<T, E>, E> {
        let is_loss = self.hit_lost_extent.take();
        if is_loss { Ok(result) } else { result.map(Ok) }
    }

    /// Takes the extents that the last attempt was missing.
    pub fn take_missing(&mut self) -> Option<Missing> {
        self.missing.take()
    }
}

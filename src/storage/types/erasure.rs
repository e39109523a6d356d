//! The progress of [`Maintenance::erase`](crate::contract::Maintenance::erase).

use std::sync::atomic::{AtomicU64, Ordering};

use weir_protocol::StreamName;

use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::view::View;

/// How many records one step counts.
const PAGE_STREAMS: usize = 1024;

/// The totals of all data that a store has ever dropped. The value changes with every removal, and when the store is opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dropped {
    /// The streams that were removed.
    pub streams: u64,
    /// The bytes that trims have freed in the remaining streams.
    pub bytes: u64,
    generation: u64,
}

/// Changes whenever a store may have dropped something. No value occurs twice in a process, so a store that was just opened
/// counts as not erased.
#[derive(Debug)]
pub(crate) struct DropGeneration(AtomicU64);

impl DropGeneration {
    pub(crate) fn new() -> Self {
        Self(AtomicU64::new(Self::unused()))
    }

    pub(crate) fn advance(&self) {
        self.0.store(Self::unused(), Ordering::SeqCst);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn unused() -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }
}

/// An erasure of one store. Dropping it abandons what is unfinished.
#[derive(Default)]
pub struct Erasure {
    erased: Dropped,
    count: Count,
    pub(crate) phase: Phase,
    pub(crate) rewritten_bytes: u64,
}

#[derive(Default)]
struct Count {
    /// The next stream id when counting began. Streams that were created since are not counted.
    next_id: Option<u64>,
    after: Option<StreamName>,
    streams: u64,
    freed_bytes: u64,
}

#[derive(Default)]
pub(crate) enum Phase {
    #[default]
    Counting,
    /// Something was dropped since the last erasure.
    Due,
    /// redb removes the rows of what was dropped.
    Collecting,
    /// redb copies the store, and keeps its own state here.
    Copying(Box<dyn std::any::Any + Send + Sync>),
    /// The file backend copies these logs.
    Logs(Vec<(u64, StreamName)>),
    Done,
}

impl Erasure {
    /// Begins an erasure. It copies nothing if the store has dropped nothing since `erased`, the result of an earlier one.
    #[must_use]
    pub fn after(erased: Dropped) -> Self {
        Self {
            erased,
            ..Self::default()
        }
    }

    /// What is erased now. `None` until the last step.
    #[must_use]
    pub fn result(&self) -> Option<Dropped> {
        matches!(self.phase, Phase::Done).then_some(self.erased)
    }

    /// How much it has copied so far.
    #[must_use]
    pub fn rewritten_bytes(&self) -> u64 {
        self.rewritten_bytes
    }

    /// A step of [`Phase::Counting`]. The pages need no common view: all three values of [`Dropped`] only grow, and the
    /// erasure runs after the count.
    pub(crate) fn count(&mut self, view: &dyn View, generation: u64) -> Result<(), StorageError> {
        let count = &mut self.count;
        let next_id = *count.next_id.get_or_insert(view.next_id()?);
        let after = count.after.take();
        let mut visited = 0;
        view.streams("", after.as_ref().map(StreamName::as_str), &mut |name, record| {
            if record.id < next_id {
                count.streams += 1;
                count.freed_bytes += record.retention.freed_bytes;
            }
            visited += 1;
            count.after = (visited == PAGE_STREAMS).then_some(name);
            continue_if(count.after.is_none())
        })?;
        if count.after.is_none() {
            let dropped = Dropped {
                streams: next_id.saturating_sub(1 + count.streams),
                bytes: count.freed_bytes,
                generation,
            };
            let is_erased = self.erased == dropped;
            self.erased = dropped;
            self.phase = if is_erased { Phase::Done } else { Phase::Due };
        }
        Ok(())
    }
}

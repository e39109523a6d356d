//! The interface between the rules and a backend: a coherent view, and a set of changes to commit.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::producer::ProducerState;
use weir_protocol::{StreamName, Timestamp};

use crate::types::entry::{ChangedEntries, Entry};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{StreamRecord, due_ranges};
use crate::types::reference::{ForkKey, Reference};
use crate::types::row::{Row, RowRef};
use crate::types::split::Ownership;
use crate::types::tier::Recalled;
use crate::types::version::RulesVersion;

/// Called for each row until it breaks.
pub type VisitRow<'a> = &'a mut dyn FnMut(RowRef<'_>) -> ControlFlow<()>;

/// Called for each fork until it breaks.
pub type VisitFork<'a> = &'a mut dyn FnMut(ForkKey) -> ControlFlow<()>;

/// Called for each stream until it breaks.
pub type VisitStream<'a> = &'a mut dyn FnMut(StreamName, StreamRecord) -> ControlFlow<()>;

/// Called for each producer until it breaks.
pub type VisitProducer<'a> = &'a mut dyn FnMut(Arc<str>, ProducerState) -> ControlFlow<()>;

/// Streams and their bytes.
pub trait Lookup {
    /// A stream's record, tombstones included.
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError>;

    /// As [`Lookup::stream`], but without a copy if the backend can share the record.
    fn shared_stream(&self, name: &StreamName) -> Result<Option<Arc<StreamRecord>>, StorageError> {
        Ok(self.stream(name)?.map(Arc::new))
    }

    /// Visits a stream's rows in order, from the one that contains position `from`, or else the next one.
    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError>;

    /// See [`crate::types::tier::Blocks::limit_message`].
    #[doc(hidden)]
    fn max_message_bytes(&self) -> Option<u64> {
        None
    }

    /// A read that may return more fails before it begins.
    #[doc(hidden)]
    fn max_read_bytes(&self) -> Option<u64> {
        None
    }

    /// As [`Lookup::rows`], for positions in the cold tier.
    #[doc(hidden)]
    fn tiered_rows(&self, _id: u64, _positions: Range<u64>, _visit: VisitRow<'_>) -> Result<(), StorageError> {
        Err(StorageError::Tiered)
    }
}

/// A coherent view of a store.
pub trait View: Lookup {
    /// A producer's state in a stream.
    fn producer(&self, id: u64, producer: &str) -> Result<Option<ProducerState>, StorageError>;

    /// Visits a stream's producers after this one, in order.
    fn producers(&self, id: u64, after: &str, visit: VisitProducer<'_>) -> Result<(), StorageError>;

    /// Visits a stream's forks, tombstones included.
    fn forks(&self, id: u64, visit: VisitFork<'_>) -> Result<(), StorageError>;

    /// Up to `limit` entries of the expiry index in this range of deadlines, both ends included, in order.
    fn due(&self, range: (Timestamp, Timestamp), limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError>;

    /// Whether the expiry index has anything that is due at `cutoff`.
    fn has_due(&self, cutoff: Moment) -> Result<bool, StorageError> {
        for range in due_ranges(cutoff) {
            if !self.due(range, 1)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Visits the streams after `after` whose names begin with `prefix`, in order, tombstones included.
    fn streams(&self, prefix: &str, after: Option<&str>, visit: VisitStream<'_>) -> Result<(), StorageError>;

    /// Up to `limit` entries with keys in `from..until`, in order.
    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError>;

    /// The next stream id to allocate; 1 in a new store.
    fn next_id(&self) -> Result<u64, StorageError>;
}

/// All changes of a batch. Maps are ordered, so that every replica writes in the same order.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Mutations {
    /// Records, sorted by name; `None` removes one.
    pub streams: Vec<(StreamName, Option<Arc<StreamRecord>>)>,
    /// New rows, sorted by stream id and position.
    pub rows: Vec<(u64, Vec<Row>)>,
    /// Producers' states; `None` removes one.
    pub producers: BTreeMap<(u64, Arc<str>), Option<ProducerState>>,
    /// Forks by the source's id; `true` adds one, `false` removes it.
    pub forks: BTreeMap<u64, BTreeMap<ForkKey, bool>>,
    /// The outbox by fork id; `None` removes an entry.
    pub(crate) outbox: BTreeMap<u64, Option<Reference>>,
    /// The expiry index; `true` adds an entry, `false` removes it.
    pub deadlines: BTreeMap<(Timestamp, StreamName), bool>,
    /// What is kept for subscriptions and retention.
    pub entries: ChangedEntries,
    /// Stream ids whose rows and producers are no longer needed.
    pub discarded: Vec<u64>,
    /// Trimmed or tiered positions whose rows are no longer needed, with their stream ids. They may lie in `rows`.
    pub freed: Vec<(u64, Range<u64>)>,
    /// Rows from the cold tier. They override `freed`.
    pub(crate) recalled: Recalled,
    /// The next free stream id, if the batch used any.
    pub next_id: Option<u64>,
    /// The new version of the rules, if the batch raised it.
    pub rules: Option<RulesVersion>,
    /// The slots that the store owns, if the batch changed them.
    pub(crate) ownership: Option<Arc<Ownership>>,
    /// See [`crate::command::Batch::applied`].
    pub applied: Option<Bytes>,
}

impl Mutations {
    /// Whether the changes may remove or replace data that a user has written.
    pub(crate) fn may_drop(&self) -> bool {
        self.streams.iter().any(|(_, record)| record.is_none())
            || self.producers.values().any(Option::is_none)
            || self.forks.values().flatten().any(|(_, is_fork)| !is_fork)
            || !self.outbox.is_empty()
            || !self.entries.is_empty()
            || !self.discarded.is_empty()
            || !self.freed.is_empty()
            // New rules may store less.
            || self.rules.is_some()
    }

    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
            && self.rows.is_empty()
            && self.producers.is_empty()
            && self.forks.is_empty()
            && self.outbox.is_empty()
            && self.deadlines.is_empty()
            && self.entries.is_empty()
            && self.discarded.is_empty()
            && self.freed.is_empty()
            && self.recalled.is_empty()
            && self.next_id.is_none()
            && self.rules.is_none()
            && self.ownership.is_none()
            && self.applied.is_none()
    }
}

/// Visits the items of a view merged with `changes`, in which `None` removes an item. Both are sorted by key.
pub(crate) fn visit_merged<K: Ord, V>(
    changes: impl Iterator<Item = (K, Option<V>)>,
    visit_stored: impl FnOnce(&mut dyn FnMut(K, V) -> ControlFlow<()>) -> Result<(), StorageError>,
    visit: &mut dyn FnMut(K, V) -> ControlFlow<()>,
) -> Result<(), StorageError> {
    let mut changes = changes.peekable();
    let mut flow = ControlFlow::Continue(());
    visit_stored(&mut |key, value| {
        while let Some((changed_key, changed)) = changes.next_if(|(changed_key, _)| *changed_key < key) {
            if let Some(changed) = changed {
                flow = visit(changed_key, changed);
            }
            if flow.is_break() {
                return flow;
            }
        }
        let value = match changes.next_if(|(changed_key, _)| *changed_key == key) {
            Some((_, changed)) => changed,
            None => Some(value),
        };
        if let Some(value) = value {
            flow = visit(key, value);
        }
        flow
    })?;
    for (key, changed) in changes {
        if flow.is_break() {
            break;
        }
        if let Some(changed) = changed {
            flow = visit(key, changed);
        }
    }
    Ok(())
}

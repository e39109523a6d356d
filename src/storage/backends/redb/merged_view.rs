//! A coherent view of a memtable over a lower view.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;
use weir_protocol::producer::ProducerState;
use weir_protocol::{StreamName, Timestamp};

use super::memtable::Memtable;
use super::tables::APPLIED_KEY;
use super::view::FileView;
use crate::types::entry::{self, Entry};
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::reference::Reference;
use crate::types::view::{Lookup, View, VisitFork, VisitProducer, VisitRow, VisitStream, visit_merged};

/// `memtable` over `lower`. While a memtable is being written to the file, `lower` may have its changes already.
pub(super) struct MergedView<R> {
    pub(super) memtable: Arc<Memtable>,
    pub(super) lower: R,
}

impl<R: Lookup> Lookup for MergedView<R> {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        match self.memtable.streams.get(name.as_str()) {
            Some(record) => Ok(record.as_deref().cloned()),
            None => self.lower.stream(name),
        }
    }

    fn shared_stream(&self, name: &StreamName) -> Result<Option<Arc<StreamRecord>>, StorageError> {
        match self.memtable.streams.get(name.as_str()) {
            Some(record) => Ok(record.clone()),
            None => self.lower.shared_stream(name),
        }
    }

    /// A stream only grows, so its rows in the memtable follow those in `lower`, except for recalled ones.
    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError> {
        let Some(from) = self.memtable.recalled.visit(id, from, visit) else {
            return Ok(());
        };
        let Some(memtable) = self.memtable.rows.get(&id) else {
            return self.lower.rows(id, from, visit);
        };
        let mut next = from;
        // `from` may lie in the memtable.
        let in_memtable = memtable.get_min().is_some_and(|(start, _)| *start <= from);
        if !in_memtable {
            let mut ended = false;
            self.lower.rows(id, from, &mut |row| {
                next = next.max(row.end());
                let flow = visit(row);
                ended = flow.is_break();
                flow
            })?;
            if ended {
                return Ok(());
            }
        }
        let first = memtable.get_prev(&next).map_or(next, |(start, _)| *start);
        for (_, row) in memtable.range(first..) {
            if row.end() > next && visit(row.as_ref().as_ref()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl<R: View> View for MergedView<R> {
    fn producer(&self, id: u64, producer: &str) -> Result<Option<ProducerState>, StorageError> {
        let producers = self.memtable.producers.get(&id);
        match producers.and_then(|producers| producers.get(producer)) {
            Some(state) => Ok(*state),
            None => self.lower.producer(id, producer),
        }
    }

    fn producers(&self, id: u64, after: &str, visit: VisitProducer<'_>) -> Result<(), StorageError> {
        let memtable = self.memtable.producers.get(&id).into_iter();
        let changes =
            memtable.flat_map(|memtable| memtable.range::<_, str>((Bound::Excluded(after), Bound::Unbounded)));
        let changes = changes.map(|(producer, state)| (Arc::clone(producer), *state));
        visit_merged(changes, |visit| self.lower.producers(id, after, visit), visit)
    }

    fn forks(&self, id: u64, visit: VisitFork<'_>) -> Result<(), StorageError> {
        let Some(memtable) = self.memtable.forks.get(&id) else {
            return self.lower.forks(id, visit);
        };
        for (fork, is_fork) in memtable {
            if *is_fork && visit(fork.clone()).is_break() {
                return Ok(());
            }
        }
        self.lower.forks(id, &mut |fork| {
            if memtable.contains_key(&fork) {
                ControlFlow::Continue(())
            } else {
                visit(fork)
            }
        })
    }

    fn due(&self, range: (Timestamp, Timestamp), limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError> {
        let changes = self.memtable.deadlines.iter().take_while(|((at, _), _)| *at <= range.1);
        let changes = changes.filter(|((at, _), _)| *at >= range.0);
        let (added, removed): (Vec<_>, Vec<_>) = changes.partition(|(_, is_present)| **is_present);
        let mut due = self.lower.due(range, limit.saturating_add(removed.len()))?;
        due.retain(|entry| self.memtable.deadlines.get(entry) != Some(&false));
        due.extend(added.into_iter().take(limit).map(|(entry, _)| entry.clone()));
        due.sort();
        due.dedup();
        due.truncate(limit);
        Ok(due)
    }

    fn streams(&self, prefix: &str, after: Option<&str>, visit: VisitStream<'_>) -> Result<(), StorageError> {
        let begin = match after.filter(|after| *after >= prefix) {
            Some(after) => Bound::Excluded(after),
            None => Bound::Included(prefix),
        };
        let memtable = self.memtable.streams.sorted_from(begin);
        let memtable = memtable.take_while(|(name, _)| name.as_str().starts_with(prefix));
        let changes = memtable.map(|(name, record)| (name.clone(), record.as_deref().cloned()));
        visit_merged(changes, |visit| self.lower.streams(prefix, after, visit), visit)
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        let range = (Bound::Included(from), Bound::Excluded(until));
        let memtable = self.memtable.entries.range::<_, str>(range);
        entry::merge(from, limit, memtable, |from, limit| {
            self.lower.entries(from, until, limit)
        })
    }

    fn next_id(&self) -> Result<u64, StorageError> {
        match self.memtable.next_id {
            Some(next_id) => Ok(next_id),
            None => self.lower.next_id(),
        }
    }
}

impl MergedView<MergedView<Arc<FileView>>> {
    /// See [`crate::contract::RemoteForks::outbox`].
    pub(super) fn outbox(&self, limit: usize) -> Result<Vec<Reference>, StorageError> {
        let newer = &self.memtable.outbox;
        let older = &self.lower.memtable.outbox;
        let mut outbox = BTreeMap::new();
        for reference in self.lower.lower.outbox(limit + newer.len() + older.len())? {
            outbox.insert(reference.fork_id, Some(reference));
        }
        let memtable = older.iter().chain(newer);
        outbox.extend(memtable.map(|(fork_id, reference)| (*fork_id, reference.clone())));
        Ok(outbox.into_values().flatten().take(limit).collect())
    }

    /// See [`crate::contract::Queries::applied`].
    pub(super) fn applied(&self) -> Result<Option<Bytes>, StorageError> {
        match self.memtable.applied.as_ref().or(self.lower.memtable.applied.as_ref()) {
            Some(applied) => Ok(Some(applied.clone())),
            None => Ok(self.lower.lower.meta(APPLIED_KEY)?.map(Bytes::from)),
        }
    }

    /// Whether any fork was added or removed in the memtables.
    pub(super) fn has_fork_changes(&self) -> bool {
        !self.memtable.forks.is_empty() || !self.lower.memtable.forks.is_empty()
    }
}

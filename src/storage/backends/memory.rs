//! Backend: maps in memory. Nothing survives the process.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::{Arc, RwLock, RwLockReadGuard};

use bytes::Bytes;
use weir_protocol::producer::ProducerState;
use weir_protocol::{StreamName, Timestamp};

use super::{Backend, run};
use crate::backends::meta::Meta;
use crate::contract::Maintenance;
use crate::types::command::{Applied, Batch};
use crate::types::entry::Entry;
use crate::types::erasure::{self, Erasure};
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::row::Row;
use crate::types::version::RulesVersion;
use crate::types::view::{Lookup, Mutations, View, VisitFork, VisitProducer, VisitRow, VisitStream};

/// About what an item takes besides its key and its bytes, with its allocations and its part of the maps' nodes.
const ROW_OVERHEAD_BYTES: u64 = 256;
const STREAM_OVERHEAD_BYTES: u64 = 3072;
const ENTRY_OVERHEAD_BYTES: u64 = 192;

/// Streams in memory.
#[derive(Debug, Default)]
pub struct MemoryStorage {
    tables: RwLock<Tables>,
}

#[derive(Debug, Default)]
struct Tables {
    meta: Meta,
    /// By stream id, then by position.
    rows: HashMap<u64, BTreeMap<u64, Row>>,
    /// See [`Backend::resident_bytes`].
    resident_bytes: u64,
}

impl MemoryStorage {
    /// An empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn tables(&self) -> Result<RwLockReadGuard<'_, Tables>, StorageError> {
        self.tables.read().map_err(|_| StorageError::panicked())
    }
}

impl Backend for MemoryStorage {
    fn view<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, StorageError>) -> Result<T, StorageError> {
        read(&*self.tables()?)
    }

    fn commit(&self, batch: Batch) -> Result<Applied, StorageError> {
        let mut tables = self.tables.write().map_err(|_| StorageError::panicked())?;
        let (applied, mutations) = run(&*tables, tables.meta.rules, batch)?;
        tables.commit(mutations);
        Ok(applied)
    }

    fn committed_position(&self) -> Result<Option<Bytes>, StorageError> {
        Ok(self.tables()?.meta.applied.clone())
    }

    fn committed_rules(&self) -> Result<RulesVersion, StorageError> {
        Ok(self.tables()?.meta.rules)
    }

    fn resident_bytes(&self) -> u64 {
        self.tables().map_or(0, |tables| tables.resident_bytes)
    }
}

impl Maintenance for MemoryStorage {
    /// There are no files.
    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        erasure.phase = erasure::Phase::Done;
        Ok(())
    }
}

impl Tables {
    fn commit(&mut self, mut mutations: Mutations) {
        for (id, rows) in std::mem::take(&mut mutations.rows) {
            rows.into_iter().for_each(|row| self.insert_row(id, row));
        }
        for (id, range) in &mutations.freed {
            let rows = self.rows.entry(*id).or_default();
            let overlapping = rows
                .range(..range.end)
                .rev()
                .take_while(|(_, row)| row.end() > range.start);
            let overlapping: Vec<u64> = overlapping.map(|(start, _)| *start).collect();
            let removed: Vec<Row> = overlapping.iter().filter_map(|start| rows.remove(start)).collect();
            for row in removed {
                self.resident_bytes -= row_bytes(&row);
                let kept = row.as_ref().without(std::slice::from_ref(range));
                kept.into_iter().for_each(|part| self.insert_row(*id, part));
            }
        }
        for id in &mutations.discarded {
            let rows = self.rows.remove(id).unwrap_or_default();
            self.resident_bytes -= rows.values().map(row_bytes).sum::<u64>();
        }
        let changed = Changed::by(&mutations);
        self.resident_bytes -= changed.bytes_in(&self.meta);
        self.meta.commit(mutations);
        self.resident_bytes += changed.bytes_in(&self.meta);
    }

    fn insert_row(&mut self, id: u64, mut row: Row) {
        // The payload may be a part of a larger buffer, which it would keep.
        row.payload = Bytes::copy_from_slice(&row.payload);
        self.resident_bytes += row_bytes(&row);
        let replaced = self.rows.entry(id).or_default().insert(row.start, row);
        self.resident_bytes -= replaced.as_ref().map_or(0, row_bytes);
    }
}

fn row_bytes(row: &Row) -> u64 {
    // The allocator rounds up by an eighth on average.
    row.memory_bytes() + row.memory_bytes() / 8 + ROW_OVERHEAD_BYTES
}

/// The keys of the records, producers and entries that a batch changes.
struct Changed {
    streams: Vec<StreamName>,
    producers: Vec<(u64, Arc<str>)>,
    discarded: Vec<u64>,
    entries: Vec<String>,
}

impl Changed {
    fn by(mutations: &Mutations) -> Self {
        let producers = mutations.producers.keys();
        Self {
            streams: mutations.streams.iter().map(|(name, _)| name.clone()).collect(),
            producers: producers
                .filter(|(id, _)| !mutations.discarded.contains(id))
                .cloned()
                .collect(),
            discarded: mutations.discarded.clone(),
            entries: mutations.entries.keys().cloned().collect(),
        }
    }

    /// The memory of those that exist.
    fn bytes_in(&self, meta: &Meta) -> u64 {
        let streams = self.streams.iter().filter(|name| meta.streams.contains_key(*name));
        let stream_bytes = streams.map(|name| name.as_str().len() as u64 + STREAM_OVERHEAD_BYTES);
        let changed = self
            .producers
            .iter()
            .filter(|(id, producer)| meta.producer(*id, producer).is_some());
        let discarded = self.discarded.iter().flat_map(|id| meta.producers(*id));
        let producers = changed
            .map(|(_, producer)| producer)
            .chain(discarded.map(|(producer, _)| producer));
        let entries = self
            .entries
            .iter()
            .filter_map(|key| Some(key.len() + meta.entries.get(key)?.len()));
        let other_bytes = producers.map(|producer| producer.len()).chain(entries);
        stream_bytes
            .chain(other_bytes.map(|bytes| bytes as u64 + ENTRY_OVERHEAD_BYTES))
            .sum()
    }
}

impl Lookup for Tables {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        Ok(self.meta.streams.get(name).cloned())
    }

    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError> {
        let Some(rows) = self.rows.get(&id) else {
            return Ok(());
        };
        let containing = rows.range(..=from).next_back().filter(|(_, row)| row.end() > from);
        let after = rows.range((Bound::Excluded(from), Bound::Unbounded));
        for (_, row) in containing.into_iter().chain(after) {
            if visit(row.as_ref()).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl View for Tables {
    fn producer(&self, id: u64, producer: &str) -> Result<Option<ProducerState>, StorageError> {
        Ok(self.meta.producer(id, producer))
    }

    fn producers(&self, id: u64, after: &str, visit: VisitProducer<'_>) -> Result<(), StorageError> {
        self.meta.visit_producers(id, after, visit);
        Ok(())
    }

    fn forks(&self, id: u64, visit: VisitFork<'_>) -> Result<(), StorageError> {
        self.meta.visit_forks(id, visit);
        Ok(())
    }

    fn due(&self, range: (Timestamp, Timestamp), limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError> {
        Ok(self.meta.due(range, limit))
    }

    fn streams(&self, prefix: &str, after: Option<&str>, visit: VisitStream<'_>) -> Result<(), StorageError> {
        self.meta.visit_streams(prefix, after, visit);
        Ok(())
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        Ok(self.meta.entries(from, until, limit))
    }

    fn next_id(&self) -> Result<u64, StorageError> {
        Ok(self.meta.next_id())
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::Timestamp;
    use weir_subscription::{Action, Code, Command, Create, MAX_SUBSCRIPTIONS, Nothing};

    use super::*;
    use crate::contract::{Queries as _, Storage as _};
    use crate::features::subscriptions::key::EntryKey;
    use crate::types::command::{self};
    use crate::types::entry::encode;

    fn run(storage: &MemoryStorage, key: &str, action: Action) -> Option<Code> {
        let command = Command {
            key: key.to_owned(),
            action: Some(action),
            ..Command::default()
        };
        let at = Timestamp::from_millis(1).into();
        match storage.apply(Batch::of([command], at)).unwrap().replies.remove(0) {
            command::Reply::Subscription(reply) => reply.into_result().err().map(|refusal| refusal.code),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn create_subscription_is_refused_at_group_limit() {
        let storage = MemoryStorage::new();
        let create = || Action::Create(Create::default());
        let at = Timestamp::from_millis(1).into();
        for (version, id) in [(3, "old"), (4, "new")] {
            let rules = RulesVersion::new(version).unwrap();
            storage.apply(Batch::of([command::Upgrade::new(rules)], at)).unwrap();
            assert_eq!(run(&storage, id, create()), None);
            if version == 3 {
                let key = |id: &str, stream: &str| EntryKey::ActiveLink { id, stream }.encode();
                let links = (0..40).flat_map(|id| (0..id * 10).map(move |link| (id, link)));
                let keys = links.map(|(id, link)| key(&format!("{id:02}"), &format!("{link:03}")));
                let heads = (0..40).map(|id| key(&format!("{id:02}"), ""));
                let entries = heads.chain(keys).map(|key| (key, Bytes::new()));
                storage.tables.write().unwrap().meta.entries.extend(entries);
            }
        }
        let count = || storage.entries("c", "c\0", 1).unwrap().pop().unwrap().1;
        // Subscriptions that were created under version 3 count, too.
        assert_eq!(Some(count()), encode(&42_u64));
        let nearly_full = encode(&(MAX_SUBSCRIPTIONS - 1)).unwrap();
        storage
            .tables
            .write()
            .unwrap()
            .meta
            .entries
            .insert(EntryKey::Count.encode(), nearly_full);
        assert_eq!(run(&storage, "last", create()), None);
        assert_eq!(run(&storage, "more", create()), Some(Code::TooMany));
        assert_eq!(run(&storage, "last", create()), None);
        assert_eq!(run(&storage, "old", Action::Delete(Nothing {})), None);
        assert_eq!(run(&storage, "more", create()), None);
    }
}

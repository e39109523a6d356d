//! The state in memory, and a coherent view of it together with the logs.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use weir_protocol::producer::ProducerState;
use weir_protocol::{StreamName, Timestamp};

use super::files::Files;
use super::frame::{self, Writer};
use super::log::Log;
use super::redo::Body;
use crate::backends::meta::Meta;
use crate::types::entry::Entry;
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::view::{Lookup, Mutations, View, VisitFork, VisitProducer, VisitRow, VisitStream};

#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) meta: Meta,
    pub(super) logs: HashMap<u64, Log>,
    /// Logs that are worth copying without their obsolete frames.
    pub(super) wasteful: BTreeMap<u64, StreamName>,
}

/// The frames that a batch appends to one log.
pub(super) struct LogWrite {
    pub(super) id: u64,
    name: StreamName,
    pub(super) position: u64,
    /// Range of the frames in the redo log's record.
    range: std::ops::Range<usize>,
    /// Each row's start, and its position in the file.
    rows: Vec<(u64, u64)>,
    /// Size of the frames that become obsolete.
    dead: u64,
    record_bytes: u64,
}

impl Tables {
    /// Encodes batch number `seq` as a record for the redo log, and returns it with the writes to the streams' logs.
    pub(super) fn encode(&self, mutations: &Mutations, seq: u64) -> (Body, Vec<LogWrite>) {
        let mut producers: BTreeMap<u64, Vec<(&str, Option<ProducerState>)>> = BTreeMap::new();
        for ((id, producer), state) in &mutations.producers {
            producers.entry(*id).or_default().push((producer, *state));
        }
        let mut body = Body::new();
        let mut writes = Vec::new();
        let changed = mutations
            .streams
            .iter()
            .filter_map(|(name, record)| Some((name, record.as_ref()?)));
        for (name, record) in changed {
            let producers = producers.get(&record.id).map_or(&[][..], Vec::as_slice);
            writes.push(self.encode_log(&mut body, name, record, seq, mutations, producers));
        }
        for id in &mutations.discarded {
            body.discard(*id);
        }
        if let Some(next_id) = mutations.next_id {
            body.next_id(next_id);
        }
        if let Some(rules) = mutations.rules {
            body.rules(rules);
        }
        for (key, value) in &mutations.entries {
            body.entry(key, value.as_ref());
        }
        if let Some(applied) = &mutations.applied {
            body.applied(applied);
        }
        (body, writes)
    }

    fn encode_log(
        &self,
        body: &mut Body,
        name: &StreamName,
        record: &StreamRecord,
        seq: u64,
        mutations: &Mutations,
        producers: &[(&str, Option<ProducerState>)],
    ) -> LogWrite {
        let id = record.id;
        let log = self.logs.get(&id);
        let position = log.map_or(0, |log| log.end);
        let mut dead = 0;
        let begin = body.begin_write(id, position);
        let mut writer = Writer::new(id, position, &mut body.buffer);
        if log.is_none() {
            writer.head(name, seq, record);
        }
        let mut rows = Vec::new();
        let index = mutations.rows.binary_search_by_key(&id, |(id, _)| *id);
        let mut added = Cow::Borrowed(index.map_or(&[][..], |index| &mutations.rows[index].1));
        if log.is_none() && record.retention.freed_bytes > 0 {
            // A log never has the bytes that its head's record has freed.
            let freed = record.retention.freed();
            added = added.iter().flat_map(|row| row.as_ref().without(&freed)).collect();
        }
        for row in added.iter() {
            rows.push((row.start, writer.position()));
            writer.row(row);
        }
        for (producer, state) in producers {
            writer.producer(producer, *state);
            let was_known = self.meta.producer(id, producer).is_some();
            dead += frame::dead_producer_bytes(producer, was_known, *state);
        }
        // The record comes last, so that it implies everything before it.
        let record_bytes = match log {
            Some(log) => {
                dead += log.record_bytes;
                let before = self
                    .meta
                    .streams
                    .get(name)
                    .map_or(0, |before| before.retention.freed_bytes);
                dead += record.retention.freed_bytes - before;
                writer.record(seq, record)
            }
            None => 0,
        };
        body.end_write(begin);
        LogWrite {
            id,
            name: name.clone(),
            position,
            range: begin..body.buffer.len(),
            rows,
            dead,
            record_bytes,
        }
    }

    /// Makes a batch visible. `record` is the batch's record in the redo log.
    pub(super) fn commit(&mut self, mutations: Mutations, writes: Vec<LogWrite>, record: &Bytes) {
        for write in writes {
            let log = self.logs.entry(write.id).or_default();
            let frames = write.frames(record);
            log.end += frames.len() as u64;
            log.waiting_bytes += frames.len() as u64;
            log.waiting.push_back(frames);
            log.dead += write.dead;
            log.record_bytes = write.record_bytes;
            for (start, position) in write.rows {
                log.index_row(start, position);
            }
            if log.is_wasteful() {
                self.wasteful.insert(write.id, write.name);
            }
        }
        for id in &mutations.discarded {
            self.logs.remove(id);
            self.wasteful.remove(id);
        }
        self.meta.commit(mutations);
    }
}

impl LogWrite {
    /// The frames, as a part of the redo log's record.
    pub(super) fn frames(&self, record: &Bytes) -> Bytes {
        record.slice(self.range.clone())
    }
}

/// A coherent view, valid while the tables are borrowed.
pub(super) struct TablesView<'a> {
    pub(super) tables: &'a Tables,
    pub(super) files: &'a Files,
}

impl Lookup for TablesView<'_> {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        Ok(self.tables.meta.streams.get(name).cloned())
    }

    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError> {
        match self.tables.logs.get(&id) {
            Some(log) => log.visit_rows(id, from, || self.files.log(id, false), visit),
            None => Ok(()),
        }
    }
}

impl View for TablesView<'_> {
    fn producer(&self, id: u64, producer: &str) -> Result<Option<ProducerState>, StorageError> {
        Ok(self.tables.meta.producer(id, producer))
    }

    fn producers(&self, id: u64, after: &str, visit: VisitProducer<'_>) -> Result<(), StorageError> {
        self.tables.meta.visit_producers(id, after, visit);
        Ok(())
    }

    fn forks(&self, id: u64, visit: VisitFork<'_>) -> Result<(), StorageError> {
        self.tables.meta.visit_forks(id, visit);
        Ok(())
    }

    fn due(&self, range: (Timestamp, Timestamp), limit: usize) -> Result<Vec<(Timestamp, StreamName)>, StorageError> {
        Ok(self.tables.meta.due(range, limit))
    }

    fn streams(&self, prefix: &str, after: Option<&str>, visit: VisitStream<'_>) -> Result<(), StorageError> {
        self.tables.meta.visit_streams(prefix, after, visit);
        Ok(())
    }

    fn entries(&self, from: &str, until: &str, limit: usize) -> Result<Vec<Entry>, StorageError> {
        Ok(self.tables.meta.entries(from, until, limit))
    }

    fn next_id(&self) -> Result<u64, StorageError> {
        Ok(self.tables.meta.next_id())
    }
}

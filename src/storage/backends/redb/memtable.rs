//! Applied changes that are not in the file yet.
//!
//! The maps are persistent data structures. A view shares them with the memtable, so taking one is cheap, and it never
//! changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use weir_protocol::producer::ProducerState;
use weir_protocol::{StreamName, Timestamp};

use super::changed_records::ChangedRecords;
use super::early_rows::{self, Candidate};
use crate::types::reference::{ForkKey, Reference};
use crate::types::row::Row;
use crate::types::tier::Recalled;
use crate::types::version::RulesVersion;
use crate::types::view::Mutations;

/// Estimated memory of one change, beside its payload.
const OVERHEAD_BYTES: u64 = 256;

/// Shorter payloads are copied. They may be slices of a large message from another node, and would keep all of it in
/// memory without being counted.
const COPIED_BELOW_BYTES: usize = crate::rules::SHARED_FROM_BYTES;

/// An append joins the stream's last row while that stays below this size. A row for each token would take several times the
/// memory of its payload, and a larger one would cost too much to copy for each append.
const JOINED_BELOW_BYTES: usize = 2048;

/// Writing this much of one stream costs a disk more of its bandwidth than of its operations.
const BULK_BYTES: u64 = 256 << 10;

/// The merged [`Mutations`] of many batches, with the same fields.
#[derive(Clone, Default)]
pub(super) struct Memtable {
    pub(super) streams: ChangedRecords,
    /// By stream id, then by position.
    pub(super) rows: OrdMap<u64, OrdMap<u64, Arc<Row>>>,
    pub(super) producers: OrdMap<u64, OrdMap<Arc<str>, Option<ProducerState>>>,
    pub(super) forks: OrdMap<u64, OrdMap<ForkKey, bool>>,
    pub(super) outbox: OrdMap<u64, Option<Reference>>,
    pub(super) deadlines: OrdMap<(Timestamp, StreamName), bool>,
    pub(super) entries: OrdMap<String, Option<Bytes>>,
    pub(super) discarded: OrdSet<u64>,
    /// As in the table: the start of each range, by stream id and end.
    pub(super) freed: OrdMap<(u64, u64), u64>,
    pub(super) recalled: Recalled,
    pub(super) next_id: Option<u64>,
    pub(super) rules: Option<RulesVersion>,
    pub(super) ownership: Option<Arc<crate::features::split::Ownership>>,
    pub(super) applied: Option<Bytes>,
    /// How many forks were removed.
    removed_forks: usize,
    /// Estimated memory, in bytes.
    bytes: u64,
    /// Payload that was added, in bytes.
    payload_bytes: u64,
}

impl Memtable {
    /// Adds a batch's changes.
    pub(super) fn merge(&mut self, mutations: Mutations) {
        for (name, record) in mutations.streams {
            let bytes = OVERHEAD_BYTES + name.as_str().len() as u64;
            if self.streams.insert(name, record) {
                self.bytes += bytes;
            }
        }
        for (id, rows) in mutations.rows {
            let stream_rows = self.rows.entry(id).or_default();
            for row in rows {
                self.payload_bytes += row.payload.len() as u64;
                self.bytes += add_row(stream_rows, row);
            }
        }
        for ((id, producer), state) in mutations.producers {
            if self.producers.entry(id).or_default().insert(producer, state).is_none() {
                self.bytes += OVERHEAD_BYTES;
            }
        }
        for (id, forks) in mutations.forks {
            let source_forks = self.forks.entry(id).or_default();
            for (fork, is_fork) in forks {
                self.bytes += OVERHEAD_BYTES;
                if !is_fork {
                    self.removed_forks += 1;
                }
                source_forks.insert(fork, is_fork);
            }
        }
        for (fork_id, reference) in mutations.outbox {
            self.bytes += OVERHEAD_BYTES;
            self.outbox.insert(fork_id, reference);
        }
        for (deadline, is_present) in mutations.deadlines {
            self.bytes += OVERHEAD_BYTES;
            self.deadlines.insert(deadline, is_present);
        }
        for (key, value) in mutations.entries {
            self.bytes += crate::types::entry::memory_bytes(&key, value.as_ref());
            self.entries.insert(key, value);
        }
        for (id, range) in mutations.freed {
            self.bytes += OVERHEAD_BYTES;
            self.recalled.free(id, &range);
            // A recalled range can be freed a second time.
            let start = self.freed.entry((id, range.end)).or_insert(range.start);
            *start = range.start.min(*start);
        }
        for (id, row) in mutations.recalled.iter() {
            self.bytes += OVERHEAD_BYTES + row.memory_bytes();
            self.payload_bytes += row.payload.len() as u64;
            self.recalled.insert(id, Arc::clone(row));
        }
        for id in mutations.discarded {
            // A removed stream's rows and producers are no longer readable, so they need not reach the file.
            self.rows.remove(&id);
            self.recalled.free(id, &(0..u64::MAX));
            self.producers.remove(&id);
            self.bytes += OVERHEAD_BYTES;
            self.discarded.insert(id);
        }
        if mutations.next_id.is_some() {
            self.next_id = mutations.next_id;
        }
        if mutations.rules.is_some() {
            self.rules = mutations.rules;
        }
        if mutations.ownership.is_some() {
            self.ownership = mutations.ownership;
        }
        if mutations.applied.is_some() {
            self.applied = mutations.applied;
        }
    }

    /// Removes the rows that are [worth writing](early_rows) ahead of the other changes, and returns them. `None` if that would free
    /// too little, or if the rules have changed, which say how rows are stored.
    pub(super) fn take_early_rows(&mut self) -> Option<Self> {
        if self.rules.is_some() {
            return None;
        }
        let records = self.streams.existing();
        let closed = BTreeSet::from_iter(records.filter(|record| record.closed).map(|record| record.id));
        let candidates = self.rows.iter().map(|(id, rows)| Candidate {
            id: *id,
            bytes: memory_of(rows),
            is_closed: closed.contains(id),
        });
        let mut taken = Self::default();
        for chosen in early_rows::choose(candidates.collect(), self.bytes)? {
            let rows = self.rows.remove(&chosen.id).unwrap_or_default();
            taken.bytes += chosen.bytes;
            taken.payload_bytes += rows.values().map(|row| row.payload.len() as u64).sum::<u64>();
            taken.rows.insert(chosen.id, rows);
        }
        self.bytes -= taken.bytes;
        self.payload_bytes -= taken.payload_bytes;
        Some(taken)
    }

    /// Whether there is nothing to commit.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0 && !self.has_metadata()
    }

    /// Whether it has anything for the table `meta`.
    pub(super) fn has_metadata(&self) -> bool {
        self.next_id.is_some() || self.rules.is_some() || self.ownership.is_some() || self.applied.is_some()
    }

    /// How many forks were removed.
    pub(super) fn removed_forks(&self) -> usize {
        self.removed_forks
    }

    /// Estimated memory, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// See [`crate::contract::Caches::bulk_bytes`].
    pub(super) fn bulk_bytes(&self) -> u64 {
        let sizes = self.rows.values().map(memory_of);
        sizes.filter(|bytes| *bytes >= BULK_BYTES).sum()
    }

    /// Payload that was added, in bytes.
    pub(super) fn payload_bytes(&self) -> u64 {
        self.payload_bytes
    }
}

fn memory_of(rows: &OrdMap<u64, Arc<Row>>) -> u64 {
    rows.values().map(|row| OVERHEAD_BYTES + row.memory_bytes()).sum()
}

/// Adds a row to those of its stream. Returns by how much their memory has grown.
fn add_row(rows: &mut OrdMap<u64, Arc<Row>>, mut row: Row) -> u64 {
    let bytes = row.memory_bytes();
    if let Some((_, last)) = rows.get_max()
        && last.payload.len() + row.payload.len() < JOINED_BELOW_BYTES
        && let Some(joined) = last.followed_by(&row)
    {
        rows.insert(joined.start, Arc::new(joined));
        return bytes;
    }
    if row.payload.len() < COPIED_BELOW_BYTES {
        row.payload = Bytes::copy_from_slice(&row.payload);
    }
    rows.insert(row.start, Arc::new(row));
    OVERHEAD_BYTES + bytes
}

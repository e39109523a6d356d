//! One replica in memory: its log as submitted, and its log as synced to disk.
//!
//! The two differ by what the writer has not synced yet. Callers see the submitted log. Freeing segments and moving
//! records depend on the synced log alone.
//!
//! Each entry of the submitted log is in the cache or in the index, and the index then has that very entry, not an
//! older one with its position. This holds because entries leave the cache only after they are synced, and the index
//! changes in the order of submission.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::{
    format::record::{Meta, RECORD_HEADER_BYTES},
    index::{Index, RecordLocation},
    limits::{CACHE_ENTRY_OVERHEAD, KEPT_ENTRIES},
    types::{Entry, Leader, LogId, ReplicaKey, ReplicaState},
};

/// One replica.
pub(crate) struct ReplicaLog {
    pub(crate) key: ReplicaKey,
    inner: Mutex<LogState>,
}

impl ReplicaLog {
    pub(crate) fn new(key: ReplicaKey, inner: LogState) -> Self {
        ReplicaLog {
            key,
            inner: Mutex::new(inner),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogState> {
        self.inner.lock()
    }
}

/// A replica's submitted and synced log.
#[derive(Default)]
pub(crate) struct LogState {
    pub(crate) submitted: SubmittedLog,
    pub(crate) disk: DiskLog,
}

/// The log as submitted.
#[derive(Default)]
pub(crate) struct SubmittedLog {
    pub(crate) meta: Meta,
    /// Index of the first entry. Meaningless if `last` is `None`.
    pub(crate) first: u64,
    pub(crate) last: Option<LogId>,
    pub(crate) removed: bool,
    /// A committed record is in the queue already, and will carry the newest position.
    pub(crate) committed_queued: bool,
    /// The newest entries: a gapless run up to the last one.
    cache: VecDeque<CachedEntry>,
}

struct CachedEntry {
    entry: Entry,
    /// Stamp of its submission.
    stamp: u64,
}

/// The log as synced.
#[derive(Default)]
pub(crate) struct DiskLog {
    pub(crate) meta: Meta,
    /// Segment of the newest record of `meta`, if there is one.
    pub(crate) meta_segment: Option<u32>,
    pub(crate) index: Index,
    /// Live entries per segment.
    pub(crate) usage: BTreeMap<u32, Usage>,
}

/// Live entries of one replica in one segment.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

pub(crate) fn record_bytes(payload: usize) -> u64 {
    (RECORD_HEADER_BYTES + payload) as u64
}

fn cached_bytes(payload: &Bytes) -> u64 {
    payload.len() as u64 + CACHE_ENTRY_OVERHEAD
}

impl LogState {
    /// The leader that proposed the entry at `index` of the submitted log.
    pub(crate) fn leader_at(&self, index: u64) -> Option<Leader> {
        let last = self.submitted.last?.index;
        if index < self.submitted.first || index > last {
            return None;
        }
        match self.submitted.cached(index) {
            Some(entry) => Some(entry.id.leader),
            None => self.disk.index.get(index).map(|(_, leader)| leader),
        }
    }

    /// Drops the entries after `keep` from the submitted log. Returns the bytes that left the cache.
    pub(crate) fn truncate_submitted(&mut self, keep: Option<u64>) -> u64 {
        let Some(last) = self.submitted.last else { return 0 };
        if keep.is_some_and(|keep| keep >= last.index) {
            return 0;
        }
        let new_last = keep.filter(|keep| *keep >= self.submitted.first).and_then(|keep| {
            let leader = self.leader_at(keep)?;
            Some(LogId { leader, index: keep })
        });
        let mut freed = 0;
        while let Some(cached) = self.submitted.cache.back() {
            if new_last.is_some_and(|keep| cached.entry.id.index <= keep.index) {
                break;
            }
            freed += cached_bytes(&cached.entry.payload);
            self.submitted.cache.pop_back();
        }
        self.submitted.last = new_last;
        freed
    }

    /// Sets the submitted log to the synced one, after recovery.
    pub(crate) fn adopt_disk(&mut self) {
        let disk = &self.disk;
        self.submitted.meta = disk.meta.clone();
        self.submitted.first = disk.index.first().unwrap_or(0);
        self.submitted.last = disk
            .index
            .last()
            .and_then(|index| disk.index.get(index).map(|(_, leader)| LogId { leader, index }));
        // The committed position is a hint. It may have been written before the entry it refers to, and a crash may
        // have lost that entry. The position may then hold another entry, which was never committed.
        let purged = self.submitted.meta.purged;
        let is_held = |hint: &LogId| match disk.index.get(hint.index) {
            Some((_, leader)) => leader == hint.leader,
            None => purged.is_some_and(|purged| hint.index <= purged.index),
        };
        let clamped = self.submitted.meta.committed.filter(is_held);
        self.submitted.meta.committed = clamped;
        self.disk.meta.committed = clamped;
    }
}

impl SubmittedLog {
    /// The index that the next entry must have. `None` allows any.
    pub(crate) fn next_index(&self) -> Option<u64> {
        self.last_or_purged().map(|id| id.index + 1)
    }

    pub(crate) fn last_or_purged(&self) -> Option<LogId> {
        match (self.last, self.meta.purged) {
            (Some(last), _) => Some(last),
            (None, purged) => purged,
        }
    }

    pub(crate) fn state(&self) -> ReplicaState {
        ReplicaState {
            vote: self.meta.vote.clone(),
            last_purged: self.meta.purged,
            first_index: self.last.map(|_| self.first),
            last: self.last_or_purged(),
            committed: self.meta.committed,
        }
    }

    /// Appends checked entries. Returns the bytes added to the cache.
    pub(crate) fn append(&mut self, entries: &[Entry], stamp: u64) -> u64 {
        let mut added = 0;
        for entry in entries {
            if self.last.is_none() {
                self.first = entry.id.index;
            }
            self.last = Some(entry.id);
            added += cached_bytes(&entry.payload);
            self.cache.push_back(CachedEntry {
                entry: entry.clone(),
                stamp,
            });
        }
        added
    }

    /// Drops the entries up to and including `upto`. Returns the bytes that left the cache.
    pub(crate) fn purge(&mut self, upto: LogId) -> u64 {
        self.meta.purged = Some(upto);
        let mut freed = 0;
        while let Some(cached) = self.cache.front() {
            if cached.entry.id.index > upto.index {
                break;
            }
            freed += cached_bytes(&cached.entry.payload);
            self.cache.pop_front();
        }
        if self.last.is_some_and(|last| last.index <= upto.index) {
            self.last = None;
        } else {
            self.first = self.first.max(upto.index + 1);
        }
        freed
    }

    pub(crate) fn cached(&self, index: u64) -> Option<&Entry> {
        let last = self.last?.index;
        let behind = last.checked_sub(index)? as usize;
        let at = self.cache.len().checked_sub(behind + 1)?;
        self.cache.get(at).map(|cached| &cached.entry)
    }

    /// Evicts the cached entries of submissions up to `stamp`, which are synced. Returns the bytes that left the cache.
    pub(crate) fn evict(&mut self, stamp: u64) -> u64 {
        let mut freed = 0;
        while let Some(cached) = self.cache.front() {
            if cached.stamp > stamp {
                break;
            }
            freed += cached_bytes(&cached.entry.payload);
            self.cache.pop_front();
        }
        if self.cache.is_empty() && self.cache.capacity() > KEPT_ENTRIES {
            self.cache.shrink_to(KEPT_ENTRIES);
        }
        freed
    }

    /// Drops the whole cache. Returns the bytes that left it.
    pub(crate) fn clear_cache(&mut self) -> u64 {
        self.evict(u64::MAX)
    }
}

impl DiskLog {
    /// Records the location of a new or moved entry.
    pub(crate) fn set_location(&mut self, id: LogId, location: RecordLocation) {
        let usage = self.usage.entry(location.segment).or_default();
        usage.entries += 1;
        usage.bytes += record_bytes(location.length as usize);
        if let Some(old) = self.index.set(id.index, location, id.leader) {
            release(&mut self.usage, old);
        }
    }

    /// Drops the entries after `keep`.
    pub(crate) fn truncate(&mut self, keep: Option<u64>) {
        let from = keep.map_or(0, |keep| keep.saturating_add(1));
        let usage = &mut self.usage;
        self.index.remove_from(from, |location| release(usage, location));
    }

    /// Applies a state record that is stored in `segment`.
    pub(crate) fn set_meta(&mut self, meta: Meta, segment: u32) {
        if let Some(upto) = meta.purged {
            let usage = &mut self.usage;
            self.index.remove_upto(upto.index, |location| release(usage, location));
        }
        self.meta = meta;
        self.meta_segment = Some(segment);
    }

    /// Drops everything.
    pub(crate) fn clear(&mut self) {
        *self = DiskLog::default();
    }

    /// The oldest segment with live entries of this replica.
    pub(crate) fn oldest_entries(&self) -> Option<u32> {
        self.usage.first_key_value().map(|(segment, _)| *segment)
    }
}

fn release(usage: &mut BTreeMap<u32, Usage>, location: RecordLocation) {
    if let Some(segment_usage) = usage.get_mut(&location.segment) {
        segment_usage.entries -= 1;
        segment_usage.bytes -= record_bytes(location.length as usize);
        if segment_usage.entries == 0 {
            usage.remove(&location.segment);
        }
    }
}

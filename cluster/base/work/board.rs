//! A node's long work in progress.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use weir_proto::control as pb;

use super::rate::RateMeter;
use super::{Wait, WorkKind};

/// The long work that a node does, or is about to do.
#[derive(Default)]
pub(crate) struct WorkBoard(Mutex<Board>);

#[derive(Default)]
struct Board {
    last_id: u64,
    batches: BTreeMap<WorkKind, Batch>,
}

/// The work of one kind, since the node last had none. It remembers the entries that have ended, so that the sum of many
/// entries does not fall back with the end of each, and has a speed even if each is short.
#[derive(Default)]
struct Batch {
    entries: BTreeMap<u64, Entry>,
    ended_bytes: u64,
    pace: RateMeter,
}

#[derive(Default)]
struct Entry {
    group: Option<u64>,
    step: &'static str,
    /// Of the present step. `done_bytes` is never above `total_bytes`.
    done_bytes: u64,
    total_bytes: u64,
    earlier_steps_bytes: u64,
    pace: RateMeter,
    wait: Option<Wait>,
    restarts: u64,
    restart_reason: String,
}

impl WorkBoard {
    /// Adds an entry, which lasts until the result is dropped. Work on several groups begins all its entries at once, with
    /// their totals and [`Wait::Turn`], so that the end of the whole is known.
    pub(crate) fn begin(self: &Arc<Self>, kind: WorkKind, group: Option<u64>) -> WorkProgress {
        let mut board = self.0.lock();
        board.last_id += 1;
        let id = board.last_id;
        let entry = Entry {
            group,
            ..Entry::default()
        };
        board.batches.entry(kind).or_default().entries.insert(id, entry);
        WorkProgress {
            board: Arc::clone(self),
            kind,
            group,
            id,
        }
    }

    /// Whether the copy of this group's replica waits for disk space.
    pub(crate) fn copy_lacks_room(&self, group: u64) -> bool {
        let board = self.0.lock();
        let copies = board.batches.get(&WorkKind::Copy);
        let mut entries = copies.into_iter().flat_map(|batch| batch.entries.values());
        entries.any(|entry| entry.group == Some(group) && matches!(entry.wait, Some(Wait::Room { .. })))
    }

    /// The work of each kind that has any.
    pub(crate) fn report(&self) -> Vec<pb::WorkBatch> {
        let board = self.0.lock();
        board.batches.iter().map(|(kind, batch)| batch.report(*kind)).collect()
    }
}

impl Batch {
    fn report(&self, kind: WorkKind) -> pb::WorkBatch {
        let earlier_steps_bytes: u64 = self.entries.values().map(|entry| entry.earlier_steps_bytes).sum();
        pb::WorkBatch {
            kind: kind.name().to_owned(),
            entries: self.entries.values().map(Entry::report).collect(),
            ended_bytes: self.ended_bytes + earlier_steps_bytes,
            bytes_per_second: self.pace.bytes_per_second(),
        }
    }
}

impl Entry {
    fn report(&self) -> pb::WorkEntry {
        pb::WorkEntry {
            group: self.group,
            step: self.step.to_owned(),
            done_bytes: self.done_bytes,
            total_bytes: self.total_bytes,
            bytes_per_second: self.pace.bytes_per_second(),
            waits_for: self.wait.map(Wait::name).unwrap_or_default().to_owned(),
            missing_bytes: self.wait.map_or(0, Wait::missing_bytes),
            restarts: self.restarts,
            restart_reason: self.restart_reason.clone(),
        }
    }

    /// Returns by how much the work has advanced.
    fn set(&mut self, done_bytes: u64, total_bytes: u64) -> u64 {
        // What work has when a wait ends, it may have had for long, as when a copy is resumed.
        let advance = match self.wait.take() {
            Some(_) => 0,
            None => done_bytes.saturating_sub(self.done_bytes),
        };
        self.done_bytes = done_bytes;
        self.total_bytes = total_bytes.max(done_bytes);
        self.pace.advance(advance);
        advance
    }
}

/// An entry of a [`WorkBoard`]. Dropping it removes the entry.
pub(crate) struct WorkProgress {
    board: Arc<WorkBoard>,
    kind: WorkKind,
    group: Option<u64>,
    id: u64,
}

impl WorkProgress {
    /// Sets the figures of the present step, and ends a wait. The total is an estimate, and may change.
    pub(crate) fn set(&self, done_bytes: u64, total_bytes: u64) {
        self.update(|entry, pace| pace.advance(entry.set(done_bytes, total_bytes)));
    }

    /// As [`Self::set`], for work that knows only what it has just done.
    pub(crate) fn advance(&self, bytes: u64) {
        self.update(|entry, pace| pace.advance(entry.set(entry.done_bytes + bytes, entry.total_bytes)));
    }

    /// Names the present step, and ends a wait. A new step counts from 0. Until the next [`Self::set`], its total is what the
    /// step before has left to do.
    pub(crate) fn step(&self, name: &'static str) {
        self.update(|entry, _| {
            entry.wait = None;
            if entry.step != name {
                entry.step = name;
                entry.earlier_steps_bytes += entry.done_bytes;
                entry.total_bytes -= entry.done_bytes;
                entry.done_bytes = 0;
                entry.pace = RateMeter::default();
            }
        });
    }

    /// Says why the work does not advance, until the next [`Self::set`] or [`Self::step`].
    pub(crate) fn wait(&self, wait: Wait) {
        self.update(|entry, _| {
            entry.wait = Some(wait);
            entry.pace = RateMeter::default();
        });
    }

    /// Discards what was done, and keeps the total. The status shows how often that has happened, and the last reason.
    pub(crate) fn start_over(&self, reason: String) {
        let kind = self.kind.name();
        tracing::warn!(group = self.group, reason, "the {kind} starts over");
        self.update(|entry, _| {
            entry.done_bytes = 0;
            entry.earlier_steps_bytes = 0;
            entry.pace = RateMeter::default();
            entry.restarts += 1;
            entry.restart_reason = reason;
        });
    }

    /// `change` gets the entry, and the pace of its batch.
    fn update(&self, change: impl FnOnce(&mut Entry, &mut RateMeter)) {
        let mut board = self.board.0.lock();
        if let Some(batch) = board.batches.get_mut(&self.kind)
            && let Some(entry) = batch.entries.get_mut(&self.id)
        {
            change(entry, &mut batch.pace);
        }
    }
}

impl Drop for WorkProgress {
    fn drop(&mut self) {
        let mut board = self.board.0.lock();
        let Some(batch) = board.batches.get_mut(&self.kind) else {
            return;
        };
        if let Some(entry) = batch.entries.remove(&self.id) {
            batch.ended_bytes += entry.earlier_steps_bytes + entry.done_bytes;
        }
        if batch.entries.is_empty() {
            board.batches.remove(&self.kind);
        }
    }
}

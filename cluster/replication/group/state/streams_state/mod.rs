//! The replicated state machine of a group: its streams and the deduplication table.
//!
//! | file | contents |
//! |---|---|
//! | `apply` | log entries become batches of storage commands |
//! | `prefetch` | reads the pages that entries will need |
//! | `replicated` | the state besides the streams, and its stored form |

mod apply;
mod prefetch;
mod replicated;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use weir_consensus::raft::{
    ApplyResult, LogEntry, PendingCheckpoint, PendingHash, Position, ReplicatedState, SnapshotSource, StateHash, Topics,
};
use weir_consensus::version::Versions;
use weir_protocol::{Feature, Timestamp};
use weir_storage::command::{Batch, Reply};
use weir_storage::contract::{Export, ProducerTable, Replication, Storage};
use weir_storage::{MemtableBudget, RulesVersion, StorageError};
use xxhash_rust::xxh3::Xxh3;

pub(crate) use self::prefetch::Prefetcher;
use self::prefetch::needs_of;
use self::replicated::{Replicated, encode_with_sessions, load};
use super::cascades::Cascades;
use super::leftovers::remove_leftovers;
use super::snapshot::{Outgoing, UnsupportedSnapshot, io_error};
use super::store_kind::StoreKind;
use super::watch::Watchers;
use crate::base::background::Trigger;
use crate::base::disk::SnapshotMark;
use crate::base::time::ClusterTime;
use crate::replication::group::clock::Stamp;
use crate::replication::group::trace::Commits;

/// The result of an entry: one reply for each of its proposals. `None` if the reply is lost, or no caller waits for it.
pub(crate) type Replies = Vec<Option<Reply>>;

/// See the fields of [`crate::replication::group::NodeContext`].
pub(crate) struct Triggers {
    pub(crate) group: u64,
    pub(crate) releases: Arc<Trigger>,
    pub(crate) subscription_work: Arc<Trigger>,
    pub(crate) time: Arc<ClusterTime>,
}

/// The streams of one replica.
pub(crate) struct StreamsState {
    store: Arc<dyn Storage>,
    kind: StoreKind,
    /// The node's memtable budget.
    memtables: Option<Arc<MemtableBudget>>,
    prefetcher: Option<Prefetcher>,
    replicated: Mutex<Replicated>,
    /// Set only for a store that a copy can replace.
    mark: Option<Arc<SnapshotMark>>,
    /// Whether an earlier process has left an unfinished copy, which is not reported yet.
    had_copy: AtomicBool,
    /// Held while the store's file is being replaced. Locked before `replicated`.
    replacing: Mutex<()>,
    watchers: Arc<Watchers>,
    /// Whether committed entries wait for disk space.
    is_waiting_for_space: AtomicBool,
    triggers: OnceLock<Triggers>,
    /// The newest rules that may come into force here.
    newest: RulesVersion,
    /// Version of the rules in force, and the time of the last command: copies that are read while entries are applied.
    rules: AtomicU32,
    last_stamp: Mutex<Option<Stamp>>,
    pub(crate) commits: Commits,
}

impl StreamsState {
    /// Opens the state in `store`.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub(crate) fn open(store: Arc<dyn Storage>, kind: StoreKind, watchers: Arc<Watchers>) -> io::Result<Self> {
        let replicated = load(&*store)?;
        let (mark, had_copy) = match &kind {
            StoreKind::Fixed => (None, false),
            StoreKind::Replaceable(own) => {
                let mark = SnapshotMark::of_store(Arc::clone(&own.files), &own.path)?;
                (Some(Arc::new(mark)), remove_leftovers(&own.path, &*own.files)?)
            }
        };
        let machine = Self {
            store,
            kind,
            memtables: None,
            prefetcher: None,
            replicated: Mutex::new(Replicated::default()),
            mark,
            had_copy: AtomicBool::new(had_copy),
            replacing: Mutex::default(),
            watchers,
            is_waiting_for_space: AtomicBool::new(false),
            triggers: OnceLock::new(),
            newest: RulesVersion::NEWEST,
            rules: AtomicU32::default(),
            last_stamp: Mutex::default(),
            commits: Commits::default(),
        };
        machine.publish(&replicated);
        *machine.replicated() = replicated;
        Ok(machine)
    }

    /// Limits the versions to those that an older program knows.
    ///
    /// # Errors
    /// When the store has newer rules.
    pub(crate) fn with_versions(self, versions: Versions) -> io::Result<Self> {
        let newest = RulesVersion::new(versions.newest).map_err(io_error)?;
        let rules = self.replicated().rules;
        if rules > newest {
            Err(io_error(StorageError::Newer(rules.number())))
        } else {
            Ok(Self { newest, ..self })
        }
    }

    /// Counts the store's memtables against the node's budget.
    pub(crate) fn with_budget(self, budget: Arc<MemtableBudget>) -> Self {
        self.with_replica_store(|store| store.share_budget(Arc::clone(&budget)));
        Self {
            memtables: Some(budget),
            ..self
        }
    }

    pub(crate) fn with_prefetcher(self, prefetcher: Prefetcher) -> Self {
        Self {
            prefetcher: Some(prefetcher),
            ..self
        }
    }

    pub(crate) fn budget(&self) -> Option<&MemtableBudget> {
        self.memtables.as_deref()
    }

    /// Sets what is raised when the group's leader has new work.
    pub(crate) fn set_triggers(&self, triggers: Triggers) {
        // A replica belongs to one group, so a second call would set the same.
        let _ = self.triggers.set(triggers);
    }

    /// The version of the rules in force.
    pub(crate) fn rules(&self) -> u32 {
        self.rules.load(Ordering::Relaxed)
    }

    /// Whether the group has a steady clock of its own.
    pub(crate) fn has_own_clock(&self) -> bool {
        Feature::ClockPerGroup.is_in(self.rules())
    }

    /// The steady clock at the last command. `None` while the wall clock serves for both.
    pub(crate) fn last_stamp(&self) -> Option<Stamp> {
        *self.last_stamp.lock()
    }

    /// Publishes the values that others read while entries are applied.
    fn publish(&self, replicated: &Replicated) {
        let at = replicated.dedup_table.last_at();
        if let Some(leader) = replicated.stamped_by
            && replicated.rules.has(Feature::SteadyClock)
            && at != 0
        {
            let stamp = Stamp {
                at: Timestamp::from_millis(at),
                leader,
                is_stored: replicated.is_stamp_stored,
                applied_ms: self.triggers.get().map(|triggers| triggers.time.monotonic_ms()),
            };
            // Raft's own entries have no stamp, so they must not change `applied_ms`.
            let is_same =
                |last: &Stamp| (last.at, last.leader, last.is_stored) == (stamp.at, stamp.leader, stamp.is_stored);
            let mut last = self.last_stamp.lock();
            if !last.as_ref().is_some_and(is_same) {
                *last = Some(stamp);
            }
        }
        self.rules.store(replicated.rules.number(), Ordering::Relaxed);
    }

    pub(crate) fn store(&self) -> Arc<dyn Storage> {
        Arc::clone(&self.store)
    }

    /// The store's file, if a copy can replace it.
    pub(crate) fn path(&self) -> Option<&Path> {
        match &self.kind {
            StoreKind::Replaceable(file) => Some(&file.path),
            StoreKind::Fixed => None,
        }
    }

    /// Returns true once, if opening has deleted an unfinished copy.
    pub(crate) fn take_interrupted_copy(&self) -> bool {
        self.had_copy.swap(false, Ordering::Relaxed)
    }

    /// Calls a method of the store that does not block. Returns the default if the backend has no [`Replication`].
    pub(crate) fn with_replica_store<T: Default>(&self, call: impl FnOnce(&dyn Replication) -> T) -> T {
        self.store.replica().map(call).unwrap_or_default()
    }

    /// Runs work that replaces the store's file with a copy, or that needs it to stay. Such work takes turns.
    pub(crate) fn replace_file<T>(&self, work: impl FnOnce(&dyn Storage) -> T) -> T {
        let _replacing = self.replacing.lock();
        work(&*self.store)
    }

    /// Whether committed entries wait for disk space on this node. Then nothing more should be proposed.
    pub(crate) fn is_waiting_for_space(&self) -> bool {
        self.is_waiting_for_space.load(Ordering::Relaxed)
    }

    fn replicated(&self) -> MutexGuard<'_, Replicated> {
        self.replicated.lock()
    }

    /// The index of the last applied entry, and the cascades up to it. May block.
    pub(crate) fn cascades(&self) -> (u64, Cascades) {
        let replicated = self.replicated();
        (replicated.position.index(), replicated.cascades.clone())
    }

    /// The producers' states in all streams, for simulations. Reads much of the store.
    pub(crate) fn producers(&self) -> io::Result<ProducerTable> {
        let (export, _) = self.export()?;
        export.producers().map_err(io_error)
    }

    /// A consistent view of the store and of the replicated state besides it. Makes nothing durable, as the log may not
    /// be durable yet.
    fn export(&self) -> io::Result<(Box<dyn Export>, Replicated)> {
        // Nothing is applied while the lock is held, so the two belong together.
        let replicated = self.replicated();
        let Some(export) = self.export_store()? else {
            return Err(io::Error::other(
                "this backend serves one node only: there is nothing to compare",
            ));
        };
        Ok((export, replicated.clone()))
    }

    /// A consistent view of the store, or `None` if its backend cannot be replicated.
    fn export_store(&self) -> io::Result<Option<Box<dyn Export>>> {
        let export = self.store.replica().map(Replication::export);
        export.transpose().map_err(io_error)
    }
}

/// A backend without memtables makes the whole checkpoint in the first step.
fn begin_checkpoint(
    store: &dyn Storage,
    applied: Bytes,
) -> Result<weir_storage::contract::PendingCheckpoint, StorageError> {
    if let Some(store) = store.replica() {
        return store.try_checkpoint(applied);
    }
    let batch = Batch {
        applied: Some(applied),
        durable: true,
        ..Batch::default()
    };
    store.apply(batch)?;
    Ok(Box::new(|| Ok(())))
}

impl ReplicatedState for StreamsState {
    fn position(&self) -> io::Result<Position> {
        Ok(self.replicated().position.clone())
    }

    fn watched(&self) -> Topics {
        self.watchers.watched.get()
    }

    fn take_changed(&self) -> Topics {
        self.watchers.changed.take()
    }

    fn has_room(&self, bytes: u64) -> io::Result<bool> {
        let has_room = self
            .store()
            .replica()
            .map_or(Ok(true), |store| store.has_room(bytes))
            .map_err(io_error)?;
        match (self.is_waiting_for_space.swap(!has_room, Ordering::Relaxed), has_room) {
            (false, false) => tracing::warn!("committed entries are waiting for disk space"),
            (true, true) => {
                tracing::info!("disk space is available again, and committed entries are applied")
            }
            _ => {}
        }
        Ok(has_room)
    }

    fn prefetch(self: Arc<Self>, commands: &mut dyn Iterator<Item = Bytes>) {
        if let Some(prefetcher) = &self.prefetcher
            && let Some(store) = self.store.replica()
        {
            let needs = needs_of(commands, |name| store.is_in_memtable(name));
            // Closing a replica waits until nothing holds its state.
            let state = Arc::downgrade(&self);
            prefetcher.prefetch(needs, move |need| {
                if let Some(state) = state.upgrade() {
                    let _ = state.store().replica().map(|store| prefetch::read(store, need));
                }
            });
        }
    }

    fn apply(&self, entries: Vec<LogEntry>, position: Position) -> io::Result<Vec<ApplyResult>> {
        #[cfg(any(test, feature = "mutants"))]
        let entries = weir_mutant::instead_of(weir_mutant::Mutant::SwitchLate, entries, |entries| {
            super::mutant::switch_late(entries, &self.kind)
        });
        self.apply_entries(entries, position)
    }

    fn is_in_place(&self) -> bool {
        self.store.replica().is_none_or(Replication::is_in_place)
    }

    fn checkpoints_in_background(&self) -> bool {
        matches!(self.kind, StoreKind::Replaceable(_))
    }

    fn may_block(&self) -> bool {
        // Hashing, exports and checkpoints hold the lock.
        self.replicated.try_lock().is_none() || self.store.may_block()
    }

    fn begin_checkpoint(&self, log_end: u64) -> io::Result<PendingCheckpoint> {
        let replicated = self.replicated();
        let applied = encode_with_sessions(&replicated);
        let pending = begin_checkpoint(&*self.store, applied).map_err(io_error)?;
        let is_covered_by_log = replicated.position.index() <= log_end;
        let mark = if is_covered_by_log { self.mark.clone() } else { None };
        let times_set = mark.as_ref().map_or(0, |mark| mark.times_set());
        Ok(Box::new(move || {
            pending().map_err(io_error)?;
            if let Some(mark) = mark {
                mark.clear(times_set)?;
            }
            Ok(())
        }))
    }

    fn snapshot(&self) -> io::Result<(Position, Arc<dyn SnapshotSource>)> {
        let export = self.export_store()?;
        let position = self.replicated().position.clone();
        let source: Arc<dyn SnapshotSource> = match export {
            Some(export) => Arc::new(Outgoing(export)),
            None => Arc::new(UnsupportedSnapshot(
                "this backend cannot send its streams to another node".to_owned(),
            )),
        };
        Ok((position, source))
    }

    fn is_pulled(&self) -> bool {
        true
    }

    fn came_by_snapshot(&self) -> bool {
        self.mark.as_ref().is_some_and(|mark| mark.is_set())
    }

    fn state_hash(&self) -> io::Result<StateHash> {
        self.begin_hash()?()
    }

    fn begin_hash(&self) -> io::Result<PendingHash> {
        let (export, replicated) = self.export()?;
        Ok(Box::new(move || {
            let mut hash = Xxh3::new();
            hash.update(&encode_with_sessions(&replicated));
            hash.update(&export.digest().map_err(io_error)?.to_le_bytes());
            Ok(StateHash {
                applied: replicated.position.index(),
                hash: hash.digest128(),
            })
        }))
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::MemoryStorage;

    use super::*;

    #[test]
    fn may_block_during_hash() {
        let machine = StreamsState::open(Arc::new(MemoryStorage::new()), StoreKind::Fixed, Arc::default()).unwrap();
        assert!(!machine.may_block());
        let looking = machine.replicated();
        assert!(machine.may_block());
        drop(looking);
        assert!(!machine.may_block());
    }
}

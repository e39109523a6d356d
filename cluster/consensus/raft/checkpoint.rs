//! Makes a replica's state durable, and purges the log behind it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::handle::Handle;
use super::needs::LogHold;
use super::observer::{Observer, ReplicaStatus};
use super::replicated_state::{ReplicatedState, SnapshotSource};
use super::retention::Allowance;
use super::state_machine::{Checkpoint, SnapshotData, StateMachine, is_full};
use super::types::TypeConfig;
use super::write_error::WriteError;
use crate::blocking::{blocking, blocking_write};

/// The journal's budget for all replicas of a node, as a multiple of what one may keep.
const LOGS_PER_JOURNAL: u64 = 8;

/// Makes a replica's checkpoints and snapshots, and decides how much of its log stays for followers that lag.
pub struct Checkpointer {
    handle: Handle,
    observer: Observer,
    machine: Arc<dyn ReplicatedState>,
    /// The payload of the entries that stay after a checkpoint.
    keep_log_bytes: u64,
    recent: Mutex<Recent>,
    /// Entries up to this index are purged even if a follower or a copy lacks them.
    erased: AtomicU64,
}

/// The checkpoints within the log's usual length.
struct Recent {
    /// Each has the payload bytes applied since the previous one.
    checkpoints: Vec<Checkpoint>,
    /// The newest checkpoint that is followed by more than the usual length.
    outside: Option<u64>,
}

impl Recent {
    fn durable(&self) -> Option<u64> {
        self.checkpoints.last().map(|checkpoint| checkpoint.index)
    }

    /// Forgets the checkpoints that are purged, or followed by more than `keep_bytes`. The newest one always stays.
    fn trim(&mut self, keep_bytes: u64, begin: u64) {
        let mut kept_bytes = 0_u64;
        let keep_from = self.checkpoints.iter().rposition(|checkpoint| {
            kept_bytes = kept_bytes.saturating_add(checkpoint.bytes);
            kept_bytes > keep_bytes
        });
        if let Some(last_outside) = self.checkpoints.drain(..keep_from.unwrap_or(0)).next_back() {
            self.outside = Some(last_outside.index);
        }
        let purged = self.checkpoints.partition_point(|checkpoint| checkpoint.index < begin);
        self.checkpoints.drain(..purged.min(self.checkpoints.len() - 1));
    }
}

impl Checkpointer {
    pub(super) fn new(
        handle: &Handle,
        observer: &Observer,
        machine: Arc<dyn ReplicatedState>,
        keep_log_bytes: u64,
        opened_at: Checkpoint,
    ) -> Self {
        Self {
            handle: handle.clone(),
            observer: observer.clone(),
            machine,
            keep_log_bytes,
            recent: Mutex::new(Recent {
                checkpoints: vec![opened_at],
                outside: None,
            }),
            erased: AtomicU64::default(),
        }
    }

    /// The usual length of the log, in bytes of payload.
    pub fn keep_log_bytes(&self) -> u64 {
        self.keep_log_bytes
    }

    /// Makes a checkpoint of the applied entries, and then purges the log that is no longer needed.
    pub async fn checkpoint(&self) -> Result<(), WriteError> {
        self.checkpoint_from(0).await
    }

    /// As [`Self::checkpoint`], but only purges unless the entries since the last checkpoint have at least `min_bytes` of payload.
    pub async fn checkpoint_from(&self, min_bytes: u64) -> Result<(), WriteError> {
        let stopped = |error: String| WriteError::Stopped(error);
        let begin = self.with_state_machine(move |state| Box::pin(state.begin_checkpoint(min_bytes)));
        let begun = begin.await.map_err(|error| stopped(error.to_string()))?;
        if let Some((checkpoint, pending)) = begun {
            // More entries are applied meanwhile.
            let done = if self.machine.checkpoints_in_background() {
                blocking_write(pending).await
            } else {
                blocking(pending).await
            };
            match done.flatten() {
                Ok(()) => self.recent.lock().checkpoints.push(checkpoint),
                // The log still has what the store lacks.
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(stopped(error.to_string())),
            }
        }
        if !self.machine.is_in_place() {
            return Ok(());
        }
        let Some(upto) = self.plan_purge() else {
            return Ok(());
        };
        let fatal = |fatal: openraft::errors::Fatal<TypeConfig>| stopped(fatal.to_string());
        self.handle.raft.trigger().snapshot().await.map_err(fatal)?;
        self.handle.raft.trigger().purge_log(upto).await.map_err(fatal)
    }

    /// Runs a call between two batches of entries.
    async fn with_state_machine<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut StateMachine) -> BoxFuture<'_, io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let raft = self.handle.raft.clone();
        let gate = self.handle.gate.clone();
        // A task of its own, as openraft logs an error if the caller is gone before the response, for example at
        // shutdown.
        let task = tokio::spawn(async move { gate.pass(raft.with_state_machine(call)).await.flatten() });
        let response = task.await.map_err(io::Error::other)?;
        response.map_err(io::Error::other)?
    }

    /// A snapshot of the current state. Followers can take one, too.
    pub async fn snapshot(&self) -> io::Result<Arc<dyn SnapshotSource>> {
        let snapshot = self.with_state_machine(|state| Box::pin(state.snapshot())).await?;
        match (snapshot.meta.last_log_id, snapshot.snapshot) {
            (Some(_), SnapshotData::Outgoing(source)) => Ok(source),
            _ => Err(io::Error::other("the replica has no state yet")),
        }
    }

    /// Keeps the entries after [`Self::log_begin`] for a copy.
    pub fn hold_log(&self) -> LogHold {
        self.handle.log.needs.hold()
    }

    /// The index up to which the log is purged, or is about to be.
    pub fn log_begin(&self) -> u64 {
        self.handle.log.needs.begin()
    }

    /// About how many bytes the log has after `index`.
    pub fn log_bytes_after(&self, index: u64) -> u64 {
        let (begin, end) = self.handle.log.bounds();
        let bytes_per_entry = self.handle.log.bytes() / (end - begin).max(1);
        bytes_per_entry * end.saturating_sub(index.max(begin))
    }

    /// Whether a copy in progress needs entries up to `index`.
    pub fn is_held(&self, index: u64) -> bool {
        self.handle.log.needs.is_held(index)
    }

    /// Says for whom the log may be longer than usual. Without a call, that is nobody.
    pub fn set_allowance(&self, allowance: Allowance) {
        self.handle.log.needs.set_allowance(allowance);
    }

    /// The index up to which the log is to be purged, unless it already is. It keeps its usual length, within the journal's
    /// budget, and what others still [need](super::retention). A full disk, damage and an erasure go before those needs.
    fn plan_purge(&self) -> Option<u64> {
        let log = &self.handle.log;
        let (begin, _) = log.bounds();
        let mut recent = self.recent.lock();
        recent.trim(self.keep_log_bytes, begin);
        let status = self.observer.status();
        let replicated = self.replicated_by(&status);
        let budget_bytes = self.keep_log_bytes.saturating_mul(LOGS_PER_JOURNAL);
        let erased = self.erased.load(Ordering::Relaxed);
        let is_short_of_space = log.is_short_of_space();
        let is_damaged = log.is_damaged();
        let choose = |unneeded: u64| {
            let durable = recent.durable()?;
            if is_short_of_space {
                return Some(durable);
            }
            let limit = durable.min(unneeded);
            let excess_limit = if is_damaged { durable } else { limit };
            let excess = log.over_budget(budget_bytes, replicated, excess_limit);
            let outside = recent.outside.map(|index| index.min(limit));
            excess.max(outside).max(Some(erased.min(durable)))
        };
        let upto = log
            .needs
            .plan_purge(self.followers(status).as_ref(), log.bytes(), choose)?;
        (upto > begin).then_some(upto)
    }

    /// On a leader: the last index of each follower that the log can bring up to date.
    fn followers(&self, status: ReplicaStatus) -> Option<BTreeMap<u64, u64>> {
        let notices = &self.handle.log.copy_notices;
        let mut matched = status.matched;
        matched.retain(|member, _| *member != status.replica && !notices.is_notified(*member));
        status.is_leader.then_some(matched)
    }

    /// The last index that all members have. A follower does not know it, and assumes that members keep up as long as
    /// their nodes respond.
    pub fn replicated(&self) -> Option<u64> {
        self.replicated_by(&self.observer.status())
    }

    fn replicated_by(&self, status: &ReplicaStatus) -> Option<u64> {
        if status.is_leader {
            return status.matched.values().copied().chain([status.applied]).min();
        }
        let responds = |node: &u64| self.handle.peers.reachability().responds(*node);
        status.members.values().all(responds).then_some(status.applied)
    }

    /// Makes the next checkpoints purge the log up to `index` in any case. Returns whether it is purged that far.
    pub fn purge_until(&self, index: u64) -> bool {
        self.erased.fetch_max(index, Ordering::Relaxed);
        self.handle.log.bounds().0 >= index
    }
}

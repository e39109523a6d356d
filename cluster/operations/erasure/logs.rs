//! Erases the journal: every replica purges its log, and then all segments are replaced.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::Replica;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use super::error::{EraseError, REPLACED, retried};
use super::{Eraser, POLL_INTERVAL, STEP_TIMEOUT, catch_up};
use crate::replication::group::{Group, LocalReplica};
use crate::replication::replicas::calls::group_status;

/// How long a log stays for a member that lacks it, and would need a snapshot. A short deadline allows less.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The same for a copy in progress, which would start over. If this were shorter than a copy, regular erasures would keep it
/// from ever ending.
const COPY_TIMEOUT: Duration = Duration::from_secs(12 * 3600);

/// How long the journal takes to delete its own segments, on a busy disk.
const JOURNAL_TIME: Duration = Duration::from_secs(10);

const LOG_IS_NEEDED: EraseError =
    EraseError::Prevented("its log cannot be purged: it is still being sent to another replica");

impl Eraser {
    /// Tries all steps, and returns the first error.
    pub(super) async fn erase_logs(&self, meta: &Replica, groups: &[(Arc<Group>, u64)]) -> Result<(), String> {
        if self.repairs.files().is_none() {
            return Ok(());
        }
        let deadline = |timeout: Duration| match self.erase_within() {
            Duration::ZERO => Instant::now() + timeout,
            within => Instant::now() + timeout.min(within / 16),
        };
        let kept_until = deadline(FOLLOWER_TIMEOUT);
        let held_until = deadline(COPY_TIMEOUT);
        let mut errors = Vec::new();
        if let Err(error) = retried(|| self.purge_meta_log(meta, kept_until)).await {
            errors.push(format!("the log of the meta group: {error}"));
        }
        for (group, _) in groups {
            if let Err(error) = retried(|| purge_log(group, kept_until, held_until)).await {
                errors.push(format!("the log of group {}: {error}", group.id()));
            }
        }
        if let Err(error) = self.replace_segments().await {
            errors.push(format!("the journal: {error}"));
        }
        match errors.into_iter().next() {
            Some(first) => Err(first),
            None => Ok(()),
        }
    }

    /// Purges the meta group's log up to all that its leader has applied now.
    async fn purge_meta_log(&self, meta: &Replica, kept_until: Instant) -> Result<(), EraseError> {
        let index = self.applied_by_leader(meta).await?;
        let is_purged = || Ok(try_purge(meta, index, kept_until));
        // A failure is left to the periodic checkpoint.
        checkpoint_until(is_purged, || meta.checkpointer.checkpoint()).await
    }

    async fn applied_by_leader(&self, meta: &Replica) -> Result<u64, Fault> {
        let own = meta.observer.status();
        if own.is_leader {
            return Ok(own.applied);
        }
        let peers = &self.manager.context().peers;
        let calls = own
            .members
            .iter()
            .map(|(replica, node)| group_status(peers, 0, *replica, *node));
        let statuses = join_all(Vec::from_iter(calls)).await.into_iter().flatten();
        let leader = statuses
            .filter(|status| status.is_leader)
            .max_by_key(|status| status.term);
        Ok(leader.ok_or(FaultReason::ErasureLacksLeader.fault())?.applied)
    }

    async fn replace_segments(&self) -> Result<(), EraseError> {
        let journal = &self.manager.context().journal;
        let erasing = journal.erase();
        let began = Instant::now();
        while began.elapsed() < STEP_TIMEOUT {
            let journal = Arc::clone(journal);
            let is_late = began.elapsed() >= JOURNAL_TIME;
            let is_erased = blocking(move || {
                if is_late {
                    journal.remove_orphans(erasing);
                }
                journal.is_erased(erasing)
            });
            if is_erased.await?? {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(EraseError::Prevented(
            "its segments are still in use, or the disk has no room for new ones",
        ))
    }
}

/// Purges a group's log up to all that is acknowledged now.
async fn purge_log(group: &Group, kept_until: Instant, held_until: Instant) -> Result<(), EraseError> {
    let index = catch_up(group).await?;
    let is_held = |local: Arc<LocalReplica>| local.replica.checkpointer.is_held(index);
    while Instant::now() < held_until && group.host.local().is_some_and(is_held) {
        sleep(POLL_INTERVAL).await;
    }
    let is_purged = || {
        let local = group.host.local().ok_or(REPLACED)?;
        Ok(try_purge(&local.replica, index, kept_until))
    };
    checkpoint_until(is_purged, || group.host.checkpoint()).await
}

/// Whether a replica's log is purged up to `index`. Otherwise its next checkpoint does that, unless a member still lacks the
/// entries, and it is too early to send that a snapshot.
fn try_purge(replica: &Replica, index: u64, kept_until: Instant) -> bool {
    let is_needed = replica.checkpointer.replicated() < Some(index) && Instant::now() < kept_until;
    !is_needed && replica.checkpointer.purge_until(index)
}

/// Makes checkpoints until the log is purged.
async fn checkpoint_until<F: Future>(
    is_purged: impl Fn() -> Result<bool, EraseError>,
    checkpoint: impl Fn() -> F,
) -> Result<(), EraseError> {
    let began = Instant::now();
    while !is_purged()? {
        if began.elapsed() >= STEP_TIMEOUT {
            return Err(LOG_IS_NEEDED);
        }
        checkpoint().await;
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

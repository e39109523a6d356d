//! Erases what was dropped from one store, from the journal, or from one group's objects.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::Replica;
use weir_protocol::Fault;
use weir_storage::{Dropped, Erasure, ScrubCursor, StorageError, tier};
use weir_subscription::{Code, Refusal};

use super::Holders;
use crate::group::{Group, HealthIssue, LocalReplica};
use crate::repair::Repairs;
use crate::repair::scrub::STEP_BYTES;
use crate::replicas::calls::group_status;
use crate::retention::{free_unpinned, has_policy_scans};
use crate::tier::TierError;

/// A store is copied at most this fast, and for at most half of the time.
const BYTES_PER_SECOND: u64 = 64 << 20;
const MIN_PAUSE: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often a part is tried in one pass, and the pause in between.
const ATTEMPTS: u32 = 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long the journal takes to delete its own segments, on a busy disk.
const JOURNAL_TIME: Duration = Duration::from_secs(10);

/// How long a step may take without progress.
const PATIENCE: Duration = Duration::from_secs(120);

/// Why something is not erased.
#[derive(Debug, Error)]
pub(super) enum EraseError {
    #[error("the disk has no room for a copy of the store")]
    NoSpace,
    #[error("{0}")]
    Prevented(&'static str),
    #[error(transparent)]
    Group(#[from] Fault),
    #[error(transparent)]
    Subscription(#[from] Refusal),
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    Storage(StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl EraseError {
    /// Whether it may be no more than an election, or a replica that moves.
    pub(super) fn may_pass(&self) -> bool {
        match self {
            Self::Group(_) | Self::Tier(TierError::Group(_)) => true,
            Self::Subscription(refusal) => refusal.code != Code::AlreadyClaimed,
            _ => false,
        }
    }
}

const DAMAGED: EraseError = EraseError::Prevented("its replica is damaged");
const REPLACED: Fault = Fault::Unavailable("the store was replaced meanwhile");

pub(super) async fn retried<T, F: Future<Output = Result<T, EraseError>>>(
    part: impl Fn() -> F,
) -> Result<T, EraseError> {
    for _ in 1..ATTEMPTS {
        match part().await {
            Err(error) if error.may_pass() => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
    part().await
}

/// Waits until the local replica has all that is acknowledged now. Returns its position.
async fn catch_up(group: &Group) -> Result<u64, EraseError> {
    if let Some((_, HealthIssue::Damaged(_))) = group.health_issue() {
        return Err(DAMAGED);
    }
    group.read_after_barrier(|_| Ok(())).await?;
    Ok(group.applied())
}

/// Whether a replica's log is purged up to `index`. Otherwise its next checkpoint does that, unless a member still lacks the
/// entries, and it is too early to send that a snapshot.
fn try_purge(replica: &Replica, index: u64, kept_until: Instant) -> bool {
    let is_needed = replica.replicated() < Some(index) && Instant::now() < kept_until;
    !is_needed && replica.purge_until(index)
}

const LOG_IS_NEEDED: EraseError = EraseError::Prevented("its log cannot be purged: a snapshot or a repair needs it");

impl Holders {
    /// Has a group remove what its policies, subscriptions and pins still keep of what is deleted.
    pub(super) async fn tidy(&self, group: &Group) -> Result<(), EraseError> {
        catch_up(group).await?;
        let began = Instant::now();
        while has_policy_scans(group) {
            if began.elapsed() >= PATIENCE {
                return Err(EraseError::Prevented("a changed policy is still being applied"));
            }
            sleep(POLL_INTERVAL).await;
        }
        free_unpinned(group).await?;
        Ok(self.subscriptions.forget_deleted(group).await?)
    }
}

impl Repairs {
    /// `erased` is the last result for this replica.
    pub(super) async fn erase_store(&self, group: &Group, erased: Dropped) -> Result<Dropped, EraseError> {
        catch_up(group).await?;
        // Neither may be held between steps, as closing a replica waits for that.
        let weak = |local: Arc<LocalReplica>| (Arc::downgrade(&local.machine), Arc::downgrade(&local.machine.store()));
        let (machine, store) = group.local().map(weak).ok_or(REPLACED)?;
        let mut erasure = Erasure::after(erased);
        let disk = &self.manager.context().disk;
        loop {
            let (machine, store) = machine.upgrade().zip(store.upgrade()).ok_or(REPLACED)?;
            let before = erasure.rewritten_bytes();
            let began = Instant::now();
            let is_short = before > 0 && !disk.has_plenty();
            let step = blocking(move || {
                if is_short {
                    return Err(EraseError::NoSpace);
                }
                let is_current = || Arc::ptr_eq(&machine.store(), &store);
                match machine.replace_file(|store| is_current().then(|| store.erase(&mut erasure))) {
                    Some(Ok(())) => Ok(erasure),
                    Some(Err(StorageError::Full)) => Err(EraseError::NoSpace),
                    Some(Err(error)) => Err(EraseError::Storage(error)),
                    None => Err(REPLACED.into()),
                }
            });
            erasure = step.await??;
            let bytes = erasure.rewritten_bytes() - before;
            self.erasures.count(bytes);
            if let Some(dropped) = erasure.result() {
                if erasure.rewritten_bytes() == 0 {
                    self.verify_skipped(group).await?;
                }
                return Ok(dropped);
            }
            let at_rate = Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND);
            sleep(began.elapsed().max(at_rate).max(MIN_PAUSE)).await;
        }
    }

    /// A store that was not copied may have been replaced or overwritten, as with a copy from before its last erasure.
    async fn verify_skipped(&self, group: &Group) -> Result<(), EraseError> {
        let mut cursor = ScrubCursor::default();
        while !cursor.is_done() {
            let machine = Arc::clone(&group.local().ok_or(REPLACED)?.machine);
            let began = Instant::now();
            let step;
            (step, cursor) = blocking(move || {
                (
                    machine.replace_file(|store| store.scrub(&mut cursor, STEP_BYTES)),
                    cursor,
                )
            })
            .await?;
            if !step.map_err(EraseError::Storage)?.damage.is_empty() {
                return Err(DAMAGED);
            }
            sleep(began.elapsed().max(MIN_PAUSE)).await;
        }
        catch_up(group).await.map(drop)
    }

    /// Copies the stores that still have the cache from before a split. Only a new file can get a smaller one.
    pub(super) async fn fit_caches(&self) {
        let state = self.state();
        for id in BTreeSet::from_iter(state.splits().parents.values()) {
            let Some(group) = self.manager.group(id.0) else {
                continue;
            };
            let share = self.manager.cache_share(&state, id.0);
            let is_due = |store: &dyn weir_storage::replica::ReplicaStore| {
                store.limit_cache(share);
                store.cache_bytes() > share + share / 2 && store.ownership().split.is_none()
            };
            if !group
                .local()
                .is_some_and(|local| local.machine.with_replica_store(is_due))
            {
                continue;
            }
            if let Err(error) = self.erase_store(&group, Dropped::default()).await {
                tracing::debug!(group = id.0, %error, "a store keeps its cache from before a split for now");
            }
        }
    }

    /// Purges a group's log up to all that is acknowledged now. [`Self::erase_journal`] must follow.
    pub(super) async fn purge_log(&self, group: &Group, kept_until: Instant) -> Result<(), EraseError> {
        let index = catch_up(group).await?;
        let began = Instant::now();
        while !try_purge(&group.local().ok_or(REPLACED)?.replica, index, kept_until) {
            if began.elapsed() >= PATIENCE {
                return Err(LOG_IS_NEEDED);
            }
            group.checkpoint().await;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The same for the meta group.
    pub(super) async fn purge_meta_log(&self, meta: &Replica, kept_until: Instant) -> Result<(), EraseError> {
        let own = meta.status();
        let leader = if own.is_leader {
            Some(own)
        } else {
            let peers = &self.manager.context().peers;
            let asked = own
                .members
                .iter()
                .map(|(replica, node)| group_status(peers, 0, *replica, *node));
            let statuses = join_all(Vec::from_iter(asked)).await.into_iter().flatten();
            statuses
                .filter(|status| status.is_leader)
                .max_by_key(|status| status.term)
        };
        let index = leader.ok_or(Fault::Unavailable("it has no leader"))?.applied;
        let began = Instant::now();
        while !try_purge(meta, index, kept_until) {
            if began.elapsed() >= PATIENCE {
                return Err(LOG_IS_NEEDED);
            }
            // A failure is left to the periodic checkpoint.
            let _ = meta.checkpoint(true).await;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub(super) async fn erase_journal(&self) -> Result<(), EraseError> {
        let journal = &self.manager.context().journal;
        let erasing = journal.erase();
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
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

    /// For a group that this node leads.
    pub(super) async fn erase_objects(&self, group: &Arc<Group>) -> Result<(), EraseError> {
        catch_up(group).await?;
        match self.tier.of(Arc::clone(group)) {
            Some(objects) => Ok(objects.erase(&|bytes| self.erasures.count(bytes)).await?),
            // Its folder may still have orphans.
            None if group.read_after_barrier(tier::state).await?.objects == 0 => {
                Ok(self.tier.require_cluster_url().await?)
            }
            None => Err(EraseError::Prevented("this node has no tier_url")),
        }
    }
}

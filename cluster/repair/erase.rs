//! Erases what was dropped from one store, from the journal, or from one group's objects.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_protocol::Fault;
use weir_storage::{Dropped, Erasure, StorageError, tier};

use super::Repairs;
use crate::group::{Group, HealthIssue, LocalReplica};
use crate::retention::free_unpinned;
use crate::tier::TierError;

/// A store is copied at most this fast, and for at most half of the time.
const BYTES_PER_SECOND: u64 = 64 << 20;
const MIN_PAUSE: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a log stays for a member that lacks it, and would need a snapshot.
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(20);

/// How long anything else may take without progress.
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
    Tier(#[from] TierError),
    #[error(transparent)]
    Storage(StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl EraseError {
    /// Whether it may be no more than an election, or a replica that moves.
    pub(super) fn may_pass(&self) -> bool {
        matches!(self, Self::Group(_) | Self::Tier(TierError::Group(_)))
    }
}

const REPLACED: Fault = Fault::Unavailable("the store was replaced meanwhile");

/// Waits until the local replica has all that is acknowledged now, and has removed what has expired. Returns its position.
async fn catch_up(group: &Group) -> Result<u64, EraseError> {
    if let Some((_, HealthIssue::Damaged(_))) = group.health_issue() {
        return Err(EraseError::Prevented("its replica is damaged"));
    }
    group.read_after_barrier(|_| Ok(())).await?;
    let (now, began) = (group.now(), Instant::now());
    while group.read_store(move |store| store.has_due(now)).await? {
        if began.elapsed() >= PATIENCE {
            return Err(EraseError::Prevented("expired streams are not removed yet"));
        }
        sleep(POLL_INTERVAL).await;
    }
    free_unpinned(group).await?;
    group.read_after_barrier(|_| Ok(())).await?;
    Ok(group.applied())
}

impl Repairs {
    /// `erased` is the last result for this replica.
    pub(super) async fn erase_store(&self, group: &Group, erased: Dropped) -> Result<Dropped, EraseError> {
        catch_up(group).await?;
        // Neither may be held between steps, as closing a replica waits for that.
        let weak = |local: Arc<LocalReplica>| (Arc::downgrade(&local.machine), Arc::downgrade(&local.machine.store()));
        let (machine, store) = group.local().map(weak).ok_or(REPLACED)?;
        let (mut erasure, disk) = (Erasure::after(erased), &self.manager.context().disk);
        loop {
            let (machine, store) = machine.upgrade().zip(store.upgrade()).ok_or(REPLACED)?;
            let (before, began) = (erasure.rewritten_bytes(), Instant::now());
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
                return Ok(dropped);
            }
            let at_rate = Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND);
            sleep(began.elapsed().max(at_rate).max(MIN_PAUSE)).await;
        }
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
            if group
                .local()
                .is_some_and(|local| local.machine.with_replica_store(is_due))
            {
                // No store has dropped this much, so it is copied even if no stream has left.
                let mut never = Dropped::default();
                never.streams = u64::MAX;
                if let Err(error) = self.erase_store(&group, never).await {
                    tracing::debug!(group = id.0, %error, "a store keeps its cache from before a split for now");
                }
            }
        }
    }

    /// Purges a group's log up to all that is acknowledged now. [`Self::erase_journal`] must follow.
    pub(super) async fn purge_log(&self, group: &Group, since: Instant) -> Result<(), EraseError> {
        let (index, began) = (catch_up(group).await?, Instant::now());
        while let Some(replica) = group.local().map(|local| Arc::clone(&local.replica)) {
            let is_needed = replica.replicated() < Some(index) && since.elapsed() < FOLLOWER_PATIENCE;
            if !is_needed && replica.purge_until(index) {
                return Ok(());
            }
            drop(replica);
            if began.elapsed() >= PATIENCE {
                return Err(EraseError::Prevented(
                    "its log cannot be purged: a snapshot or a repair needs it",
                ));
            }
            group.checkpoint().await;
            sleep(POLL_INTERVAL).await;
        }
        Err(REPLACED.into())
    }

    pub(super) async fn erase_journal(&self) -> Result<(), EraseError> {
        let journal = &self.manager.context().journal;
        let (erasing, began) = (journal.erase(), Instant::now());
        while began.elapsed() < PATIENCE {
            let journal = Arc::clone(journal);
            if blocking(move || journal.is_erased(erasing)).await?? {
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

//! Gets a new store for each replica on this node that needs one: a few at a time, and again after a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;
use weir_consensus::blocking::blocking;
use weir_consensus::raft::{ReplicatedState as _, rest};

use super::Repairs;
use crate::base::background::Backoff;
use crate::base::work::{Wait, WorkKind, WorkProgress};
use crate::operations::copy::{Attempt, Cause, Claim, CopyError, Holds, need_of, next_copies};
use crate::replication::group::Group;
use crate::replication::replicas::store_file;

const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// The pause after a failure doubles from the first of these to the second. It is longer after an attempt that took long.
const MIN_RETRY_PAUSE: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(8);
const PAUSES_PER_ATTEMPT: u32 = 4;

/// Fewer failures in a row are not reported: a leader may be changing, or a node restarting.
const LASTING_FAILURES: u32 = 4;

/// The failed attempts for one replica.
pub(super) struct Failures {
    count: u32,
    last_error: String,
    backoff: Backoff,
    retry_at: Instant,
}

impl Failures {
    pub(super) fn lasting_error(&self) -> Option<String> {
        (self.count >= LASTING_FAILURES).then(|| self.last_error.clone())
    }
}

/// The groups whose replicas need a new store, or are catching up behind one.
#[derive(Default)]
struct Schedule {
    /// What operators see of each, over all its attempts.
    progress: BTreeMap<u64, Arc<WorkProgress>>,
    running: BTreeSet<u64>,
}

impl Repairs {
    pub(super) async fn run_repairs(&self) {
        let mut schedule = Schedule::default();
        let mut attempts = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(group) = attempts.next() => {
                    schedule.running.remove(&group);
                }
                () = self.copier.claims.ended.notified() => {}
                () = rest(ROUND_PAUSE) => {}
            }
            for group in self.next_groups(&mut schedule) {
                let id = group.id();
                let progress = schedule.progress.get(&id).cloned();
                let progress = progress.unwrap_or_else(|| self.begin_progress(id));
                let claim = self.copier.claims.claim(id);
                schedule.running.insert(id);
                attempts.push(async move {
                    self.attempt(&group, claim, &progress).await;
                    id
                });
            }
        }
    }

    fn begin_progress(&self, group: u64) -> Arc<WorkProgress> {
        Arc::new(self.manager.context().work.begin(WorkKind::Copy, Some(group)))
    }

    /// Brings the schedule up to date, and returns the groups whose turn it is.
    fn next_groups(&self, schedule: &mut Schedule) -> Vec<Arc<Group>> {
        let mut waiting = self.manager.groups();
        waiting.retain(|group| !schedule.running.contains(&group.id()) && need_of(group).is_some());
        let is_scheduled = |id: &u64| schedule.running.contains(id) || waiting.iter().any(|group| group.id() == *id);
        schedule.progress.retain(|id, _| is_scheduled(id));
        let mut failures = self.failures.lock();
        failures.retain(|id, _| is_scheduled(id));
        self.copier.claims.retain_without_room(is_scheduled);
        if waiting.is_empty() {
            return waiting;
        }
        let mut wanted = self.copier.wanted(&waiting);
        for (group, copy) in waiting.iter().zip(&wanted) {
            // A full follower gets a copy only in the rare case that this makes room, so it waits for none.
            let is_expected = need_of(group).is_some_and(|(_, cause)| cause != Cause::Full);
            if is_expected && !group.host.other_replicas().is_empty() {
                schedule.progress.entry(copy.group).or_insert_with(|| {
                    let progress = self.begin_progress(copy.group);
                    progress.set(0, copy.store_bytes);
                    progress.wait(Wait::Turn);
                    progress
                });
            }
        }
        let now = Instant::now();
        wanted.retain(|copy| failures.get(&copy.group).is_none_or(|failed| failed.retry_at <= now));
        let next = next_copies(&wanted, self.copier.claims.count());
        waiting.retain(|group| next.contains(&group.id()));
        waiting
    }

    async fn attempt(&self, group: &Arc<Group>, claim: Claim<'_>, progress: &WorkProgress) {
        // Damage is reported before it is repaired.
        self.check_health(group).await;
        let Some((replica, cause)) = need_of(group) else {
            return;
        };
        let began = Instant::now();
        let attempt = Attempt {
            copier: &self.copier,
            claim: &claim,
            group,
            replica,
            cause,
            progress,
        };
        let result = match cause {
            Cause::Damaged => self.repair(&attempt).await,
            Cause::Behind | Cause::Full => attempt.run().await.map(Some),
        };
        drop(claim);
        let holds = match result {
            Ok(holds) => holds,
            Err(CopyError::NotNeeded) => return,
            Err(error) => return self.record_failure(group.id(), cause, &error, progress, began.elapsed()),
        };
        self.record_success(group.id(), cause);
        if let Some(holds) = holds {
            holds.until_caught_up(progress).await;
        }
        if cause == Cause::Behind && need_of(group) == Some((replica, Cause::Behind)) {
            progress.start_over(CopyError::LogPurged.to_string());
            progress.wait(Wait::Turn);
        }
    }

    /// Repairs a damaged store. Returns no holds if that took no copy.
    async fn repair(&self, attempt: &Attempt<'_>) -> Result<Option<Holds>, CopyError> {
        let group = attempt.group;
        let is_displaced = group.host.local().is_some_and(|local| !local.machine.is_in_place());
        let disk = self.disk();
        let dir = self.manager.replica_dir(group.id(), attempt.replica);
        let prepared = blocking(move || {
            // If a symlink has replaced the open store, its target belongs to the operator, and must not be deleted.
            let store = store_file(&dir);
            if is_displaced && disk.metadata(&store).is_ok_and(|file| file.is_link) {
                let target = fs::read_link(&store)?;
                tracing::warn!(
                    file = %target.display(),
                    "removing a symbolic link that replaced an open store; the link's target is kept"
                );
                fs::remove_file(store)?;
            }
            disk.create_dir(&dir)
        });
        prepared.await??;
        // A store that was only unlinked can be rewritten from the open file, without another replica.
        if is_displaced && !group.host.is_stopped_by_damage() && self.rewrite(group).await.is_ok() {
            return Ok(None);
        }
        match attempt.run().await {
            Err(CopyError::NoSource | CopyError::Source { .. }) if group.host.local().is_some() => {
                self.patch(group).await?;
                Ok(None)
            }
            // If rows cannot mend the store either, it is the lack of room that an operator can do something about.
            Err(error @ CopyError::NoRoom { .. }) if group.host.local().is_some() => {
                self.patch(group).await.map_err(|_| error)?;
                Ok(None)
            }
            copied => copied.map(Some),
        }
    }

    fn record_success(&self, group: u64, cause: Cause) {
        self.failures.lock().remove(&group);
        if cause == Cause::Behind {
            tracing::info!(group, "replica is copied");
        } else {
            tracing::info!(group, "replica is repaired");
            self.count_repair();
        }
    }

    fn record_failure(&self, group: u64, cause: Cause, error: &CopyError, progress: &WorkProgress, took: Duration) {
        let wait = match error {
            CopyError::NoRoom { missing_bytes } => Wait::Room {
                missing_bytes: *missing_bytes,
            },
            CopyError::NoSource | CopyError::Source { .. } => Wait::Source,
            _ => Wait::Turn,
        };
        progress.wait(wait);
        self.copier
            .claims
            .set_lacks_room(group, matches!(wait, Wait::Room { .. }));
        let mut failures = self.failures.lock();
        let failures = failures.entry(group).or_insert_with(|| Failures {
            count: 0,
            last_error: String::new(),
            backoff: Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE),
            retry_at: Instant::now(),
        });
        failures.count = failures.count.saturating_add(1);
        if failures.count == LASTING_FAILURES {
            let action = if cause == Cause::Behind { "copied" } else { "repaired" };
            tracing::warn!(group, %error, "replica cannot be {action} now; retrying");
        } else {
            tracing::debug!(group, %error, "getting a new store failed");
        }
        let mut pause = failures.backoff.next_delay();
        // Waiting for a source has cost no work, and the source may be back at any moment.
        if failures.count >= LASTING_FAILURES && !matches!(error, CopyError::Source { .. }) {
            pause = pause.max(took * PAUSES_PER_ATTEMPT);
        }
        failures.last_error = error.to_string();
        failures.retry_at = Instant::now() + pause;
    }
}

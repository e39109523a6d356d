//! What a group's leader does for the cold tier, and when. All progress is in the group's state, so a new leader goes on.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_proto::control::tier_report::Disk;
use weir_storage::tier::{self, State};

use super::{Tier, TierError, TierOptions, monitor};
use crate::background::{Duty, Supervisor};
use crate::control::{ReplicaManager, Survey};
use crate::group::Group;
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::router::Router;

/// The shortest pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The longest pause after failed rounds.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Scans are this part of `tier_after` apart, and at most [`MAX_SCAN_PAUSE`].
const SCANS_PER_AGE: u32 = 8;
const MAX_SCAN_PAUSE: Duration = Duration::from_secs(600);

/// A scan takes at most this part of the time, however many streams there are.
const SCAN_SHARE: u32 = 20;

/// Younger payload stays even on a disk that fills, as live readers are about to read it.
const MIN_AGE: Duration = Duration::from_secs(2);

/// How often a leader looks for orphans that no failure of its own has left.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// If none of so many objects is in the bucket, it is the wrong one.
const SAMPLED_OBJECTS: usize = 3;

/// Starts the tier's background work, if the node has a bucket.
pub(crate) fn spawn(router: &Router, manager: &Arc<ReplicaManager>, survey: &Arc<Survey>, supervisor: &Supervisor) {
    let (tier, survey) = (Arc::clone(&router.context().tier), Arc::clone(survey));
    let Some(options) = tier.options.clone() else { return };
    supervisor.spawn("tier-check", Arc::clone(manager), monitor::check_bucket);
    supervisor.spawn("tier-report", Arc::clone(manager), monitor::watch_node);
    router.spawn_for_leaders(supervisor, Duty::every(HOUSEKEEPING_INTERVAL, "tier"), move |group| {
        let now = Instant::now();
        let leader = Leader {
            group,
            tier: Arc::clone(&tier),
            survey: Arc::clone(&survey),
            age: options.after,
            aged_at: now,
            has_checked_bucket: false,
            scanned: None,
            // The previous leader may have left orphans.
            sweep_at: now + options.grace,
            options: options.clone(),
        };
        Some(leader.run())
    });
}

pub(super) struct Leader {
    pub(super) group: Arc<Group>,
    pub(super) tier: Arc<Tier>,
    pub(super) options: TierOptions,
    survey: Arc<Survey>,
    /// The age at which payload is due now.
    pub(super) age: Duration,
    /// When `age` was adapted last.
    aged_at: Instant,
    has_checked_bucket: bool,
    scanned: Option<Scanned>,
    pub(super) sweep_at: Instant,
}

/// The last scan for payload to upload.
pub(super) struct Scanned {
    pub(super) ended_at: Instant,
    /// The time spent on reading records.
    pub(super) took: Duration,
    /// The log's position at its start, if it left no payload in rows. Until that moves, another scan would find nothing.
    pub(super) clean_at: Option<u64>,
}

impl Leader {
    /// One round of the duty lasts as long as the leadership.
    async fn run(mut self) -> Duration {
        let usual = (self.options.after / SCANS_PER_AGE).clamp(MIN_PAUSE, HOUSEKEEPING_INTERVAL);
        let mut pause = usual;
        while self.group.leads() {
            pause = match self.round().await {
                Ok(()) => usual,
                Err(error) => {
                    tracing::debug!(group = self.group.id(), %error, "a round of the cold tier failed");
                    MAX_RETRY_PAUSE.min(pause * 2)
                }
            };
            sleep(pause).await;
        }
        HOUSEKEEPING_INTERVAL
    }

    async fn round(&mut self) -> Result<(), TierError> {
        if !self.group.has_tier_rules() {
            return Ok(());
        }
        self.check_bucket().await?;
        // A bucket that refuses deletes must not stop uploads.
        let deleted = self.delete().await;
        if self.state().await?.recalls {
            self.recall().await?;
        } else if self.is_scan_due() {
            self.scanned = Some(self.upload().await?);
        }
        deleted
    }

    pub(super) async fn state(&self) -> Result<State, TierError> {
        Ok(self.group.read_store(tier::state).await?)
    }

    /// Fails if this node's bucket is not the one that has the group's objects. Uploads would split them over two.
    async fn check_bucket(&mut self) -> Result<(), TierError> {
        if self.has_checked_bucket {
            return Ok(());
        }
        let mut found = Ok(());
        for id in self
            .group
            .read_after_barrier(|store| tier::live_objects(store, SAMPLED_OBJECTS))
            .await?
        {
            found = self.tier.client.find(self.group.id(), id).await;
            if found.is_ok() {
                break;
            }
        }
        self.has_checked_bucket = found.is_ok();
        Ok(found?)
    }

    /// The fullest disk among the group's replicas. A node with a full disk does not lead, so the leader's own says too little.
    pub(super) fn disk(&self) -> Disk {
        let others = self.group.other_replicas().into_iter();
        let others = others.filter_map(|(_, node)| self.survey.disk_of(node));
        others.fold(self.tier.seen.lock().disk(), Ord::max)
    }

    /// Also adapts the age.
    fn is_scan_due(&mut self) -> bool {
        let (after, disk) = (self.options.after, self.disk());
        let pause = match disk {
            Disk::Ample => MAX_SCAN_PAUSE.min(after / SCANS_PER_AGE),
            Disk::Filling | Disk::Tight => Duration::ZERO,
        };
        let is_due = self.scanned.as_ref().is_none_or(|scanned| {
            let has_changed = scanned.clean_at != Some(self.group.applied());
            has_changed && scanned.ended_at.elapsed() >= pause.max(scanned.took * SCAN_SHARE)
        });
        if is_due || disk == Disk::Ample {
            self.age = after.min(next_age(self.age, disk, self.aged_at.elapsed()));
            self.aged_at = Instant::now();
        }
        is_due
    }
}

/// While a disk fills, each scan lowers the age, so that the oldest payload goes first. Afterwards it grows only as fast as the
/// payload that is left, so that the first scan finds some when the disk fills again.
fn next_age(age: Duration, disk: Disk, elapsed: Duration) -> Duration {
    match disk {
        Disk::Ample => age + elapsed,
        Disk::Filling => MIN_AGE.max(age / 2),
        Disk::Tight => MIN_AGE.max(age / 8),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_falls_with_each_scan_and_rises_with_time() {
        let next = |age, disk| next_age(Duration::from_secs(age), disk, Duration::from_secs(1)).as_secs();
        assert_eq!(
            [Disk::Ample, Disk::Filling, Disk::Tight].map(|disk| next(80, disk)),
            [81, 40, 10]
        );
        assert_eq!(next(3, Disk::Tight), MIN_AGE.as_secs());
    }
}

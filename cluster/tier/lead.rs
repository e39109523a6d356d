//! What a group's leader does for the cold tier, and when. All progress is in the group's state, so a new leader goes on.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_proto::control::tier_report::Disk;
use weir_protocol::{Consistency, Feature};

use super::{Cluster, GroupTier, Tier, TierError, delete, monitor};
use crate::background::{Backoff, Duty, Supervisor};
use crate::group::Group;
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::{ReplicaManager, Router};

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
const SWEEP_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Starts the tier's background work.
pub(crate) fn spawn(
    tier: &Arc<Tier>,
    router: &Router,
    manager: &Arc<ReplicaManager>,
    cluster: Cluster,
    supervisor: &Supervisor,
) {
    let shared = || (Arc::clone(tier), Arc::clone(manager));
    // A node starts its work once.
    let _ = tier.cluster.set(cluster);
    supervisor.spawn("tier-report", shared(), monitor::watch_node);
    supervisor.spawn("tier-lineage", shared(), delete::resume);
    if tier.options.is_none() {
        return;
    }
    supervisor.spawn("tier-check", shared(), monitor::check_bucket);
    supervisor.spawn("tier-nonce", shared(), |(tier, manager)| async move {
        tier.client.delete_unused_nonces(manager.context().node).await;
    });
    supervisor.spawn("tier-pending", shared(), monitor::examine_pending);
    let with_rules = || {
        let tier = Arc::clone(tier);
        move |group: Arc<Group>| tier.of(group).filter(|tier| tier.group.rules().has(Feature::ColdTier))
    };
    let duty = Duty::every(HOUSEKEEPING_INTERVAL, "tier");
    let of = with_rules();
    router.spawn_for_leaders(supervisor, duty, move |group| Some(Leader::new(of(group)?).run()));
    let duty = Duty::every(HOUSEKEEPING_INTERVAL, "tier-scrub");
    let of = with_rules();
    router.spawn_for_leaders(supervisor, duty, move |group| Some(of(group)?.scrub_while_leading()));
}

pub(super) struct Leader {
    pub(super) tier: GroupTier,
    /// The age at which payload is due now.
    pub(super) age: Duration,
    /// When `age` was adapted last.
    aged_at: Instant,
    scanned: Option<Scanned>,
    sweep_at: Instant,
    /// The group's last split at the last sweep.
    swept_split: Option<u64>,
    /// The term of the last round.
    term: Option<u64>,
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
    fn new(tier: GroupTier) -> Self {
        let now = Instant::now();
        Self {
            age: tier.options.after,
            aged_at: now,
            scanned: None,
            term: None,
            swept_split: None,
            // The previous leader may have left orphans.
            sweep_at: now + tier.options.grace,
            tier,
        }
    }

    /// One round of the duty lasts as long as the leadership.
    async fn run(mut self) -> Duration {
        let usual = (self.tier.options.after / SCANS_PER_AGE).clamp(MIN_PAUSE, HOUSEKEEPING_INTERVAL);
        let new_backoff = || Backoff::new(usual * 2, MAX_RETRY_PAUSE);
        let mut backoff = new_backoff();
        let mut retry_at = Instant::now();
        while self.tier.group.leads() {
            // Deletes heal the group whatever the bucket does, so they do not wait for its retries.
            if self.tier.collect().await.is_ok() && Instant::now() >= retry_at {
                let pause = match self.round().await {
                    Ok(()) => {
                        backoff = new_backoff();
                        usual
                    }
                    Err(error) => {
                        tracing::debug!(group = self.tier.id(), %error, "a round of the cold tier failed");
                        // An object may be stored, and even published. Only a sweep can tell.
                        self.sweep_at = self.sweep_at.min(Instant::now() + self.tier.options.grace);
                        backoff.next_delay()
                    }
                };
                retry_at = Instant::now() + pause;
            }
            sleep(usual).await;
        }
        HOUSEKEEPING_INTERVAL
    }

    async fn round(&mut self) -> Result<(), TierError> {
        let term = self.tier.group.local().and_then(|local| local.replica.leads_in());
        if std::mem::replace(&mut self.term, term) != term {
            // Nodes on another server may have taken over while this one was paused or cut off.
            self.tier.tier.doubt_server();
        }
        self.tier.require_location().await?;
        // A bucket that refuses deletes, or an object that cannot be read, must not stop uploads.
        let tidied = self.delete().await.and(self.tier.rewrite().await);
        if self.tier.states().await?.0.recalls {
            self.tier.recall().await?;
        } else if self.is_scan_due() {
            self.scanned = Some(self.upload().await?);
        }
        tidied
    }

    pub(super) async fn delete(&mut self) -> Result<(), TierError> {
        self.tier.delete_dead(self.tier.options.grace).await?;
        let ownership = self.tier.group.ownership(Consistency::Eventual).await?;
        if ownership.split.is_some() {
            self.swept_split.get_or_insert(0);
        } else if self
            .swept_split
            .replace(ownership.last_split)
            .is_some_and(|id| id != ownership.last_split)
        {
            // It may have been aborted.
            self.sweep_at = Instant::now();
        }
        if Instant::now() >= self.sweep_at {
            self.tier.sweep().await?;
            let pause = match self.tier.sweep_strays().await {
                Ok(()) => SWEEP_INTERVAL,
                // Another group's split or loss must not delay this one's uploads.
                Err(TierError::Group(_)) => self.tier.options.grace,
                Err(error) => return Err(error),
            };
            self.sweep_at = Instant::now() + pause;
        }
        Ok(())
    }

    /// Also adapts the age.
    fn is_scan_due(&mut self) -> bool {
        let after = self.tier.options.after;
        let disk = self.tier.disk();
        let pause = match disk {
            Disk::Ample => MAX_SCAN_PAUSE.min(after / SCANS_PER_AGE),
            Disk::Filling | Disk::Tight => Duration::ZERO,
        };
        let is_due = self.scanned.as_ref().is_none_or(|scanned| {
            let has_changed = scanned.clean_at != Some(self.tier.group.applied());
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

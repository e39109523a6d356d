//! What a group's leader does for the cold tier, and when. All progress is in the group's state, so a new leader goes on.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_proto::control::tier_report::Disk;
use weir_protocol::Consistency;

use super::plan::upload::{LastScan, SCANS_PER_AGE, is_scan_due, next_age};
use super::{Cluster, GroupTier, Tier, TierError, monitor, owner};
use crate::base::background::{Backoff, Duty, Supervisor};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::replication::lease::{Leases, Waiter, Work};
use crate::replication::replicas::{ReplicaManager, Router};

/// The shortest pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The longest pause after failed rounds.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Interval between sweeps for orphans that no failure of this leader has left.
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
    let leases = Arc::clone(&cluster.leases);
    // A node starts its work once.
    let _ = tier.cluster.set(cluster);
    supervisor.spawn("tier-report", shared(), monitor::refresh_report);
    if tier.options.is_none() {
        return;
    }
    supervisor.spawn("tier-check", shared(), monitor::check_bucket);
    supervisor.spawn("tier-nonce", shared(), |(tier, manager)| async move {
        tier.client.delete_unused_nonces(manager.context().node).await;
    });
    supervisor.spawn("tier-marker", shared(), owner::watch_marker);
    supervisor.spawn("tier-pending", shared(), monitor::verify_pending);

    let duty = Duty::every(HOUSEKEEPING_INTERVAL, "tier");
    let leading = Arc::clone(tier);
    router.spawn_for_leaders(supervisor, duty, move |group| {
        Some(Leader::new(leading.of(group)?, &leases).run())
    });
    let duty = Duty::every(HOUSEKEEPING_INTERVAL, "tier-scrub");
    let scrubbing = Arc::clone(tier);
    router.spawn_for_leaders(supervisor, duty, move |group| {
        Some(scrubbing.of(group)?.scrub_while_leading())
    });
}

pub(super) struct Leader {
    pub(super) tier: GroupTier,
    /// The age at which payload is due now.
    pub(super) age: Duration,
    /// When `age` was adapted last.
    aged_at: Instant,
    last_scan: Option<Scan>,
    sweep_at: Instant,
    /// The id of the last split that this leader has seen end. 0 if it has only seen one in progress.
    ended_split: Option<u64>,
    /// The term of the last round.
    term: Option<u64>,
    delete_waiter: Waiter,
    recall_waiter: Waiter,
}

/// A finished scan for payload to upload.
pub(super) struct Scan {
    pub(super) ended_at: Instant,
    /// The time spent on reading records.
    pub(super) took: Duration,
    /// The log's position at its start, if it left no payload in rows. Until that moves, another scan would find nothing.
    pub(super) clean_at: Option<u64>,
}

impl Leader {
    fn new(tier: GroupTier, leases: &Arc<Leases>) -> Self {
        let now = Instant::now();
        Self {
            age: tier.options.after,
            aged_at: now,
            last_scan: None,
            term: None,
            ended_split: None,
            delete_waiter: leases.waiter(Work::Delete),
            recall_waiter: leases.waiter(Work::Recall),
            // The previous leader may have left orphans.
            sweep_at: now + tier.options.grace,
            tier,
        }
    }

    /// One round of the duty lasts as long as the leadership.
    async fn run(mut self) -> Duration {
        let interval = (self.tier.options.after / SCANS_PER_AGE).clamp(MIN_PAUSE, HOUSEKEEPING_INTERVAL);
        let new_backoff = || Backoff::new(interval * 2, MAX_RETRY_PAUSE);
        let mut backoff = new_backoff();
        let mut retry_at = Instant::now();
        while self.tier.group.host.leads() {
            // Dropping extents heals the group whatever the bucket does, so it does not wait for the backoff.
            if self.tier.collect().await.is_ok() && Instant::now() >= retry_at {
                let pause = match self.round().await {
                    Ok(()) => {
                        backoff = new_backoff();
                        interval
                    }
                    Err(error) => {
                        tracing::debug!(group = self.tier.id(), %error, "a background pass of the cold tier failed");
                        // An object may be stored, and even published. Only a sweep can tell.
                        self.sweep_at = self.sweep_at.min(Instant::now() + self.tier.options.grace);
                        backoff.next_delay()
                    }
                };
                retry_at = Instant::now() + pause;
            }
            sleep(interval).await;
        }
        HOUSEKEEPING_INTERVAL
    }

    async fn round(&mut self) -> Result<(), TierError> {
        let term = self
            .tier
            .group
            .host
            .local()
            .and_then(|local| local.replica.observer.leads_in());
        if term != self.term {
            self.term = term;
            // Nodes on another server may have taken over while this one was paused or cut off.
            self.tier.tier.owner.withdraw();
        }
        self.tier.require_location().await?;
        // A bucket that refuses deletes, or an object that cannot be read, must not stop uploads.
        let deleted = self.delete().await;
        let repacked = self.tier.repack_damaged().await;
        if self.tier.state().await?.recalls {
            self.tier.recall(&self.recall_waiter).await?;
        } else {
            self.recall_waiter.clear();
            self.upload_if_due().await?;
        }
        deleted?;
        repacked
    }

    async fn upload_if_due(&mut self) -> Result<(), TierError> {
        let tier_after = self.tier.options.after;
        let disk = self.tier.disk();
        let last = self.last_scan.as_ref().map(|scan| LastScan {
            elapsed: scan.ended_at.elapsed(),
            took: scan.took,
            may_find_more: scan.clean_at != Some(self.tier.group.host.applied()),
        });
        let is_due = is_scan_due(last, tier_after, disk);
        if is_due || disk == Disk::Ample {
            self.age = next_age(self.age, tier_after, disk, self.aged_at.elapsed());
            self.aged_at = Instant::now();
        }
        if is_due {
            self.last_scan = Some(self.upload().await?);
        }
        Ok(())
    }

    /// Deletes dead objects, and orphans if a sweep is due.
    pub(super) async fn delete(&mut self) -> Result<(), TierError> {
        self.tier
            .delete_dead(self.tier.options.grace, &self.delete_waiter)
            .await?;
        let ownership = self.tier.group.reader.ownership(Consistency::Eventual).await?;
        if ownership.split.is_some() {
            self.ended_split.get_or_insert(0);
        } else {
            if self.ended_split.is_some_and(|id| id != ownership.last_split) {
                // It may have been aborted.
                self.sweep_at = Instant::now();
            }
            self.ended_split = Some(ownership.last_split);
        }
        if Instant::now() < self.sweep_at {
            return Ok(());
        }
        self.tier.sweep().await?;
        let pause = match self.tier.sweep_unowned().await {
            Ok(()) => SWEEP_INTERVAL,
            // Another group's split or loss must not delay this one's uploads.
            Err(TierError::Group(_)) => self.tier.options.grace,
            Err(error) => return Err(error),
        };
        self.sweep_at = Instant::now() + pause;
        Ok(())
    }
}

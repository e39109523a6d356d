//! This node's report: its disk, its groups' totals and losses, and a check of the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::rest;
use weir_proto::control::{self as pb, tier_report::Disk};
use weir_storage::contract::Storage;

use super::group::states;
use super::location::wrong_url;
use super::plan::upload::disk_level;
use super::{Tier, losses};
use crate::base::background::Backoff;
use crate::base::disk::DiskSpace;
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::replication::replicas::ReplicaManager;

/// Interval between reports of a node without a bucket, and the least pause after a read has needed one.
const UNTIERED_INTERVAL: Duration = Duration::from_secs(5);
const UNTIERED_PAUSE: Duration = Duration::from_millis(10);

/// Finding the names takes a scan of all streams, so the next one waits for so many times as long.
const PAUSES_PER_SCAN: u32 = 19;

/// The longest pause between two checks of a bucket that fails.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(30);

const PENDING_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the bucket at the start, and after a failure until it works again.
pub(super) async fn check_bucket((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    loop {
        let mut backoff = Backoff::new(HOUSEKEEPING_INTERVAL, MAX_CHECK_PAUSE);
        while tier.client.check(manager.context().node).await.is_err() {
            sleep(backoff.next_delay()).await;
        }
        tier.client.failed.notified().await;
        // A failure that passes at once stays visible for a moment.
        sleep(5 * HOUSEKEEPING_INTERVAL).await;
    }
}

/// Verifies again the objects whose loss waits for other nodes.
pub(super) async fn verify_pending((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    loop {
        sleep(PENDING_INTERVAL).await;
        for (id, objects) in tier.verifications.pending() {
            let hosted = manager.group(id).filter(|group| group.host.local().is_some());
            let is_settled = match hosted.and_then(|group| tier.of(group)) {
                // Only some of the objects are remembered, so a comparison follows.
                Some(group) => group.verify_loss(objects.clone()).await.is_ok() && group.compare().await.is_ok(),
                None => true,
            };
            if is_settled {
                tier.verifications.settle(id, &objects);
            }
        }
    }
}

/// Refreshes the report, so that nobody who asks for it waits for a disk. Also trims the cache.
pub(super) async fn refresh_report((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let mut loss_scans = BTreeMap::new();
    loop {
        tier.cache.evict();
        let replicas = hosted_replicas(&manager);
        let disk = Arc::clone(&manager.context().disk);
        let url = tier.client.url();
        if let Ok(mut report) = blocking(move || read_report(replicas, &disk, &url)).await {
            add_losses(&manager, &mut report, &mut loss_scans).await;
            tier.set_report(report);
        }
        if tier.options.is_some() {
            rest(HOUSEKEEPING_INTERVAL).await;
        } else if timeout(UNTIERED_INTERVAL, tier.client.failed.notified()).await.is_ok() {
            // A read has needed the bucket. Many of them must not keep this busy.
            sleep(UNTIERED_PAUSE).await;
        }
    }
}

/// A replica on this node, before its store is read.
struct HostedReplica {
    group: u64,
    leads: bool,
    applied: u64,
    is_caught_up: bool,
    store: Arc<dyn Storage>,
}

fn hosted_replicas(manager: &ReplicaManager) -> Vec<HostedReplica> {
    let replicas = manager.groups().into_iter().filter_map(|group| {
        let local = group.host.local()?;
        Some(HostedReplica {
            group: group.id(),
            leads: local.replica.observer.is_leader(),
            applied: group.host.applied(),
            is_caught_up: local.is_caught_up(),
            store: local.machine.store(),
        })
    });
    replicas.collect()
}

/// Reads the stores and the disk. A group with losses gets empty ones, which [`add_losses`] fills in.
fn read_report(replicas: Vec<HostedReplica>, disk: &DiskSpace, url: &str) -> pb::TierReport {
    let mut report = pb::TierReport::default();
    let mut reusable_bytes = 0;
    for replica in replicas {
        let usage = replica
            .store
            .replica()
            .and_then(|store| store.disk_usage())
            .unwrap_or_default();
        reusable_bytes += usage.reusable_bytes;
        let Ok((state, bucket)) = states(&*replica.store) else {
            continue;
        };
        let has_other_url = !bucket.location.is_empty() && bucket.location != url;
        if replica.is_caught_up && state.objects > 0 && (url.is_empty() || has_other_url) {
            report.problem = wrong_url(url, &bucket.location);
        }
        report.groups.push(pb::GroupTier {
            group: replica.group,
            leads: replica.leads,
            applied: replica.applied,
            recalls: state.recalls,
            local_bytes: usage.live_bytes,
            payload_bytes: state.payload_bytes,
            objects: state.objects,
            object_bytes: state.object_bytes,
            location: bucket.location,
            unknown_objects: bucket.unknown_objects,
            is_shared: bucket.is_shared,
            losses: (replica.is_caught_up && bucket.lost_bytes > 0).then(pb::Losses::default),
        });
    }
    report.set_disk(disk.room().map_or(Disk::Ample, |room| disk_level(room, reusable_bytes)));
    report
}

/// The last scan for a group's lost streams.
struct LossScan {
    losses: pb::Losses,
    /// The group's position in the log then.
    applied: u64,
    next_at: Instant,
}

/// Fills in the losses of the groups that have any, and logs new ones.
async fn add_losses(manager: &ReplicaManager, report: &mut pb::TierReport, scans: &mut BTreeMap<u64, LossScan>) {
    let mut earlier_scans = std::mem::take(scans);
    for summary in report.groups.iter_mut().filter(|summary| summary.losses.is_some()) {
        let mut scan = earlier_scans.remove(&summary.group);
        let began = Instant::now();
        let is_due = scan
            .as_ref()
            .is_none_or(|scan| scan.applied != summary.applied && began >= scan.next_at);
        if is_due
            && let Some(group) = manager.group(summary.group)
            && let Ok(losses) = losses(&group).await
        {
            if losses.bytes > scan.as_ref().map_or(0, |scan| scan.losses.bytes) {
                let first = losses.named.first().map(|stream| stream.name.as_str());
                let bytes = losses.bytes;
                let streams = losses.streams;
                tracing::error!(group = summary.group, bytes, streams, first, "tiered data is lost");
            }
            scan = Some(LossScan {
                losses,
                applied: summary.applied,
                next_at: Instant::now() + began.elapsed() * PAUSES_PER_SCAN,
            });
        }
        summary.losses = None;
        if let Some(scan) = scan {
            if scan.losses.bytes > 0 {
                summary.losses = Some(scan.losses.clone());
            }
            scans.insert(summary.group, scan);
        }
    }
}

impl Tier {
    fn set_report(&self, report: pb::TierReport) {
        let mut last_report = self.last_report.lock();
        if !report.problem.is_empty() && last_report.problem.is_empty() {
            // Not an error: it happens to the last node while a tier is turned on, and other replicas serve its reads.
            tracing::warn!(cause = report.problem, "this node cannot use the cold tier");
        }
        *last_report = report;
    }

    /// Whether the pages that uploads free should return to the disk at once. Otherwise they wait for a minute, in which the
    /// journal and the other stores may run out of space.
    pub(crate) fn wants_space(&self, disk: &DiskSpace) -> bool {
        let is_filling = || disk.room().is_some_and(|room| disk_level(room, 0) != Disk::Ample);
        self.options.is_some() && disk.is_scarce() && is_filling()
    }
}

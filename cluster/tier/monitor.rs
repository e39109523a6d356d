//! This node's report: its disk, its groups' totals and losses, and a check of the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::rest;
use weir_proto::control::{self as pb, tier_report::Disk};
use weir_storage::tier::{self, LostStream};
use weir_storage::{Storage, StorageError};

use super::group::states;
use super::location::{NO_OBJECTS, wrong_url};
use super::{Tier, TierError};
use crate::background::Backoff;
use crate::disk::{DiskSpace, Room};
use crate::group::{Group, NodeContext};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::ReplicaManager;

/// How often a node without a bucket looks whether it needs one.
const UNTIERED_INTERVAL: Duration = Duration::from_secs(5);
const UNTIERED_PAUSE: Duration = Duration::from_millis(10);

/// How many lost streams a report names per group, and how many ranges of each. Every ping carries it.
const NAMED_STREAMS: usize = 5;
const NAMED_RANGES: usize = 4;

/// Finding the names takes a scan of all streams, so the next one waits for so many times as long.
const PAUSES_PER_SCAN: u32 = 19;

/// The longest pause between two checks of a bucket that fails.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(30);

const PENDING_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the bucket at the start, and after a failure until it works again. A healthy node sends nothing.
pub(super) async fn check_bucket((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    loop {
        let mut backoff = Backoff::new(HOUSEKEEPING_INTERVAL, MAX_CHECK_PAUSE);
        while check(&tier, manager.context()).await.is_err() {
            sleep(backoff.next_delay()).await;
        }
        tier.client.failed.notified().await;
        // A failure that passes at once stays visible for a moment.
        sleep(5 * HOUSEKEEPING_INTERVAL).await;
    }
}

async fn check(tier: &Tier, context: &NodeContext) -> Result<(), TierError> {
    tier.client.check(context.node).await?;
    if tier.server.lock().problem().is_some() {
        // It may be the others that are corrected.
        tier.confirm_server(context).await?;
    }
    Ok(())
}

/// Examines again the objects whose loss waits for other nodes.
pub(super) async fn examine_pending((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let examinations = &tier.examinations;
    loop {
        sleep(PENDING_INTERVAL).await;
        for (group, objects) in examinations.pending() {
            let is_settled = match manager
                .group(group)
                .filter(|group| group.local().is_some())
                .and_then(|group| tier.of(group))
            {
                // Only some of the objects are remembered.
                Some(tier) => tier.examine(objects.clone()).await.is_ok() && tier.compare().await.is_ok(),
                None => true,
            };
            if is_settled {
                examinations.settle(group, &objects);
            }
        }
    }
}

/// Refreshes the report, so that nobody who asks for it waits for a disk, and trims the cache.
pub(super) async fn watch_node((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let context = manager.context();
    let mut known = BTreeMap::new();
    loop {
        tier.cache.evict();
        let groups = manager.groups().into_iter().filter_map(|group| {
            let local = group.local()?;
            let head = pb::GroupTier {
                group: group.id(),
                leads: local.replica.is_leader(),
                applied: group.applied(),
                ..pb::GroupTier::default()
            };
            Some((head, local.is_caught_up(), local.machine.store()))
        });
        let groups = groups.collect::<Vec<_>>();
        let disk = Arc::clone(&context.disk);
        let url = tier.client.url();
        let looked = blocking(move || {
            let mut report = pb::TierReport::default();
            let mut reusable_bytes = 0;
            for (head, is_current, store) in groups {
                let usage = store.replica().and_then(|store| store.disk_usage()).unwrap_or_default();
                reusable_bytes += usage.reusable_bytes;
                let Ok((state, bucket)) = states(&*store) else { continue };
                let is_elsewhere = url.is_empty() || !(bucket.location.is_empty() || bucket.location == url);
                if is_current && state.objects > 0 && is_elsewhere {
                    report.problem = wrong_url(&url, &bucket.location);
                }
                report.groups.push(pb::GroupTier {
                    recalls: state.recalls,
                    local_bytes: usage.live_bytes,
                    payload_bytes: state.payload_bytes,
                    objects: state.objects,
                    object_bytes: state.object_bytes,
                    location: bucket.location,
                    unknown_objects: bucket.unknown_objects,
                    is_shared: bucket.is_shared,
                    losses: (is_current && bucket.lost_bytes > 0).then(pb::Losses::default),
                    ..head
                });
            }
            report.set_disk(disk.room().map_or(Disk::Ample, |room| level(room, reusable_bytes)));
            report
        });
        if let Ok(mut report) = looked.await {
            name_losses(&manager, &mut report, &mut known).await;
            // A group that has found its bucket, or has no objects left, rejects nothing.
            let url = tier.client.url();
            let is_elsewhere = |group: &pb::GroupTier| group.objects > 0 && group.location != url;
            let rejects = |id: u64| {
                report
                    .groups
                    .iter()
                    .any(|group| group.group == id && is_elsewhere(group))
            };
            tier.rejected.lock().retain(|id, _| rejects(*id));
            let is_all_lost = |group: &pb::GroupTier| {
                group.leads
                    && group
                        .losses
                        .as_ref()
                        .is_some_and(|losses| losses.bytes >= group.payload_bytes)
            };
            if report.problem.is_empty() && !tier.client.has_found_object() && report.groups.iter().any(is_all_lost) {
                report.problem = NO_OBJECTS.to_owned();
            }
            let mut seen = tier.seen.lock();
            if !report.problem.is_empty() && seen.problem.is_empty() {
                // Not an error: it happens to the last node while a tier is turned on, and other replicas serve its reads.
                tracing::warn!(cause = report.problem, "this node cannot use the cold tier");
            }
            *seen = report;
        }
        if tier.options.is_some() {
            rest(HOUSEKEEPING_INTERVAL).await;
        } else if timeout(UNTIERED_INTERVAL, tier.client.failed.notified()).await.is_ok() {
            // A read has needed the bucket. Many of them must not keep this busy.
            sleep(UNTIERED_PAUSE).await;
        }
    }
}

/// A group's losses, its position in the log then, and when to look again.
type Known = (pb::Losses, u64, Instant);

/// Fills in the losses of the groups that have any, and logs new ones.
async fn name_losses(manager: &ReplicaManager, report: &mut pb::TierReport, known: &mut BTreeMap<u64, Known>) {
    let mut before = std::mem::take(known);
    for head in report.groups.iter_mut().filter(|head| head.losses.is_some()) {
        let mut latest = before.remove(&head.group);
        let began = Instant::now();
        let is_due = latest
            .as_ref()
            .is_none_or(|(_, applied, due)| *applied != head.applied && began >= *due);
        if let Some(group) = manager.group(head.group).filter(|_| is_due)
            && let Ok(found) = losses(&group).await
        {
            if found.bytes > latest.as_ref().map_or(0, |(known, ..)| known.bytes) {
                let first = found.named.first().map(|stream| stream.name.as_str());
                let bytes = found.bytes;
                let streams = found.streams;
                tracing::error!(group = head.group, bytes, streams, first, "tiered data is lost");
            }
            latest = Some((found, head.applied, Instant::now() + began.elapsed() * PAUSES_PER_SCAN));
        }
        head.losses = latest
            .as_ref()
            .map(|(found, ..)| found.clone())
            .filter(|found| found.bytes > 0);
        known.extend(latest.map(|latest| (head.group, latest)));
    }
}

/// What the bucket has lost of a group's streams, by the local replica.
pub(crate) async fn losses(group: &Group) -> Result<pb::Losses, weir_protocol::Fault> {
    let mut losses = pb::Losses::default();
    let mut after = None;
    loop {
        let scan = move |store: &dyn Storage| -> Result<_, StorageError> {
            let has_losses = tier::bucket_state(store)?.lost_bytes > 0;
            if has_losses {
                store.require_replica()?.scan_lost(after.as_ref())
            } else {
                Ok(Default::default())
            }
        };
        let page = group.read_store(scan).await?;
        for stream in page.streams {
            losses.streams += 1;
            losses.bytes += stream.ranges.iter().map(|range| range.end - range.start).sum::<u64>();
            if losses.named.len() < NAMED_STREAMS {
                losses.named.push(lost_to_pb(stream, NAMED_RANGES));
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(losses);
        }
    }
}

/// With more than `max_ranges` ranges, the last one stands for the rest.
pub(crate) fn lost_to_pb(stream: LostStream, max_ranges: usize) -> pb::LostStream {
    let mut ranges = Vec::from_iter(stream.ranges.iter().flat_map(|range| [range.start, range.end]));
    if stream.ranges.len() > max_ranges {
        ranges.drain(2 * max_ranges - 1..ranges.len() - 1);
    }
    pb::LostStream {
        name: stream.name.to_string(),
        ranges,
        is_deleted: stream.is_deleted,
        forks: stream.forks.iter().map(ToString::to_string).collect(),
    }
}

impl Tier {
    /// Whether the pages that uploads free should return to the disk at once. Otherwise they wait for a minute, in which the
    /// journal and the other stores may run out of space.
    pub(crate) fn wants_space(&self, disk: &DiskSpace) -> bool {
        self.options.is_some() && disk.is_scarce() && disk.room().is_some_and(|room| level(room, 0) != Disk::Ample)
    }
}

/// A small disk fills once half of it is used, as uploads need time to catch up. A large one keeps a tenth free.
fn level(room: Room, reusable_bytes: u64) -> Disk {
    let wanted_bytes = (room.total_bytes / 2).min(4 << 30).max(room.total_bytes / 10);
    match room.free_bytes.saturating_add(reusable_bytes) {
        free_bytes if free_bytes >= wanted_bytes => Disk::Ample,
        free_bytes if free_bytes >= wanted_bytes / 2 => Disk::Filling,
        _ => Disk::Tight,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_fills_by_its_size() {
        for (total_mib, free_mib, expected) in [
            (2048, 1024, Disk::Ample),
            (2048, 1023, Disk::Filling),
            (2048, 511, Disk::Tight),
            (20_480, 4096, Disk::Ample),
            (20_480, 4095, Disk::Filling),
            (1_000_000, 100_000, Disk::Ample),
            (1_000_000, 99_999, Disk::Filling),
        ] {
            let room = Room {
                total_bytes: total_mib << 20,
                free_bytes: (free_mib - 100) << 20,
                reserved_bytes: 0,
            };
            assert_eq!(level(room, 100 << 20), expected, "{free_mib} of {total_mib} MiB");
        }
    }
}

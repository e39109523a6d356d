//! This node's report: its disk, its groups' totals, and a check of the bucket.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use weir_proto::control::{self as pb, tier_report::Disk};
use weir_storage::tier;

use super::Tier;
use crate::blocking::blocking;
use crate::control::ReplicaManager;
use crate::disk_space::{DiskSpace, Room};
use crate::limits::HOUSEKEEPING_INTERVAL;

/// The longest pause between two checks of a bucket that fails.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(30);

/// Checks the bucket at the start, and after a failure until it works again. A healthy node sends nothing.
pub(super) async fn check_bucket(manager: Arc<ReplicaManager>) {
    let context = manager.context();
    let client = &context.tier.client;
    loop {
        let mut pause = HOUSEKEEPING_INTERVAL;
        while client.check(context.node).await.is_err() {
            sleep(pause).await;
            pause = MAX_CHECK_PAUSE.min(pause * 2);
        }
        client.failed.notified().await;
        // A failure that passes at once stays visible for a moment.
        sleep(5 * HOUSEKEEPING_INTERVAL).await;
    }
}

/// Refreshes the report, so that nobody who asks for it waits for a disk.
pub(super) async fn watch_node(manager: Arc<ReplicaManager>) {
    let context = manager.context();
    loop {
        let groups = manager.groups().into_iter().filter_map(|group| {
            let local = group.local()?;
            let head = pb::GroupTier {
                group: group.id(),
                leads: local.replica.is_leader(),
                applied: group.applied(),
                ..pb::GroupTier::default()
            };
            Some((head, local.machine.store()))
        });
        let (groups, disk) = (groups.collect::<Vec<_>>(), Arc::clone(&context.disk));
        let looked = blocking(move || {
            let (mut report, mut reusable_bytes) = (pb::TierReport::default(), 0);
            for (head, store) in groups {
                let usage = store.disk_usage().unwrap_or_default();
                reusable_bytes += usage.reusable_bytes;
                report
                    .groups
                    .extend(tier::state(&*store).ok().map(|state| pb::GroupTier {
                        recalls: state.recalls,
                        local_bytes: usage.live_bytes,
                        payload_bytes: state.payload_bytes,
                        objects: state.objects,
                        object_bytes: state.object_bytes,
                        ..head
                    }));
            }
            report.set_disk(disk.look().map_or(Disk::Ample, |room| level(room, reusable_bytes)));
            report
        });
        if let Ok(report) = looked.await {
            *context.tier.seen.lock() = report;
        }
        sleep(HOUSEKEEPING_INTERVAL).await;
    }
}

impl Tier {
    /// Whether the pages that uploads free should return to the disk at once. Otherwise they wait for a minute, in which the
    /// journal and the other stores may run out of space.
    pub(crate) fn wants_space(&self, disk: &DiskSpace) -> bool {
        self.options.is_some() && disk.is_scarce() && disk.look().is_some_and(|room| level(room, 0) != Disk::Ample)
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

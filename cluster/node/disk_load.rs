//! Measures whether the disk keeps up with the stores. `health/disk_limit` decides, and says what follows.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_consensus::raft::rest;
use weir_storage::contract::Replication;

use crate::base::health::StoreLoad;
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::replication::replicas::ReplicaManager;

const AT_LIMIT: &str = "weir_disk_at_limit";
const DISK_MILLISECONDS: &str = "weir_store_disk_milliseconds_total";

/// Memtables fill within a second, so a busy disk is watched more closely than that.
const BUSY_INTERVAL: Duration = Duration::from_millis(250);

/// The time over which the disk's busy share is measured.
const WINDOW: Duration = Duration::from_secs(2);

/// Runs forever.
pub(super) async fn watch_disk_load(manager: Arc<ReplicaManager>) {
    metrics::describe_gauge!(
        AT_LIMIT,
        "1 if the disk has had too few operations for the load in the last minute"
    );
    metrics::describe_counter!(DISK_MILLISECONDS, "time that the stores have waited for the disk");
    let context = manager.context();
    let limits = &context.health.disk_limits;
    let mut disk_times = DiskTimes::default();
    loop {
        let disk_time = manager.options().files.disk_time();
        let load = store_load(&manager, disk_times.busy_share(disk_time));
        if load.is_at_disk_limit() {
            if limits.age(context.node).is_none() {
                tracing::warn!(
                    changed_streams = load.changed_streams,
                    "the disk has too few operations per second for the load: new streams are refused while it is behind"
                );
            }
            limits.note(context.node, Duration::ZERO);
        }
        let is_at_limit = limits.age(context.node).is_some();
        // Refusals lower the load only as running streams end, and those must not wait until then.
        let allows_overdraft = is_at_limit || load.needs_overdraft();
        manager.options().memtables.allow_overdraft(allows_overdraft);
        metrics::gauge!(AT_LIMIT).set(f64::from(is_at_limit));
        metrics::counter!(DISK_MILLISECONDS).absolute(disk_time.as_millis() as u64);
        if load.busy_share > 0.0 {
            sleep(BUSY_INTERVAL).await;
        } else {
            rest(HOUSEKEEPING_INTERVAL).await;
        }
    }
}

fn store_load(manager: &ReplicaManager, busy_share: f64) -> StoreLoad {
    let memtables = &manager.options().memtables;
    let groups = manager.groups();
    let each_store = |measure: fn(&dyn Replication) -> u64| {
        let replicas = groups.iter().filter_map(|group| group.host.local());
        replicas.map(move |local| local.machine.with_replica_store(measure))
    };
    let largest_bytes = each_store(|store| store.memtable_bytes()).max().unwrap_or(0);
    let is_memory_full = memtables.is_nearly_exhausted(largest_bytes);
    StoreLoad {
        is_memory_full,
        is_memory_overdrawn: memtables.is_overdrawn(largest_bytes),
        // This takes longer to find out, and matters only then.
        is_mostly_bulk: is_memory_full
            && each_store(|store| store.bulk_bytes()).sum::<u64>() > memtables.used_bytes() / 2,
        changed_streams: each_store(|store| store.changed_streams()).sum(),
        busy_share,
    }
}

/// Recent readings of the stores' total time of waiting for the disk, the oldest first.
#[derive(Default)]
struct DiskTimes(VecDeque<(Instant, Duration)>);

impl DiskTimes {
    /// Adds a reading, and returns by how much it has grown within the window, as a part of that.
    fn busy_share(&mut self, disk_time: Duration) -> f64 {
        self.0.push_back((Instant::now(), disk_time));
        while self.0.get(1).is_some_and(|(at, _)| at.elapsed() >= WINDOW) {
            self.0.pop_front();
        }
        let (at, earlier) = self.0[0];
        disk_time
            .saturating_sub(earlier)
            .div_duration_f64(at.elapsed().max(WINDOW))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn busy_share_is_that_of_the_last_two_seconds() {
        let mut times = DiskTimes::default();
        let mut shares = Vec::new();
        for total_ms in [7000, 8000, 9000, 9500, 9500, 9500] {
            shares.push(times.busy_share(Duration::from_millis(total_ms)));
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(shares, [0.0, 0.5, 1.0, 0.75, 0.25, 0.0]);
    }
}

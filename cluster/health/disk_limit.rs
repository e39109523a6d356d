//! Whether a node's disk is at its limit of operations.
//!
//! Every stream that changes costs the stores a few scattered pages. With more streams than the disk has operations for, the
//! memtables fill up, and then all writes wait for seconds. So new streams are refused just before that, and the others go on. A
//! few streams with many bytes are no such case: refusing new ones would not help, and their own writers are slowed down instead.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// With fewer changed streams, their number is not the cause.
const MANY_STREAMS: u64 = 1000;

/// The part of the time that the stores spend waiting for the disk. With less, the memtables are full for lack of CPU time.
const BUSY_SHARE: f64 = 0.6;

/// How long new streams are refused after the limit was reached. Other nodes learn of it with the next ping.
const REFUSED_FOR: Duration = Duration::from_secs(4);

/// How long the status and the metrics show it. Under a steady overload, the refusals come and go.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The load on a node's stores.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreLoad {
    /// Whether batches will soon have to wait for a flush.
    pub(crate) is_memory_full: bool,
    /// The streams that have changed since the stores' last checkpoints.
    pub(crate) changed_streams: u64,
    /// The part of the last seconds in which the disk has written the stores' pages.
    pub(crate) busy_share: f64,
}

impl StoreLoad {
    pub(crate) fn is_at_disk_limit(self) -> bool {
        self.is_memory_full && self.changed_streams >= MANY_STREAMS && self.busy_share >= BUSY_SHARE
    }
}

/// When the disks of this node and of the others were last at their limits.
#[derive(Debug, Default)]
pub(crate) struct DiskLimits(Mutex<BTreeMap<u64, Instant>>);

impl DiskLimits {
    /// Records that a node's disk was at its limit `age` ago.
    pub(crate) fn note(&self, node: u64, age: Duration) {
        if let Some(at) = Instant::now().checked_sub(age) {
            self.0.lock().insert(node, at);
        }
    }

    /// How long ago that was, unless it is no longer reported.
    pub(crate) fn age(&self, node: u64) -> Option<Duration> {
        let age = self.0.lock().get(&node)?.elapsed();
        (age < REPORTED_FOR).then_some(age)
    }

    /// Whether the groups that a node leads take no new streams.
    pub(crate) fn refuses_streams(&self, node: u64) -> bool {
        self.age(node).is_some_and(|age| age < REFUSED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn limit_needs_full_memtables_many_streams_and_a_busy_disk() {
        for (case, is_memory_full, changed_streams, busy_share, expected) in [
            ("too many replies", true, 5000, 0.9, true),
            ("a long checkpoint that keeps up", false, 5000, 1.0, false),
            ("an import into a few streams", true, 20, 1.0, false),
            ("a lack of CPU time", true, 5000, 0.3, false),
        ] {
            let load = StoreLoad {
                is_memory_full,
                changed_streams,
                busy_share,
            };
            assert_eq!(load.is_at_disk_limit(), expected, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_end_long_before_the_report() {
        let limits = DiskLimits::default();
        sleep(Duration::from_secs(1)).await;
        limits.note(2, Duration::from_secs(1));
        assert!(limits.refuses_streams(2) && !limits.refuses_streams(3));
        sleep(Duration::from_secs(3)).await;
        assert!(!limits.refuses_streams(2));
        assert_eq!(limits.age(2), Some(REFUSED_FOR));
        sleep(REPORTED_FOR).await;
        assert_eq!(limits.age(2), None);
    }
}

//! Whether a node's disk is at its limit of operations.
//!
//! Every stream that changes costs the stores a few scattered pages. With more streams than the disk has operations for, the
//! memtables fill up, and then all writes wait for seconds. So the memtables may overdraw their budget. That is enough for a long
//! checkpoint. If they grow further, new streams are refused, and the others go on. A few streams with many bytes are no such case:
//! refusing new ones would not help, and their own writers are slowed down instead.
//!
//! Refused clients try again. If all of them were admitted once the disk has caught up, it would be further behind than before. So
//! for a while, each node admits new streams only a little faster than it has done on average. Every refusal lowers that average,
//! and it grows again while the disk keeps up.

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

/// The times over which the recent and the usual rate of new streams are averaged. The second is about that of a reply.
const RECENT: Duration = Duration::from_secs(1);
const USUAL: Duration = Duration::from_secs(20);

/// While the limit is reported, the recent rate may be this multiple of the usual one, plus some streams per second.
const GROWTH: f64 = 1.25;
const EXTRA_PER_SECOND: f64 = 5.0;

/// The load on a node's stores.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoreLoad {
    /// Whether batches will soon have to wait for a flush.
    pub(crate) is_memory_full: bool,
    /// Whether they will even with an overdraft, unless the load falls.
    pub(crate) is_memory_overdrawn: bool,
    /// Whether streams with many bytes each are what fills the memtables.
    pub(crate) is_mostly_bulk: bool,
    /// The streams that have changed since the stores' last checkpoints.
    pub(crate) changed_streams: u64,
    /// The part of the last seconds in which the stores have waited for the disk.
    pub(crate) busy_share: f64,
}

impl StoreLoad {
    pub(crate) fn needs_overdraft(self) -> bool {
        self.is_memory_full && self.changed_streams >= MANY_STREAMS && !self.is_mostly_bulk
    }

    pub(crate) fn is_at_disk_limit(self) -> bool {
        self.needs_overdraft() && self.is_memory_overdrawn && self.busy_share >= BUSY_SHARE
    }
}

/// The new streams per second that this node has admitted for one leader, as two moving averages.
#[derive(Debug, Clone, Copy)]
struct Rates {
    at: Instant,
    recent: f64,
    usual: f64,
}

impl Rates {
    fn none() -> Self {
        Self {
            at: Instant::now(),
            recent: 0.0,
            usual: 0.0,
        }
    }

    fn advance(&mut self) {
        let now = Instant::now();
        let passed = now - self.at;
        self.at = now;
        self.recent *= (-passed.div_duration_f64(RECENT)).exp();
        self.usual *= (-passed.div_duration_f64(USUAL)).exp();
    }

    fn add_stream(&mut self) {
        self.recent += RECENT.as_secs_f64().recip();
        self.usual += USUAL.as_secs_f64().recip();
    }

    fn is_steady(self) -> bool {
        self.recent < self.usual * GROWTH + EXTRA_PER_SECOND
    }
}

/// The disks of this node and of the others, by node.
#[derive(Debug, Default)]
pub(crate) struct DiskLimits {
    last_reached: Mutex<BTreeMap<u64, Instant>>,
    admitted: Mutex<BTreeMap<u64, Rates>>,
}

impl DiskLimits {
    /// Records that a node's disk was at its limit `age` ago.
    pub(crate) fn note(&self, node: u64, age: Duration) {
        if let Some(at) = Instant::now().checked_sub(age) {
            self.last_reached.lock().insert(node, at);
        }
    }

    /// How long ago that was, unless it is no longer reported.
    pub(crate) fn age(&self, node: u64) -> Option<Duration> {
        let age = self.last_reached.lock().get(&node)?.elapsed();
        (age < REPORTED_FOR).then_some(age)
    }

    /// Whether a group that this node leads takes another stream. If so, that is counted.
    pub(crate) fn admit_stream(&self, leader: u64) -> bool {
        let age = self.age(leader);
        let mut admitted = self.admitted.lock();
        let rates = admitted.entry(leader).or_insert_with(Rates::none);
        rates.advance();
        let is_admitted = age.is_none_or(|age| age >= REFUSED_FOR && rates.is_steady());
        if is_admitted {
            rates.add_stream();
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn limit_needs_overdrawn_memtables_many_streams_and_a_busy_disk() {
        let overdraft_and_limit = |change: fn(&mut StoreLoad)| {
            let mut too_many_replies = StoreLoad {
                is_memory_full: true,
                is_memory_overdrawn: true,
                is_mostly_bulk: false,
                changed_streams: 5000,
                busy_share: 0.9,
            };
            change(&mut too_many_replies);
            (too_many_replies.needs_overdraft(), too_many_replies.is_at_disk_limit())
        };
        assert_eq!(overdraft_and_limit(|_| {}), (true, true));
        let with_room = overdraft_and_limit(|load| (load.is_memory_full, load.is_memory_overdrawn) = (false, false));
        assert_eq!(with_room, (false, false));
        let long_checkpoint = overdraft_and_limit(|load| load.is_memory_overdrawn = false);
        assert_eq!(long_checkpoint, (true, false));
        let few_streams = overdraft_and_limit(|load| load.changed_streams = 20);
        assert_eq!(few_streams, (false, false));
        let import_beside_replies = overdraft_and_limit(|load| load.is_mostly_bulk = true);
        assert_eq!(import_beside_replies, (false, false));
        let lack_of_cpu_time = overdraft_and_limit(|load| load.busy_share = 0.3);
        assert_eq!(lack_of_cpu_time, (true, false));
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_end_long_before_the_report() {
        let limits = DiskLimits::default();
        sleep(Duration::from_secs(1)).await;
        limits.note(2, Duration::from_secs(1));
        assert!(!limits.admit_stream(2) && limits.admit_stream(3));
        sleep(Duration::from_secs(3)).await;
        assert!(limits.admit_stream(2));
        assert_eq!(limits.age(2), Some(REFUSED_FOR));
        sleep(REPORTED_FOR).await;
        assert_eq!(limits.age(2), None);
    }

    /// How many streams are admitted within a second, of so many that are offered in each tenth of it.
    async fn admitted_in_a_second(limits: &DiskLimits, offered: usize) -> usize {
        let mut admitted = 0;
        for _ in 0..10 {
            admitted += (0..offered).filter(|_| limits.admit_stream(2)).count();
            sleep(Duration::from_millis(100)).await;
        }
        admitted
    }

    #[tokio::test(start_paused = true)]
    async fn refused_clients_return_at_about_the_earlier_rate() {
        let limits = DiskLimits::default();
        for _ in 0..100 {
            assert_eq!(admitted_in_a_second(&limits, 10).await, 100);
        }
        limits.note(2, Duration::ZERO);
        let mut admitted = Vec::new();
        for _ in 0..=REPORTED_FOR.as_secs() {
            admitted.push(admitted_in_a_second(&limits, 1000).await);
        }
        assert_eq!(admitted[..4], [0; 4]);
        assert!((95..125).contains(&admitted[6]), "{admitted:?}");
        assert!((180..260).contains(&admitted[59]), "{admitted:?}");
        assert_eq!(admitted[60], 10_000);
    }
}

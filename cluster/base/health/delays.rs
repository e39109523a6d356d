//! How long the stages of a node's work take.
//!
//! A node is judged by its typical delays, against the others' worst ones. So one spike makes it no worse than they are, and when
//! all slow down together, each learns of the others' delays before its own count.

use std::time::Duration;

use weir_proto::control as pb;

use super::links::Links;

/// One pause of the process, however long, must not look like starvation.
const MAX_COUNTED_LATENESS: Duration = Duration::from_secs(1);

/// Each of these includes the waits for those above it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delays {
    /// How late timers fire.
    pub(crate) scheduling: Duration,
    /// How long the journal takes to sync.
    pub(crate) sync: Duration,
    /// The round trip to the nearest node.
    pub(crate) round_trip: Duration,
    /// How long a replica with committed entries has applied none.
    pub(crate) apply: Duration,
    /// The age of a leader's oldest entry that is not committed.
    pub(crate) commit: Duration,
    /// How long a follower has been behind.
    pub(crate) lag: Duration,
}

/// A field of [`Delays`].
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    Scheduling,
    Sync,
    RoundTrip,
    Apply,
    Commit,
    Lag,
}

impl Delays {
    /// The longest delay up to a stage. A node that is slow in an earlier one is no proof that this one can be fast.
    pub(super) fn up_to(&self, stage: Stage) -> Duration {
        let all = [
            self.scheduling,
            self.sync,
            self.round_trip,
            self.apply,
            self.commit,
            self.lag,
        ];
        all.into_iter().take(stage as usize + 1).max().unwrap_or_default()
    }

    pub(super) fn to_pb(self) -> pb::Delays {
        pb::Delays {
            scheduling_ms: millis(self.scheduling),
            sync_ms: millis(self.sync),
            round_trip_ms: millis(self.round_trip),
            apply_ms: millis(self.apply),
            commit_ms: millis(self.commit),
            lag_ms: millis(self.lag),
        }
    }

    pub(crate) fn from_pb(delays: &pb::Delays) -> Self {
        Self {
            scheduling: Duration::from_millis(delays.scheduling_ms),
            sync: Duration::from_millis(delays.sync_ms),
            round_trip: Duration::from_millis(delays.round_trip_ms),
            apply: Duration::from_millis(delays.apply_ms),
            commit: Duration::from_millis(delays.commit_ms),
            lag: Duration::from_millis(delays.lag_ms),
        }
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The last `N` samples. Missing ones count as zero.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window<const N: usize>([Duration; N]);

impl<const N: usize> Default for Window<N> {
    fn default() -> Self {
        Self([Duration::ZERO; N])
    }
}

impl<const N: usize> Window<N> {
    pub(super) fn push(&mut self, sample: Duration) {
        self.0.rotate_right(1);
        self.0[0] = sample;
    }

    pub(super) fn last(self) -> Duration {
        self.0[0]
    }

    fn sorted(mut self) -> [Duration; N] {
        self.0.sort_unstable();
        self.0
    }

    fn min(self) -> Duration {
        self.sorted()[0]
    }

    fn median(self) -> Duration {
        self.sorted()[N / 2]
    }

    fn max(self) -> Duration {
        self.sorted()[N - 1]
    }

    /// The means of the newer and of the older half.
    fn means(self) -> Window<2> {
        let (newer, older) = self.0.split_at(N / 2);
        Window([newer, older].map(|half| half.iter().sum::<Duration>() / half.len() as u32))
    }
}

/// A node's recent samples.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    lateness: Window<14>,
    syncs: Window<7>,
    /// The age of the sync in progress.
    pub(crate) unfinished_sync: Duration,
    /// For [`Delays::apply`], among all replicas. A follower also applies nothing while it installs a snapshot, so only leaders
    /// count against the node.
    pub(crate) apply: Duration,
    pub(crate) leader_apply: Duration,
    /// One sample per second, and so many that a large entry has 6 s to cross a narrow link. With more, the election that follows
    /// could end over 10 s after the last commit.
    commits: Window<5>,
    pub(crate) lag: Duration,
}

impl Meters {
    pub(crate) fn note_lateness(&mut self, lateness: Duration) {
        self.lateness.push(lateness.min(MAX_COUNTED_LATENESS));
    }

    pub(crate) fn note_sync(&mut self, took: Duration) {
        self.syncs.push(took);
        self.unfinished_sync = Duration::ZERO;
    }

    pub(crate) fn note_commits(&mut self, delay: Duration) {
        self.commits.push(delay);
    }

    pub(super) fn typical(&self, links: &Links) -> Delays {
        let round_trips = links.round_trips().map(|(_, window)| window.median());
        Delays {
            scheduling: self.lateness.means().min(),
            sync: self.typical_sync(),
            round_trip: round_trips.min().unwrap_or_default(),
            apply: self.leader_apply,
            commit: self.commits.min(),
            lag: self.lag,
        }
    }

    /// One slow sync is a spike until it counts as a stall. And a stall is over only once a sync has been quick.
    fn typical_sync(&self) -> Duration {
        if self.unfinished_sync >= super::judge::STALLED_SYNC {
            self.unfinished_sync
        } else if self.syncs.max() >= super::judge::STALLED_SYNC {
            self.syncs.median().max(self.syncs.last())
        } else {
            self.syncs.median()
        }
    }

    pub(super) fn worst(&self, links: &Links) -> Delays {
        let round_trips = links.round_trips().map(|(_, window)| window.max());
        Delays {
            // Single timers are late on any busy machine.
            scheduling: self.lateness.means().max(),
            sync: self.syncs.max().max(self.unfinished_sync),
            round_trip: round_trips.min().unwrap_or_default(),
            apply: self.apply,
            commit: self.commits.max(),
            lag: self.lag,
        }
    }

    /// Whether a recent sync was slow. Only further ones can show that this is over.
    pub(super) fn has_slow_sync(&self) -> bool {
        self.syncs.max() >= super::judge::SLOW_SYNC
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_ends_with_the_first_quick_sync() {
        let mut meters = Meters::default();
        for seconds in [5, 2, 0] {
            meters.note_sync(Duration::from_secs(seconds));
            assert_eq!(meters.typical_sync().as_secs(), seconds);
        }
    }

    #[test]
    fn spike_is_reported_but_not_held_against_the_node() {
        let mut meters = Meters::default();
        let spike = Duration::from_secs(2);
        meters.note_lateness(spike * 30);
        meters.note_lateness(spike);
        meters.note_sync(spike);
        meters.note_commits(spike);
        meters.unfinished_sync = spike;
        assert_eq!(meters.typical(&Links::default()), Delays::default());
        let worst = meters.worst(&Links::default());
        assert_eq!((worst.sync, worst.commit), (spike, spike));
    }
}

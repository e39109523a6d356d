//! One replica's copy of its group's steady clock. From cluster version 6 on, each group has its own steady clock.
//!
//! The clock is a reading plus the time that this machine's monotonic clock has counted since. A reading is the stamp of an
//! applied entry, or the time that the leader sent with a read index. It is from the past, so the clock is never ahead of
//! the leader's.
//!
//! Invariant: between a stamp in the log and any later time, the clock advances by no more than the real time.
//! - A leader continues its replica's clock once it has applied all earlier entries, and never sets it.
//! - A reading from a later leader replaces the clock, even if that sets it back: this replica may have kept running
//!   while the others restarted. Readings from earlier leaders are ignored.

use std::time::Duration;

use parking_lot::Mutex;
use weir_journal::Leader;
use weir_protocol::Timestamp;

/// The time of the last command that a replica has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) at: Timestamp,
    /// The leader that proposed the command.
    pub(crate) leader: Leader,
    /// Whether the time comes from a store or a snapshot. The command may then be from an earlier leader than `leader`.
    pub(crate) is_stored: bool,
    /// The monotonic time at which it was applied. `None` if the replica was still being opened.
    pub(crate) applied_ms: Option<i64>,
}

/// Where the clock's reading comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// A stored stamp.
    Store,
    /// The stamp of an entry, which may have been applied long after it was made.
    Entry,
    /// The leader's clock, at this monotonic time.
    Leader(i64),
}

#[derive(Debug, Clone, Copy)]
struct Reading {
    leader: Leader,
    source: Source,
    /// The steady clock minus the monotonic clock, in milliseconds.
    offset_ms: i64,
}

/// The clock that the module's documentation describes. Methods take the monotonic clock's time, in milliseconds.
#[derive(Default)]
pub(crate) struct GroupClock(Mutex<Option<Reading>>);

/// The time of a [`GroupClock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Steady {
    pub(super) at: Timestamp,
    /// Whether it is the time of a leader that has stamped a command. No later leader's clock is ahead of such a time.
    pub(super) is_binding: bool,
}

pub(super) fn offset_ms(steady: Timestamp, monotonic_ms: i64) -> i64 {
    let steady = i64::try_from(steady.as_millis()).unwrap_or(i64::MAX);
    steady.saturating_sub(monotonic_ms)
}

pub(super) fn time_at(offset_ms: i64, monotonic_ms: i64) -> Timestamp {
    Timestamp::from_millis(u64::try_from(monotonic_ms.saturating_add(offset_ms)).unwrap_or_default())
}

/// The reading after `last` was applied.
fn reading_after(current: Option<Reading>, last: Stamp, now_ms: i64) -> Reading {
    // Counting from an old stamp would undo the drift correction from the last sync with the leader.
    let is_synced =
        current.is_some_and(|current| current.leader >= last.leader && matches!(current.source, Source::Leader(_)));
    let since_ms = if is_synced {
        now_ms
    } else {
        last.applied_ms.unwrap_or(now_ms)
    };
    let stamped = Reading {
        leader: last.leader,
        source: if last.is_stored { Source::Store } else { Source::Entry },
        offset_ms: offset_ms(last.at, since_ms),
    };
    let Some(current) = current else {
        return stamped;
    };
    let has_later_leader = current.leader < last.leader;
    let replaces_stored_stamp = current.leader == last.leader && current.source == Source::Store && !last.is_stored;
    if has_later_leader || replaces_stored_stamp {
        return stamped;
    }
    Reading {
        offset_ms: current.offset_ms.max(stamped.offset_ms),
        ..current
    }
}

impl GroupClock {
    /// The time of a replica whose last command has the stamp `last`.
    pub(super) fn now(&self, last: Stamp, now_ms: i64) -> Steady {
        let mut current = self.0.lock();
        let reading = reading_after(*current, last, now_ms);
        *current = Some(reading);
        Steady {
            at: time_at(reading.offset_ms, now_ms),
            is_binding: matches!(reading.source, Source::Leader(_)) && reading.leader == last.leader && !last.is_stored,
        }
    }

    /// Like [`Self::now`], but changes nothing.
    pub(super) fn peek(&self, last: Stamp, now_ms: i64) -> Timestamp {
        time_at(reading_after(*self.0.lock(), last, now_ms).offset_ms, now_ms)
    }

    /// Continues the clock as that of `leader`, which is this replica. It must have applied all entries of earlier leaders.
    pub(super) fn lead(&self, leader: Leader, last: Stamp, now_ms: i64) {
        let mut current = self.0.lock();
        let mut reading = reading_after(*current, last, now_ms);
        if reading.leader <= leader {
            reading.leader = leader;
            reading.source = Source::Leader(now_ms);
        }
        *current = Some(reading);
    }

    /// Syncs the clock to the time `steady`, which `leader` had at some moment between `asked_ms` and `now_ms`.
    pub(super) fn sync(&self, leader: Leader, steady: Timestamp, asked_ms: i64, now_ms: i64) {
        let min_offset_ms = offset_ms(steady, now_ms);
        let max_offset_ms = offset_ms(steady, asked_ms);
        let mut current = self.0.lock();
        let offset_ms = match *current {
            Some(current) if current.leader > leader => return,
            // A slow response does not set the clock back, unless this machine's clock runs faster than the leader's.
            Some(current) if current.leader == leader && current.source != Source::Store => {
                current.offset_ms.min(max_offset_ms).max(min_offset_ms)
            }
            _ => min_offset_ms,
        };
        *current = Some(Reading {
            leader,
            source: Source::Leader(now_ms),
            offset_ms,
        });
    }

    /// The time since the last sync with `leader`. `None` if there was none.
    pub(super) fn since_sync(&self, leader: Leader, now_ms: i64) -> Option<Duration> {
        let current = self.0.lock().filter(|current| current.leader >= leader)?;
        let Source::Leader(synced_ms) = current.source else {
            return None;
        };
        Some(Duration::from_millis(now_ms.abs_diff(synced_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader(term: u64) -> Leader {
        Leader { term, node: 1 }
    }

    fn ms(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn entry(term: u64, at: u64) -> Stamp {
        Stamp {
            at: ms(at),
            leader: leader(term),
            is_stored: false,
            applied_ms: None,
        }
    }

    #[test]
    fn later_leader_sets_clock_back_earlier_is_ignored() {
        let clock = GroupClock::default();
        assert_eq!(clock.now(entry(1, 1000), 0).at, ms(1000));
        assert_eq!(clock.now(entry(1, 1000), 40_000).at, ms(41_000));
        // The others were down for 40 s, and continue from the log.
        assert_eq!(clock.now(entry(2, 1500), 41_000).at, ms(1500));
        clock.sync(leader(1), ms(42_000), 41_000, 41_000);
        assert_eq!(clock.now(entry(2, 1500), 42_000).at, ms(2500));
        // A read index sets the clock back too, before the entries arrive.
        clock.sync(leader(3), ms(1600), 50_000, 50_000);
        assert_eq!(clock.now(entry(2, 1550), 50_100).at, ms(1700));
    }

    #[test]
    fn lead_counts_idle_time_and_commit_delay() {
        let clock = GroupClock::default();
        clock.now(entry(1, 1000), 0);
        clock.lead(leader(2), entry(1, 1000), 60_000);
        assert_eq!(clock.now(entry(2, 61_000), 63_000).at, ms(64_000));
    }

    #[test]
    fn lead_continues_from_last_applied_entry() {
        let clock = GroupClock::default();
        clock.now(entry(1, 1000), 0);
        clock.lead(leader(3), entry(2, 1500), 41_000);
        assert_eq!(clock.now(entry(2, 1500), 41_100).at, ms(1600));
    }

    #[test]
    fn entry_of_same_leader_replaces_stored_stamp() {
        let stored = Stamp {
            is_stored: true,
            ..entry(2, 1000)
        };
        let clock = GroupClock::default();
        clock.now(stored, 0);
        assert_eq!(clock.now(stored, 5000).at, ms(6000));
        assert_eq!(clock.now(entry(2, 2000), 5000).at, ms(2000));
    }

    #[test]
    fn sync_keeps_follower_within_one_round_trip() {
        let last = Stamp {
            applied_ms: Some(-4000),
            ..entry(1, 1000)
        };
        let clock = GroupClock::default();
        assert_eq!(clock.peek(last, 0), ms(5000));
        clock.sync(leader(1), ms(5000), 0, 2);
        clock.sync(leader(1), ms(6000), 1000, 4000);
        assert_eq!(clock.now(last, 4000).at, ms(8998));
        // This machine's clock has gained a second.
        clock.sync(leader(1), ms(104_000), 100_000, 100_002);
        assert_eq!(clock.now(last, 100_002).at, ms(104_002));
        assert_eq!(clock.since_sync(leader(1), 100_502), Some(Duration::from_millis(500)));
        assert_eq!(clock.since_sync(leader(2), 100_502), None);
    }

    #[test]
    fn time_is_binding_only_after_leader_stamped() {
        let clock = GroupClock::default();
        assert!(!clock.now(entry(1, 1000), 0).is_binding);
        clock.sync(leader(2), ms(1000), 0, 0);
        assert!(!clock.now(entry(1, 1000), 0).is_binding);
        assert!(clock.now(entry(2, 1000), 0).is_binding);
    }
}

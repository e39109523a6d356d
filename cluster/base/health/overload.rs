//! Keeps a load that no node can carry from being handed round.
//!
//! A hot group can saturate the CPU or the uplink of whichever node leads it. That node then looks sick beside the others, and
//! recovers as soon as it has handed the group over. So a node that recovers this quickly goes on reporting the delays that it had.
//! Its successor finds that it is no slower, and keeps the group.

use std::time::Duration;

use tokio::time::Instant;

use super::delays::Delays;

/// The time for a handover, and for the samples to show its effect. A longer sickness has a cause in the node.
const QUICK_RECOVERY: Duration = Duration::from_secs(10);

const REMEMBERED_FOR: Duration = Duration::from_secs(10 * 60);

/// A node's latest sickness.
#[derive(Debug, Default)]
pub(super) struct Overload {
    /// When it was seen first and last.
    seen: Option<(Instant, Instant)>,
    delays: Delays,
}

impl Overload {
    /// Records that the node is sick with these delays.
    pub(super) fn note(&mut self, delays: Delays, is_new: bool) {
        if is_new {
            *self = Self::default();
        }
        let now = Instant::now();
        let first = self.seen.map_or(now, |(first, _)| first);
        self.seen = Some((first, now));
        self.delays = with_leader_delays(self.delays, delays);
    }

    /// The delays to report in place of the current ones.
    pub(super) fn reported(&self, current: Delays) -> Delays {
        match self.seen {
            Some((first, last)) if last - first < QUICK_RECOVERY && last.elapsed() < REMEMBERED_FOR => {
                with_leader_delays(current, self.delays)
            }
            _ => current,
        }
    }
}

/// Raises the delays that depend on who leads. Followers sync and apply as much as their leader.
fn with_leader_delays(delays: Delays, other: Delays) -> Delays {
    Delays {
        scheduling: delays.scheduling.max(other.scheduling),
        round_trip: delays.round_trip.max(other.round_trip),
        commit: delays.commit.max(other.commit),
        ..delays
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_sickness_that_ends_with_the_handover_is_remembered() {
        let of_leader = Delays {
            round_trip: Duration::from_millis(500),
            ..Delays::default()
        };
        let sick = Delays {
            sync: Duration::from_secs(5),
            ..of_leader
        };
        let mut overload = Overload::default();
        for (seconds, expected) in [(30, Delays::default()), (4, of_leader)] {
            overload.note(sick, true);
            tokio::time::advance(Duration::from_secs(seconds)).await;
            overload.note(sick, false);
            assert_eq!(overload.reported(Delays::default()), expected);
        }
        tokio::time::advance(REMEMBERED_FOR).await;
        assert_eq!(overload.reported(Delays::default()), Delays::default());
    }
}

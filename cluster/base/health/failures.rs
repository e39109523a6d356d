//! Recent failures, and the probation that they cost.

use std::time::Duration;

use tokio::time::Instant;

const FIRST_PROBATION: Duration = Duration::from_secs(10);
/// Each further one is twice as long.
const SECOND_PROBATION: Duration = Duration::from_secs(30);
const MAX_PROBATION: Duration = Duration::from_secs(10 * 60);

const SAME_FAILURE_WITHIN: Duration = Duration::from_secs(5);

/// Longer than any probation, so that a node that fails whenever it leads keeps its count.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15 * 60);

/// Counts a series of failures.
#[derive(Debug, Default)]
pub(super) struct Failures {
    count: u32,
    last_seen: Option<Instant>,
}

impl Failures {
    pub(super) fn add(&mut self) {
        self.count = self.recent().count.saturating_add(1);
        self.prolong();
    }

    /// Records that the last failure still lasts.
    pub(super) fn prolong(&mut self) {
        self.last_seen = Some(Instant::now());
    }

    /// Whether a failure that begins now is only the last one again.
    pub(super) fn has_just_ended(&self) -> bool {
        self.last_seen.is_some_and(|at| at.elapsed() < SAME_FAILURE_WITHIN)
    }

    pub(super) fn recent(&self) -> RecentFailures {
        match self.last_seen.map(|at| at.elapsed()) {
            Some(since_last) if since_last < FORGOTTEN_AFTER => RecentFailures {
                count: self.count,
                since_last,
            },
            _ => RecentFailures::default(),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RecentFailures {
    pub(super) count: u32,
    /// The time since the last one ended.
    pub(super) since_last: Duration,
}

impl RecentFailures {
    pub(super) fn probation_left(self) -> Duration {
        let probation = match self.count {
            0 => Duration::ZERO,
            1 => FIRST_PROBATION,
            count => SECOND_PROBATION.saturating_mul(2_u32.saturating_pow(count - 2)),
        };
        probation.min(MAX_PROBATION).saturating_sub(self.since_last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn probation_grows_until_failures_are_forgotten() {
        let mut failures = Failures::default();
        for seconds in [10, 30, 60, 120, 240, 480].into_iter().chain([600; 40]) {
            failures.add();
            assert_eq!(failures.recent().probation_left().as_secs(), seconds);
            tokio::time::advance(Duration::from_secs(seconds)).await;
            assert_eq!(failures.recent().probation_left(), Duration::ZERO);
        }
        tokio::time::advance(FORGOTTEN_AFTER).await;
        failures.add();
        assert_eq!(failures.recent().probation_left(), FIRST_PROBATION);
    }
}

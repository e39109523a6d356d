//! The delays between the attempts of something that keeps failing.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Endless delays, each twice the one before, up to a limit. They have no jitter, so that simulations can be repeated.
#[derive(Debug)]
pub(crate) struct Backoff(ExponentialBackoff);

impl Backoff {
    pub(crate) fn new(first: Duration, longest: Duration) -> Self {
        let delays = ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest);
        Self(delays.without_max_times().build())
    }

    pub(crate) fn next_delay(&mut self) -> Duration {
        // backon multiplies floats. Timers would round an excess of some nanoseconds up to a millisecond.
        let delay = self.0.next().unwrap_or_default() + Duration::from_micros(500);
        Duration::from_millis(delay.as_millis() as u64)
    }
}

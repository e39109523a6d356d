//! The recent speed of some work.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The speed is the average over this time. That evens out checkpoints, and still follows a change of the load.
const WINDOW: Duration = Duration::from_secs(30);

/// The least time between two samples, and the least time over which a speed is measured.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Work that has not advanced for this long has no speed, and is measured anew when it goes on.
const STALL_TIME: Duration = Duration::from_secs(15);

/// Measures how fast work advances.
#[derive(Debug, Default)]
pub struct RateMeter {
    bytes: u64,
    /// Earlier values of `bytes`, oldest first.
    samples: VecDeque<(Instant, u64)>,
    advanced_at: Option<Instant>,
}

impl RateMeter {
    /// Notes that the work has advanced. The first call only starts the measurement, as nobody knows how long its bytes took.
    pub fn advance(&mut self, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let now = Instant::now();
        if self.is_stalled() {
            self.samples.clear();
        }
        self.bytes = self.bytes.saturating_add(bytes);
        self.advanced_at = Some(now);
        if self.samples.back().is_none_or(|(at, _)| now - *at >= SAMPLE_INTERVAL) {
            self.samples.push_back((now, self.bytes));
        }
        self.samples.retain(|(at, _)| now - *at <= WINDOW);
    }

    /// How long these bytes would take at the recent speed.
    #[must_use]
    pub fn seconds_left(&self, left_bytes: u64) -> Option<u64> {
        seconds_left(left_bytes, self.bytes_per_second())
    }

    /// 0 unless the work has recently advanced.
    pub(super) fn bytes_per_second(&self) -> u64 {
        let Some((since, earlier_bytes)) = self.samples.front() else {
            return 0;
        };
        let time = since.elapsed();
        if self.is_stalled() || time < SAMPLE_INTERVAL {
            return 0;
        }
        ((self.bytes - earlier_bytes) as f64 / time.as_secs_f64()) as u64
    }

    fn is_stalled(&self) -> bool {
        self.advanced_at.is_none_or(|at| at.elapsed() >= STALL_TIME)
    }
}

/// `None` without a speed. Also if nothing seems to be left, as work that goes on has then outgrown its estimate.
pub(crate) fn seconds_left(left_bytes: u64, bytes_per_second: u64) -> Option<u64> {
    (left_bytes > 0 && bytes_per_second > 0).then(|| left_bytes.div_ceil(bytes_per_second))
}

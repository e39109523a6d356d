//! Whether the process as a whole is short of memory. Budgets cannot count what libraries allocate, such as the buffers of
//! connections.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A measurement is used for this long. There is no timer, so an idle node measures nothing.
const MAX_AGE: Duration = Duration::from_millis(10);

/// Compares the process's memory with a threshold. It is never high outside Linux.
#[derive(Debug)]
pub struct Pressure {
    threshold_bytes: u64,
    last: Mutex<Option<(Instant, bool)>>,
}

impl Pressure {
    /// Pressure that is high from `threshold_bytes` on.
    #[must_use]
    pub fn new(threshold_bytes: u64) -> Self {
        Self {
            threshold_bytes,
            last: Mutex::default(),
        }
    }

    /// Whether the memory that the system cannot reclaim has reached the threshold.
    pub fn is_high(&self) -> bool {
        let mut last = self.last.lock();
        if let Some((at, is_high)) = *last
            && at.elapsed() < MAX_AGE
        {
            return is_high;
        }
        let is_high = anonymous_bytes().is_some_and(|bytes| bytes >= self.threshold_bytes);
        *last = Some((Instant::now(), is_high));
        is_high
    }
}

fn anonymous_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

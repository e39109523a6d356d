//! Wall clocks. Each node has its own, which may be wrong and may jump.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use weir_protocol::{Clock, Timestamp};

/// The start time of simulations, in milliseconds since 1970.
pub(crate) const BEGIN_MS: i64 = 1_700_000_000_000;

/// A node's wall clock. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SimClock(Arc<AtomicI64>);

impl SimClock {
    /// Sets how far the clock is ahead, in milliseconds.
    pub fn set_skew(&self, skew_ms: i64) {
        self.0.store(skew_ms, Ordering::Relaxed);
    }

    /// How far the clock is ahead, in milliseconds.
    #[must_use]
    pub fn skew(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Clock for SimClock {
    fn now(&self) -> Timestamp {
        let elapsed = turmoil::sim_elapsed().unwrap_or_default().as_millis();
        let now = BEGIN_MS + i64::try_from(elapsed).unwrap_or(i64::MAX) + self.skew();
        Timestamp::from_millis(u64::try_from(now).unwrap_or_default())
    }

    /// Also works between steps, where invariants read the steady clocks.
    fn monotonic_ms(&self) -> Option<u64> {
        Some(crate::trace::now_ms())
    }
}

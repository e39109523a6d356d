//! A time on two clocks.
//!
//! The wall clock gives instants, and it may step back when it was wrong. The steady clock counts the time in which the
//! store's owner ran, and never runs backwards. Durations use it, so that a wrong wall clock cannot change them.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use weir_protocol::Timestamp;

/// A time on both clocks. In version 1 of the rules both are the same.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Moment {
    /// Milliseconds of the steady clock. Only differences are meaningful.
    pub steady: Timestamp,
    /// The wall clock's time.
    pub wall: Timestamp,
    /// A time of day that has certainly passed, even if the wall clock is wrong now. Only creates use it, to decide
    /// whether they may replace an expired stream.
    pub settled: Timestamp,
}

impl Moment {
    /// The system's time of day, on both clocks. So a TTL also runs while the program does not, and a clock that is set ahead
    /// shortens it.
    #[must_use]
    pub fn now() -> Self {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_millis(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)).into()
    }

    /// Converts a time on the steady clock to the wall clock, assuming that both run alike from this moment.
    #[must_use]
    pub(crate) fn wall_at(self, steady: Timestamp) -> Timestamp {
        let then = steady.as_millis();
        let now = self.steady.as_millis();
        let wall = self.wall.as_millis();
        Timestamp::from_millis(match then.checked_sub(now) {
            Some(left) => wall.saturating_add(left),
            None => wall.saturating_sub(now - then),
        })
    }

    /// Converts a time on the wall clock to the steady clock, in the same way. A past time becomes this moment.
    pub(crate) fn steady_at(self, wall: Timestamp) -> Timestamp {
        let left = wall.as_millis().saturating_sub(self.wall.as_millis());
        Timestamp::from_millis(self.steady.as_millis().saturating_add(left))
    }
}

/// The same time on both clocks.
impl From<Timestamp> for Moment {
    fn from(at: Timestamp) -> Self {
        Self {
            steady: at,
            wall: at,
            settled: at,
        }
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.steady != self.wall {
            write!(f, "{:?}/", self.steady)?;
        }
        self.wall.fmt(f)?;
        if self.settled != self.wall {
            write!(f, " settled {:?}", self.settled)?;
        }
        Ok(())
    }
}

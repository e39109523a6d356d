//! When to log that something is still missing.

use std::time::Duration;

use tokio::time::Instant;

/// The delay before the first log message, and the interval between later ones.
const FIRST_DELAY: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(60);

/// A period in which something is missing.
pub(crate) struct Reminder {
    since: Instant,
    logged: Option<Instant>,
}

impl Reminder {
    /// Begins the period now.
    pub(crate) fn new() -> Self {
        Self {
            since: Instant::now(),
            logged: None,
        }
    }

    /// Whether a log message is due. If so, records that it was logged.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = match self.logged {
            Some(logged) => logged.elapsed() >= INTERVAL,
            None => self.since.elapsed() >= FIRST_DELAY,
        };
        if is_due {
            self.logged = Some(Instant::now());
        }
        is_due
    }

    /// Whether a message was logged in this period.
    pub(crate) fn was_logged(&self) -> bool {
        self.logged.is_some()
    }
}

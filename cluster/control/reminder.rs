//! When to log that something is still missing.

use std::time::Duration;

use tokio::time::Instant;

/// How long it may be missing before that is logged, and the interval at which it is logged again.
const PATIENCE: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(60);

/// A period in which something is missing.
pub(crate) struct Reminder {
    since: Instant,
    logged: Option<Instant>,
}

impl Reminder {
    /// The period begins now.
    pub(crate) fn new() -> Self {
        Self {
            since: Instant::now(),
            logged: None,
        }
    }

    /// Whether to log it now. If so, it counts as logged.
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = match self.logged {
            Some(logged) => logged.elapsed() >= INTERVAL,
            None => self.since.elapsed() >= PATIENCE,
        };
        if is_due {
            self.logged = Some(Instant::now());
        }
        is_due
    }

    /// Whether it was ever logged.
    pub(crate) fn was_logged(&self) -> bool {
        self.logged.is_some()
    }
}

//! Logs failures that repeat: the first of each cause, and later how many followed.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How often the same failure is logged. Nodes reconnect ten times a second.
const INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of distinct causes per interval, since anyone can cause failures.
const MAX_CAUSES: usize = 64;

/// The logged failures, by peer and cause.
#[derive(Default)]
pub(crate) struct FailureLog(Mutex<BTreeMap<(String, String), Logged>>);

struct Logged {
    at: Instant,
    /// Failures since then that were not logged.
    suppressed: u64,
}

impl FailureLog {
    /// Logs a failure with `peer`, unless the same one was logged recently.
    pub(crate) fn record(&self, what: &'static str, peer: &str, error: &io::Error) {
        // Strip digits, as some errors contain the time.
        let cause = error.to_string().replace(|digit: char| digit.is_ascii_digit(), "");
        let key = (peer.to_owned(), cause);
        let mut all = self.0.lock();
        if let Some(logged) = all.get_mut(&key)
            && logged.at.elapsed() < INTERVAL
        {
            logged.suppressed += 1;
            return;
        }
        let suppressed = all.remove(&key).map_or(0, |logged| logged.suppressed);
        if all.len() >= MAX_CAUSES {
            all.retain(|_, logged| logged.at.elapsed() < INTERVAL);
        }
        if all.len() < MAX_CAUSES {
            tracing::warn!(address = peer, %error, since_the_last_line = suppressed, "{what}");
            let at = Instant::now();
            all.insert(key, Logged { at, suppressed: 0 });
        }
    }
}

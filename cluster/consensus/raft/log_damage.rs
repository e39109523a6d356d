//! What a replica does about an entry of its log that cannot be read.
//!
//! The journal has then retired the entry's segment, so the log is purged past the entry after the next checkpoint.
//!
//! - **A committed entry that a follower needs:** the leader's state has its effect, so the follower gets a snapshot after the
//!   purge. openraft purges no entry that it is sending, and so the attempt to send it must fail.
//! - **Any other entry:** the replica stops, and its owner rebuilds the state from another one.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use weir_journal::ReadError;

/// Pause before openraft learns that there is nothing to send. It logs a warning each time.
const SKIP_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct LogDamage {
    /// The indexes of the entries that could not be sent. Few, as each follower stops at its first.
    skipped: Mutex<Vec<u64>>,
    cause: OnceLock<String>,
}

impl LogDamage {
    /// Records that the entry at `index` is not sent.
    pub(super) async fn skip(&self, index: u64) {
        tokio::time::sleep(SKIP_PAUSE).await;
        self.skipped.lock().push(index);
    }

    /// Whether a request without entries replaces one that would have begun at `index`. True once for each skip.
    pub(super) fn take_skipped(&self, index: u64) -> bool {
        let mut skipped = self.skipped.lock();
        let Some(position) = skipped.iter().position(|skipped| *skipped == index) else {
            return false;
        };
        skipped.swap_remove(position);
        true
    }

    /// Records why the replica is about to stop.
    pub(super) fn record(&self, error: ReadError) -> io::Error {
        if !matches!(error, ReadError::Failed(_)) {
            self.cause.get_or_init(|| error.to_string());
        }
        io::Error::other(error)
    }

    pub(super) fn cause(&self) -> Option<String> {
        self.cause.get().cloned()
    }
}

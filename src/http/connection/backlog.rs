//! Unsent responses: how much memory they take, and whether their clients read them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::sleep;

/// How much a client must read of its waiting responses within the stall timeout, over all its requests, in bytes.
const MIN_PROGRESS_BYTES: u64 = 64 * 1024;

/// Unsent responses of one connection.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Number of unsent responses.
    unsent_responses: AtomicU64,
    /// Size of the unsent responses, without bytes that are shared with other connections.
    bytes: AtomicU64,
    /// How often `unsent_responses` fell to 0.
    times_emptied: AtomicU64,
    /// Bytes written to the socket.
    written_bytes: AtomicU64,
}

impl Backlog {
    /// Counts bytes written to the socket.
    pub(crate) fn record_written(&self, bytes: usize) {
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The size of the responses in progress.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Records that one of them has changed its size.
    pub(crate) fn resize(&self, before: u64, after: u64) {
        // Wraps around when it shrinks.
        self.bytes.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Records that a response begins to wait for the client.
    pub(crate) fn add_unsent(&self) {
        self.unsent_responses.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn remove_unsent(&self) {
        if self.unsent_responses.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.times_emptied.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether no response waits for the client.
    pub(crate) fn is_empty(&self) -> bool {
        self.unsent_responses.load(Ordering::Relaxed) == 0
    }

    /// Returns once unsent responses have waited for a full `interval` while the client read less than
    /// [`MIN_PROGRESS_BYTES`]. It checks once per interval, so it may notice after nearly two. HTTP/2 needs this: a client
    /// may read none of its responses and still reply to pings.
    pub(crate) async fn stalled(&self, interval: Duration) {
        loop {
            let emptied_before = self.times_emptied.load(Ordering::Relaxed);
            let written_before = self.written_bytes.load(Ordering::Relaxed);
            let had_unsent = self.unsent_responses.load(Ordering::Relaxed) > 0;
            sleep(interval).await;
            let was_never_empty = had_unsent && self.times_emptied.load(Ordering::Relaxed) == emptied_before;
            let written = self.written_bytes.load(Ordering::Relaxed) - written_before;
            if was_never_empty && written < MIN_PROGRESS_BYTES {
                return;
            }
        }
    }
}

//! Clients that have closed their sending side of an HTTP/1.1 connection.
//!
//! Such a client may be gone, or may still wait for its response, as `nc -N` does. The server cannot distinguish the
//! two, so it sends every response. But it ends a live read at once with the available data: the read might
//! otherwise wait long for a client that is gone.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// Whether a connection's client has closed its sending side. It is an extension of the requests that read.
#[derive(Debug, Default)]
pub(crate) struct HalfClose {
    /// A live read waits for the close.
    is_awaited: AtomicBool,
    is_closed: AtomicBool,
    on_close: Notify,
}

impl HalfClose {
    /// Whether the connection has to check for the close.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed) && !self.is_closed.load(Ordering::Relaxed)
    }

    /// Records that the client has closed its sending side.
    pub(crate) fn notify_closed(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.on_close.notify_waiters();
    }

    /// Returns when the client has closed its sending side. The connection checks that when it flushes, which follows
    /// every poll.
    pub(crate) async fn wait_closed(&self) {
        self.is_awaited.store(true, Ordering::Relaxed);
        // Registered before the check, so that no notification is missed.
        let on_close = self.on_close.notified();
        if !self.is_closed.load(Ordering::Acquire) {
            on_close.await;
        }
    }
}

//! Live reads: long-poll and Server-Sent Events (protocol sections 5.7 and 5.8). [`crate`] lists the files.

use std::sync::Arc;

use crate::connection::half_close::HalfClose;

pub(crate) mod broadcast;
pub(crate) mod long_poll;
pub(crate) mod read_cache;
pub(crate) mod socket_writer;
pub(crate) mod sse;
mod text;
pub(crate) mod ttl_keep_alive;

/// Returns when the client has closed its sending side. Never returns where the connection does not report that.
pub(crate) async fn departed(half_close: Option<&Arc<HalfClose>>) {
    match half_close {
        Some(half_close) => half_close.told().await,
        None => std::future::pending().await,
    }
}

/// Counts one waiting client for as long as it exists.
#[derive(Debug)]
pub(crate) struct Presence(&'static str);

impl Presence {
    pub(crate) fn new(mode: &'static str) -> Self {
        metrics::gauge!("weir_http_live_subscribers", "mode" => mode).increment(1.0);
        Self(mode)
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        metrics::gauge!("weir_http_live_subscribers", "mode" => self.0).decrement(1.0);
    }
}

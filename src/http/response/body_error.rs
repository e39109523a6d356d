//! Why a request's body was not received.

use std::time::Duration;

use thiserror::Error;
use weir_auth::LimitReached;
use weir_budget::OverBudget;

/// Why a body was not received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum BodyError {
    /// The announced or received size exceeds the limit.
    #[error("the limit is {limit} bytes")]
    TooLarge {
        /// The limit.
        limit: u64,
    },
    /// Nothing arrived for too long, or a large body grew too slowly.
    #[error("the body stalled for {} s, or arrived too slowly for its size", idle_timeout.as_secs_f32())]
    TimedOut {
        /// How long the body may pause.
        idle_timeout: Duration,
    },
    /// Over HTTP/2, the client waits for `100 Continue`, which cannot be sent there.
    #[error("send the request again without Expect: this server cannot send 100 Continue over HTTP/2")]
    ContinueUnsupported,
    /// The connection broke, or the framing is invalid.
    #[error("the connection broke, or the body is shorter than announced")]
    Incomplete,
    /// The time for requests in flight ended during shutdown.
    #[error("the server shut down before the whole body arrived; nothing was changed")]
    ShuttingDown,
    /// Other requests' bodies use up the memory budget.
    #[error("the memory budget for request bodies is exhausted")]
    OverBudget,
    /// The client is beyond its byte limit.
    #[error(transparent)]
    LimitReached(LimitReached),
}

impl From<OverBudget> for BodyError {
    fn from(_: OverBudget) -> Self {
        Self::OverBudget
    }
}

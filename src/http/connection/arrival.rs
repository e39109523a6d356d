//! Lets requests that are still arriving finish during graceful shutdown.
//!
//! When hyper shuts a connection down between two requests, it closes the connection at once, even if a request waits in
//! its socket, or if the client has only just connected. So hyper's shutdown starts only when no request is arriving,
//! or after a short time limit.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hyper_util::server::graceful::GracefulConnection;
use tokio::time::{Instant, timeout};

use super::shutdown::ShutdownSignal;
use super::socket_writer::SocketWriter;

/// At shutdown, how long an idle connection waits for a request that is still arriving, and how often it checks.
pub(crate) const LAST_REQUEST_TIME: Duration = Duration::from_millis(200);
const LAST_REQUEST_PAUSE: Duration = Duration::from_millis(5);

/// Whether a request is arriving on a connection.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// The client has just connected, or has sent the beginning of a request.
    has_begun: AtomicBool,
    /// Absent with TLS, where unread bytes need not be a request.
    socket: Option<Arc<SocketWriter>>,
}

impl Arrival {
    pub(crate) fn new(socket: Option<Arc<SocketWriter>>) -> Self {
        Self {
            has_begun: AtomicBool::new(true),
            socket,
        }
    }

    /// Records that bytes arrived after the previous response.
    pub(crate) fn begin(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
    }

    /// Records that the request has arrived, or that the protocol has its own graceful shutdown.
    pub(crate) fn end(&self) {
        self.has_begun.store(false, Ordering::Relaxed);
    }

    fn is_expected(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed) || self.socket.as_ref().is_some_and(|socket| socket.has_unread())
    }
}

/// Serves a connection until it ends, or returns `None` when `abort` completes. Once `shutdown` has fired, the connection ends
/// after the next response.
pub(crate) async fn drive<C: GracefulConnection>(
    mut connection: Pin<Box<C>>,
    shutdown: ShutdownSignal,
    arrival: Arc<Arrival>,
    abort: impl Future<Output = ()>,
) -> Option<Result<(), C::Error>> {
    let abort = pin!(abort);
    let fired = pin!(shutdown.fired());
    // The set polls these two only when they have been woken, and not whenever the connection is.
    let mut interruption = FuturesUnordered::from_iter([select(abort, fired)]);
    let abort = match select(&mut connection, interruption.next()).await {
        Either::Left((ended, _)) => return Some(ended),
        Either::Right((Some(Either::Right((_, abort))), _)) => abort,
        Either::Right(_) => return None,
    };
    tokio::select! {
        biased;
        ended = finish(connection, &arrival) => Some(ended),
        () = abort => None,
    }
}

async fn finish<C: GracefulConnection>(mut connection: Pin<Box<C>>, arrival: &Arrival) -> Result<(), C::Error> {
    let began = Instant::now();
    while arrival.is_expected() && began.elapsed() < LAST_REQUEST_TIME {
        if let Ok(ended) = timeout(LAST_REQUEST_PAUSE, &mut connection).await {
            return ended;
        }
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

//! The first step of a graceful shutdown: every HTTP/1 response closes its connection, so that clients move to other nodes.
//!
//! Idle connections stay open during this step, as closing one could lose a request that has just arrived. HTTP/2 has a
//! message for this purpose, which is sent later.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::response::Response;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Version};
use tower::Service;

/// After this long without a request, all clients know about the shutdown or have nothing to send.
const QUIET_PERIOD: Duration = Duration::from_millis(200);
/// Time limit, as some clients may never stop sending.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Whether the shutdown has begun, and when the last request arrived.
#[derive(Debug, Clone, Default)]
pub struct Drain(Arc<State>);

#[derive(Debug, Default)]
struct State {
    has_begun: AtomicBool,
    last_request_ms: AtomicU64,
}

fn now_ms() -> u64 {
    u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX)
}

impl Drain {
    /// Wraps a service, so that its responses close their connections once the shutdown has begun.
    pub fn over<S>(&self, service: S) -> Drained<S> {
        Drained {
            service,
            drain: self.clone(),
        }
    }

    /// Begins the shutdown. Returns when no more requests arrive, or after the time limit.
    pub async fn run(&self) {
        self.0.has_begun.store(true, Ordering::Relaxed);
        let begin = Instant::now();
        let is_quiet = || {
            let last = Duration::from_millis(self.0.last_request_ms.load(Ordering::Relaxed));
            START.elapsed().saturating_sub(last) >= QUIET_PERIOD
        };
        while !is_quiet() && begin.elapsed() < DRAIN_TIMEOUT {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The service that [`Drain::over`] returns.
#[derive(Debug, Clone)]
pub struct Drained<S> {
    service: S,
    drain: Drain,
}

impl<S, B> Service<Request<B>> for Drained<S>
where
    S: Service<Request<B>, Response = Response, Error = Infallible>,
    S::Future: Unpin,
{
    type Response = Response;
    type Error = Infallible;
    type Future = ResponseFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        self.drain.0.last_request_ms.store(now_ms(), Ordering::Relaxed);
        ResponseFuture {
            is_http_1: request.version() < Version::HTTP_2,
            response: self.service.call(request),
            drain: self.drain.clone(),
        }
    }
}

/// A pending response.
#[derive(Debug)]
pub struct ResponseFuture<F> {
    response: F,
    /// HTTP/2 has no `Connection` header.
    is_http_1: bool,
    drain: Drain,
}

impl<F: Future<Output = Result<Response, Infallible>> + Unpin> Future for ResponseFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Ok(mut response) = ready!(Pin::new(&mut self.response).poll(cx));
        if self.is_http_1 && self.drain.0.has_begun.load(Ordering::Relaxed) {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Poll::Ready(Ok(response))
    }
}

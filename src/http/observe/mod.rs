//! Makes a request traceable: its id, its line in the access log, and its span.
//!
//! | file | contents |
//! |---|---|
//! | `request_id` | `X-Request-Id` |
//! | `trace_parent` | `traceparent` |
//! | `record` | what is logged and exported of one request |
//! | `metrics` | the metrics of every request |
//!
//! Without the access log, traces and debug logs, a request only gets its id.

pub(crate) mod metrics;
mod record;
mod request_id;
mod trace_parent;

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::response::Response;
use http::{HeaderValue, Request, StatusCode};
use tower::Service;
use tracing::Level;

use crate::connection::proxies::TrustedProxies;
use record::Record;
pub use record::{ACCESS_LOG_TARGET, note_login};
pub(crate) use record::{ItemLog, note_operation};

/// What is recorded of the requests to one port.
#[derive(Debug, Clone, Copy)]
pub struct Observer {
    /// The port's name in logs and spans.
    pub port: &'static str,
    /// Whether each request is logged under [`ACCESS_LOG_TARGET`].
    pub access_log: bool,
    /// Whether a global OpenTelemetry tracer exports spans.
    pub traces: bool,
    /// Paths that are neither logged nor traced.
    pub quiet_paths: &'static [&'static str],
}

impl Observer {
    /// Wraps the port's service.
    pub fn over<S>(self, service: S) -> Observed<S> {
        Observed {
            service,
            observer: self,
            proxies: None,
        }
    }

    fn records<B>(&self, request: &Request<B>) -> bool {
        (self.access_log || self.traces || tracing::enabled!(Level::DEBUG))
            && !self.quiet_paths.contains(&request.uri().path())
    }
}

/// The service that [`Observer::over`] returns.
#[derive(Debug, Clone)]
pub struct Observed<S> {
    service: S,
    observer: Observer,
    proxies: Option<TrustedProxies>,
}

impl<S> Observed<S> {
    /// Takes the client's address from these proxies, for the log and for the service.
    #[must_use]
    pub fn behind(mut self, proxies: TrustedProxies) -> Self {
        self.proxies = Some(proxies).filter(|proxies| *proxies != TrustedProxies::default());
        self
    }
}

impl<S, B> Service<Request<B>> for Observed<S>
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

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if let Some(proxies) = &self.proxies {
            proxies.resolve(&mut request);
        }
        let id = request_id::of(request.headers());
        let record = self
            .observer
            .records(&request)
            .then(|| Record::begin(self.observer, &id, &mut request));
        ResponseFuture {
            response: self.service.call(request),
            id: Some(id),
            record,
        }
    }
}

/// A pending response of [`Observed`].
pub struct ResponseFuture<F> {
    response: F,
    id: Option<HeaderValue>,
    record: Option<Box<Record>>,
}

impl<F: Future<Output = Result<Response, Infallible>> + Unpin> Future for ResponseFuture<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let Self { response, id, record } = self.get_mut();
        let entered = record.as_deref().map(Record::enter);
        let Ok(mut response) = ready!(Pin::new(response).poll(cx));
        drop(entered);
        if let Some(record) = record.take() {
            record.finish(response.status());
        }
        if let Some(id) = id.take() {
            if response.status() == StatusCode::INTERNAL_SERVER_ERROR {
                tracing::warn!(request_id = id.to_str().ok(), "a request failed with status 500");
            }
            response.headers_mut().insert(request_id::HEADER, id);
        }
        Poll::Ready(Ok(response))
    }
}

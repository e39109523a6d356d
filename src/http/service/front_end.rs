//! The front end as one service, and how it is set up.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use tower::Service;
use weir_budget::Governor;
use weir_protocol::Clock;
use weir_protocol::api::StreamApi;
use weir_subscription::api::SubscriptionApi;

use super::middleware;
use super::pipeline::Call;
use crate::admission::gate::Gate;
use crate::admission::refusals::Refused;
use crate::authentication::login::Logins;
use crate::authentication::token_lease::TokenLease;
use crate::connection::shutdown::ShutdownSignal;
use crate::observe::metrics::{self, Operation};
use crate::request::alias;
use crate::request::roots::Roots;
use crate::request::route::Route;
use crate::response::reference::Compat;
use crate::settings::{ResponseLimit, Settings};
use crate::state::Common;

/// Serves the whole protocol over a node's streams. Pass it to [`crate::serve()`].
#[derive(Clone)]
pub struct FrontEnd {
    pub(super) common: Arc<Common>,
    /// `None` if no login is needed.
    pub(super) logins: Option<Logins>,
}

impl FrontEnd {
    /// A front end for these streams. Does not check `settings`: call [`Settings::validate`] first.
    #[must_use]
    pub fn new(
        streams: Arc<dyn StreamApi>,
        clock: Arc<dyn Clock>,
        settings: Settings,
        shutdown: ShutdownSignal,
    ) -> Self {
        metrics::describe();
        let gate = Arc::new(Gate::new(&settings, Governor::of_process()));
        Self {
            common: Common::new(streams, clock, settings, shutdown, gate),
            logins: None,
        }
    }

    /// A new front end for the same streams, as for another port. It shares the memory budgets, and takes over nothing else.
    #[must_use]
    pub fn sibling(&self, settings: Settings) -> Self {
        Self {
            common: self.common.sibling(settings),
            logins: None,
        }
    }

    /// Up to `limit` of the clients that were refused most in the last minute, by this front end or a sibling.
    #[must_use]
    pub fn refused(&self, limit: usize) -> Vec<Refused> {
        self.common.gate.refusals.most_refused(limit)
    }

    /// Waits until a request is refused, or returns at once if one was since the last call. For one caller.
    pub async fn next_refusal(&self) {
        self.common.gate.refusals.changed().await;
    }

    /// Sets how long catch-up responses may be, and which other server they imitate.
    #[must_use]
    pub fn with_reads(self, limit: ResponseLimit, compat: Compat) -> Self {
        self.common.serve_reads(limit, compat);
        self
    }

    /// Serves subscriptions, too.
    #[must_use]
    pub fn with_subscriptions(self, subscriptions: Arc<dyn SubscriptionApi>) -> Self {
        self.common.serve_subscriptions(subscriptions);
        self
    }

    /// Lets requests do only what their login and the limits allow.
    #[must_use]
    pub fn with_logins(self, logins: Logins) -> Self {
        Self {
            logins: Some(logins),
            ..self
        }
    }

    /// Gives each of these paths a `__ds` of its own.
    #[must_use]
    pub fn with_roots(self, roots: Roots) -> Self {
        let _ = self.common.roots.set(roots);
        self
    }

    /// Honours simple tokens and their links only while `lease` holds. Only the first call has an effect.
    #[must_use]
    pub fn with_token_lease(self, lease: TokenLease) -> Self {
        let _ = self.common.token_lease.set(lease);
        self
    }

    /// Sends no CORS headers, and leaves the requests out of the metrics, which describe the clients' load.
    #[must_use]
    pub fn on_admin_port(self) -> Self {
        let _ = self.common.on_admin_port.set(());
        self
    }

    /// Links the page at `/` to the console. Anybody can read that page.
    #[must_use]
    pub fn with_console_url(self, url: String) -> Self {
        let _ = self.common.console_url.set(url);
        self
    }
}

impl<B> Service<http::Request<B>> for FrontEnd
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        self.respond(request.map(Body::new))
    }
}

impl FrontEnd {
    /// Not generic, so that the handlers are compiled once.
    fn respond(
        &self,
        request: http::Request<Body>,
    ) -> Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>> {
        let (mut parts, body) = request.into_parts();
        if let Some(local) = self
            .common
            .public_url
            .as_ref()
            .and_then(|url| url.local_target(&parts.uri))
        {
            parts.uri = local;
        }
        if let Some(canonical) = alias::resolve(&parts.uri) {
            parts.uri = canonical;
        }
        let route = Route::of(&parts, self.common.roots.get());
        let mut call = Call {
            operation: Operation::of(&route, &parts),
            route,
            parts,
            body,
        };
        let front_end = self.clone();
        Box::pin(async move { Ok(middleware::pass(&front_end, &mut call).await) })
    }
}

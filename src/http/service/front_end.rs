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

use super::middleware;
use super::pipeline::Call;
use crate::admission::gate::Gate;
use crate::admission::refusals::Refused;
use crate::authentication::login::Logins;
use crate::observe::metrics::{self, Operation};
use crate::request::alias;
use crate::request::route::Route;
use crate::settings::Settings;
use crate::state::{Common, Services};

/// Serves the whole protocol over a node's streams. Pass it to [`crate::serve()`].
#[derive(Clone)]
pub struct FrontEnd {
    pub(super) common: Arc<Common>,
    /// `None` if no login is needed.
    pub(super) logins: Option<Logins>,
}

impl FrontEnd {
    /// Does not check `settings`: call [`Settings::validate`] first.
    #[must_use]
    pub fn new(services: Services, settings: Settings) -> Self {
        metrics::describe();
        let gate = Arc::new(Gate::new(&settings, Governor::of_process()));
        Self {
            common: Common::new(services, settings, gate),
            logins: None,
        }
    }

    /// Lets requests do only what their login and the limits allow.
    #[must_use]
    pub fn with_logins(self, logins: Logins) -> Self {
        Self {
            logins: Some(logins),
            ..self
        }
    }

    /// A front end for another port. It shares the logins, their limits and the memory budgets, so that a client cannot double
    /// its share.
    #[must_use]
    pub fn sibling(&self, settings: Settings) -> Self {
        Self {
            common: self.common.sibling(settings),
            logins: self.logins.clone(),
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
        let route = Route::of(&parts, &self.common.settings.roots);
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

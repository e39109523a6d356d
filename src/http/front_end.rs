//! The front end as one service. It wraps every request in the middleware and sends appends and reads straight to their
//! handlers.
//!
//! Every route takes the same steps: authenticate, admit against the limits, and only then receive and parse the body.
//!
//! Nearly all requests of a busy server are appends and reads. Their method and path identify them, so they skip the router.
//! 64 connections get 12 % more appends done with it (`tests/bench/short_cuts.py front_end`).

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::BoxError;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;
use http::request::Parts;
use tower::{Service, ServiceExt as _};
use weir_protocol::{Clock, Fault, Streams, headers};
use weir_subscription::Subscriptions;

use crate::app::{App, Shared, State};
use crate::body::Incoming;
use crate::catch_up::ResponseLimit;
use crate::compat::Compat;
use crate::connection::shutdown::ShutdownSignal;
use crate::envelope::ControlError;
use crate::login::{self, Caller, Logins, Session};
use crate::observe::note_login;
use crate::route::{Access, Route};
use crate::router::routes;
use crate::settings::Settings;
use crate::token_lease::TokenLease;
use crate::{alias, append, compression, control, middleware, openapi, read, request_metrics, welcome};

/// Serves the whole protocol over [`Streams`]. Pass it to [`crate::serve()`].
#[derive(Clone)]
pub struct FrontEnd {
    app: Shared,
    router: Router,
    /// `None` if no login is needed.
    logins: Option<Logins>,
}

impl FrontEnd {
    /// Does not check `settings`: call [`Settings::validate`] first.
    #[must_use]
    pub fn new(streams: Arc<dyn Streams>, clock: Arc<dyn Clock>, settings: Settings, shutdown: ShutdownSignal) -> Self {
        request_metrics::describe();
        let app = App::new(streams, clock, settings, shutdown);
        let router = routes(Shared::clone(&app));
        Self {
            app,
            router,
            logins: None,
        }
    }

    /// Sets how long catch-up responses may be, and which other server they imitate.
    #[must_use]
    pub fn with_reads(self, limit: ResponseLimit, compat: Compat) -> Self {
        self.app.serve_reads(limit, compat);
        self
    }

    /// Serves subscriptions, too.
    #[must_use]
    pub fn with_subscriptions(self, subscriptions: Arc<dyn Subscriptions>) -> Self {
        self.app.serve_subscriptions(subscriptions);
        self
    }

    /// Lets requests do only what their login and the limits allow.
    #[must_use]
    pub fn with_logins(self, logins: Logins) -> Self {
        // A handler that does not ask for its request's login gets this one.
        let nobody = self.app.for_session(Session::of_nobody(&self.app.clock));
        Self {
            router: routes(Shared::clone(&nobody)),
            app: nobody,
            logins: Some(logins),
        }
    }

    /// Honours simple tokens and their links only while `lease` holds. The first lease stays.
    #[must_use]
    pub fn with_token_lease(self, lease: TokenLease) -> Self {
        let _ = self.app.token_lease.set(lease);
        self
    }

    /// Sends no CORS headers, and leaves the requests out of the metrics, which describe the clients' load.
    #[must_use]
    pub fn on_admin_port(self) -> Self {
        let _ = self.app.on_admin_port.set(());
        self
    }

    /// Links the page at `/` to the console. Anybody can read that page.
    #[must_use]
    pub fn with_console_url(self, url: String) -> Self {
        let _ = self.app.console_url.set(url);
        self
    }

    async fn serve(&self, route: &Route, request: Request) -> Response {
        let (parts, body) = request.into_parts();
        let app = match self.admit(route, &parts).await {
            Ok(app) => app,
            Err(refusal) => {
                Incoming::new(&parts, body).linger();
                return *refusal;
            }
        };
        let is_producer = is_producer(route, &parts);
        let is_read = parts.method.is_safe();
        let mut response = self.dispatch(&app, route, Request::from_parts(parts, body)).await;
        let Some(session) = app.session() else { return response };
        // A long-poll may have waited across a revocation.
        if is_read
            && response.status() == StatusCode::OK
            && let Err(fault) = app.confirm_login().await
        {
            response = route.refuse(fault.into());
        }
        if matches!(response.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)
            && let Some(problem) = session.denial()
        {
            response = route.refuse(if is_producer { problem.for_producer() } else { problem });
        }
        session.make_private(&mut response);
        response
    }

    /// Identifies the caller by the request's head.
    async fn authenticate(&self, route: &Route, request: &Parts) -> Result<Caller, Box<Response>> {
        match (route.access(&request.method), &self.logins) {
            (Access::Wake(id), _) => {
                let worker = control::authenticate(&self.app, id, &request.headers).await;
                worker.map_err(|refusal| ControlError::from(refusal).into_response().into())
            }
            (Access::Login, Some(logins)) => {
                let login = login::authenticate(&logins.policies, &*self.app.clock, request);
                login
                    .inspect(|login| note_login(&request.extensions, login))
                    .map(if is_producer(route, request) {
                        Caller::Producer
                    } else {
                        Caller::Client
                    })
                    .map_err(|problem| route.refuse(problem).into())
            }
            (Access::Public, _) | (Access::Login, None) => Ok(Caller::Public),
        }
    }

    /// Authenticates and counts a request. Returns the state that its handler may use.
    async fn admit(&self, route: &Route, request: &Parts) -> Result<Shared, Box<Response>> {
        let caller = self.authenticate(route, request).await;
        let Some(logins) = &self.logins else {
            return caller.map(|_| Shared::clone(&self.app));
        };
        let refuse = |fault: Fault| Box::new(route.refuse(fault.into()));
        let open = |caller| Session::open(logins, &self.app.clock, caller, request).map_err(refuse);
        let session = match caller {
            Ok(caller) => open(caller)?,
            Err(refusal) => return open(Caller::Refused).and(Err(refusal)),
        };
        if let Some(delay) = session.delay() {
            // A shutdown ends the wait, so that the write is not lost.
            let _ = tokio::time::timeout(delay, self.app.shutdown.fired()).await;
        }
        if let Some(lease) = self.app.token_lease.get() {
            lease.covers(session.login()).await.map_err(refuse)?;
        }
        Ok(self.app.for_session(session))
    }

    async fn dispatch(&self, app: &Shared, route: &Route, mut request: Request) -> Response {
        match route {
            Route::Append => append::handle(State(Shared::clone(app)), request).await,
            // Boxed, so that they do not enlarge the future of every other request.
            Route::Read => {
                let read = |request| Box::pin(read::handle(State(Shared::clone(app)), request));
                compression::around(read, request).await
            }
            Route::Control(resource) => Box::pin(control::handle(app, resource, request)).await,
            Route::OpenApi => openapi::handle(request.method()),
            Route::Welcome => welcome::handle(app),
            Route::Streams => {
                if app.session().is_some() {
                    request.extensions_mut().insert(Shared::clone(app));
                }
                let Ok(response) = self.router.clone().oneshot(request).await;
                response
            }
        }
    }
}

/// Whether the request is a write of an idempotent producer.
fn is_producer(route: &Route, request: &Parts) -> bool {
    matches!(route, Route::Append) && request.headers.contains_key(headers::PRODUCER_ID)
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
        let mut request = request.map(Body::new);
        let app = Shared::clone(&self.app);
        if let Some(own) = app.public_url.as_ref().and_then(|url| url.own_target(request.uri())) {
            *request.uri_mut() = own;
        }
        if let Some(canonical) = alias::resolve(request.uri()) {
            *request.uri_mut() = canonical;
        }
        let route = Route::of(&request);
        if matches!(route, Route::Append) && self.logins.is_none() {
            return Box::pin(async move {
                let inner = |request| append::handle(State(Shared::clone(&app)), request);
                Ok(middleware::pass(&app, request, inner).await)
            });
        }
        let front_end = self.clone();
        Box::pin(async move {
            let inner = |request| front_end.serve(&route, request);
            Ok(middleware::pass(&app, request, inner).await)
        })
    }
}

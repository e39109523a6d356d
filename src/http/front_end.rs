//! The front end as one service. It wraps every request in the middleware, and passes it to the handler of its route.
//!
//! Every route takes the same steps: authenticate, admit against the limits, and only then receive and parse the body.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, Version};
use tower::Service;
use weir_auth::Login;
use weir_budget::{Client, OverBudget, Pressure};
use weir_protocol::name::{NameError, STREAM_ROOT};
use weir_protocol::{Clock, Fault, Streams, headers};
use weir_subscription::Subscriptions;

use crate::app::{App, Shared};
use crate::body::{BodyError, Incoming};
use crate::budgets::Budgets;
use crate::catch_up::ResponseLimit;
use crate::client::{ClientName, Network};
use crate::compat::Compat;
use crate::connection::shutdown::ShutdownSignal;
use crate::connection::table::Connection;
use crate::envelope::ControlError;
use crate::limits::H2_STREAM_WINDOW_BYTES;
use crate::login::{self, Caller, Logins, Session};
use crate::observe::note_login;
use crate::problem::{Code, Problem};
use crate::read_ahead::read_ahead;
use crate::refused::{Reason, Refused};
use crate::request::Query;
use crate::route::{Access, Route};
use crate::settings::Settings;
use crate::token_lease::TokenLease;
use crate::{
    alias, append, bulk, compression, control, create, delete, head, list, middleware, openapi, read, request_metrics,
    usage, welcome, writer_timeout,
};

/// Serves the whole protocol over [`Streams`]. Pass it to [`crate::serve()`].
#[derive(Clone)]
pub struct FrontEnd {
    app: Shared,
    /// `None` if no login is needed.
    logins: Option<Logins>,
}

impl FrontEnd {
    /// Does not check `settings`: call [`Settings::validate`] first.
    #[must_use]
    pub fn new(streams: Arc<dyn Streams>, clock: Arc<dyn Clock>, settings: Settings, shutdown: ShutdownSignal) -> Self {
        request_metrics::describe();
        let budgets = Arc::new(Budgets::new(&settings));
        Self {
            app: App::new(streams, clock, settings, shutdown, budgets),
            logins: None,
        }
    }

    /// A new front end for the same streams, as for another port. It shares the memory budgets, and takes over nothing else.
    #[must_use]
    pub fn sibling(&self, settings: Settings) -> Self {
        Self {
            app: self.app.sibling(settings),
            logins: None,
        }
    }

    /// Up to `limit` of the clients that were refused most in the last minute, by this front end or a sibling.
    #[must_use]
    pub fn refused(&self, limit: usize) -> Vec<Refused> {
        self.app.budgets.refusals.most(limit)
    }

    /// Waits until a request is refused, or returns at once if one was since the last call. For one caller.
    pub async fn next_refusal(&self) {
        self.app.budgets.refusals.changed().await;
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
        // Until a request is admitted, it has no permissions.
        let unprivileged = self.app.for_session(Session::of_nobody(&self.app.clock));
        Self {
            app: unprivileged,
            logins: Some(logins),
        }
    }

    /// Gives each of these paths a `__ds` of its own.
    #[must_use]
    pub fn with_roots(self, roots: crate::Roots) -> Self {
        let _ = self.app.roots.set(roots);
        self
    }

    /// Honours simple tokens and their links only while `lease` holds. Only the first call has an effect.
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
        let caller = self.authenticate(route, &parts).await;
        let name = match &self.logins {
            Some(_) => caller.as_ref().unwrap_or(&Caller::Refused).name(&parts),
            None => String::new(),
        };
        let client = match &self.logins {
            Some(_) => ClientName::Caller(&name),
            None => ClientName::Address(Network::of(&parts.extensions)),
        };
        let is_stranger = self.logins.is_some() && matches!(caller, Err(_) | Ok(Caller::Public));
        let handle = |request| self.serve_caller(route, caller, &name, request);
        serve_for(
            &self.app,
            client,
            is_stranger,
            route,
            Request::from_parts(parts, body),
            handle,
        )
        .await
    }

    /// The state that needs no login.
    pub(crate) fn app(&self) -> &Shared {
        &self.app
    }

    /// Serves an item of a bulk request, for the client that has sent that.
    pub(crate) fn serve_item(
        &self,
        login: Option<&Arc<Login>>,
        client: ClientName<'_>,
        route: &Route,
        request: Request,
    ) -> impl Future<Output = Response> {
        let (caller, name) = match (login, client) {
            (Some(login), ClientName::Caller(name)) => (caller_of(route, request.headers(), Arc::clone(login)), name),
            _ => (Caller::Public, ""),
        };
        let handle = move |request| self.serve_caller(route, Ok(caller), name, request);
        serve_for(&self.app, client, false, route, request, handle)
    }

    async fn serve_caller(
        &self,
        route: &Route,
        caller: Result<Caller, Box<Response>>,
        name: &str,
        request: Request,
    ) -> Response {
        let (parts, mut body) = request.into_parts();
        let app = match self.admit(route, caller, name, &parts, &mut body).await {
            Ok(app) => app,
            Err(refusal) => {
                Incoming::new(&parts, body).linger();
                return *refusal;
            }
        };
        // The handlers of all other writes receive their bodies.
        if parts.method == Method::DELETE && !body.is_end_stream() {
            let mut unused = Incoming::new(&parts, std::mem::take(&mut body));
            if let Err(error) = Box::pin(unused.discard(app.body_limits())).await {
                unused.linger();
                return route.refuse(error.into());
            }
        }
        let is_producer = is_producer(route, &parts.headers);
        let is_read = parts.method.is_safe();
        let mut response = dispatch(self, &app, route, Request::from_parts(parts, body)).await;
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
            let problem = if is_producer { problem.for_producer() } else { problem };
            response = route.refuse(problem);
        }
        if let Some((reason, limit)) = response.extensions_mut().get_mut().zip(session.limit()) {
            *reason = limit;
        }
        session.make_private(&mut response);
        response
    }

    /// Identifies the caller by the request's head.
    async fn authenticate(&self, route: &Route, request: &Parts) -> Result<Caller, Box<Response>> {
        match (route.access(&request.method), &self.logins) {
            (Access::Wake(root, id), _) => {
                let worker = control::authenticate(&self.app, root, id, &request.headers).await;
                worker.map_err(|refusal| ControlError::from(refusal).into_response().into())
            }
            (Access::Login, Some(logins)) => {
                let login = login::authenticate(&logins.policies, &*self.app.clock, request);
                let login = login.map_err(|problem| Box::new(route.refuse(problem)))?;
                note_login(&request.extensions, &login);
                Ok(caller_of(route, &request.headers, Arc::new(login)))
            }
            (Access::Public, _) | (Access::Login, None) => Ok(Caller::Public),
        }
    }

    /// Counts a request against its caller's limits. Returns the state that its handler may use.
    async fn admit(
        &self,
        route: &Route,
        caller: Result<Caller, Box<Response>>,
        name: &str,
        request: &Parts,
        body: &mut Body,
    ) -> Result<Shared, Box<Response>> {
        let Some(logins) = &self.logins else {
            return caller.map(|_| Shared::clone(&self.app));
        };
        let refuse = |fault: Fault| Box::new(route.refuse(fault.into()));
        let open = |caller| Session::open(logins, &self.app.clock, caller, name.to_owned()).map_err(refuse);
        let session = match caller {
            Ok(caller) => open(caller)?,
            Err(refusal) => {
                // A failed login counts against a limit too. Beyond it, the client gets the limit's error.
                open(Caller::Refused)?;
                return Err(refusal);
            }
        };
        let over_budget = |error: OverBudget| Box::new(route.refuse(BodyError::from(error).into()));
        let buffered = unread_bytes(request, body).map(|bytes| self.app.budgets.bodies.try_reserve(bytes));
        let mut buffered = buffered.transpose().map_err(over_budget)?;
        if let Some(delay) = session.delay() {
            // A shutdown ends the wait, so that the write is not lost.
            let wait = tokio::time::timeout(delay, self.app.shutdown.fired());
            if let Some(memory) = &mut buffered {
                let received = Box::pin(read_ahead(body, memory, self.app.settings.max_body_bytes, wait));
                received.await.map_err(over_budget)?;
            } else {
                let _ = wait.await;
            }
        }
        if let Some(lease) = self.app.token_lease.get() {
            lease.covers(session.login()).await.map_err(refuse)?;
        }
        Ok(self.app.for_session(session))
    }
}

/// Runs `handle` for a client, so that whatever it reserves in any layer counts for that one.
async fn serve_for<F: Future<Output = Response>>(
    app: &App,
    name: ClientName<'_>,
    is_stranger: bool,
    route: &Route,
    mut request: Request,
    handle: impl FnOnce(Request) -> F,
) -> Response {
    let client = name.client();
    let claimed = claim_connection(&request, client, is_stranger);
    let begun = claimed.and_then(|()| {
        app.budgets
            .begin_request(client, Pressure::of_process(), || is_live_read(route, &request))
    });
    let response = match begun {
        Ok(mut in_flight) => {
            // A response that goes on reading keeps the request's extensions.
            if matches!(route, Route::Read)
                && let Some(in_flight) = in_flight.take()
            {
                request.extensions_mut().insert(Arc::new(in_flight));
            }
            let response = client.run(handle(request)).await;
            drop(in_flight);
            response
        }
        Err(problem) => {
            let (parts, body) = request.into_parts();
            Incoming::new(&parts, body).linger();
            route.refuse(problem.closing_connection(parts.version))
        }
    };
    if let Some(reason) = response.extensions().get().copied()
        && (response.status().is_client_error() || reason == Reason::Connections)
    {
        app.budgets.pace(name, reason).await;
    }
    response
}

fn is_live_read(route: &Route, request: &Request) -> bool {
    let query = Query::of(request.uri());
    matches!(route, Route::Read) && matches!(query.one("live"), Ok(Some("sse" | "long-poll")))
}

/// Counts the request's connection for its client. One that has not logged in displaces nobody.
fn claim_connection(request: &Request, client: Client, is_stranger: bool) -> Result<(), Problem> {
    let Some(connection) = request.extensions().get::<Arc<Connection>>() else {
        return Ok(());
    };
    let may_claim = !is_stranger || connection.is_admitted();
    if may_claim && connection.claim(client).is_ok() {
        return Ok(());
    }
    let problem = Problem::new(Code::Unavailable, "this node has reached max_connections");
    Err(problem.because(Reason::Connections).retry_later())
}

/// Calls the handler of `route`.
async fn dispatch(front_end: &FrontEnd, app: &Shared, route: &Route, request: Request) -> Response {
    // The other handlers are boxed, so that they do not enlarge the future of an append.
    let mut response = match route {
        Route::Append => return append::handle(app, request).await,
        Route::Bulk => bulk::handle(front_end, app, request).await,
        Route::Read => {
            compression::around(|request| Box::pin(read::handle(Shared::clone(app), request)), request).await
        }
        Route::List => compression::around(|request| Box::pin(list::handle(app, request)), request).await,
        Route::Usage => compression::around(|request| Box::pin(usage::handle(app, request)), request).await,
        Route::Head => Box::pin(head::handle(app, request)).await.into_response(),
        Route::Create => Box::pin(create::handle(app, request)).await,
        Route::Delete => Box::pin(delete::handle(app, request)).await.into_response(),
        Route::Control(resource, root) => Box::pin(control::handle(app, root.as_ref(), resource, request)).await,
        Route::OpenApi => openapi::handle(request.method()),
        Route::Welcome => welcome::handle(app),
        Route::WrongMethod(allowed) => Problem::method_not_allowed(allowed).into_response(),
        // The conversion would respond as to a control path.
        Route::InvalidName(NameError::Reserved) => {
            Problem::new(Code::InvalidName, "the segment __ds is reserved").into_response()
        }
        Route::InvalidName(error) => Problem::from(*error).into_response(),
        Route::UnknownPath => {
            let detail = format!(
                "no resource at {}; streams are under {STREAM_ROOT}/",
                request.uri().path()
            );
            Problem::new(Code::UnknownPath, detail).into_response()
        }
    };
    if let Some(bytes) = response.body().size_hint().exact() {
        response
            .headers_mut()
            .entry(CONTENT_LENGTH)
            .or_insert_with(|| bytes.into());
    }
    response
}

/// How much of a body the connection may buffer while its request waits. HTTP/1.1 leaves it to the kernel.
fn unread_bytes(request: &Parts, body: &Body) -> Option<u64> {
    if request.version != Version::HTTP_2 || body.is_end_stream() {
        return None;
    }
    let window = u64::from(H2_STREAM_WINDOW_BYTES);
    Some(body.size_hint().upper().map_or(window, |bytes| bytes.min(window)))
}

/// How a request with this login counts against the limits.
fn caller_of(route: &Route, request: &HeaderMap, login: Arc<Login>) -> Caller {
    match route {
        Route::Bulk => Caller::Bulk(login),
        _ if is_producer(route, request) => Caller::Producer(login),
        // Delayed writes use up the limit, so a keep-alive that could be refused would never get a turn.
        Route::Append if matches!(writer_timeout::is_keep_alive(request.into()), Ok(true)) => Caller::Producer(login),
        _ => Caller::Client(login),
    }
}

/// Whether the request is a write of an idempotent producer.
fn is_producer(route: &Route, request: &HeaderMap) -> bool {
    matches!(route, Route::Append) && request.contains_key(headers::PRODUCER_ID)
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
        mut request: http::Request<Body>,
    ) -> Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>> {
        let app = Shared::clone(&self.app);
        if let Some(local) = app.public_url.as_ref().and_then(|url| url.local_target(request.uri())) {
            *request.uri_mut() = local;
        }
        if let Some(canonical) = alias::resolve(request.uri()) {
            *request.uri_mut() = canonical;
        }
        let route = Route::of(&request, app.roots.get());
        // Without logins there is nothing to admit, and an append needs only a small future.
        if matches!(route, Route::Append) && self.logins.is_none() {
            return Box::pin(async move {
                let client = ClientName::Address(Network::of(request.extensions()));
                let handle = |request| append::handle(&app, request);
                let inner = |request| serve_for(&app, client, false, &Route::Append, request, handle);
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

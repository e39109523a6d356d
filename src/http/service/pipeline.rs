//! The steps that every request takes: it is authenticated, admitted by the gate and by its client's limits, and then handled. Its
//! body is received only in the last step.
//!
//! The steps borrow the request's head, and box what they rarely wait for. An append's future is copied several times, and must
//! stay small.

use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{Request, StatusCode, Version};
use weir_auth::Login;
use weir_budget::{Client, OverBudget, Reservation};
use weir_protocol::{Fault, StreamName, headers};

use super::dispatch::dispatch;
use super::front_end::FrontEnd;
use crate::admission::body::Incoming;
use crate::admission::gate::{Applicant, Work};
use crate::admission::read_ahead::read_ahead;
use crate::authentication::login::{self, Caller, Logins};
use crate::authentication::session::Session;
use crate::connection::http::H2_STREAM_WINDOW_BYTES;
use crate::connection::peer::{Network, Peer};
use crate::handlers::subscriptions;
use crate::handlers::write::receipt::Receipt;
use crate::handlers::write::{append, writer_timeout};
use crate::observe::metrics::Operation;
use crate::observe::note_login;
use crate::request::Fields;
use crate::request::route::{Access, Route};
use crate::response::body_error::BodyError;
use crate::response::envelope::ControlError;
use crate::response::problem::Problem;
use crate::response::reason::Reason;
use crate::state::App;

/// Who sends a request, or the response to a login that has failed. That is sent only after admission, as it counts too.
type Authenticated = Result<Caller, Box<Response>>;

/// A request on its way through the steps.
pub(super) struct Call {
    pub(super) route: Route,
    pub(super) operation: Operation,
    pub(super) parts: Parts,
    pub(super) body: Body,
}

impl Call {
    fn work(&self) -> Work {
        match self.operation {
            Operation::Sse | Operation::LongPoll => Work::LiveRead,
            _ if self.parts.method.is_safe() => Work::Read,
            _ => Work::Write,
        }
    }

    /// Lets the client finish sending a body that no handler will receive.
    pub(super) fn linger(&mut self) {
        Incoming::new(&self.parts, std::mem::take(&mut self.body)).linger();
    }
}

impl FrontEnd {
    pub(super) async fn serve(&self, call: &mut Call) -> Response {
        let caller = self.authenticate(&call.route, &call.parts).await;
        let client = self.account_of(&caller, Peer::of(&call.parts.extensions));
        self.admit_and_handle(client, caller, call).await
    }

    /// Serves a read that is an item of a bulk request, for the client that has sent that.
    pub(super) async fn serve_item(&self, client: &Client, login: Option<&Arc<Login>>, call: &mut Call) -> Response {
        let caller = caller_of_item(&call.route, (&call.parts.headers).into(), login);
        self.admit_and_handle(client.clone(), Ok(caller), call).await
    }

    /// As [`Self::serve_item`], for an append. It takes the same steps, but needs no URL, map of headers or response.
    pub(super) async fn append_item(
        &self,
        client: &Client,
        login: Option<&Arc<Login>>,
        name: &StreamName,
        fields: Fields<'_>,
        body: &mut Incoming,
    ) -> Result<Receipt, Box<Response>> {
        let appended = async {
            let _place = self.common.gate.admit(&Applicant {
                client,
                work: Work::Write,
                is_stranger: false,
                login: login.map(Arc::as_ref),
                connection: None,
            })?;
            let mut app = App::new(&self.common, client.clone());
            if let Some(logins) = &self.logins {
                let caller = caller_of_item(&Route::Append, fields, login);
                let session = Session::open(logins, &self.common.clock, caller, client)?;
                self.begin_session(&mut app, session, None).await?;
            }
            append::append(&app, name, fields, None, body).await
        };
        let refusal = match appended.await {
            Ok(receipt) => return Ok(receipt),
            Err(problem) => Box::pin(self.paced(client, problem.into_response())),
        };
        Err(Box::new(refusal.await))
    }

    /// Identifies the caller by the request's head.
    async fn authenticate(&self, route: &Route, request: &Parts) -> Authenticated {
        match (route.access(&request.method), &self.logins) {
            (Access::Wake(root, id), _) => {
                // The client is not known yet.
                let app = App::new(&self.common, Client::node().clone());
                let worker = Box::pin(subscriptions::authenticate(&app, root, id, &request.headers)).await;
                worker.map_err(|refusal| ControlError::from(refusal).into_response().into())
            }
            (Access::Login, Some(logins)) => {
                let login = login::authenticate(&logins.policies, &*self.common.clock, request);
                let login = login.map_err(|problem| Box::new(route.refuse(problem)))?;
                note_login(&request.extensions, &login);
                Ok(caller_of(route, (&request.headers).into(), Arc::new(login)))
            }
            (Access::Public, _) | (Access::Login, None) => Ok(Caller::Public),
        }
    }

    fn account_of(&self, caller: &Authenticated, peer: Option<&Peer>) -> Client {
        if self.logins.is_none() {
            return Peer::account(peer);
        }
        let caller = caller.as_ref().unwrap_or(&Caller::Refused);
        let name = caller.name(&Network::of(peer).to_string());
        match peer {
            Some(peer) => peer.connection.account(&name),
            None => Client::named(&name),
        }
    }

    async fn admit_and_handle(&self, client: Client, caller: Authenticated, call: &mut Call) -> Response {
        let mut app = App::new(&self.common, client);
        let applicant = Applicant {
            client: &app.client,
            work: call.work(),
            is_stranger: self.logins.is_some() && matches!(caller, Err(_) | Ok(Caller::Public)),
            login: caller.as_ref().ok().and_then(Caller::login),
            connection: Peer::of(&call.parts.extensions).map(|peer| &peer.connection),
        };
        let mut place = match self.common.gate.admit(&applicant) {
            Ok(place) => Some(place),
            Err(problem) => {
                call.linger();
                let refusal = call.route.refuse(problem.closing_connection(call.parts.version));
                return Box::pin(self.paced(&app.client, refusal)).await;
            }
        };
        // A response that goes on reading keeps the request's extensions.
        if let Some(place) = place.take_if(|_| matches!(call.route, Route::Read)) {
            call.parts.extensions.insert(Arc::new(place));
        }
        let response = self.handle(&mut app, caller, call).await;
        drop(place);
        if response.status().is_success() {
            return response;
        }
        // Nothing counts the request's head while its refusal waits.
        call.parts = Request::new(()).into_parts().0;
        Box::pin(self.paced(&app.client, response)).await
    }

    /// Passes a response on, after the gate has recorded and delayed it if it is a refusal.
    async fn paced(&self, client: &Client, response: Response) -> Response {
        if let Some(reason) = response.extensions().get().copied()
            && (response.status().is_client_error() || reason == Reason::Connections)
        {
            self.common.gate.pace(client, reason).await;
        }
        response
    }

    async fn handle(&self, app: &mut App, caller: Authenticated, call: &mut Call) -> Response {
        let refusal = match (&self.logins, caller) {
            (None, Ok(_)) => return dispatch(self, app, call).await,
            (None, Err(refusal)) => refusal,
            (Some(logins), caller) => match self.open_session(logins, app, caller, call).await {
                Ok(()) => return self.handle_in_session(app, call).await,
                Err(refusal) => refusal,
            },
        };
        call.linger();
        *refusal
    }

    /// Counts a request against its caller's limits, and restricts `app` to what its login allows.
    async fn open_session(
        &self,
        logins: &Logins,
        app: &mut App,
        caller: Authenticated,
        call: &mut Call,
    ) -> Result<(), Box<Response>> {
        let Call { route, parts, body, .. } = call;
        let route = &*route;
        let refuse = |fault: Fault| Box::new(route.refuse(fault.into()));
        let open = |caller| Session::open(logins, &self.common.clock, caller, &app.client).map_err(refuse);
        let session = match caller {
            Ok(caller) => open(caller)?,
            Err(refusal) => {
                // A failed login counts against a limit too. Beyond it, the client gets the limit's error.
                open(Caller::Refused)?;
                Incoming::new(parts, std::mem::take(body)).linger();
                self.confirm_failed_login(logins, parts).await.map_err(refuse)?;
                return Err(refusal);
            }
        };
        let over_budget = |error: OverBudget| Box::new(route.refuse(BodyError::from(error).into()));
        let buffered = unread_bytes(parts, body).map(|bytes| self.common.gate.bodies.try_reserve(&app.client, bytes));
        let mut buffered = buffered.transpose().map_err(over_budget)?;
        let unread = buffered.as_mut().map(|memory| (body, memory));
        let begun = self.begin_session(app, session, unread).await;
        begun.map_err(|problem| Box::new(route.refuse(problem)))
    }

    /// Waits for as long as the limits delay the request, and restricts `app` to its login. Meanwhile it receives an `unread` body
    /// into that one's memory.
    async fn begin_session(
        &self,
        app: &mut App,
        session: Session,
        unread: Option<(&mut Body, &mut Reservation)>,
    ) -> Result<(), Problem> {
        if let Some(delay) = session.delay() {
            // A shutdown ends the wait, so that the write is not lost.
            let wait = Box::pin(tokio::time::timeout(delay, self.common.shutdown.fired()));
            if let Some((body, memory)) = unread {
                let received = Box::pin(read_ahead(body, memory, self.common.settings.max_body_bytes, wait));
                received.await.map_err(BodyError::from)?;
            } else {
                let _ = wait.await;
            }
        }
        if let Some(lease) = &self.common.token_lease {
            lease.check(session.login()).await?;
        }
        app.restrict_to(session);
        Ok(())
    }

    async fn confirm_failed_login(&self, logins: &Logins, request: &Parts) -> Result<(), Fault> {
        let Some(lease) = &self.common.token_lease else {
            return Ok(());
        };
        let logs_in = || login::authenticate(&logins.policies, &*self.common.clock, request).is_ok();
        lease.check_failed_login(request, logs_in).await
    }

    async fn handle_in_session(&self, app: &App, call: &mut Call) -> Response {
        let mut response = dispatch(self, app, call).await;
        let Some(session) = app.session() else { return response };
        // A long-poll may have waited across a revocation.
        if call.parts.method.is_safe()
            && response.status() == StatusCode::OK
            && let Err(fault) = app.confirm_login().await
        {
            response = call.route.refuse(fault.into());
        }
        session.make_private(&mut response);
        response
    }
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
fn caller_of(route: &Route, request: Fields<'_>, login: Arc<Login>) -> Caller {
    match route {
        Route::Bulk => Caller::Bulk(login),
        Route::Append if request.has(headers::PRODUCER_ID) => Caller::Producer(login),
        // Delayed writes use up the limit, so a keep-alive that could be refused would never get a turn.
        Route::Append if matches!(writer_timeout::is_keep_alive(request), Ok(true)) => Caller::Producer(login),
        _ => Caller::Client(login),
    }
}

fn caller_of_item(route: &Route, item: Fields<'_>, login: Option<&Arc<Login>>) -> Caller {
    login.map_or(Caller::Public, |login| caller_of(route, item, Arc::clone(login)))
}

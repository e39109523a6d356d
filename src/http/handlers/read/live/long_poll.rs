//! Long-poll (protocol section 5.7).

use std::sync::Arc;

use axum::response::Response;
use http::request::Parts;
use tokio::time::{Instant, timeout_at};
use weir_budget::{Held, OverBudget, hold};
use weir_protocol::{
    Consistency, Described, HeadError, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName,
    TailEvent, TailWatch, headers,
};

use super::ttl_keep_alive::TtlKeepAlive;
use super::{SubscriberGauge, changed, consistency_after_watch, half_closed, resume};
use crate::admission::permit::ResponsePermit;
use crate::connection::peer::Peer;
use crate::handlers::read::query::ReadRequest;
use crate::handlers::read::start::{FirstRead, may_be_stale};
use crate::handlers::read::{caching, catch_up};
use crate::response;
use crate::response::problem::Problem;
use crate::state::App;
use crate::state::read_cache::{ReadMiss, SharedRead};

/// A waiting client's position.
struct Waiter<'a> {
    name: &'a StreamName,
    incarnation: Incarnation,
    position: Offset,
    stream: Described<()>,
}

impl<'a> Waiter<'a> {
    fn after(name: &'a StreamName, result: &Described<ReadResult>) -> Self {
        Self {
            name,
            incarnation: result.incarnation,
            position: result.next_offset,
            stream: result.with(()),
        }
    }
}

/// How a wait ended.
enum Outcome {
    /// New messages arrived.
    Data(Arc<SharedRead>),
    /// The stream was closed at the client's position.
    Closed,
    /// The server shuts down, or the client has closed its sending side.
    Interrupted,
    /// The time limit passed.
    TimedOut,
    /// The response budget has no room for the next message.
    OverBudget,
    /// The stream was deleted or replaced, or reading it failed. A new read shows which.
    Changed,
}

pub(crate) async fn handle(app: &App, request: &ReadRequest, parts: &Parts) -> Result<Response, Problem> {
    let extensions = &parts.extensions;
    let deadline = Instant::now() + app.settings.long_poll_timeout;
    let watch = app.streams().watch(&request.name).await?;
    let permit = ResponsePermit::for_read(
        &app.client,
        &app.gate.responses,
        extensions,
        app.settings.max_read_bytes,
    );
    let (first, tail_end) = request.first_read(app, permit.bytes()).await?;
    if !first.is_empty() {
        return data(app, request, parts, (first, tail_end), permit).await;
    }
    drop(permit);
    let waiter = Waiter::after(&request.name, &first);
    if first.at_end() {
        return Ok(no_content(app, request, &waiter, true));
    }
    let _gauge = SubscriberGauge::new("long-poll");
    let _ttl_keep_alive = TtlKeepAlive::new(app, &request.name, &first, deadline);
    let half_close = Peer::of(extensions).and_then(|peer| peer.half_close.as_ref());
    let outcome = tokio::select! {
        outcome = timeout_at(deadline, wait(app, &waiter, watch)) => outcome.unwrap_or(Outcome::TimedOut),
        () = app.shutdown.fired() => Outcome::Interrupted,
        () = half_closed(half_close) => Outcome::Interrupted,
    };
    match outcome {
        // The official client stops at a 401. After a 204 it polls again, with a new login.
        _ if app.login_has_expired() => Ok(no_content(app, request, &waiter, false)),
        Outcome::Data(batch) if batch.result.stored_bytes() > request.max_bytes => {
            read_again(app, request, &waiter, parts).await
        }
        Outcome::Data(batch) => shared_data(app, request, parts, batch, waiter.stream.window).await,
        Outcome::OverBudget => Err(OverBudget.into()),
        // A watch does not tell who has closed the stream.
        Outcome::Closed if waiter.stream.writer_timeout.is_some() => read_again(app, request, &waiter, parts).await,
        Outcome::Closed => Ok(no_content(app, request, &waiter, true)),
        Outcome::Interrupted => Ok(no_content(app, request, &waiter, false)),
        Outcome::TimedOut => match expiry_error(app, &request.name).await {
            Some(error) => Err(error.into()),
            None => Ok(no_content(app, request, &waiter, false)),
        },
        Outcome::Changed => read_again(app, request, &waiter, parts).await,
    }
}

/// The error to report if the stream has expired. Its removal may come much later, and only that ends its watches.
async fn expiry_error(app: &App, name: &StreamName) -> Option<HeadError> {
    let mut last_error = None;
    // The local replica may lack renewals of the TTL, so a linearizable read has to confirm its result.
    for consistency in [Consistency::Eventual, Consistency::Linearizable] {
        match app.streams().head(&app.client, name, consistency).await {
            Ok(_) | Err(HeadError::Fault(_)) => return None,
            Err(error) => last_error = Some(error),
        }
    }
    last_error
}

async fn wait(app: &App, waiter: &Waiter<'_>, watch: Box<dyn TailWatch>) -> Outcome {
    let mut watch = Some(watch);
    loop {
        let mut event = changed(&mut watch).await;
        if event == TailEvent::Gone {
            event = Box::pin(resume(app, waiter.name, waiter.incarnation, &mut watch)).await;
        }
        match event {
            TailEvent::Gone => return Outcome::Changed,
            TailEvent::Tail { next_offset, closed } if next_offset <= waiter.position => {
                if closed {
                    return Outcome::Closed;
                }
            }
            TailEvent::Tail {
                next_offset: known_tail,
                ..
            } => {
                let name = waiter.name;
                let incarnation = waiter.incarnation;
                let from = waiter.position;
                match app
                    .read_cache
                    .after(&app.client, name, incarnation, from, known_tail)
                    .await
                {
                    Ok(batch) => return Outcome::Data(batch),
                    Err(ReadMiss::NoData { .. }) => {}
                    Err(ReadMiss::OverBudget) => return Outcome::OverBudget,
                    Err(ReadMiss::Replaced | ReadMiss::Failed(_)) => return Outcome::Changed,
                }
            }
        }
    }
}

/// Reads the stream again after it was deleted, replaced or moved, and responds with the result. The read starts at the
/// client's position: `now` would skip what was appended during the wait. If another stream has the name, it starts
/// where the request asked to.
async fn read_again(app: &App, request: &ReadRequest, waiter: &Waiter<'_>, parts: &Parts) -> Result<Response, Problem> {
    let permit = ResponsePermit::for_read(
        &app.client,
        &app.gate.responses,
        &parts.extensions,
        app.settings.max_read_bytes,
    );
    let mut read = Read {
        from: ReadFrom::At(waiter.position),
        max_bytes: permit.bytes().min(request.max_bytes),
        consistency: consistency_after_watch(app, &request.name, request.consistency),
        renews: false,
    };
    let mut result = app.streams().read(&app.client, &request.name, read).await;
    if read.consistency == Consistency::Eventual && may_be_stale(&result, waiter.incarnation) {
        // The next read may wait for this one's memory.
        drop(result);
        read.consistency = Consistency::Linearizable;
        result = app.streams().read(&app.client, &request.name, read).await;
    }
    let (result, tail_end) = match result.map(Held::release) {
        Ok(result) if result.incarnation == waiter.incarnation => (result, None),
        Ok(_) | Err(ReadError::OffsetBeyondTail | ReadError::OffsetInvalid | ReadError::OtherHistory) => {
            request.first_read(app, permit.bytes()).await?
        }
        Err(error) => return Err(error.into()),
    };
    if result.is_empty() {
        let waiter = Waiter::after(&request.name, &result);
        Ok(no_content(app, request, &waiter, result.at_end()))
    } else {
        data(app, request, parts, (result, tail_end), permit).await
    }
}

/// 200 with the messages, or 304 if the client has them already.
async fn data(
    app: &App,
    request: &ReadRequest,
    parts: &Parts,
    first: FirstRead,
    permit: ResponsePermit,
) -> Result<Response, Problem> {
    let response = catch_up::respond(app, request, parts, first, permit).await?;
    Ok(with_cursor(app, request, response))
}

/// 200 or 304 for a read that all waiting clients share. Its memory is counted once.
async fn shared_data(
    app: &App,
    request: &ReadRequest,
    parts: &Parts,
    batch: Arc<SharedRead>,
    window: weir_protocol::Window,
) -> Result<Response, Problem> {
    app.spend(batch.result.stored_bytes())?;
    let mut result = batch.result.clone();
    let mut stream = batch.stream.with(());
    stream.window = window;
    if let Some(last) = result.runs.last_mut() {
        last.payload = hold(last.payload.clone(), batch);
    }
    let caching = caching::of(app, request, &result).await;
    let permit = ResponsePermit::forced(&app.client, &app.gate.responses, &parts.extensions, 0);
    let pieces = catch_up::pieces(app, &result, permit).await;
    let body = || catch_up::buffered(&result, pieces);
    let mut response = response::data(
        app.settings.compat,
        &result,
        request.range,
        caching,
        &parts.headers,
        body,
    );
    response::describe(response.headers_mut(), &stream);
    request.set_start(response.headers_mut(), result.start);
    Ok(with_cursor(app, request, response))
}

fn with_cursor(app: &App, request: &ReadRequest, mut response: Response) -> Response {
    response::set(
        response.headers_mut(),
        headers::STREAM_CURSOR,
        &app.cursor(request.cursor),
    );
    response
}

/// 204: no new data, or the stream is closed. After the end of a stream no client polls again, so no cursor is needed.
fn no_content(app: &App, request: &ReadRequest, waiter: &Waiter<'_>, closed: bool) -> Response {
    let mut response = response::no_content(waiter.incarnation, waiter.position, closed);
    response::describe(response.headers_mut(), &waiter.stream);
    if closed {
        response
    } else {
        with_cursor(app, request, response)
    }
}

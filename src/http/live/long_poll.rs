//! Long-poll (protocol section 5.7).

use std::sync::Arc;

use axum::response::Response;
use http::request::Parts;
use tokio::time::{Instant, timeout_at};
use weir_protocol::{
    Consistency, Described, HeadError, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName,
    TailEvent, TailWatch, headers,
};

use crate::app::{App, Shared};
use crate::backlog::ResponsePermit;
use crate::budget::{OverBudget, hold};
use crate::caching::Caching;
use crate::live::read_cache::{Missing, SharedRead};
use crate::live::ttl_keep_alive::TtlKeepAlive;
use crate::live::{Presence, changed, departed, resume};
use crate::problem::Problem;
use crate::read::{First, ReadRequest, may_be_stale};
use crate::{catch_up, response};

/// A waiting client's position.
struct Place<'a> {
    name: &'a StreamName,
    incarnation: Incarnation,
    position: Offset,
    stream: Described<()>,
}

impl<'a> Place<'a> {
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
    Nothing,
    /// The time limit passed.
    TimedOut,
    /// The response budget has no room for the next message.
    NoRoom,
    /// The stream was deleted or replaced, or reading it failed. A new read tells what happened.
    Changed,
}

pub(crate) async fn handle(app: &Shared, request: &ReadRequest, parts: &Parts) -> Result<Response, Problem> {
    let extensions = &parts.extensions;
    let deadline = Instant::now() + app.settings.long_poll_timeout;
    let watch = app.streams.watch(&request.name).await?;
    let permit = ResponsePermit::for_read(&app.response_budget, extensions, app.settings.max_read_bytes);
    let (first, counted) = request.first_read(app, permit.bytes()).await?;
    if !first.is_empty() {
        return data(app, request, parts, (first, counted), permit).await;
    }
    drop(permit);
    let place = Place::after(&request.name, &first);
    if first.at_end() {
        return Ok(nothing(app, request, &place, true));
    }
    let _presence = Presence::new("long-poll");
    let _upkeep = TtlKeepAlive::new(app, &request.name, &first, deadline);
    let outcome = tokio::select! {
        outcome = timeout_at(deadline, wait(app, &place, watch)) => outcome.unwrap_or(Outcome::TimedOut),
        () = app.shutdown.fired() => Outcome::Nothing,
        () = departed(extensions.get()) => Outcome::Nothing,
    };
    match outcome {
        // The official client stops at a 401. After a 204 it polls again, with a new login.
        _ if app.login_has_expired() => Ok(nothing(app, request, &place, false)),
        Outcome::Data(batch) if batch.result.stored_bytes() > request.max_bytes => {
            look_again(app, request, &place, parts).await
        }
        Outcome::Data(batch) => shared_data(app, request, parts, batch, place.stream.window).await,
        Outcome::NoRoom => Err(OverBudget.into()),
        Outcome::Closed => Ok(nothing(app, request, &place, true)),
        Outcome::Nothing => Ok(nothing(app, request, &place, false)),
        Outcome::TimedOut => match gone(app, &request.name).await {
            Some(error) => Err(error.into()),
            None => Ok(nothing(app, request, &place, false)),
        },
        Outcome::Changed => look_again(app, request, &place, parts).await,
    }
}

/// Whether the stream has expired. It may be removed long after that, and only then are those told who wait.
async fn gone(app: &App, name: &StreamName) -> Option<HeadError> {
    let mut gone = None;
    // The replica here may lack renewals of the TTL, so it is not believed without the others.
    for consistency in [Consistency::Eventual, Consistency::Linearizable] {
        let head = app.streams.head(name, consistency).await;
        gone = Some(head.err().filter(|error| !matches!(error, HeadError::Fault(_)))?);
    }
    gone
}

async fn wait(app: &App, place: &Place<'_>, watch: Box<dyn TailWatch>) -> Outcome {
    let mut watch = Some(watch);
    loop {
        let mut event = changed(&mut watch).await;
        if event == TailEvent::Gone {
            event = Box::pin(resume(app, (place.name, place.incarnation), &mut watch)).await;
        }
        match event {
            TailEvent::Gone => return Outcome::Changed,
            TailEvent::Tail { next_offset, closed } if next_offset <= place.position => {
                if closed {
                    return Outcome::Closed;
                }
            }
            TailEvent::Tail { next_offset: told, .. } => {
                let name = place.name;
                let incarnation = place.incarnation;
                let from = place.position;
                match app.read_cache.after(name, incarnation, from, told).await {
                    Ok(batch) => return Outcome::Data(batch),
                    Err(Missing::Nothing { .. }) => {}
                    Err(Missing::NoRoom) => return Outcome::NoRoom,
                    Err(Missing::Replaced | Missing::Failed(_)) => return Outcome::Changed,
                }
            }
        }
    }
}

/// Reads the stream again after it was deleted, replaced or moved, and responds with the result. The read starts at the
/// client's position: `now` would skip what was appended during the wait. If another stream has the name, it starts
/// where the request asked to.
async fn look_again(
    app: &Shared,
    request: &ReadRequest,
    place: &Place<'_>,
    parts: &Parts,
) -> Result<Response, Problem> {
    let permit = ResponsePermit::for_read(&app.response_budget, &parts.extensions, app.settings.max_read_bytes);
    let mut read = Read {
        from: ReadFrom::At(place.position),
        max_bytes: permit.bytes().min(request.max_bytes),
        consistency: request.consistency,
        renews: false,
    };
    let mut result = app.streams.read_described(&request.name, read).await;
    if read.consistency == Consistency::Eventual && may_be_stale(&result, place.incarnation) {
        read.consistency = Consistency::Linearizable;
        result = app.streams.read_described(&request.name, read).await;
    }
    let (result, counted) = match result {
        Ok(result) if result.incarnation == place.incarnation => (result, None),
        Ok(_) | Err(ReadError::OffsetBeyondTail | ReadError::OffsetInvalid) => {
            request.first_read(app, permit.bytes()).await?
        }
        Err(error) => return Err(error.into()),
    };
    if result.is_empty() {
        Ok(nothing(
            app,
            request,
            &Place::after(&request.name, &result),
            result.at_end(),
        ))
    } else {
        data(app, request, parts, (result, counted), permit).await
    }
}

/// 200 with the messages, or 304 if the client has them already.
async fn data(
    app: &Shared,
    request: &ReadRequest,
    parts: &Parts,
    first: First,
    permit: ResponsePermit,
) -> Result<Response, Problem> {
    let response = catch_up::respond(app, request, parts, first, permit).await?;
    Ok(with_cursor(app, request, response))
}

/// As [`data`], for a read that all waiting clients share. Its memory is counted once.
async fn shared_data(
    app: &App,
    request: &ReadRequest,
    parts: &Parts,
    batch: Arc<SharedRead>,
    window: weir_protocol::Window,
) -> Result<Response, Problem> {
    app.spend(batch.result.stored_bytes())?;
    let mut result = batch.result.clone();
    let stream = Described::new((), window, batch.snapshot);
    if let Some(last) = result.runs.last_mut() {
        last.payload = hold(last.payload.clone(), batch);
    }
    let caching = Caching::of(app, request, &result).await;
    let permit = ResponsePermit::forced(&app.response_budget, &parts.extensions, 0);
    let body = || catch_up::whole(app.compat(), &result, permit);
    let mut response = response::data(app, &result, request.range, caching, &parts.headers, body);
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

/// 204: no data, for now or for ever. After the end of a stream no client polls again, so no cursor is needed.
fn nothing(app: &App, request: &ReadRequest, place: &Place<'_>, closed: bool) -> Response {
    let mut response = response::nothing(place.incarnation, place.position, closed);
    response::describe(response.headers_mut(), &place.stream);
    if closed {
        response
    } else {
        with_cursor(app, request, response)
    }
}

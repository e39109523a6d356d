//! GET: catch-up reads, and dispatch to the live modes (protocol sections 5.6 to 5.8).

use axum::extract::Request;
use axum::response::Response;
use http::HeaderMap;
use http::request::Parts;
use weir_protocol::{Consistency, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName, cursor};

use crate::app::{App, State};
use crate::backlog::ResponseQuota;
use crate::caching::{Caching, Range};
use crate::live::{long_poll, sse};
use crate::problem::{Code, Problem};
use crate::request::Query;
use crate::{conditions, message_boundary, request, response};

/// How the client receives new data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    CatchUp,
    LongPoll,
    Sse,
}

/// A parsed read request.
#[derive(Debug, Clone)]
pub(crate) struct ReadRequest {
    pub(crate) name: StreamName,
    pub(crate) from: ReadFrom,
    pub(crate) range: Range,
    /// Whether a browser's `EventSource` resumes after its last event. That event's offset overrides the URL's.
    pub(crate) resumes: bool,
    pub(crate) consistency: Consistency,
    /// The cursor that the client echoes. Live modes only.
    pub(crate) cursor: Option<u64>,
    /// The incarnation that the client requires.
    pub(crate) incarnation: Option<Incarnation>,
}

impl ReadRequest {
    /// Executes the request's first read, which renews the stream's TTL, and checks the precondition.
    pub(crate) async fn first_read(&self, app: &App, max_bytes: u64) -> Result<ReadResult, Problem> {
        let mut read = Read {
            from: self.from,
            max_bytes,
            consistency: self.consistency,
            renews: true,
        };
        let check = |found| conditions::check_incarnation(self.incarnation, found);
        loop {
            match message_boundary::read(&*app.streams, &self.name, read).await {
                Ok(result) => match check(result.incarnation) {
                    Ok(()) => return Ok(result),
                    // A lagging replica may still have the previous incarnation.
                    Err(_) if read.consistency == Consistency::Eventual => read.consistency = Consistency::Linearizable,
                    Err(unmet) => return Err(unmet.into()),
                },
                // An offset of another incarnation need not exist in this one.
                Err(error @ (ReadError::OffsetBeyondTail | ReadError::OffsetInvalid)) if self.incarnation.is_some() => {
                    check(
                        app.streams
                            .head(&self.name, Consistency::Linearizable)
                            .await?
                            .incarnation,
                    )?;
                    return Err(error.into());
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
}

pub(crate) async fn handle(State(app): State, request: Request) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    let (mode, request) = parse(&parts)?;
    let name = request.name.clone();
    match mode {
        Mode::CatchUp => catch_up(&app, &parts, &request).await,
        Mode::LongPoll => long_poll::handle(&app, &request, &parts).await,
        Mode::Sse => sse::handle(app, request, parts.extensions).await,
    }
    .map_err(|problem| problem.about(&name))
}

fn parse(parts: &Parts) -> Result<(Mode, ReadRequest), Problem> {
    let name = request::stream_name(&parts.uri)?;
    let query = Query::of(&parts.uri);
    let offset = query.one("offset")?;
    let mode = match query.one("live")? {
        None => Mode::CatchUp,
        Some("long-poll") => Mode::LongPoll,
        Some("sse") => Mode::Sse,
        Some(_) => return Err(Problem::new(Code::InvalidQuery, "live must be 'long-poll' or 'sse'")),
    };
    if mode != Mode::CatchUp && offset.is_none() {
        return Err(Problem::new(
            Code::OffsetRequired,
            "say where to begin: -1, now, or an offset that this server returned",
        ));
    }
    let from = offset
        .map_or(Ok(ReadFrom::Start), ReadFrom::parse)
        .map_err(|error| Problem::of(Code::InvalidOffset, &error))?;
    let last_event = match mode {
        Mode::Sse => last_event(&parts.headers)?,
        Mode::CatchUp | Mode::LongPoll => None,
    };
    let from = last_event.map_or(from, ReadFrom::At);
    let range = match (offset, from) {
        (None, _) => Range::Whole,
        (_, ReadFrom::Now) => Range::Moving,
        (_, ReadFrom::Start | ReadFrom::At(_)) => Range::Fixed,
    };
    let request = ReadRequest {
        name,
        from,
        range,
        resumes: last_event.is_some(),
        consistency: request::consistency(&parts.headers, &query)?,
        cursor: query.one("cursor")?.and_then(cursor::parse),
        incarnation: conditions::incarnation(&parts.headers)?,
    };
    Ok((mode, request))
}

/// The offset after the client's last event, which was that event's `id`.
fn last_event(headers: &HeaderMap) -> Result<Option<Offset>, Problem> {
    request::header(headers, "last-event-id")?
        .filter(|id| !id.is_empty())
        .map(|id| {
            Offset::parse(id).map_err(|error| Problem::new(Code::InvalidHeader, format!("Last-Event-ID: {error}")))
        })
        .transpose()
}

async fn catch_up(app: &App, parts: &Parts, request: &ReadRequest) -> Result<Response, Problem> {
    let quota = ResponseQuota::new(&app.response_budget, &parts.extensions, app.settings.max_read_bytes);
    let result = request.first_read(app, quota.bytes()).await?;
    app.spend(result.stored_bytes())?;
    let permit = quota.into_permit(result.stored_bytes())?;
    let caching = Caching::of(app, &request.name, request.range, &result, false).await;
    Ok(response::catch_up(
        &result,
        request.range,
        caching,
        &parts.headers,
        permit,
    ))
}

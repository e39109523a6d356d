//! GET: parses a read, finds its beginning, and dispatches to its mode (protocol sections 5.6 to 5.8).

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use http::HeaderMap;
use http::request::Parts;
use weir_budget::Client;
use weir_protocol::{
    Consistency, Described, Fault, Incarnation, Offset, Read, ReadError, ReadFrom, ReadResult, StreamName, cursor,
    headers,
};

use crate::app::{App, Shared};
use crate::caching::Range;
use crate::catch_up;
use crate::connection::half_close::HalfClose;
use crate::limits::TAIL_ATTEMPTS;
use crate::live::{long_poll, sse};
use crate::problem::{Code, Problem};
use crate::request::Query;
use crate::tail::{self, Tail, TailEnd};
use crate::{conditions, message_boundary, request, response};

/// The `offset` that stands for the stream's snapshot.
const SNAPSHOT: &str = "snapshot";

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
    /// Begin with the last messages. Only with [`ReadFrom::Start`].
    tail: Option<Tail>,
    /// Only with `tail`, which may count for long.
    pub(crate) half_close: Option<Arc<HalfClose>>,
    /// Begin at the snapshot, if there is one. Only with [`ReadFrom::Start`].
    from_snapshot: bool,
    /// The client's limit of stored bytes. A larger first message is sent whole.
    pub(crate) max_bytes: u64,
    pub(crate) range: Range,
    /// Whether a browser's `EventSource` resumes after its last event. That event's offset overrides the URL's.
    pub(crate) resumes: bool,
    pub(crate) consistency: Consistency,
    /// The cursor that the client echoes. Live modes only.
    pub(crate) cursor: Option<u64>,
    /// How long an SSE response may be idle before the client wants a heartbeat event.
    pub(crate) heartbeat: Option<Duration>,
    /// The incarnation that the client requires.
    pub(crate) incarnation: Option<Incarnation>,
}

/// A request's first read and, with `tail=N`, where the requested messages end.
pub(crate) type FirstRead = (Described<ReadResult>, Option<TailEnd>);

impl ReadRequest {
    /// Reports where the messages of `tail=N` begin, which is the `before` of the previous page.
    pub(crate) fn set_start(&self, headers: &mut HeaderMap, start: Offset) {
        if self.tail.is_some() {
            response::set(headers, headers::STREAM_START_OFFSET, &start);
        }
    }

    /// Executes the request's first read, which renews the stream's TTL, and checks the precondition. The caller must
    /// reserve the result's memory before it waits for anything: a large message has had its own only until now.
    pub(crate) async fn first_read(&self, app: &App, max_bytes: u64) -> Result<FirstRead, Problem> {
        let read = async {
            let (first, tail_end) = self.find_and_read(app, max_bytes.min(self.max_bytes)).await?;
            app.read_cache.make_room(first.stored_bytes()).await;
            Ok((first, tail_end))
        };
        Client::current().run(read).await
    }

    async fn find_and_read(&self, app: &App, max_bytes: u64) -> Result<FirstRead, Problem> {
        if self.from_snapshot {
            return Ok((Box::pin(self.read_from_snapshot(app, max_bytes)).await?, None));
        }
        match self.tail {
            Some(tail) => Box::pin(tail::read(app, self, tail, max_bytes)).await,
            None => Ok((self.checked_read(app, self.from, max_bytes).await?, None)),
        }
    }

    /// The result names the snapshot that it begins with, even if another one has followed since.
    async fn read_from_snapshot(&self, app: &App, max_bytes: u64) -> Result<Described<ReadResult>, Problem> {
        for _ in 0..TAIL_ATTEMPTS {
            let end = self.checked_read(app, ReadFrom::Now, max_bytes).await?;
            let from = end.snapshot.map_or(ReadFrom::Start, ReadFrom::At);
            let mut first = match self.checked_read(app, from, max_bytes).await {
                Ok(first) => first,
                Err(problem) if is_offset_error(&problem) => continue,
                Err(problem) => return Err(problem),
            };
            // Retry if the stream was recreated between the two reads, or got its first snapshot.
            let has_new_snapshot = end.snapshot.is_none() && first.snapshot.is_some();
            if first.incarnation == end.incarnation && !has_new_snapshot {
                first.snapshot = end.snapshot;
                return Ok(first);
            }
        }
        Err(Fault::Unavailable("the stream is trimmed faster than its snapshot can be read").into())
    }

    async fn checked_read(&self, app: &App, from: ReadFrom, max_bytes: u64) -> Result<Described<ReadResult>, Problem> {
        let read = Read {
            from,
            max_bytes,
            consistency: self.consistency,
            renews: true,
        };
        self.read_incarnation(app, read).await
    }

    /// Reads the incarnation that the client requires, if it requires one.
    pub(crate) async fn read_incarnation(&self, app: &App, mut read: Read) -> Result<Described<ReadResult>, Problem> {
        let mut result = message_boundary::read(app, &self.name, read).await;
        let Some(required) = self.incarnation else {
            return Ok(result?);
        };
        if read.consistency == Consistency::Eventual && may_be_stale(&result, required) {
            read.consistency = Consistency::Linearizable;
            result = Box::pin(message_boundary::read(app, &self.name, read)).await;
        }
        let actual = match &result {
            Ok(result) => result.incarnation,
            // An offset of another incarnation need not exist in this one.
            Err(ReadError::OffsetBeyondTail | ReadError::OffsetInvalid | ReadError::OffsetTrimmed(_)) => {
                let stream = app.streams.head(&self.name, Consistency::Linearizable).await?;
                stream.incarnation
            }
            Err(_) => return Ok(result?),
        };
        conditions::check_incarnation(self.incarnation, actual)?;
        Ok(result?)
    }
}

/// Whether a read failed because its offset is not, or no longer, valid in the stream.
fn is_offset_error(problem: &Problem) -> bool {
    problem.is(Code::OffsetTrimmed) || problem.is(Code::OffsetBeyondTail) || problem.is(Code::InvalidOffset)
}

/// Whether the result of an eventual read may come from a replica that does not have this incarnation yet. An error does not
/// say which incarnation it is about.
pub(crate) fn may_be_stale(result: &Result<Described<ReadResult>, ReadError>, incarnation: Incarnation) -> bool {
    match result {
        Ok(result) => result.incarnation != incarnation,
        Err(ReadError::Fault(_)) => false,
        Err(_) => true,
    }
}

pub(crate) async fn handle(app: Shared, request: Request) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    let (mode, request) = parse(&parts)?;
    let name = request.name.clone();
    let result = match mode {
        Mode::CatchUp => catch_up::handle(&app, &request, &parts).await,
        Mode::LongPoll => long_poll::handle(&app, &request, &parts).await,
        Mode::Sse => sse::handle(app, request, parts.extensions).await,
    };
    result.map_err(|problem| problem.about(&name))
}

fn parse(parts: &Parts) -> Result<(Mode, ReadRequest), Problem> {
    let name = request::stream_name(&parts.uri)?;
    let query = Query::of(&parts.uri);
    let offset = query.one("offset")?;
    let mode = match query.one("live")? {
        None | Some("false") => Mode::CatchUp,
        Some("long-poll") => Mode::LongPoll,
        Some("sse") => Mode::Sse,
        Some(_) => {
            return Err(Problem::new(
                Code::InvalidQuery,
                "live must be 'long-poll', 'sse' or 'false'",
            ));
        }
    };
    if mode != Mode::CatchUp && offset.is_none() {
        return Err(Problem::new(
            Code::OffsetRequired,
            "set offset to -1, now, snapshot, or an offset that this server returned",
        ));
    }
    let from = match offset {
        None | Some(SNAPSHOT) => ReadFrom::Start,
        Some(text) => ReadFrom::parse(text).map_err(|error| Problem::of(Code::InvalidOffset, &error))?,
    };
    let last_event = match mode {
        Mode::Sse => last_event(&parts.headers)?,
        Mode::CatchUp | Mode::LongPoll => None,
    };
    let from = last_event.map_or(from, ReadFrom::At);
    let mut tail = None;
    // Ignored on later pages, for which clients only change the offset.
    if let Some(messages) = positive(&query, "tail")?
        && from == ReadFrom::Start
    {
        let before = query.one("before")?.map(parse_before).transpose()?;
        tail = Some(Tail { messages, before });
    }
    let from_snapshot = offset == Some(SNAPSHOT) && last_event.is_none();
    if from_snapshot && tail.is_some() {
        return Err(Problem::new(
            Code::InvalidQuery,
            "send offset=snapshot or tail, not both",
        ));
    }
    if tail.is_some_and(|tail| tail.before.is_some()) && mode != Mode::CatchUp {
        return Err(Problem::new(Code::InvalidQuery, "a live read cannot have before"));
    }
    let range = match (offset, from) {
        _ if tail.is_some() || from_snapshot => Range::Whole,
        (None, _) => Range::Whole,
        (_, ReadFrom::Now) => Range::Moving,
        (_, ReadFrom::Start | ReadFrom::At(_)) => Range::Fixed,
    };
    let request = ReadRequest {
        name,
        from,
        tail,
        half_close: tail.and_then(|_| parts.extensions.get().cloned()),
        from_snapshot,
        heartbeat: positive(&query, "heartbeat")?.map(Duration::from_secs),
        max_bytes: match positive(&query, "max_bytes")? {
            Some(max_bytes) if mode != Mode::Sse => max_bytes,
            _ => u64::MAX,
        },
        range,
        resumes: last_event.is_some(),
        consistency: request::consistency(&parts.headers, &query)?,
        cursor: match query.one("cursor")? {
            Some(text) if mode != Mode::CatchUp => cursor::parse(text),
            _ => None,
        },
        incarnation: conditions::incarnation(&parts.headers)?,
    };
    Ok((mode, request))
}

fn parse_before(text: &str) -> Result<ReadFrom, Problem> {
    if text == "now" {
        return Ok(ReadFrom::Now);
    }
    match Offset::parse(text) {
        Ok(offset) => Ok(ReadFrom::At(offset)),
        Err(error) => Err(Problem::new(Code::InvalidOffset, format!("before: {error}"))),
    }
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

/// Parses a count. A number beyond 64 bits means everything, as does any other that exceeds the stream.
fn positive(query: &Query<'_>, name: &'static str) -> Result<Option<u64>, Problem> {
    let Some(text) = query.one(name)? else { return Ok(None) };
    if text.bytes().all(|byte| byte.is_ascii_digit()) && text.bytes().any(|byte| byte != b'0') {
        Ok(Some(text.parse().unwrap_or(u64::MAX)))
    } else {
        Err(Problem::new(
            Code::InvalidQuery,
            format!("{name} must be a positive integer"),
        ))
    }
}

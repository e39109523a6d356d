//! Parses a read's query and headers.

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use http::request::Parts;
use weir_protocol::{Consistency, Incarnation, Offset, ReadFrom, StreamName, cursor};

use super::tail::Tail;
use crate::connection::half_close::HalfClose;
use crate::connection::peer::Peer;
use crate::request::{self, Query, conditions};
use crate::response::caching::Range;
use crate::response::problem::{Code, Problem};

/// The `offset` that stands for the stream's snapshot.
const SNAPSHOT: &str = "snapshot";

/// How the client receives new data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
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
    pub(super) tail: Option<Tail>,
    /// Only with `tail`, which may count for long.
    pub(crate) half_close: Option<Arc<HalfClose>>,
    /// Begin at the snapshot, if there is one. Only with [`ReadFrom::Start`].
    pub(super) from_snapshot: bool,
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

pub(super) fn parse(parts: &Parts) -> Result<(Mode, ReadRequest), Problem> {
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
    if query.one("before")?.is_some() && query.one("tail")?.is_none() {
        return Err(Problem::new(Code::InvalidQuery, "the parameter 'before' needs 'tail'"));
    }
    let from_snapshot = offset == Some(SNAPSHOT) && last_event.is_none();
    if from_snapshot && tail.is_some() {
        return Err(Problem::new(
            Code::InvalidQuery,
            "send offset=snapshot or tail, not both",
        ));
    }
    if tail.is_some_and(|tail| tail.before.is_some()) && mode != Mode::CatchUp {
        return Err(Problem::new(
            Code::InvalidQuery,
            "the parameter 'before' cannot be used in a live read",
        ));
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
        half_close: tail.and_then(|_| Peer::of(&parts.extensions)?.half_close.clone()),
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

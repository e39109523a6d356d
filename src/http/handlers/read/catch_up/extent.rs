//! Decides where a response ends. That depends on the stream and the configuration, never on free memory.

use weir_protocol::{Consistency, ContentType, Fault, ReadError, ReadResult, StreamMetadata};

use super::incarnation_reader::{IncarnationReader, RECREATED, offset};
use crate::handlers::read::query::ReadRequest;
use crate::handlers::read::tail::TailEnd;
use crate::response::problem::Problem;
use crate::response::reference::Compat;
use crate::settings::ResponseLimit;
use crate::state::App;

/// The most stored bytes in a response under [`crate::ResponseLimit::Auto`].
const AUTO_RESPONSE_BYTES: u64 = 64 * 1024 * 1024;

/// The most JSON messages in such a response, once it is longer than `max_read_bytes`. The TypeScript client's `json()`
/// passes them as the arguments of one call, and overflows the stack at about 125,000.
const AUTO_RESPONSE_MESSAGES: u64 = 100_000;

/// The limits of one response. It has at least one message in any case.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) max_bytes: u64,
    pub(crate) max_messages: Option<u64>,
    /// `max_messages` applies only to a response that is longer than this.
    pub(crate) uncounted_bytes: u64,
}

impl Limits {
    pub(crate) fn of(app: &App, request: &ReadRequest, content_type: &ContentType) -> Self {
        let (max_bytes, max_messages) = match (app.settings.response_limit, app.settings.compat) {
            (ResponseLimit::Fixed, _) => (app.settings.max_read_bytes, None),
            (ResponseLimit::Auto, Compat::Off) if content_type.is_json() => {
                (AUTO_RESPONSE_BYTES, Some(AUTO_RESPONSE_MESSAGES))
            }
            (ResponseLimit::Auto, Compat::Off) => (AUTO_RESPONSE_BYTES, None),
            (ResponseLimit::Auto, Compat::Reference) => (u64::MAX, None),
        };
        let max_bytes = max_bytes.min(request.max_bytes);
        Self {
            max_bytes,
            max_messages,
            uncounted_bytes: app.settings.max_read_bytes.min(max_bytes),
        }
    }
}

/// Describes the whole response that begins with `first`, a read of `chunk_bytes`. The result has no runs.
pub(super) async fn of(
    app: &App,
    request: &ReadRequest,
    first: &ReadResult,
    tail_end: Option<TailEnd>,
    chunk_bytes: u64,
) -> Result<ReadResult, Problem> {
    if let Some(page) = tail_end
        && page.is_backwards
    {
        return Ok(ReadResult {
            runs: Vec::new(),
            content_type: first.content_type.clone(),
            next_offset: page.end,
            history: first.history.clone(),
            at_tail: page.at_tail,
            ..*first
        });
    }
    let stream = head(app, request, first).await?;
    let limits = Limits::of(app, request, &first.content_type);
    let start = first.start.position();
    let first_end = first.next_offset.position();
    let tail = stream.next_offset.position();
    let goal = tail_end.map_or(tail, |tail_end| tail_end.end.position());
    let mut limit = goal.min(start.saturating_add(limits.max_bytes)).clamp(first_end, tail);
    let uncounted = start.saturating_add(limits.uncounted_bytes);
    // The metadata does not count inherited messages.
    let inherits = stream.fork.as_ref().is_some_and(|(_, base)| first.start < *base);
    let mut max_messages = limits
        .max_messages
        .filter(|most| limit > uncounted && (inherits || stream.message_count > *most));
    // Counting reads the messages a second time. That is of no use to a client that needs further responses in any case.
    if max_messages.is_some() && limit < goal {
        limit = uncounted.max(first_end);
        max_messages = None;
    }

    let reader = IncarnationReader {
        app,
        name: &request.name,
        incarnation: first.incarnation,
    };
    let first_messages: u64 = first.runs.iter().map(|run| run.lengths.len() as u64).sum();
    let fits = |number: u64, end: u64| {
        end <= limit && (end <= uncounted || max_messages.is_none_or(|most| first_messages + number <= most))
    };
    // Only damage shortens a first chunk into which everything fits.
    let is_damaged = tail - start <= chunk_bytes || app.damaged_streams.contains(&request.name, first.incarnation);
    let is_known_boundary =
        limit == tail || limit == first_end || tail_end.is_some_and(|tail_end| tail_end.end.position() == limit);
    let end = if max_messages.is_some() || is_damaged {
        scan_intact(&reader, first_end, tail, fits).await?
    } else if is_known_boundary {
        limit
    } else {
        match reader.round_down(offset(limit), first.next_offset).await {
            Err(ReadError::Fault(Fault::Damaged { .. })) => scan_intact(&reader, first_end, tail, fits).await?,
            // Boundaries that were just found can only be wrong in another incarnation.
            Err(ReadError::OffsetInvalid) => return Err(RECREATED.into()),
            Err(ReadError::OffsetTrimmed(_)) => first_end,
            boundary => boundary?.position(),
        }
    };
    Ok(ReadResult {
        runs: Vec::new(),
        content_type: stream.content_type,
        next_offset: stream.history.label(offset(end)),
        history: stream.history,
        at_tail: tail_end.map_or(end == tail, |tail_end| {
            tail_end.at_tail && end == tail_end.end.position()
        }),
        closed: tail_end.map_or(stream.closed, |tail_end| tail_end.closed),
        ..*first
    })
}

/// The end of the last message that `fits` and precedes any damage.
async fn scan_intact(
    reader: &IncarnationReader<'_>,
    from: u64,
    tail: u64,
    fits: impl Fn(u64, u64) -> bool,
) -> Result<u64, ReadError> {
    let mut reached = from;
    let accepts = |number, end| {
        if fits(number, end) {
            reached = end;
        }
        reached == end
    };
    match reader.scan(from, tail, accepts).await {
        Ok(_) | Err(ReadError::Fault(Fault::Damaged { .. })) => Ok(reached),
        // The response ends with what was read already, and the next request reports the trim.
        Err(ReadError::OffsetTrimmed(_)) => Ok(from),
        Err(error) => Err(error),
    }
}

/// The stream's metadata, at least as recent as `first`, which ended before the tail.
async fn head(app: &App, request: &ReadRequest, first: &ReadResult) -> Result<StreamMetadata, Problem> {
    let is_recent =
        |stream: &StreamMetadata| stream.incarnation == first.incarnation && stream.next_offset > first.next_offset;
    if request.consistency == Consistency::Eventual
        && let Ok(stream) = app
            .streams()
            .head(&app.client, &request.name, Consistency::Eventual)
            .await
        && is_recent(&stream)
    {
        return Ok(stream.value);
    }
    let stream = app
        .streams()
        .head(&app.client, &request.name, Consistency::Linearizable)
        .await?;
    if is_recent(&stream) {
        Ok(stream.value)
    } else {
        Err(RECREATED.into())
    }
}

//! `tail=N`: finds the last messages of a stream, or those before an offset.
//!
//! A size limit cuts a response on the side from which the client continues. Without `before`, that is the end: the client
//! continues from `Stream-Next-Offset`. With `before`, it is the beginning: the client pages backwards from
//! `Stream-Start-Offset`.

use std::time::Duration;

use tokio::time::sleep;
use weir_protocol::api::HeldRead;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Described, Offset, Read, ReadError, ReadFrom, ReadResult};

use super::catch_up::{IncarnationReader, Limits};
use super::live::half_closed;
use super::query::ReadRequest;
use super::start::TAIL_ATTEMPTS;
use crate::response::problem::Problem;
use crate::state::App;

/// How long the last messages are still counted for a client that has closed its sending side.
const ABANDONED_TAIL_TIMEOUT: Duration = Duration::from_secs(5);

/// The parameters `tail` and `before`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tail {
    pub(crate) messages: u64,
    /// Count back from here, and end here.
    pub(crate) before: Option<ReadFrom>,
}

/// Where the messages end, and what followed them when they were counted. Later appends would make a response longer than
/// requested.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TailEnd {
    pub(crate) end: Offset,
    pub(crate) at_tail: bool,
    pub(crate) closed: bool,
    /// The response must reach `end`. Its beginning was chosen within the limits.
    pub(crate) is_backwards: bool,
}

/// The first of the counted messages, and where they end.
type Counted = (HeldRead, Option<TailEnd>);

/// Counts the messages, and reads up to `chunk_bytes` of them.
pub(crate) async fn read(app: &App, request: &ReadRequest, tail: Tail, chunk_bytes: u64) -> Result<Counted, Problem> {
    // The counts of a client that gives up and retries would otherwise pile up.
    let abandoned = async {
        half_closed(request.half_close.as_ref()).await;
        sleep(ABANDONED_TAIL_TIMEOUT).await;
    };
    tokio::select! {
        biased;
        result = count_and_read(app, request, tail, chunk_bytes) => result,
        () = abandoned => Err(FaultReason::TailAbandoned.fault().into()),
    }
}

async fn count_and_read(app: &App, request: &ReadRequest, tail: Tail, chunk_bytes: u64) -> Result<Counted, Problem> {
    for _ in 0..TAIL_ATTEMPTS {
        let end = find_end(app, request, tail).await?;
        match read_before(app, request, tail, end, chunk_bytes).await {
            // A concurrent trim removed counted messages. Others may remain, so count again.
            Err(ReadError::OffsetTrimmed(_)) => {}
            // Boundaries that were just found can only be wrong in another incarnation.
            Err(ReadError::OffsetInvalid) => return Err(FaultReason::Recreated.fault().into()),
            result => return Ok(result?),
        }
    }
    Err(FaultReason::TailTrimmed.fault().into())
}

/// An empty read at the offset from which the messages are counted.
async fn find_end(app: &App, request: &ReadRequest, tail: Tail) -> Result<Described<ReadResult>, Problem> {
    let mut read = Read {
        from: ReadFrom::Now,
        max_bytes: 1,
        consistency: request.consistency,
        renews: true,
    };
    let before = tail.before.unwrap_or(ReadFrom::Now);
    let resolve = |end: &Described<ReadResult>| before.offset_in(&end.history, end.window.earliest, end.next_offset);
    let mut end = request.read_incarnation(app, read).await?.release();
    // A lagging replica may not know an offset that another replica has returned.
    if resolve(&end).is_err() && read.consistency == Consistency::Eventual {
        read.consistency = Consistency::Linearizable;
        end = request.read_incarnation(app, read).await?.release();
    }
    let before = resolve(&end)?;
    end.at_tail = before == end.next_offset;
    end.start = before;
    end.next_offset = before;
    Ok(end)
}

async fn read_before(
    app: &App,
    request: &ReadRequest,
    tail: Tail,
    mut end: Described<ReadResult>,
    chunk_bytes: u64,
) -> Result<Counted, ReadError> {
    let reader = IncarnationReader {
        app,
        name: &request.name,
        incarnation: end.incarnation,
    };
    let earliest = end.window.earliest;
    if !end.at_tail {
        let boundary = reader.round_down(end.next_offset, earliest).await?;
        end.next_offset = end.history.label(boundary);
        end.start = end.next_offset;
    }
    let start = if tail.before.is_some() {
        let limits = Limits::of(app, request, &end.content_type);
        page_start(&reader, &end, tail.messages, limits).await?
    } else if tail.messages >= end.next_offset.position() {
        // A message has at least one byte.
        earliest
    } else {
        reader.rewind(end.next_offset, tail.messages, earliest).await?
    };
    let tail_end = TailEnd {
        end: end.next_offset,
        at_tail: end.at_tail,
        closed: end.closed,
        is_backwards: tail.before.is_some(),
    };
    let bytes = end.next_offset.position() - start.position();
    if bytes == 0 {
        return Ok((end.into(), Some(tail_end)));
    }
    let mut first = reader.read(start.position(), chunk_bytes.min(bytes)).await?;
    first.at_tail = end.at_tail && first.next_offset == end.next_offset;
    first.closed = end.closed;
    Ok((first.map(|first| end.with(first)), Some(tail_end)))
}

/// The beginning of as many of the last `messages` before `end` as fit into one response, and of at least one.
async fn page_start(
    reader: &IncarnationReader<'_>,
    end: &Described<ReadResult>,
    messages: u64,
    limits: Limits,
) -> Result<Offset, ReadError> {
    let earliest = end.window.earliest;
    let end = end.next_offset;
    let counted = messages.min(limits.max_messages.unwrap_or(u64::MAX));
    let mut start = reader.rewind_within(end, counted, limits.max_bytes, earliest).await?;
    let page_bytes = end.position() - start.position();
    if messages > counted && page_bytes < limits.uncounted_bytes {
        start = reader
            .rewind_within(end, messages, limits.uncounted_bytes, earliest)
            .await?;
    }
    if start == end {
        start = reader.rewind(end, 1, earliest).await?;
    }
    Ok(start)
}

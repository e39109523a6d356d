//! Reads between nodes.

use weir_proto::entry as pb;
use weir_protocol::{
    Consistency, Described, Fault, HeadError, Incarnation, Lengths, ListPage, ListRequest, Offset, Read, ReadError,
    ReadFrom, ReadResult, Run, StreamMetadata, StreamName, StreamSummary, Timestamp,
};

use super::failure::{Failure as _, maybe_offset};
use super::{
    Malformed, content_type, history, lifetime_from_pb, lifetime_to_pb, name, offset, payload_from_pb,
    requested_offset, window_from_pb, window_to_pb,
};

pub(crate) fn read_to_pb(name: &StreamName, read: &Read) -> pb::ReadRequest {
    let from = match read.from {
        ReadFrom::At(offset) => Some(offset),
        ReadFrom::Start | ReadFrom::Now => None,
    };
    pb::ReadRequest {
        name: name.to_string(),
        offset: from.map(Offset::position),
        tag: from.and_then(Offset::tag),
        now: read.from == ReadFrom::Now,
        max_bytes: read.max_bytes,
        eventual: read.consistency == Consistency::Eventual,
        renews: read.renews,
    }
}

/// # Errors
/// [`Malformed`] if the request is invalid.
pub(crate) fn read_from_pb(request: &pb::ReadRequest) -> Result<(StreamName, Read), Malformed> {
    let from = match (requested_offset(request.offset, request.tag)?, request.now) {
        (Some(offset), false) => ReadFrom::At(offset),
        (None, false) => ReadFrom::Start,
        (None, true) => ReadFrom::Now,
        (Some(_), true) => return Err(Malformed),
    };
    let read = Read {
        from,
        max_bytes: request.max_bytes,
        consistency: consistency(request.eventual),
        renews: request.renews,
    };
    Ok((name(&request.name)?, read))
}

pub(crate) fn consistency(is_eventual: bool) -> Consistency {
    if is_eventual {
        Consistency::Eventual
    } else {
        Consistency::Linearizable
    }
}

pub(crate) fn read_response_to_pb(response: Result<Described<ReadResult>, ReadError>) -> pb::ReadReply {
    use pb::read_reply::Reply;
    let described = response.as_ref().ok();
    let window = described.and_then(|described| window_to_pb(described.window));
    let snapshot = described
        .and_then(|described| described.snapshot)
        .map(|offset| offset.position());
    let writer_timeout = described.and_then(|described| described.writer_timeout);
    let is_abandoned = described.is_some_and(|described| described.is_abandoned);
    let reply = match response {
        Ok(Described { value: result, .. }) => Reply::Result(pb::ReadResult {
            incarnation: Some(incarnation_to_pb(result.incarnation)),
            content_type: result.content_type.to_string(),
            history: result.history.encode(),
            start: result.start.position(),
            next_offset: result.next_offset.position(),
            at_tail: result.at_tail,
            closed: result.closed,
            ttl_deadline: result.ttl_deadline.map(Timestamp::as_millis),
            runs: result.runs.into_iter().map(run_to_pb).collect(),
        }),
        Err(error) => Reply::Failed(error.to_pb()),
    };
    pb::ReadReply {
        reply: Some(reply),
        window,
        snapshot,
        writer_timeout,
        is_abandoned,
    }
}

/// # Errors
/// [`Malformed`] if the response is invalid.
pub(crate) fn read_response_from_pb(
    reply: pb::ReadReply,
) -> Result<Result<Described<ReadResult>, ReadError>, Malformed> {
    use pb::read_reply::Reply;
    let mut stream = Described::new((), window_from_pb(reply.window)?, maybe_offset(reply.snapshot)?);
    stream.writer_timeout = reply.writer_timeout;
    stream.is_abandoned = reply.is_abandoned;
    let result = match reply.reply.ok_or(Malformed)? {
        Reply::Result(result) => result,
        Reply::Failed(failure) => return Ok(Err(ReadError::from_pb(&failure)?)),
    };
    let history = history(&result.history)?;
    Ok(Ok(stream.labelled(&history).with(ReadResult {
        incarnation: incarnation_from_pb(result.incarnation.ok_or(Malformed)?),
        content_type: content_type(&result.content_type)?,
        start: history.label(offset(result.start)?),
        next_offset: history.label(offset(result.next_offset)?),
        history,
        at_tail: result.at_tail,
        closed: result.closed,
        ttl_deadline: result.ttl_deadline.map(Timestamp::from_millis),
        runs: result.runs.into_iter().map(run_from_pb).collect::<Result<_, _>>()?,
    })))
}

pub(super) fn run_to_pb(run: Run) -> pb::Payload {
    pb::Payload {
        data: run.payload,
        lengths: run.lengths.into_iter().collect::<Lengths>().packed().clone(),
    }
}

pub(super) fn run_from_pb(run: pb::Payload) -> Result<Run, Malformed> {
    let payload = payload_from_pb(Some(run))?;
    Ok(Run {
        payload: payload.bytes().clone(),
        lengths: payload.lengths().to_vec(),
    })
}

pub(super) fn incarnation_to_pb(incarnation: Incarnation) -> pb::Incarnation {
    pb::Incarnation {
        id: incarnation.id,
        created_at: incarnation.created_at.as_millis(),
    }
}

pub(super) fn incarnation_from_pb(incarnation: pb::Incarnation) -> Incarnation {
    Incarnation {
        id: incarnation.id,
        created_at: Timestamp::from_millis(incarnation.created_at),
    }
}

fn metadata_to_pb(metadata: &StreamMetadata) -> pb::Metadata {
    pb::Metadata {
        incarnation: Some(incarnation_to_pb(metadata.incarnation)),
        content_type: metadata.content_type.to_string(),
        lifetime: Some(lifetime_to_pb(metadata.lifetime)),
        next_offset: metadata.next_offset.position(),
        history: metadata.history.encode(),
        closed: metadata.closed,
        total_bytes: metadata.total_bytes,
        message_count: metadata.message_count,
        updated_at: metadata.updated_at.as_millis(),
        expires_at: metadata.expires_at.map(Timestamp::as_millis),
        fork_source: metadata.fork.as_ref().map(|(source, _)| source.to_string()),
        fork_offset: metadata.fork.as_ref().map_or(0, |(_, offset)| offset.position()),
    }
}

fn metadata_from_pb(metadata: &pb::Metadata) -> Result<StreamMetadata, Malformed> {
    let history = history(&metadata.history)?;
    let fork = match &metadata.fork_source {
        Some(source) => Some((name(source)?, history.label(offset(metadata.fork_offset)?))),
        None => None,
    };
    Ok(StreamMetadata {
        incarnation: incarnation_from_pb(metadata.incarnation.ok_or(Malformed)?),
        content_type: content_type(&metadata.content_type)?,
        lifetime: lifetime_from_pb(metadata.lifetime.as_ref())?,
        next_offset: history.label(offset(metadata.next_offset)?),
        history,
        closed: metadata.closed,
        total_bytes: metadata.total_bytes,
        message_count: metadata.message_count,
        updated_at: Timestamp::from_millis(metadata.updated_at),
        expires_at: metadata.expires_at.map(Timestamp::from_millis),
        fork,
    })
}

pub(crate) fn head_response_to_pb(response: &Result<Described<StreamMetadata>, HeadError>) -> pb::HeadReply {
    use pb::head_reply::Reply;
    let described = response.as_ref().ok();
    let window = described.and_then(|described| window_to_pb(described.window));
    let snapshot = described
        .and_then(|described| described.snapshot)
        .map(|offset| offset.position());
    let reply = match response {
        Ok(metadata) => Reply::Metadata(metadata_to_pb(metadata)),
        Err(error) => Reply::Failed(error.to_pb()),
    };
    pb::HeadReply {
        reply: Some(reply),
        window,
        snapshot,
        own_retain_bytes: described.and_then(|described| described.own_retention.bytes),
        own_retain_seconds: described.and_then(|described| described.own_retention.seconds),
        writer_timeout: described.and_then(|described| described.writer_timeout),
        is_abandoned: described.is_some_and(|described| described.is_abandoned),
    }
}

/// # Errors
/// [`Malformed`] if the response is invalid.
pub(crate) fn head_response_from_pb(
    reply: pb::HeadReply,
) -> Result<Result<Described<StreamMetadata>, HeadError>, Malformed> {
    use pb::head_reply::Reply;
    let mut stream = Described::new((), window_from_pb(reply.window)?, maybe_offset(reply.snapshot)?);
    stream.writer_timeout = reply.writer_timeout;
    stream.is_abandoned = reply.is_abandoned;
    stream.own_retention.bytes = reply.own_retain_bytes;
    stream.own_retention.seconds = reply.own_retain_seconds;
    let result = match reply.reply.ok_or(Malformed)? {
        Reply::Metadata(metadata) => Ok(metadata_from_pb(&metadata)?),
        Reply::Failed(failure) => Err(HeadError::from_pb(&failure)?),
    };
    Ok(result.map(|value| stream.labelled(&value.history).with(value)))
}

pub(crate) fn list_response_to_pb(response: Result<ListPage, Fault>) -> pb::ListReply {
    match response {
        Ok(page) => pb::ListReply {
            streams: page.streams.iter().map(summary_to_pb).collect(),
            more: page.more,
            failed: None,
        },
        Err(error) => pb::ListReply {
            failed: Some(error.to_pb()),
            ..pb::ListReply::default()
        },
    }
}

pub(crate) fn list_to_pb(request: &ListRequest, consistency: Consistency) -> pb::ListRequest {
    pb::ListRequest {
        prefix: request.prefix.clone(),
        after: request.after.clone(),
        limit: request.limit as u64,
        eventual: consistency == Consistency::Eventual,
        with_expired: request.with_expired,
    }
}

pub(crate) fn list_from_pb(request: pb::ListRequest) -> Result<(ListRequest, Consistency), Malformed> {
    let list = ListRequest {
        prefix: request.prefix,
        after: request.after,
        limit: usize::try_from(request.limit).map_err(|_| Malformed)?,
        with_expired: request.with_expired,
    };
    Ok((list, consistency(request.eventual)))
}

fn summary_to_pb(summary: &StreamSummary) -> pb::Summary {
    pb::Summary {
        name: summary.name.to_string(),
        metadata: Some(metadata_to_pb(&summary.metadata)),
    }
}

/// # Errors
/// [`Malformed`] if the response is invalid.
pub(crate) fn list_response_from_pb(reply: pb::ListReply) -> Result<Result<ListPage, Fault>, Malformed> {
    if let Some(failure) = &reply.failed {
        return Ok(Err(Fault::from_pb(failure)?));
    }
    let summary = |summary: pb::Summary| {
        Ok(StreamSummary {
            name: name(&summary.name)?,
            metadata: metadata_from_pb(&summary.metadata.ok_or(Malformed)?)?,
        })
    };
    Ok(Ok(ListPage {
        streams: reply
            .streams
            .into_iter()
            .map(summary)
            .collect::<Result<_, Malformed>>()?,
        more: reply.more,
    }))
}

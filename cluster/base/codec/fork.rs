//! Messages between groups about forks.

use weir_proto::entry as pb;
use weir_protocol::{ForkRequest, Offset, ReadError, Timestamp};
use weir_storage::command::{Retain, RetainSource};
use weir_storage::{Boundary, Fetched, Reference, RemoteRange, ResolvedOrigin, Retained};

use super::failure::Failure as _;
use super::read::{run_from_pb, run_to_pb};
use super::{Malformed, content_type, history, lifetime_from_pb, lifetime_to_pb, name, offset, requested_offset};

pub(super) fn fork_to_pb(fork: &ForkRequest, origin: Option<&ResolvedOrigin>) -> pb::Fork {
    let mut message = pb::Fork {
        source: fork.source.to_string(),
        offset: fork.offset.map(Offset::position),
        tag: fork.offset.and_then(Offset::tag),
        sub_offset: fork.sub_offset,
        ..pb::Fork::default()
    };
    match origin {
        None => {}
        Some(ResolvedOrigin::Boundary(boundary)) => message.boundary = Some(boundary_to_pb(*boundary)),
        Some(ResolvedOrigin::Retained(retained)) => message.retained = Some(retained_to_pb(retained)),
        Some(ResolvedOrigin::Existing) => message.existing = true,
    }
    message
}

pub(super) fn fork_from_pb(fork: &pb::Fork) -> Result<ForkRequest, Malformed> {
    Ok(ForkRequest {
        source: name(&fork.source)?,
        offset: requested_offset(fork.offset, fork.tag)?,
        sub_offset: fork.sub_offset,
    })
}

pub(super) fn resolved_origin_from_pb(fork: &pb::Fork) -> Result<Option<ResolvedOrigin>, Malformed> {
    Ok(match (&fork.boundary, &fork.retained, fork.existing) {
        (None, None, false) => None,
        (Some(boundary), None, false) => Some(ResolvedOrigin::Boundary(boundary_from_pb(*boundary)?)),
        (None, Some(retained), false) => Some(ResolvedOrigin::Retained(retained_from_pb(retained.clone())?)),
        (None, None, true) => Some(ResolvedOrigin::Existing),
        _ => return Err(Malformed),
    })
}

fn boundary_to_pb(boundary: Boundary) -> pb::Boundary {
    pb::Boundary {
        source_id: boundary.source_id,
        base: boundary.base.position(),
    }
}

fn boundary_from_pb(boundary: pb::Boundary) -> Result<Boundary, Malformed> {
    Ok(Boundary {
        source_id: boundary.source_id,
        base: offset(boundary.base)?,
    })
}

pub(super) fn retain_to_pb(command: &RetainSource) -> pb::Retain {
    let retain = &command.retain;
    let mut request = fork_to_pb(&retain.request, None);
    request.boundary = retain.boundary.map(boundary_to_pb);
    pb::Retain {
        request: Some(request),
        content_type: retain.content_type.as_ref().map(ToString::to_string),
        lifetime: Some(lifetime_to_pb(retain.lifetime)),
        fork: retain.fork.to_string(),
        fork_id: retain.fork_id,
        fork_time: command.fork_time.map(Timestamp::as_millis),
    }
}

pub(super) fn retain_from_pb(retain: pb::Retain) -> Result<RetainSource, Malformed> {
    let fork_time = retain.fork_time.map(Timestamp::from_millis);
    let request = retain.request.ok_or(Malformed)?;
    let retain = Retain {
        request: fork_from_pb(&request)?,
        content_type: retain.content_type.as_deref().map(content_type).transpose()?,
        lifetime: lifetime_from_pb(retain.lifetime.as_ref())?,
        fork: name(&retain.fork)?,
        fork_id: retain.fork_id,
        boundary: request.boundary.map(boundary_from_pb).transpose()?,
    };
    Ok(RetainSource { retain, fork_time })
}

pub(super) fn reference_to_pb(reference: &Reference) -> pb::Reference {
    pb::Reference {
        fork_id: reference.fork_id,
        retained_at: reference.retained_at.as_millis(),
        source: reference.source.to_string(),
        source_id: reference.source_id,
        fork: reference.fork.to_string(),
    }
}

pub(super) fn reference_from_pb(reference: Option<pb::Reference>) -> Result<Reference, Malformed> {
    let reference = reference.ok_or(Malformed)?;
    Ok(Reference {
        fork_id: reference.fork_id,
        retained_at: Timestamp::from_millis(reference.retained_at),
        source: name(&reference.source)?,
        source_id: reference.source_id,
        fork: name(&reference.fork)?,
    })
}

pub(super) fn retained_to_pb(retained: &Retained) -> pb::Retained {
    pb::Retained {
        reference: Some(reference_to_pb(&retained.reference)),
        base: retained.base.position(),
        content_type: retained.content_type.to_string(),
        lifetime: Some(lifetime_to_pb(retained.lifetime)),
        inherited_lifetime: retained.inherited_lifetime,
        depth: retained.depth,
        earliest: 0,
        history: retained.history.encode(),
        snapshot_bytes: retained.snapshot_bytes,
    }
}

pub(super) fn retained_from_pb(retained: pb::Retained) -> Result<Retained, Malformed> {
    Ok(Retained {
        reference: reference_from_pb(retained.reference)?,
        base: offset(retained.base)?,
        content_type: content_type(&retained.content_type)?,
        lifetime: lifetime_from_pb(retained.lifetime.as_ref())?,
        inherited_lifetime: retained.inherited_lifetime,
        depth: retained.depth,
        history: history(&retained.history)?,
        snapshot_bytes: retained.snapshot_bytes,
    })
}

fn range_to_pb(range: &RemoteRange) -> pb::RemoteRange {
    pb::RemoteRange {
        source: range.source.to_string(),
        source_id: range.source_id,
        until: range.until.position(),
    }
}

fn range_from_pb(range: &pb::RemoteRange) -> Result<RemoteRange, Malformed> {
    Ok(RemoteRange {
        source: name(&range.source)?,
        source_id: range.source_id,
        until: offset(range.until)?,
    })
}

pub(crate) fn fetch_to_pb(range: &RemoteRange, from: Offset, max_bytes: u64) -> pb::FetchRequest {
    pb::FetchRequest {
        place: Some(range_to_pb(range)),
        from: from.position(),
        max_bytes,
    }
}

/// # Errors
/// [`Malformed`] if the request is invalid.
pub(crate) fn fetch_from_pb(request: &pb::FetchRequest) -> Result<(RemoteRange, Offset, u64), Malformed> {
    let range = range_from_pb(request.place.as_ref().ok_or(Malformed)?)?;
    Ok((range, offset(request.from)?, request.max_bytes))
}

pub(crate) fn fetched_to_pb(fetched: Result<Fetched, ReadError>) -> pb::FetchReply {
    use pb::fetch_reply::Reply;
    let reply = match fetched {
        Ok(Fetched::Messages { runs, next_offset }) => Some(Reply::Messages(pb::Messages {
            runs: runs.into_iter().map(run_to_pb).collect(),
            next_offset: next_offset.position(),
        })),
        Ok(Fetched::RemoteRange(range)) => Some(Reply::RemoteRange(range_to_pb(&range))),
        Ok(Fetched::Behind) => None,
        Err(error) => Some(Reply::Failed(error.to_pb())),
    };
    pb::FetchReply { reply }
}

/// # Errors
/// [`Malformed`] if the response is invalid.
pub(crate) fn fetched_from_pb(reply: pb::FetchReply) -> Result<Result<Fetched, ReadError>, Malformed> {
    use pb::fetch_reply::Reply;
    Ok(match reply.reply {
        Some(Reply::Messages(messages)) => Ok(Fetched::Messages {
            runs: messages.runs.into_iter().map(run_from_pb).collect::<Result<_, _>>()?,
            next_offset: offset(messages.next_offset)?,
        }),
        Some(Reply::RemoteRange(range)) => Ok(Fetched::RemoteRange(range_from_pb(&range)?)),
        None => Ok(Fetched::Behind),
        Some(Reply::Failed(failure)) => Err(ReadError::from_pb(&failure)?),
    })
}

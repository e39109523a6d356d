//! A client's trim. A read verifies the offset first, as the message there may be in another group.

use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Consistency, HeadFailure, Offset, Precondition, Read, ReadFailure, ReadFrom, StreamName, TrimFailure, Unmet,
    WriteError, WriteResult,
};
use weir_storage::command::Trim;

use super::ClusterStreams;
use super::boundary::round_down;

pub(crate) async fn trim(
    client: &Client,
    streams: &ClusterStreams,
    name: &StreamName,
    before: ReadFrom,
    precondition: Precondition,
) -> WriteResult<Offset, TrimFailure> {
    let stream = streams
        .head(client, name, Consistency::Linearizable)
        .await
        .map_err(|error| match error {
            HeadFailure::NotFound => TrimFailure::NotFound,
            HeadFailure::Gone => TrimFailure::Gone,
            HeadFailure::Fault(fault) => fault.into(),
        })?;
    let incarnation = Some(stream.incarnation);
    if let Some(expected) = precondition.incarnation
        && expected != stream.incarnation
    {
        return Err(WriteError::Unmet(Unmet::Incarnation(incarnation)));
    }
    let mut before = before
        .offset_in(Offset::ZERO, stream.next_offset)
        .map_err(|_| TrimFailure::OffsetBeyondTail)?;
    if stream.content_type.is_json() && before < stream.next_offset {
        check_boundary(client, streams, name, before).await?;
    } else if !stream.content_type.is_sse_text() && stream.window.earliest < before && before < stream.next_offset {
        // As for a read, an offset inside a binary message stands for the whole message.
        let earliest = stream.window.earliest.position();
        let boundary = round_down(
            client,
            streams,
            name,
            stream.incarnation,
            earliest,
            before.position(),
            true,
        )
        .await;
        let unreadable = FaultReason::TrimUnreadable.fault();
        before = boundary.and_then(Offset::new).ok_or(TrimFailure::from(unreadable))?;
    }
    let verified = Precondition {
        incarnation,
        ..precondition
    };
    let trim = Trim::new(name.clone(), before);
    match streams.router.write(client, name, trim, verified).await {
        // The stream was deleted during the request, so there was a moment at which it did not exist.
        Err(WriteError::Unmet(Unmet::Incarnation(_))) if precondition.incarnation.is_none() => {
            Err(TrimFailure::NotFound.into())
        }
        result => result,
    }
}

async fn check_boundary(
    client: &Client,
    streams: &ClusterStreams,
    name: &StreamName,
    offset: Offset,
) -> Result<(), TrimFailure> {
    let read = Read {
        from: ReadFrom::At(offset),
        max_bytes: 1,
        consistency: Consistency::Linearizable,
        renews: false,
    };
    match Box::pin(streams.read(client, name, read)).await {
        Ok(_) | Err(ReadFailure::OffsetTrimmed(_)) => Ok(()),
        Err(ReadFailure::NotFound) => Err(TrimFailure::NotFound),
        Err(ReadFailure::Gone) => Err(TrimFailure::Gone),
        Err(ReadFailure::OffsetBeyondTail) => Err(TrimFailure::OffsetBeyondTail),
        Err(ReadFailure::OffsetInvalid) => Err(TrimFailure::OffsetInvalid),
        Err(ReadFailure::Elsewhere) => Err(FaultReason::Recreated.fault().into()),
        Err(ReadFailure::Fault(fault)) => Err(fault.into()),
    }
}

//! A client's trim. A read verifies the offset first, as the message there may be in another group.

use weir_budget::Client;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Consistency, HeadError, Offset, Precondition, Read, ReadError, ReadFrom, StreamName, TrimError, Unmet, WriteError,
    WriteResult, Written,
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
) -> WriteResult<Offset, TrimError> {
    let stream = streams
        .head(client, name, Consistency::Linearizable)
        .await
        .map_err(|error| match error {
            HeadError::NotFound => TrimError::NotFound,
            HeadError::Gone => TrimError::Gone,
            HeadError::Fault(fault) => fault.into(),
        })?;
    let incarnation = Some(stream.incarnation);
    if let Some(expected) = precondition.incarnation
        && expected != stream.incarnation
    {
        return Err(WriteError::Unmet(Unmet::Incarnation(incarnation)));
    }
    let mut before = before
        .offset_in(&stream.history, Offset::ZERO, stream.next_offset)
        .map_err(|error| match error {
            ReadError::OtherHistory => TrimError::OffsetInvalid,
            _ => TrimError::OffsetBeyondTail,
        })?;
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
        before = boundary.and_then(Offset::new).ok_or(TrimError::from(unreadable))?;
    }
    let verified = Precondition {
        incarnation,
        ..precondition
    };
    let trim = Trim::new(name.clone(), before);
    match streams.router.write(client, name, trim, verified).await {
        // The stream was deleted during the request, so there was a moment at which it did not exist.
        Err(WriteError::Unmet(Unmet::Incarnation(_))) if precondition.incarnation.is_none() => {
            Err(TrimError::NotFound.into())
        }
        result => result.map(|written| Written {
            result: stream.history.label(written.result),
            ..written
        }),
    }
}

async fn check_boundary(
    client: &Client,
    streams: &ClusterStreams,
    name: &StreamName,
    offset: Offset,
) -> Result<(), TrimError> {
    let read = Read {
        from: ReadFrom::At(offset),
        max_bytes: 1,
        consistency: Consistency::Linearizable,
        renews: false,
    };
    match Box::pin(streams.read(client, name, read)).await {
        Ok(_) | Err(ReadError::OffsetTrimmed(_)) => Ok(()),
        Err(ReadError::NotFound) => Err(TrimError::NotFound),
        Err(ReadError::Gone) => Err(TrimError::Gone),
        Err(ReadError::OffsetBeyondTail) => Err(TrimError::OffsetBeyondTail),
        Err(ReadError::OffsetInvalid | ReadError::OtherHistory) => Err(TrimError::OffsetInvalid),
        Err(ReadError::Elsewhere) => Err(FaultReason::Recreated.fault().into()),
        Err(ReadError::Fault(fault)) => Err(fault.into()),
    }
}

//! Finds the message boundary for a trim, without renewing the stream's TTL.

use weir_budget::Client;
use weir_protocol::{Consistency, Fault, Incarnation, Offset, Read, ReadError, ReadFrom, StreamName};

use super::ClusterStreams;
use crate::base::limits::{SWEEP_LOOK_BACK_BYTES, UNRESERVED_BYTES};

/// The last message boundary at or before `target`, or else `earliest`. `None` if a read fails.
pub(crate) async fn round_down(
    client: &Client,
    streams: &ClusterStreams,
    name: &StreamName,
    incarnation: Incarnation,
    earliest: u64,
    target: u64,
    may_use_bucket: bool,
) -> Option<u64> {
    let read_end = |from, max_bytes| async move {
        let read = Read {
            from: ReadFrom::At(Offset::new(from)?),
            max_bytes,
            consistency: Consistency::Eventual,
            renews: false,
        };
        let result = match Box::pin(streams.read(client, name, read)).await {
            // Lost data counts as one message, so that retention gets past it.
            Err(ReadError::Fault(Fault::Damaged { resume, .. })) => return resume.map(|next| next.position()),
            result => result.ok()?,
        };
        (result.incarnation == incarnation && !result.is_empty()).then(|| result.next_offset.position())
    };
    // Messages can only be read forwards, so first find any boundary shortly before the target.
    let local = local_boundary(client, streams, name, incarnation, earliest, target).await;
    let mut boundary = match local {
        Some(boundary) => boundary,
        None if may_use_bucket => earliest,
        None => return None,
    };
    let mut distance = SWEEP_LOOK_BACK_BYTES;
    while local.is_none() && target.saturating_sub(distance) > boundary {
        match read_end(target - distance, Read::TO_BOUNDARY).await? {
            end if end <= target => boundary = end,
            _ => distance *= 4,
        }
    }
    while boundary < target {
        // A read reserves memory only for a message beyond its limit.
        let max_bytes = UNRESERVED_BYTES.min(target - boundary);
        match read_end(boundary, max_bytes).await? {
            end if end <= target => boundary = end,
            _ => break,
        }
    }
    Some(boundary)
}

/// A boundary shortly before `target`, from which no byte up to there is tiered.
async fn local_boundary(
    client: &Client,
    streams: &ClusterStreams,
    name: &StreamName,
    incarnation: Incarnation,
    earliest: u64,
    target: u64,
) -> Option<u64> {
    if target <= earliest {
        return Some(earliest);
    }
    let mut distance = SWEEP_LOOK_BACK_BYTES;
    loop {
        let from = target.saturating_sub(distance).max(earliest);
        let range = Offset::new(from)?..Offset::new(target + 1)?;
        let boundary = streams.local_boundary(client, name, incarnation, range).await;
        if boundary.is_some() || from == earliest {
            return boundary.map(|boundary| boundary.position());
        }
        distance = distance.saturating_mul(4);
    }
}

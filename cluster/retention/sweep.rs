//! Background work of leaders: trims the streams that are due, and applies changed policies to existing streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;
use weir_protocol::{Consistency, Fault, Incarnation, Offset, Read, ReadError, ReadFrom, StreamName, Streams as _};
use weir_storage::retention::{Command, Limits, Sweep};

use crate::background::{Duty, Supervisor};
use crate::group::Group;
use crate::limits::{HOUSEKEEPING_INTERVAL, SWEEP_LOOK_BACK_BYTES, SWEEP_READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::streams::ClusterStreams;

/// Sweeps share the node's read permits with clients.
const CONCURRENT_READS: usize = 4;

/// Sweeps each group while this node leads it.
pub(crate) fn spawn_sweeps(streams: &Arc<ClusterStreams>, supervisor: &Supervisor) {
    let (duty, shared) = (Duty::every(HOUSEKEEPING_INTERVAL, "retention"), Arc::clone(streams));
    streams.router.spawn_for_leaders(supervisor, duty, move |group| {
        let streams = Arc::clone(&shared);
        Some(async move {
            sweep_group(&streams, &group).await;
            HOUSEKEEPING_INTERVAL
        })
    });
}

/// Works off what was due at the start. Whatever fails stays queued for the next round.
async fn sweep_group(streams: &ClusterStreams, group: &Group) {
    let mut now = group.now().steady;
    // Once a read has timed out, the streams that need the bucket wait for the next round, and hold up no others.
    let is_slow = &AtomicBool::new(false);
    while group.leads() {
        let (due, scans) = (
            group.due_sweeps(now, SWEPT_PER_COMMAND as usize),
            group.has_policy_scans(),
        );
        if due.is_empty() && !scans {
            return;
        }
        let sweeps = stream::iter(due).map(|name| async move {
            let search = by_size(streams, &name, !is_slow.load(Ordering::Relaxed));
            let found = timeout(SWEEP_READ_TIMEOUT, search).await;
            is_slow.fetch_or(found.is_err(), Ordering::Relaxed);
            Sweep {
                stream: name.to_string(),
                ..found.ok().flatten().unwrap_or_default()
            }
        });
        let command = Command {
            install: None,
            scan: if scans { SWEPT_PER_COMMAND } else { 0 },
            sweeps: sweeps.buffer_unordered(CONCURRENT_READS).collect().await,
        };
        if let Err(fault) = group.propose_retention(command).await {
            return tracing::debug!(group = group.id(), %fault, "a retention sweep failed");
        }
        if scans {
            // A long scan must not hold up other streams' trims.
            now = group.now().steady;
        }
    }
}

/// Finds the last message boundary that the stream's size limit allows a trim at. The state machine queues the stream again if
/// this fails.
async fn by_size(streams: &ClusterStreams, name: &StreamName, may_use_bucket: bool) -> Option<Sweep> {
    let stream = streams.head_windowed(name, Consistency::Eventual).await.ok()?;
    let (incarnation, earliest) = (stream.incarnation, stream.window.earliest.position());
    let target = Limits::from(stream.window.retention).size_target(stream.next_offset);
    let read_end = |from, max_bytes| async move {
        let read = Read {
            from: ReadFrom::At(Offset::new(from)?),
            max_bytes,
            consistency: Consistency::Eventual,
            renews: false,
        };
        let result = match streams.read(name, read).await {
            // Lost data counts as one message, so that retention gets past it.
            Err(ReadError::Fault(Fault::Damaged { resume, .. })) => return resume.map(|next| next.position()),
            result => result.ok()?,
        };
        (result.incarnation == incarnation && !result.is_empty()).then(|| result.next_offset.position())
    };
    // Messages can only be read forwards, so first find any boundary shortly before the target.
    let local = local_boundary(streams, name, incarnation, (earliest, target)).await;
    let (mut boundary, mut distance) = (local.or(may_use_bucket.then_some(earliest))?, SWEEP_LOOK_BACK_BYTES);
    while local.is_none() && target.saturating_sub(distance) > boundary {
        match read_end(target - distance, Read::TO_BOUNDARY).await? {
            end if end <= target => boundary = end,
            _ => distance *= 4,
        }
    }
    while boundary < target {
        match read_end(boundary, target - boundary).await? {
            end if end <= target => boundary = end,
            _ => break,
        }
    }
    Some(Sweep {
        stream_id: incarnation.id,
        target,
        boundary,
        ..Sweep::default()
    })
}

/// A boundary shortly before `target`, from which no byte up to there is tiered.
async fn local_boundary(
    streams: &ClusterStreams,
    name: &StreamName,
    incarnation: Incarnation,
    (earliest, target): (u64, u64),
) -> Option<u64> {
    if target <= earliest {
        return Some(earliest);
    }
    let mut distance = SWEEP_LOOK_BACK_BYTES;
    loop {
        let from = target.saturating_sub(distance).max(earliest);
        let range = Offset::new(from)?..Offset::new(target + 1)?;
        let found = streams.local_boundary(name, incarnation, range).await;
        if found.is_some() || from == earliest {
            return found.map(|boundary| boundary.position());
        }
        distance = distance.saturating_mul(4);
    }
}

//! Background work of leaders: trims the streams that are due, and applies changed policies to existing streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{StreamExt as _, stream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use weir_budget::Client;
use weir_protocol::{Consistency, StreamName};
use weir_storage::features::retention::{Command, Limits, Sweep};

use super::ops;
use crate::base::background::{Duty, Supervisor};
use crate::base::limits::{HOUSEKEEPING_INTERVAL, SWEEP_READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::features::streams::{ClusterStreams, round_down};
use crate::replication::group::Group;

/// Sweeps share the node's read permits with clients.
const CONCURRENT_READS: usize = 4;

/// All groups together search once at a time per so much working memory. More searches in large messages would time out in the
/// queue for that memory.
const WORKING_BYTES_PER_SEARCH: u64 = 8 << 20;

/// Sweeps each group while this node leads it.
pub(crate) fn spawn_sweeps(streams: &Arc<ClusterStreams>, supervisor: &Supervisor) {
    let duty = Duty::every(HOUSEKEEPING_INTERVAL, "retention");
    let shared = Arc::clone(streams);
    let max_searches = streams.router.context().working_memory.limit() / WORKING_BYTES_PER_SEARCH;
    let searches = Arc::new(Semaphore::new(CONCURRENT_READS.max(max_searches as usize)));
    streams.router.spawn_for_leaders(supervisor, duty, move |group| {
        let streams = Arc::clone(&shared);
        let searches = Arc::clone(&searches);
        Some(async move {
            sweep_group(&streams, &group, &searches).await;
            HOUSEKEEPING_INTERVAL
        })
    });
}

/// Sweeps the streams that were due at the start. Whatever fails stays queued for the next round.
async fn sweep_group(streams: &ClusterStreams, group: &Group, searches: &Semaphore) {
    let mut now = group.host.now().steady;
    // Once a read has timed out, the streams that need the bucket wait for the next round, and hold up no others.
    let has_timed_out = &AtomicBool::new(false);
    while group.host.leads() {
        let due = ops::due_sweeps(group, now, SWEPT_PER_COMMAND as usize).await;
        let has_scans = ops::has_policy_scans(group).await;
        if due.is_empty() && !has_scans {
            return;
        }
        let sweeps = stream::iter(due).map(|name| async move {
            let _permit = searches.acquire().await;
            let search = find_trim_by_size(streams, &name, !has_timed_out.load(Ordering::Relaxed));
            let result = timeout(SWEEP_READ_TIMEOUT, search).await;
            if result.is_err() {
                has_timed_out.store(true, Ordering::Relaxed);
            }
            Sweep {
                stream: name.to_string(),
                ..result.ok().flatten().unwrap_or_default()
            }
        });
        let command = Command {
            install: None,
            scan: if has_scans { SWEPT_PER_COMMAND } else { 0 },
            sweeps: sweeps.buffer_unordered(CONCURRENT_READS).collect().await,
        };
        if let Err(fault) = group.writer.propose(Client::node(), command).await {
            tracing::debug!(group = group.id(), %fault, "a retention sweep failed");
            return;
        }
        if has_scans {
            // A long scan must not hold up other streams' trims.
            now = group.host.now().steady;
        }
    }
}

/// Finds the last message boundary that the stream's size limit allows a trim at. The state machine queues the stream again if
/// this fails.
async fn find_trim_by_size(streams: &ClusterStreams, name: &StreamName, may_use_bucket: bool) -> Option<Sweep> {
    let stream = streams.head(Client::node(), name, Consistency::Eventual).await.ok()?;
    let incarnation = stream.incarnation;
    let earliest = stream.window.earliest.position();
    let target = Limits::from(stream.window.retention).size_target(stream.next_offset);
    let boundary = round_down(
        Client::node(),
        streams,
        name,
        incarnation,
        earliest,
        target,
        may_use_bucket,
    )
    .await?;
    Some(Sweep {
        stream_id: incarnation.id,
        target,
        boundary,
        ..Sweep::default()
    })
}

//! Keeps the journal small where it is in memory. Such a node has no followers and never restarts, so an entry is of no use once
//! it is applied. Periodic checkpoints and recycled segments would hold hundreds of MiB.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::replicas::ReplicaManager;

/// In place of the setting. It matters only for the meta group, whose entries are moved on at each step.
pub(super) const KEEP_LOG_BYTES: u64 = 4096;

/// By how much the journal grows between two steps.
const STEP_BYTES: u64 = 4 << 20;

/// A purge takes effect a moment after its checkpoint.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const PURGE_TIMEOUT: Duration = Duration::from_millis(100);

/// Purges the logs and frees their segments whenever `added_bytes` has grown by a step.
pub(super) async fn keep_small(manager: Arc<ReplicaManager>, mut added_bytes: watch::Receiver<u64>) {
    let mut next_step = STEP_BYTES;
    while added_bytes.wait_for(|bytes| *bytes >= next_step).await.is_ok() {
        purge_logs(&manager).await;
        next_step = *added_bytes.borrow() + STEP_BYTES;
        manager.context().journal.erase();
    }
}

async fn purge_logs(manager: &ReplicaManager) {
    for group in manager.groups() {
        let Some(local) = group.host.local() else { continue };
        let applied = local.replica.observer.status().applied;
        let is_purged = || local.replica.checkpointer.purge_until(applied);
        if !is_purged() {
            group.host.checkpoint().await;
        }
        // Otherwise the journal would copy the entries into its next segment.
        let deadline = Instant::now() + PURGE_TIMEOUT;
        while !is_purged() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }
}

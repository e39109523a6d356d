//! Keeps the journal small where it is in memory. Such a node has no followers and never restarts, so an entry is of no use once
//! it is applied. Periodic checkpoints and recycled segments would hold hundreds of MiB.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::base::disk::MAX_MEMORY_JOURNAL_BYTES;
use crate::replication::replicas::ReplicaManager;

/// In place of the setting. It matters only for the meta group, whose entries are moved on at each step.
pub(super) const KEEP_LOG_BYTES: u64 = 4096;

/// The journal is emptied when it has this size. Writes [wait](crate::base::disk::DiskSpace::until_journal_is_small) at twice that.
const STEP_BYTES: u64 = MAX_MEMORY_JOURNAL_BYTES / 2;

/// A purge takes effect a moment after its checkpoint, and so does an erasure.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Purges the logs and frees their segments whenever `used_bytes` has reached a step.
pub(super) async fn keep_small(manager: Arc<ReplicaManager>, mut used_bytes: watch::Receiver<u64>) {
    let journal = &manager.context().journal;
    while used_bytes.wait_for(|bytes| *bytes >= STEP_BYTES).await.is_ok() {
        purge_logs(&manager).await;
        let erasing = journal.erase();
        let polls = Polls::start();
        while polls.pause().await && !journal.is_erased(erasing).unwrap_or(false) {}
    }
}

/// Without this, an erasure would copy the entries into the next segment.
async fn purge_logs(manager: &ReplicaManager) {
    for group in manager.groups() {
        let Some(local) = group.host.local() else { continue };
        let applied = local.replica.observer.status().applied;
        let polls = Polls::start();
        // openraft purges only up to the snapshot that it knows of, which may be that of the checkpoint before.
        while !local.replica.checkpointer.purge_until(applied) {
            group.host.checkpoint().await;
            if !polls.pause().await {
                break;
            }
        }
    }
}

struct Polls {
    deadline: Instant,
}

impl Polls {
    fn start() -> Self {
        let deadline = Instant::now() + POLL_TIMEOUT;
        Self { deadline }
    }

    /// Pauses, and returns whether time is left.
    async fn pause(&self) -> bool {
        sleep(POLL_INTERVAL).await;
        Instant::now() < self.deadline
    }
}

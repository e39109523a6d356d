//! Flushes memtables in the background, so that writers rarely exhaust the node's budget and have to do it themselves.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::replication::replicas::ReplicaManager;

const MEMTABLE_BYTES: &str = "weir_memtable_bytes";

/// Pause after a round that flushed nothing. Every batch repeats the request meanwhile.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Flushes one store at a time, which leaves the journal its share of the disk.
pub(super) async fn flush_memtables(manager: Arc<ReplicaManager>, requested: Arc<Notify>) {
    metrics::describe_gauge!(MEMTABLE_BYTES, "applied changes that are not in the stores' files yet");
    loop {
        metrics::gauge!(MEMTABLE_BYTES).set(manager.options().memtables.used_bytes() as f64);
        let is_requested = timeout(HOUSEKEEPING_INTERVAL, requested.notified()).await.is_ok();
        if is_requested && !flush_largest(&manager).await {
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Flushes the largest memtable that is due and not being written. Returns whether there was one.
async fn flush_largest(manager: &ReplicaManager) -> bool {
    let mut due = Vec::new();
    for group in manager.groups() {
        let Some(local) = group.host.local() else { continue };
        let bytes = local.machine.with_replica_store(|store| store.memtable_bytes());
        if manager.options().memtables.is_flush_due(bytes) {
            due.push((bytes, group));
        }
    }
    due.sort_by_key(|(bytes, _)| Reverse(*bytes));
    for (_, group) in due {
        if group.host.flush().await {
            return true;
        }
    }
    false
}

//! Copies the stores that still have the cache from before a split. Only a new file can get a smaller one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use weir_consensus::raft::rest;
use weir_storage::Dropped;
use weir_storage::contract::Replication;

use super::Eraser;
use crate::base::work::WorkKind;
use crate::replication::group::Group;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Limits a store's cache to its share as far as an open file allows. Returns whether it still needs a copy.
fn limit_cache(group: &Group, share_bytes: usize) -> bool {
    let limit = |store: &dyn Replication| {
        store.limit_cache(share_bytes);
        store.cache_bytes() > share_bytes + share_bytes / 2 && store.ownership().split.is_none()
    };
    group
        .host
        .local()
        .is_some_and(|local| local.machine.with_replica_store(limit))
}

impl Eraser {
    /// Runs forever, and copies for at most half of the time.
    pub(super) async fn shrink_caches(self: Arc<Self>) {
        let mut took = Duration::ZERO;
        loop {
            rest(CHECK_INTERVAL + took).await;
            let began = Instant::now();
            let state = self.repairs.state();
            for id in BTreeSet::from_iter(state.splits().parents.values()) {
                let Some(group) = self.manager.group(id.0) else {
                    continue;
                };
                let share_bytes = self.manager.cache_share(&state, id.0);
                if !limit_cache(&group, share_bytes) {
                    continue;
                }
                let _copying = self.copying.lock().await;
                // An erasure may have copied it meanwhile.
                if !limit_cache(&group, share_bytes) {
                    continue;
                }
                let on_bytes = |bytes| self.count_rewritten(bytes);
                let work = group.host.queue_work(WorkKind::Split, group.host.store_bytes());
                if let Err(error) = self.erase_store(&group, Dropped::default(), &on_bytes, &work).await {
                    tracing::debug!(group = id.0, %error, "shrinking a store's cache after a split failed");
                }
            }
            took = began.elapsed();
        }
    }
}

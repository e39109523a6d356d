//! Lineages keep a forced new cluster from deleting the objects of the cluster that it came from.
//!
//! Both share one folder. The old cluster's nodes may live on, and may have moved blocks to objects that the survivor does not know.
//! So the survivor begins a new lineage of object ids, and deletes no object of another one until an operator prunes them. A node
//! that ignores a repeated order to force a new cluster may be a copy, and does the same.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_protocol::{Fault, Feature};
use weir_storage::tier::Update;

use super::{Tier, propose_bucket};
use crate::group::Group;
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::ReplicaManager;

/// A suspension that lasts longer than this is reported. A start takes less.
const REPORT_AFTER: Duration = Duration::from_secs(15);

const SUSPENDED: Fault = Fault::Unavailable("this node has ignored force_new_cluster, and changes no objects yet");

/// A node that may be a copy neither uploads nor deletes until all groups have begun a new lineage.
pub(super) struct Suspension {
    /// Records the end of the suspension on disk. It blocks.
    on_end: Box<dyn FnOnce() + Send>,
    since: Instant,
}

/// Begins the lineage of a forced new cluster in all groups. `epoch` is the cluster's new one.
pub(crate) async fn begin_lineage(groups: Vec<Arc<Group>>, epoch: u64) -> Result<(), Fault> {
    let mut update = Update::default();
    update.begin_lineage = Some(((epoch >> u32::BITS) as u32).max(1));
    try_join_all(groups.iter().map(|group| propose_bucket(group, update.clone()))).await?;
    Ok(())
}

/// Ends a [`Suspension`], once every group has a leader and the cluster has [`Feature::BucketState`].
pub(super) async fn resume((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let epoch = uuid::Uuid::new_v4().as_u64_pair().1;
    while tier.require_lineage().is_err() && begin_and_apply(&manager, epoch).await.is_err() {
        sleep(HOUSEKEEPING_INTERVAL).await;
    }
    let ended = tier.suspension.lock().take();
    if let Some(suspension) = ended {
        // It fails only while the runtime shuts down.
        let _ = blocking(suspension.on_end).await;
    }
}

async fn begin_and_apply(manager: &ReplicaManager, epoch: u64) -> Result<(), Fault> {
    if !manager.context().has(Feature::BucketState) {
        return Err(SUSPENDED);
    }
    begin_lineage(manager.groups(), epoch).await?;
    // A sweep reads the lineage from the local replica.
    for group in manager.groups() {
        if group.local().is_some() {
            group.read_after_barrier(|_| Ok(())).await?;
        }
    }
    Ok(())
}

impl Tier {
    /// Begins a [`Suspension`].
    pub(crate) fn suspend(&self, on_end: Box<dyn FnOnce() + Send>) {
        *self.suspension.lock() = Some(Suspension {
            on_end,
            since: Instant::now(),
        });
    }

    /// Fails during a suspension. Must precede the read of the lineage by which objects are named or deleted.
    pub(super) fn require_lineage(&self) -> Result<(), Fault> {
        if self.suspension.lock().is_some() {
            return Err(SUSPENDED);
        }
        Ok(())
    }

    pub(super) fn suspension_problem(&self) -> Option<String> {
        let elapsed = self.suspension.lock().as_ref()?.since.elapsed();
        if elapsed < REPORT_AFTER || self.options.is_none() {
            return None;
        }
        let version = Feature::BucketState.version();
        Some(format!(
            "it has ignored force_new_cluster, and neither uploads nor deletes until every group has a leader and \
             the cluster has version {version}: see `weir cluster upgrade`"
        ))
    }
}

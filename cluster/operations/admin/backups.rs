//! A node's part in backups: views of its groups, and the record of the last backup.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{self, FutureExt as _, TryFutureExt as _};
use futures_util::stream::Stream;
use weir_meta::{Command, NodeId};
use weir_proto::meta::BackupPoint;
use weir_protocol::Fault;
use weir_storage::contract::Export;

use super::tier_repair::failed;
use super::{AdminError, AdminInputs, Control, LocalNode, Recoveries};
use crate::control::Commands;
use crate::features::retention::free_unpinned;
use crate::features::streams::ClusterStreams;
use crate::features::tier::{LOSS_ADVICE, Tier, losses, lost_from_pb};
use crate::operations::backup::points::PointView;
use crate::operations::backup::{self, Hold};
use crate::operations::erasure::await_releases;
use crate::replication::group::Group;
use crate::replication::lease::{Leases, Work};
use crate::replication::replicas::ReplicaManager;

/// How long a backup's response waits for its preparation. A failure within this time gets an error status and a cause.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a backup's request waits for a split. The response has not begun by then, so it can have an error status.
const LEASE_TIMEOUT: Duration = Duration::from_secs(15);

/// Backups of the cluster, and of the surviving nodes without a majority.
pub struct Backups {
    pub(super) control: Arc<Control>,
    local: Arc<LocalNode>,
    pub(super) recovery: Arc<Recoveries>,
    commands: Arc<Commands>,
    leases: Arc<Leases>,
    pub(super) manager: Arc<ReplicaManager>,
    streams: Arc<ClusterStreams>,
    pub(super) cold_tier: Arc<Tier>,
    pub(super) node: NodeId,
}

impl Backups {
    pub(super) fn new(
        inputs: &AdminInputs,
        control: &Arc<Control>,
        local: &Arc<LocalNode>,
        recovery: &Arc<Recoveries>,
    ) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            local: Arc::clone(local),
            recovery: Arc::clone(recovery),
            commands: Arc::clone(&inputs.reconciler.commands),
            leases: Arc::clone(&inputs.reconciler.leases),
            manager: Arc::clone(&inputs.manager),
            streams: Arc::clone(&inputs.subscriptions.streams),
            cold_tier: Arc::clone(&inputs.repairs.tier),
            node: NodeId(inputs.manager.context().node),
        })
    }

    /// The backup file of `group`. It includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// [`AdminError`], also when this node has no replica of the group.
    pub async fn backup(&self, group: u64) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + use<>, AdminError> {
        self.local.check_intact(group)?;
        let hosted = self.local.hosted_group(group)?;
        // An export moves the latest writes into the store's cache, where the estimate misses them until a checkpoint.
        let export_bytes = hosted.host.store_bytes();
        let settled = self.settle(Arc::clone(&hosted));
        let tier = Arc::clone(&self.cold_tier);
        let exported = Arc::clone(&hosted);
        let mut export = async move {
            settled.await?;
            prepare_objects(&tier, &exported).await?;
            export(&exported).await
        }
        .boxed();
        let export = match tokio::time::timeout(PREPARE_TIMEOUT, &mut export).await {
            Ok(export) => future::ok(export?).boxed(),
            Err(_) => export.map_err(io::Error::other).boxed(),
        };
        let origin = backup::Origin {
            folder: group,
            export_bytes,
            group: Some((hosted, Hold::FULL_BACKUP)),
            extents: Vec::new(),
            disk: Arc::clone(&self.manager.context().disk),
            work: Arc::clone(&self.manager.context().work),
        };
        let tier = Arc::clone(&self.cold_tier);
        Ok(backup::stream(&self.control.cluster_id(), group, origin, export, tier))
    }

    /// A view of `group` for a backup point. It includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// As [`Backups::backup`].
    pub async fn point_view(&self, group: u64) -> Result<PointView, AdminError> {
        self.local.check_intact(group)?;
        let hosted = self.local.hosted_group(group)?;
        let epoch = self.serving_epoch(group)?;
        self.settle(Arc::clone(&hosted)).await?;
        // A point takes single blocks, so objects with dropped payload can stay. Most points need no object at all, and go on
        // while the bucket fails.
        if let Some(objects) = self.cold_tier.of(Arc::clone(&hosted)) {
            let _ = tokio::time::timeout(PREPARE_TIMEOUT, objects.repack_damaged()).await;
        }
        let export = export(&hosted).await?;
        let view = PointView::new(
            self.control.cluster_id(),
            epoch,
            hosted,
            Arc::clone(&self.cold_tier),
            export,
        );
        match view {
            Some(view) if self.serving_epoch(group)? == epoch => Ok(view),
            _ => Err(AdminError::Unavailable(format!(
                "this node's replica of group {group} changed during the backup; try again"
            ))),
        }
    }

    /// Fails during a recovery, in which the groups may not fit together.
    fn serving_epoch(&self, group: u64) -> Result<u64, AdminError> {
        let standing = &self.manager.context().standing;
        standing.require_serving().map_err(|fault| unavailable(group, &fault))?;
        Ok(self.control.state().epoch())
    }

    /// Waits until a group keeps nothing for forks that were deleted, and is not handing over slots.
    fn settle(&self, group: Arc<Group>) -> impl Future<Output = Result<(), AdminError>> + Send + use<> {
        let streams = Arc::clone(&self.streams);
        let leases = Arc::clone(&self.leases);
        async move {
            let id = group.id();
            let released = await_releases(&streams.router).await;
            released.map_err(|error| AdminError::Unavailable(format!("group {id} cannot be copied now: {error}")))?;
            let leased = leases.waiter(Work::Backup).wait(&group, LEASE_TIMEOUT).await;
            leased.map_err(|fault| unavailable(id, &fault))?;
            free_unpinned(&group).await.map_err(|fault| unavailable(id, &fault))
        }
    }

    /// Records that a backup was completed now, so that monitoring can detect when backups stop.
    pub async fn record_backup(&self) -> Result<(), AdminError> {
        self.control
            .execute(Command::RecordBackup(self.local.now_seconds()))
            .await
            .map(drop)
    }

    /// Records that a point was completed now. The next is due after `interval`, unless that is zero, and the next full copy after
    /// `full_due_in`, which is negative if it is overdue. Both are seconds.
    pub async fn record_point(&self, interval: u64, full_due_in: i64) -> Result<(), AdminError> {
        let completed_at = self.local.now_seconds();
        let point = BackupPoint {
            completed_at,
            interval,
            full_due_at: completed_at.saturating_add_signed(full_due_in),
        };
        self.commands.run(Command::RecordPoint(point)).await?;
        Ok(())
    }
}

fn unavailable(group: u64, fault: &Fault) -> AdminError {
    AdminError::Unavailable(format!("the streams of group {group} cannot be copied now: {fault}"))
}

/// Makes a group's objects fit for a backup, which takes them whole: intact, and without dropped payload.
async fn prepare_objects(tier: &Arc<Tier>, group: &Arc<Group>) -> Result<(), AdminError> {
    let id = group.id();
    let prepared = match tier.of(Arc::clone(group)) {
        Some(objects) => objects.prepare_backup().await,
        None => Ok(()),
    };
    let lost = losses(group).await.map_err(|fault| failed(id, fault))?;
    if let Some(first) = lost.named.into_iter().next().map(|first| lost_from_pb(id, first)) {
        return Err(AdminError::Impossible(format!(
            "group {id} cannot be backed up, as {} of its streams have lost data. Stream {:?}: {}. To make backups \
             possible again, {LOSS_ADVICE}",
            lost.streams,
            first.stream,
            first.describe()
        )));
    }
    prepared.map_err(|error| failed(id, error))
}

async fn export(group: &Group) -> Result<Box<dyn Export>, AdminError> {
    let exported = group
        .reader
        .export()
        .await
        .map_err(|fault| unavailable(group.id(), &fault))?;
    exported.ok_or_else(|| {
        let advice = "With storage 'file', stop the node and copy its data directory";
        AdminError::Impossible(format!(
            "only storage 'redb' can be copied while the node runs. {advice}"
        ))
    })
}

//! Erases dropped payload from the bucket: what is live beside it moves to new objects, and the old ones are deleted.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_protocol::{Consistency, Fault};
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, ObjectId};

use super::error::{EraseError, retried};
use super::{Eraser, SPLIT_TIMEOUT, catch_up};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::features::tier::{GroupTier, MIN_GRACE, OnUpload, TierError};
use crate::replication::group::Group;
use crate::replication::lease::{Holder, Lease, Waiter, Work, first_blocker};

/// How long no dead object may be deleted before the erasure fails. It is longer than the hold of a backup that has ended.
const DELETE_TIMEOUT: Duration = Duration::from_secs(90);

impl Eraser {
    /// The groups that this node leads, with the time of their objects' last erasure if they have any.
    pub(super) async fn led_groups(&self) -> Vec<(Arc<Group>, Option<u64>)> {
        let mut led = Vec::new();
        for group in self.manager.groups().into_iter().filter(|group| group.host.leads()) {
            let bucket = group.host.read_store(tier::bucket_state).await.unwrap_or_default();
            let has_objects = !bucket.location.is_empty();
            led.push((group, has_objects.then_some(bucket.erased_at)));
        }
        led
    }

    /// Erases the objects of a group that this node leads. Begins again after each split that interrupts it.
    pub(super) async fn erase_objects(&self, group: &Arc<Group>, on_upload: OnUpload<'_>) -> Result<(), EraseError> {
        let began = Instant::now();
        loop {
            let result = retried(|| self.try_erase_objects(group, on_upload)).await;
            let is_transient = result.as_ref().is_err_and(EraseError::is_transient);
            let is_blocked = is_transient && first_blocker(&self.repairs.state(), Work::Erasure).is_some();
            if !is_blocked || began.elapsed() >= SPLIT_TIMEOUT {
                return result;
            }
            if self.leases.waiter(Work::Erasure).wait_all(SPLIT_TIMEOUT).await.is_err() {
                return result;
            }
        }
    }

    async fn try_erase_objects(&self, group: &Arc<Group>, on_upload: OnUpload<'_>) -> Result<(), EraseError> {
        catch_up(group).await?;
        if let Some(tier) = self.repairs.tier.of(Arc::clone(group)) {
            return Ok(self.erase_tier(group, &tier, on_upload).await?);
        }
        if group.reader.read_after_barrier(tier::state).await?.objects > 0 {
            return Err(EraseError::Prevented("this node has no tier_url"));
        }
        // Its folder may still have orphans.
        Ok(self.repairs.tier.require_cluster_url().await?)
    }

    /// Returns once no object has what was dropped before the call, and records that.
    async fn erase_tier(&self, group: &Group, tier: &GroupTier, on_upload: OnUpload<'_>) -> Result<(), TierError> {
        let began = group.host.now().wall.as_millis();
        if tier.state().await?.objects > 0 {
            // Deletes from a copy of the bucket would prove nothing.
            tier.require_one_server().await?;
        }
        let mut evacuated = tier.evacuate(on_upload).await?;
        let dead = std::mem::take(&mut evacuated.dead);
        delete_dead(group, tier, self.leases.waiter(Work::ErasureDelete), dead).await?;
        // Uploads that began before the fence become orphans, and the sweep must see them. Only the leader has any.
        self.repairs.tier.wait_for_uploads().await;
        evacuated.require_complete()?;
        // A split's child would inherit the time of this erasure.
        let lease = Lease::read(group, Consistency::Linearizable).await?;
        if let Some(holder) = lease.blocker(Work::Erasure) {
            return Err(Fault::from(holder).into());
        }
        // Objects of other clusters may have erased bytes, and no scrub may have counted them yet.
        let unknown_objects = tier.sweep_all().await?;
        tier.update(|update| {
            update.erased_at = Some(began);
            update.unknown_objects = Some(unknown_objects);
        })
        .await?;
        Ok(())
    }
}

/// Deletes dead objects until the index has forgotten all of these.
async fn delete_dead(
    group: &Group,
    tier: &GroupTier,
    waiter: Waiter,
    mut left: Vec<ObjectId>,
) -> Result<(), TierError> {
    // A reader that finds an object gone looks up where its blocks are now, so a short grace period is enough.
    let grace = MIN_GRACE.min(tier.options.grace);
    let mut progressed_at = Instant::now();
    while !left.is_empty() {
        tier.await_sole_owner().await?;
        tier.delete_dead(grace, &waiter).await?;
        let count = left.len();
        left = group
            .reader
            .read_after_barrier(move |store| indexed(store, left))
            .await?;
        if left.len() < count {
            progressed_at = Instant::now();
        } else if progressed_at.elapsed() >= DELETE_TIMEOUT {
            return Err(Fault::from(Holder::Backup).into());
        }
        sleep(HOUSEKEEPING_INTERVAL / 4).await;
    }
    Ok(())
}

/// Those of the objects that the index has.
fn indexed(store: &dyn Storage, ids: Vec<ObjectId>) -> Result<Vec<ObjectId>, StorageError> {
    let mut indexed = Vec::new();
    for id in ids {
        if tier::object(store, id)?.is_some() {
            indexed.push(id);
        }
    }
    Ok(indexed)
}

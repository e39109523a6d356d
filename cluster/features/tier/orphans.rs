//! Deletes orphans: objects of this cluster that no index has.
//!
//! Those in a group's folder are uploads that were never published. Those in a folder beyond the last group's are the copies of an
//! aborted split, or belong to a group that this cluster does not know, as it was started from old disks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use weir_budget::Client;
use weir_consensus::peer::{Method, Status};
use weir_meta::MetaState;
use weir_protocol::Fault;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, ObjectId};

use super::delete::{LAST_COPY, read_facts, select};
use super::listing::{Unowned, count, unindexed};
use super::plan::delete::{self as plan, ClusterFacts, Disposition, GroupFacts, Reason};
use super::restore_blocks::Catalog;
use super::{GroupTier, Tier, TierError};
use crate::replication::group::{Group, plain_reply};
use crate::replication::lease::BEING_SPLIT;
use crate::replication::replicas::NO_GROUP;

/// How long another group may take to list its folder.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(60);

/// The dispositions of those `listed` objects that the index lacks, and the facts behind them. Both are from one store, as a repair may
/// put an older one in its place.
pub(super) fn judge_unindexed(
    store: &dyn Storage,
    listed: Vec<ObjectId>,
    now_ms: u64,
) -> Result<(Vec<(ObjectId, Disposition)>, GroupFacts), StorageError> {
    // The epoch is read first. An object that the index lacks after its epoch has ended can never be published.
    let facts = read_facts(store, now_ms)?;
    let ids = unindexed(store, listed)?;
    let dispositions = ids.into_iter().map(|id| (id, plan::unindexed(id, &facts))).collect();
    Ok((dispositions, facts))
}

/// Fails unless all of the objects may be deleted.
fn require_deletable(objects: &Unowned, facts: &ClusterFacts) -> Result<(), Fault> {
    for (folder, ids) in objects {
        for id in ids {
            match plan::unowned(*folder, *id, facts) {
                Disposition::Delete => {}
                Disposition::Keep(Reason::Split) => return Err(BEING_SPLIT),
                _ => return Err(LAST_COPY),
            }
        }
    }
    Ok(())
}

fn is_foreign(folder: u64, id: ObjectId, facts: &ClusterFacts) -> bool {
    plan::unowned(folder, id, facts) == Disposition::Keep(Reason::Foreign)
}

fn retain(objects: &mut Unowned, stays: impl Fn(u64, ObjectId) -> bool) {
    objects.retain(|folder, ids| {
        ids.retain(|id| stays(*folder, *id));
        !ids.is_empty()
    });
}

impl GroupTier {
    /// Deletes all orphans now, as before a bucket is given up. Returns how many objects of other clusters stay.
    pub(crate) async fn sweep_all(&self) -> Result<u64, TierError> {
        // Without objects, nothing else shows that this is the right bucket. A group may have orphans all the same, such as the
        // copies that its split did not need.
        if self.state().await?.objects == 0 {
            self.tier.require_cluster_url().await?;
            self.require_one_server().await?;
        }
        match self.sweep_both().await {
            Err(error) if error.is_unannounced() => {
                self.await_sole_owner().await?;
                self.sweep_both().await
            }
            swept => swept,
        }
    }

    async fn sweep_both(&self) -> Result<u64, TierError> {
        self.sweep_unowned().await?;
        self.sweep().await
    }

    /// See [`Tier::await_sole_owner`].
    pub(crate) async fn await_sole_owner(&self) -> Result<(), TierError> {
        self.tier.await_sole_owner(self.group.context()).await
    }

    /// Deletes the orphans in the group's folder. Returns how many objects of other clusters stay.
    pub(super) async fn sweep(&self) -> Result<u64, TierError> {
        let listed = Vec::from_iter(self.list().await?);
        let (mut dispositions, mut facts) = self.judge(listed).await?;
        if !select(&dispositions, Disposition::Fence).is_empty() {
            self.fence().await?;
            let ids = dispositions.iter().map(|(id, _)| *id).collect();
            (dispositions, facts) = self.judge(ids).await?;
        }
        let orphans = select(&dispositions, Disposition::Delete);
        if !orphans.is_empty() {
            self.add_losses(&mut facts).await?;
        }
        for id in &orphans {
            if plan::unindexed(*id, &facts) != Disposition::Delete {
                return Err(LAST_COPY.into());
            }
        }
        let deleted = orphans.len();
        self.delete_all(self.id(), orphans).await?;
        if deleted > 0 {
            tracing::info!(
                group = self.id(),
                deleted,
                "deleted objects that were left by unfinished uploads"
            );
        }
        let foreign = select(&dispositions, Disposition::Keep(Reason::Foreign));
        Ok(foreign.len() as u64 + count(&self.foreign_unowned().await?))
    }

    /// Those of the `listed` objects that the index lacks, and that this cluster's history cannot have left.
    pub(super) async fn foreign_among(&self, listed: BTreeSet<ObjectId>) -> Result<Vec<ObjectId>, Fault> {
        let (dispositions, _) = self.judge(Vec::from_iter(listed)).await?;
        Ok(select(&dispositions, Disposition::Keep(Reason::Foreign)))
    }

    /// The objects of other clusters beyond the last group's folder. The last group counts and prunes them, so for other groups
    /// there are none.
    pub(super) async fn foreign_unowned(&self) -> Result<Unowned, TierError> {
        if !self.is_last() {
            return Ok(Unowned::new());
        }
        let mut unowned = self.list_unowned(true).await?;
        if !unowned.is_empty() {
            let (facts, _) = self.cluster_facts().await?;
            retain(&mut unowned, |folder, id| is_foreign(folder, id, &facts));
        }
        Ok(unowned)
    }

    /// Must follow the listing that is judged.
    async fn cluster_facts(&self) -> Result<(ClusterFacts, Arc<MetaState>), Fault> {
        let state = self.cluster()?.current_state().await?;
        let facts = ClusterFacts {
            lineage: self.state().await?.lineage(),
            groups: state.groups().len() as u64,
            has_planned_split: state.reserved().next().is_some(),
            aborted_child: state.splits().aborted_child,
            are_groups_intact: true,
        };
        Ok((facts, state))
    }

    async fn judge(&self, listed: Vec<ObjectId>) -> Result<(Vec<(ObjectId, Disposition)>, GroupFacts), Fault> {
        let now_ms = self.group.host.now().steady.as_millis();
        let judge = move |store: &dyn Storage| judge_unindexed(store, listed, now_ms);
        self.group.reader.read_after_barrier(judge).await
    }

    /// Adds the objects that are missing or suspect now. If there are none, restores the recorded losses from any object that has
    /// their blocks, as the caller is about to delete such objects.
    async fn add_losses(&self, facts: &mut GroupFacts) -> Result<(), TierError> {
        self.require_sole_owner().await?;
        facts.missing = self.missing().await?;
        facts.bucket.suspects = self.bucket_state().await?.suspects;
        if !facts.has_unverified_loss() {
            self.restore_lost(Catalog::default()).await?;
        }
        Ok(())
    }

    /// Deletes the orphans beyond the last group's folder. Fails during a split, and while they may have a last copy.
    pub(super) async fn sweep_unowned(&self) -> Result<(), TierError> {
        // For the folders after the next one, the last group's listing is enough.
        let mut orphans = self.list_unowned(self.is_last()).await?;
        if orphans.is_empty() {
            return Ok(());
        }
        let (mut facts, state) = self.cluster_facts().await?;
        retain(&mut orphans, |folder, id| !is_foreign(folder, id, &facts));
        if orphans.is_empty() {
            return Ok(());
        }
        require_deletable(&orphans, &facts)?;
        facts.are_groups_intact = self.are_groups_intact(&state).await?;
        require_deletable(&orphans, &facts)?;
        for (folder, ids) in orphans {
            self.delete_all(folder, ids).await?;
        }
        Ok(())
    }

    async fn are_groups_intact(&self, state: &MetaState) -> Result<bool, Fault> {
        let manager = self.cluster()?.manager.upgrade().ok_or(NO_GROUP)?;
        for id in state.groups().keys() {
            let group = manager.group(id.0).ok_or(NO_GROUP)?;
            let is_intact = if group.host.serving().is_some() {
                self.tier.confirm_intact(&group).await?
            } else {
                group
                    .remote
                    .ask(Client::node(), Method::ConfirmIntact, &(), CONFIRM_TIMEOUT)
                    .await?
            };
            if !is_intact {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Tier {
    /// Whether the bucket has all that a group needs, after restoring what the orphans have of its losses.
    async fn confirm_intact(&self, group: &Arc<Group>) -> Result<bool, Fault> {
        let Some(tier) = self.of(Arc::clone(group)) else {
            return Ok(false);
        };
        tier.catch_up().await?;
        let mut facts = GroupFacts::default();
        if tier.add_losses(&mut facts).await.is_err() || facts.has_unverified_loss() {
            return Ok(false);
        }
        let bucket = group.reader.read_after_barrier(tier::bucket_state).await?;
        Ok(bucket.lost_bytes == 0)
    }

    pub(crate) async fn serve_confirm_intact(&self, group: &Arc<Group>) -> (Status, Bytes) {
        plain_reply(self.confirm_intact(group).await)
    }
}

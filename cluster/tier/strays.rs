//! Objects in folders that belong to no group: the copies of an aborted split, and groups that this cluster never heard of,
//! as it was forced from an old one or started from old disks.
//!
//! The last group answers for those of other lineages, and is pruned last: until then, any group may find lost blocks in them.
//! No group is split meanwhile, so their folders stay beyond the last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_meta::{MetaState, SplitCommand};
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::tier::ObjectId;

use super::delete::IN_DOUBT;
use super::{BEING_SPLIT, Cluster, GroupTier, TierError, newest};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::NO_GROUP;

/// How long the reports may take to show that the other groups are pruned.
const REPORT_PATIENCE: Duration = Duration::from_secs(10);

const NO_META_LEADER: Fault = Fault::Unavailable("the meta group has no leader");

/// By folder.
pub(super) type Strays = BTreeMap<u64, Vec<ObjectId>>;

pub(super) fn count(strays: &Strays) -> u64 {
    strays.values().map(|ids| ids.len() as u64).sum()
}

impl GroupTier {
    fn cluster(&self) -> Result<&Cluster, Fault> {
        self.tier.cluster.get().ok_or(NO_GROUP)
    }

    fn last_group(&self) -> Result<u64, Fault> {
        Ok(self.cluster()?.states.borrow().groups().len() as u64)
    }

    /// Those of other lineages, while this group shares the bucket with an old cluster.
    pub(super) async fn foreign_strays(&self) -> Result<Strays, TierError> {
        let ((state, bucket), mut strays) = (self.states().await?, Strays::new());
        if bucket.is_shared {
            let (last, mut listing) = (self.last_group()?, self.tier.client.list_all()?);
            while let Some((folder, id)) = listing.next_with_folder().await? {
                if folder > last && id.lineage() != state.lineage() {
                    strays.entry(folder).or_default().push(id);
                }
            }
        }
        Ok(strays)
    }

    /// The same for the last group, and none for the others.
    pub(super) async fn adopted_strays(&self) -> Result<Strays, TierError> {
        if self.id() == self.last_group()? {
            self.foreign_strays().await
        } else {
            Ok(Strays::new())
        }
    }

    /// Deletes [`Self::adopted_strays`]. Fails unless all other groups are pruned.
    pub(super) async fn prune_strays(&self, strays: &Strays) -> Result<(), TierError> {
        let began = Instant::now();
        while !strays.is_empty() {
            let reports = self.tier.current_reports().await.0;
            let groups = newest(reports.values());
            match (1..self.id()).find(|id| groups.get(id).is_none_or(|group| group.is_shared)) {
                None => break,
                Some(id) if began.elapsed() >= REPORT_PATIENCE => {
                    return Err(TierError::Damaged(format!("group {id} must be pruned first")));
                }
                Some(_) => sleep(HOUSEKEEPING_INTERVAL / 4).await,
            }
        }
        for (folder, ids) in strays {
            self.delete_all(*folder, ids.clone()).await?;
        }
        Ok(())
    }

    /// Those of this group's lineage, in the folders that the next splits would use.
    pub(super) async fn own_strays(&self) -> Result<Strays, TierError> {
        let (lineage, mut strays) = (self.states().await?.0.lineage(), Strays::new());
        if self.cluster()?.states.borrow().cluster_version() >= weir_meta::SPLIT_VERSION {
            for folder in self.last_group()? + 1.. {
                let mut ids = Vec::from_iter(self.list_folder(folder).await?);
                ids.retain(|id| id.lineage() == lineage);
                if ids.is_empty() {
                    break;
                }
                strays.insert(folder, ids);
            }
        }
        Ok(strays)
    }

    /// Deletes [`Self::own_strays`]. Fails during a split, and while they may have the last copy of something.
    pub(super) async fn sweep_strays(&self) -> Result<(), TierError> {
        self.tier.require_lineage()?;
        let strays = self.own_strays().await?;
        let Some(first) = strays.keys().next() else {
            return Ok(());
        };
        // A split that begins after the listing gives its copies other ids.
        let state = self.current_state().await?;
        if state.groups().len() as u64 >= *first || state.reserved().next().is_some() {
            return Err(BEING_SPLIT.into());
        }
        self.allow_delete_unknown().await?;
        // They may be copies from any group.
        let reports = self.tier.current_reports().await.0;
        let has_losses = |group: &&pb::GroupTier| group.losses.as_ref().is_some_and(|losses| losses.bytes > 0);
        if newest(reports.values()).values().any(has_losses) || self.states().await?.1.lost_bytes > 0 {
            return Err(IN_DOUBT.into());
        }
        for (folder, ids) in strays.into_iter().rev() {
            self.delete_all(folder, ids).await?;
        }
        Ok(())
    }

    /// The meta group's state with all that was decided before the call.
    async fn current_state(&self) -> Result<Arc<MetaState>, Fault> {
        let cluster = self.cluster()?;
        let commands = cluster.commands.upgrade().ok_or(NO_GROUP)?;
        // No split has the id 0.
        let outcome = commands.run_extended(&SplitCommand::Finish(0).into()).await;
        let (version, mut states) = (outcome.map_err(|_| NO_META_LEADER)?.version, cluster.states.clone());
        let current = states.wait_for(|state| state.version() >= version);
        match tokio::time::timeout(REPORT_PATIENCE, current).await {
            Ok(Ok(state)) => Ok(Arc::clone(&state)),
            _ => Err(NO_META_LEADER),
        }
    }
}

//! Objects in folders that belong to no group: the copies of an aborted split, and groups that this cluster never heard of,
//! as it was forced from an old one or started from old disks.
//!
//! Any group may find lost blocks in them. The last group answers for those of other lineages, and is pruned last.
//! No group is split meanwhile, so their folders stay beyond the last.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use weir_consensus::peer::{Method, Status};
use weir_meta::{MetaState, SplitCommand};
use weir_protocol::{Fault, Feature};
use weir_storage::tier::{self, ObjectId};

use super::delete::IN_DOUBT;
use super::{BEING_SPLIT, Cluster, GroupTier, Tier, TierError};
use crate::control::newest_tiers;
use crate::group::{Group, plain_reply};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::NO_GROUP;

/// How long the reports may take to show that the other groups are pruned.
const REPORT_PATIENCE: Duration = Duration::from_secs(10);

/// For a listing of a group's folder.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(60);

const NO_META_LEADER: Fault = Fault::Unavailable("the meta group has no leader");

/// By folder.
pub(super) type Strays = BTreeMap<u64, Vec<ObjectId>>;

pub(super) fn count(strays: &Strays) -> u64 {
    strays.values().map(|ids| ids.len() as u64).sum()
}

impl Tier {
    /// Whether the bucket has all that a group needs, after taking from the strays what it can use.
    async fn confirm_intact(&self, group: &Arc<Group>) -> Result<bool, Fault> {
        let Some(tier) = self.of(Arc::clone(group)) else {
            return Ok(false);
        };
        group.read_after_barrier(|_| Ok(())).await?;
        let is_allowed = tier.allow_delete_unknown().await.is_ok();
        Ok(is_allowed && group.read_after_barrier(tier::bucket_state).await?.lost_bytes == 0)
    }

    pub(crate) async fn serve_confirm_intact(&self, group: &Arc<Group>) -> (Status, Bytes) {
        plain_reply(self.confirm_intact(group).await)
    }
}

impl GroupTier {
    fn cluster(&self) -> Result<&Cluster, Fault> {
        self.tier.cluster.get().ok_or(NO_GROUP)
    }

    fn last_group(&self) -> Result<u64, Fault> {
        Ok(self.cluster()?.states.borrow().groups().len() as u64)
    }

    /// The objects beyond the last group's folder whose lineage is wanted. This lists the whole tier.
    pub(super) async fn strays(&self, is_wanted: impl Fn(u32) -> bool) -> Result<Strays, TierError> {
        let last = self.last_group()?;
        let mut listing = self.tier.client.list_all()?;
        let mut strays = Strays::new();
        while let Some((folder, id)) = listing.next_with_folder().await? {
            if folder > last && is_wanted(id.lineage()) {
                strays.entry(folder).or_default().push(id);
            }
        }
        Ok(strays)
    }

    fn is_last(&self) -> bool {
        self.last_group() == Ok(self.id())
    }

    /// For the last group, those of other lineages, while it shares the bucket with an old cluster.
    pub(super) async fn adopted_strays(&self) -> Result<Strays, TierError> {
        let (state, bucket) = self.states().await?;
        if bucket.is_shared && self.is_last() {
            self.strays(|lineage| lineage != state.lineage()).await
        } else {
            Ok(Strays::new())
        }
    }

    /// Deletes [`Self::adopted_strays`]. Fails unless all other groups are pruned.
    pub(super) async fn prune_strays(&self, strays: &Strays) -> Result<(), TierError> {
        let began = Instant::now();
        while !strays.is_empty() {
            let reports = self.tier.current_reports().await.0;
            let groups = newest_tiers(reports.values());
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

    /// Deletes those of this group's lineage. Fails during a split, and while they may have the last copy of something.
    pub(super) async fn sweep_strays(&self) -> Result<(), TierError> {
        if !self.cluster()?.states.borrow().has(Feature::Splits) {
            return Ok(());
        }
        self.tier.require_lineage()?;
        // Splits use only the next folder. One listing of the whole tier is enough for the others.
        if !self.is_last() && self.list_folder(self.last_group()? + 1).await?.is_empty() {
            return Ok(());
        }
        let own = self.states().await?.0.lineage();
        let strays = self.strays(|lineage| lineage == own).await?;
        let Some(first) = strays.keys().next() else {
            return Ok(());
        };
        // A split that begins after the listing gives its copies other ids.
        let state = self.current_state().await?;
        if state.groups().len() as u64 >= *first || state.reserved().next().is_some() {
            return Err(BEING_SPLIT.into());
        }
        // They may be copies from any group.
        let manager = self.cluster()?.manager.upgrade().ok_or(NO_GROUP)?;
        for id in state.groups().keys() {
            let group = manager.group(id.0).ok_or(NO_GROUP)?;
            let is_intact = match group.serving() {
                Some(_) => self.tier.confirm_intact(&group).await?,
                None => group.ask(Method::ConfirmIntact, &(), CONFIRM_TIMEOUT).await?,
            };
            if !is_intact {
                return Err(IN_DOUBT.into());
            }
        }
        for (folder, ids) in strays {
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
        let version = outcome.map_err(|_| NO_META_LEADER)?.version;
        let mut states = cluster.states.clone();
        let current = states.wait_for(|state| state.version() >= version);
        match tokio::time::timeout(REPORT_PATIENCE, current).await {
            Ok(Ok(state)) => Ok(Arc::clone(&state)),
            _ => Err(NO_META_LEADER),
        }
    }
}

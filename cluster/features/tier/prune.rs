//! `weir cluster tier prune`: deletes the objects that another cluster with this id has left, as before a recovery.
//!
//! Any group may find lost blocks in the folders that belong to no group. So the last group deletes those, after all others are
//! pruned. No group is split until then, so they stay beyond the last group's folder.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::listing::count;
use super::plan::delete::prunable;
use super::{GroupTier, TierError, losses};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::control::newest_tiers;

/// How long the nodes' reports may take to show that the other groups are pruned.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

const DATA_IS_LOST: &str = "data is lost, and the unknown objects may have its last copy: first repair, delete or \
     trim the streams that `weir cluster tier lost` lists";

impl GroupTier {
    /// Deletes the objects of other clusters, after restoring from them what the group has lost, and lets the leader
    /// delete inherited objects when they die. Returns how many it has deleted. Fails if anything stays lost.
    pub(crate) async fn prune(&self) -> Result<u64, TierError> {
        let must_wait = match self.require_sole_owner().await {
            Err(error) if error.is_unannounced() => true,
            checked => checked.map(|()| false)?,
        };
        // An object that appears after this listing is not deleted, and so cannot have been missed by the check.
        let listed = self.list().await?;
        let unowned = self.foreign_unowned().await?;
        // The wait takes up to a minute, and only protects objects.
        if must_wait && !(unowned.is_empty() && self.unknown_among(listed.clone()).await?.is_empty()) {
            self.await_sole_owner().await?;
        }
        self.check().await?;
        // The log remembers only the latest uploaders. An upload of an earlier one must not be published after this decision.
        self.fence().await?;
        let foreign = self.foreign_among(listed).await?;
        let decide =
            |lost_bytes| prunable(&foreign, lost_bytes).map_err(|_| TierError::Damaged(DATA_IS_LOST.to_owned()));
        self.verify_overlapped(decide(0)?).await?;
        let inherited = decide(losses(&self.group).await?.bytes)?;
        let deleted = inherited.len() as u64 + count(&unowned);

        if !unowned.is_empty() {
            self.wait_for_other_prunes().await?;
        }
        for (folder, ids) in unowned {
            self.delete_all(folder, ids).await?;
        }
        self.update(|update| update.unshare = true).await?;
        self.delete_all(self.id(), inherited).await?;
        self.compare().await?;
        tracing::info!(group = self.id(), deleted, "pruned the objects of other clusters");
        Ok(deleted)
    }

    /// Fails unless the groups before this one report that they are pruned.
    async fn wait_for_other_prunes(&self) -> Result<(), TierError> {
        let began = Instant::now();
        loop {
            let (reports, _) = self.tier.current_reports().await;
            let groups = newest_tiers(reports.values());
            let is_unpruned = |id: &u64| groups.get(id).is_none_or(|group| group.is_shared);
            let Some(id) = (1..self.id()).find(is_unpruned) else {
                return Ok(());
            };
            if began.elapsed() >= REPORT_TIMEOUT {
                return Err(TierError::Damaged(format!("group {id} must be pruned first")));
            }
            sleep(HOUSEKEEPING_INTERVAL / 4).await;
        }
    }
}

//! The cold tier as the groups use it.

use async_trait::async_trait;
use tokio::time::{Instant, timeout_at};
use weir_protocol::Fault;
use weir_storage::features::tier::{Blocks, Missing, TIERED};

use super::Tier;
use crate::base::disk::DiskSpace;
use crate::replication::group::ColdTier;

#[async_trait]
impl ColdTier for Tier {
    async fn load(
        &self,
        group: u64,
        missing: &Missing,
        max_bytes: u64,
        deadline: Instant,
        blocks: &mut Blocks,
    ) -> Result<bool, Fault> {
        let unreadable = self.cache.load(group, missing, max_bytes, deadline, blocks).await?;
        if unreadable.is_empty() {
            return Ok(false);
        }
        // Those that are not recorded as lost are verified, so that the next attempt knows.
        let group = self
            .replicas
            .get()
            .and_then(|replicas| replicas.upgrade()?.group(group));
        let tier = group.and_then(|group| self.of(group)).ok_or(TIERED)?;
        let Ok(Ok(lost)) = timeout_at(deadline, tier.verify_unreadable(unreadable)).await else {
            return Err(TIERED);
        };
        for extent in lost {
            blocks.insert_unreadable(&extent);
        }
        Ok(true)
    }

    fn is_served_by_others(&self, other_replicas: &[(u64, u64)]) -> bool {
        Self::is_served_by_others(self, other_replicas)
    }

    fn wants_space(&self, disk: &DiskSpace) -> bool {
        Self::wants_space(self, disk)
    }
}

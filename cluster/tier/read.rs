//! The cold tier as the groups use it.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::{Instant, timeout_at};
use weir_protocol::Fault;
use weir_storage::tier::{Blocks, Missing, TIERED};

use super::Tier;
use crate::disk::DiskSpace;
use crate::group::{ColdTier, Group};

#[async_trait]
impl ColdTier for Tier {
    async fn load(
        &self,
        group: Arc<Group>,
        missing: &Missing,
        max_bytes: u64,
        deadline: Instant,
        blocks: &mut Blocks,
    ) -> Result<bool, Fault> {
        let unreadable = self
            .cache
            .load(group.id(), missing, max_bytes, deadline, blocks)
            .await?;
        if unreadable.is_empty() {
            return Ok(false);
        }
        // Those that are not recorded as lost are verified, so that the next attempt knows.
        let tier = self.of(group).ok_or(TIERED)?;
        let Ok(Ok(lost)) = timeout_at(deadline, tier.verify_unreadable(unreadable)).await else {
            return Err(TIERED);
        };
        for extent in lost {
            blocks.insert_unreadable(&extent);
        }
        Ok(true)
    }

    fn is_served_by_others(&self, group: &Group) -> bool {
        Self::is_served_by_others(self, group)
    }

    fn wants_space(&self, disk: &DiskSpace) -> bool {
        Self::wants_space(self, disk)
    }
}

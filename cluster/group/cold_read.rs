//! Reads that need blocks from the cold tier.

use std::sync::Arc;

use async_trait::async_trait;
use tokio::time::Instant;
use weir_consensus::peer::MemoryPermit;
use weir_protocol::{Fault, ReadError};
use weir_storage::Storage;
use weir_storage::tier::{Blocks, Missing, TIERED};

use super::failover::NOT_SERVING;
use super::{Group, LocalReplica};
use crate::disk::DiskSpace;
use crate::limits::TIERED_READ_TIMEOUT;

/// A group's interface to the cold tier.
#[async_trait]
pub(crate) trait ColdTier: Send + Sync {
    /// Adds the blocks for a read of `max_bytes` to `blocks`. Returns whether any of them is lost.
    async fn load(
        &self,
        group: Arc<Group>,
        missing: &Missing,
        max_bytes: u64,
        deadline: Instant,
        blocks: &mut Blocks,
    ) -> Result<bool, Fault>;

    /// Whether this node lacks the group's bucket, and the node of another replica has it.
    fn is_served_by_others(&self, group: &Group) -> bool;

    /// Whether the pages that uploads free should return to the disk at once.
    fn wants_space(&self, disk: &DiskSpace) -> bool;
}

impl Group {
    /// Runs a read of `max_bytes`, and repeats it with the blocks that it needs from the cold tier.
    pub(crate) async fn read_tiered<T: Send + 'static>(
        &self,
        local: &LocalReplica,
        max_bytes: u64,
        permit: &mut MemoryPermit,
        mut read: impl Fn(&dyn Storage, &Blocks) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let mut blocks = Blocks::default();
        let mut first_miss = None;
        let mut is_damaged = false;
        loop {
            let result;
            (result, read, blocks) = self
                .with_storage(local, move |storage| (read(storage, &blocks), read, blocks))
                .await?;
            let Some(missing) = blocks.take_missing() else {
                return result;
            };
            drop(result);
            permit.acquire_for_tier(max_bytes).await?;
            let (start, deadline) =
                *first_miss.get_or_insert_with(|| (missing.at, Instant::now() + TIERED_READ_TIMEOUT));
            if Instant::now() >= deadline {
                return Err(TIERED.into());
            }
            // The first message may be longer than the limit. Doubling then keeps the attempts few.
            let passed_bytes = missing.at.saturating_sub(start);
            let wanted_bytes = max_bytes
                .checked_sub(passed_bytes)
                .filter(|left| *left > 0)
                .unwrap_or(passed_bytes);
            // After lost bytes, the read only searches for the next message.
            let wanted_bytes = if is_damaged { 1 } else { wanted_bytes };
            let tier = &self.context.cold_tier;
            let this = self.this.upgrade().ok_or(TIERED)?;
            match tier.load(this, &missing, wanted_bytes, deadline, &mut blocks).await {
                Ok(has_losses) => is_damaged |= has_losses,
                Err(_) if tier.is_served_by_others(self) => return Err(NOT_SERVING.into()),
                Err(fault) => return Err(fault.into()),
            }
        }
    }
}

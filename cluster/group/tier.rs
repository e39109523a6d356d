//! Commands and reads of the cold tier in one group.

use tokio::time::Instant;
use weir_protocol::{Fault, ReadError};
use weir_storage::tier::{Blocks, Command, TIERED};
use weir_storage::{Op, Outcome, RulesVersion, Storage};

use super::{Group, LocalReplica, mixed_up};
use crate::limits::TIERED_READ_TIMEOUT;
use crate::write::SWITCHING;

impl Group {
    pub(crate) async fn propose_tier(&self, command: Command) -> Result<(), Fault> {
        match self.propose(Op::Tier(Box::new(command))).await? {
            Outcome::Tier => Ok(()),
            Outcome::If(Err(_)) => Err(SWITCHING),
            other => Err(mixed_up(&other)),
        }
    }

    /// Whether the local replica has switched to rules with a cold tier.
    pub(crate) fn has_tier_rules(&self) -> bool {
        let rules = self.local().map(|local| RulesVersion::new(local.machine.rules()));
        rules.is_some_and(|rules| rules.is_ok_and(RulesVersion::has_retention))
    }

    /// The index of the last entry that the local replica has applied.
    pub(crate) fn applied(&self) -> u64 {
        let applied = self.local().and_then(|local| local.replica.view().applied);
        applied.map_or(0, |id| id.index)
    }

    /// Runs a read of `max_bytes`, and repeats it with the blocks that it needs from the cold tier.
    pub(super) async fn read_tiered<T: Send + 'static>(
        &self,
        local: &LocalReplica,
        max_bytes: u64,
        mut read: impl Fn(&dyn Storage, &Blocks) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let (mut blocks, mut began) = (Blocks::default(), None);
        loop {
            let result;
            (result, read, blocks) = self
                .with_storage(local, move |storage| (read(storage, &blocks), read, blocks))
                .await?;
            let Some(missing) = blocks.take_missing() else {
                return result;
            };
            drop(result);
            let (start, deadline) = *began.get_or_insert_with(|| (missing.at, Instant::now() + TIERED_READ_TIMEOUT));
            if Instant::now() >= deadline {
                return Err(TIERED.into());
            }
            // The first message may be longer than the limit. Doubling then keeps the attempts few.
            let passed_bytes = missing.at.saturating_sub(start);
            let wanted_bytes = max_bytes
                .checked_sub(passed_bytes)
                .filter(|left| *left > 0)
                .unwrap_or(passed_bytes);
            Box::pin(
                self.context
                    .tier
                    .cache
                    .load(self.id, &missing, (wanted_bytes, deadline), &mut blocks),
            )
            .await?;
        }
    }
}

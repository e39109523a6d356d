//! Commands and reads of the cold tier in one group.

use bytes::Bytes;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use weir_consensus::peer::{MemoryPermit, Method, Status};
use weir_protocol::{Fault, ReadError};
use weir_storage::tier::{Blocks, BoundaryQuery, Command, Extent, LocalBoundary, TIERED, Update};
use weir_storage::{ExtendedOp, Op, Outcome, RulesVersion, Storage};

use super::failover::{NOT_SERVING, plain_reply};
use super::{Group, LocalReplica, NodeContext, mixed_up};
use crate::codec::Malformed;
use crate::limits::{READ_TIMEOUT, TIERED_READ_TIMEOUT};
use crate::tier::GroupTier;
use crate::write::SWITCHING;

fn tier_outcome(outcome: Outcome) -> Result<(), Fault> {
    match outcome {
        Outcome::Tier => Ok(()),
        Outcome::If(Err(_)) => Err(SWITCHING),
        other => Err(mixed_up(&other)),
    }
}

/// The first cluster version with [`Method::LocalBoundary`].
const LOCAL_BOUNDARY_VERSION: u32 = 6;

impl Group {
    /// Asks the local replica, or a node that has one. A boundary never moves, so any replica will do.
    pub(crate) async fn local_boundary(&self, query: &BoundaryQuery) -> Result<LocalBoundary, Fault> {
        match self.local_boundary_here(query.clone()).await {
            Err(NOT_SERVING) if self.context.versions.running() >= LOCAL_BOUNDARY_VERSION => {
                self.ask(Method::LocalBoundary, query, READ_TIMEOUT).await
            }
            result => result,
        }
    }

    async fn local_boundary_here(&self, query: BoundaryQuery) -> Result<LocalBoundary, Fault> {
        let local = self.serving().ok_or(NOT_SERVING)?;
        let found = self.with_storage(&local, move |storage| {
            storage.replica().map(|store| store.local_boundary(&query))
        });
        Ok(found.await?.transpose()?.unwrap_or_default())
    }

    pub(super) async fn serve_local_boundary(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let query = BoundaryQuery::decode(body)?;
        Ok(plain_reply(self.local_boundary_here(query).await))
    }

    pub(crate) async fn propose_tier(&self, command: Command) -> Result<(), Fault> {
        tier_outcome(self.propose(Op::Tier(Box::new(command))).await?)
    }

    /// Needs [`RulesVersion::has_bucket_state`].
    pub(crate) async fn propose_bucket(&self, update: Update) -> Result<(), Fault> {
        tier_outcome(self.propose(ExtendedOp::Bucket(Box::new(update))).await?)
    }

    /// The rules that the local replica has switched to.
    pub(crate) fn rules(&self) -> RulesVersion {
        let rules = self
            .local()
            .and_then(|local| RulesVersion::new(local.machine.rules()).ok());
        rules.unwrap_or_default()
    }

    pub(crate) fn context(&self) -> &NodeContext {
        &self.context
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
        permit: &mut MemoryPermit,
        mut read: impl Fn(&dyn Storage, &Blocks) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let (mut blocks, mut began, mut is_damaged) = (Blocks::default(), None, false);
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
            // Behind lost bytes, the read only looks for the next message.
            let wanted_bytes = if is_damaged { 1 } else { wanted_bytes };
            let cache = &self.context.tier.cache;
            let loaded = async {
                let unreadable = cache
                    .load(self.id, &missing, (wanted_bytes, deadline), &mut blocks)
                    .await?;
                is_damaged |= !unreadable.is_empty();
                for extent in self.lost_among(unreadable, deadline).await? {
                    blocks.insert_unreadable(&extent);
                }
                Ok::<_, Fault>(())
            };
            if let Err(fault) = Box::pin(loaded).await {
                let others_can = self.context.tier.is_served_by_others(self);
                return Err(if others_can { NOT_SERVING } else { fault }.into());
            }
        }
    }

    /// Those of some unreadable extents that are recorded as lost. The others are examined, so that the next attempt knows.
    async fn lost_among(&self, unreadable: Vec<Extent>, deadline: Instant) -> Result<Vec<Extent>, Fault> {
        if unreadable.is_empty() {
            return Ok(unreadable);
        }
        let tier = self.this.upgrade().and_then(GroupTier::of).ok_or(TIERED)?;
        let lost = timeout_at(deadline, tier.explain(unreadable)).await;
        lost.ok().and_then(Result::ok).ok_or(TIERED)
    }
}

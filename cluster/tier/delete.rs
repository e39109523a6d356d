//! Deletes objects: those that lost their last extent a grace period ago, and those that were never published.

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use tokio::time::Instant;
use weir_protocol::Fault;
use weir_storage::tier::{self, Command, ObjectId};

use super::TierError;
use super::lead::{Leader, SWEEP_INTERVAL};

/// How many extents one command drops, and how many objects it forgets.
const PER_COMMAND: u32 = 256;

const CONCURRENT_DELETES: usize = 8;

impl Leader {
    pub(super) async fn delete(&mut self) -> Result<(), TierError> {
        while self.group.read_store(tier::has_dead_ranges).await? {
            let command = Command {
                collect: PER_COMMAND,
                ..Command::default()
            };
            self.group.propose_tier(command).await?;
        }
        self.delete_dead().await?;
        if Instant::now() >= self.sweep_at {
            self.sweep().await?;
            self.sweep_at = Instant::now() + SWEEP_INTERVAL;
        }
        Ok(())
    }

    /// The index forgets an object only after the bucket has, so a crash in between repeats the delete.
    async fn delete_dead(&self) -> Result<(), TierError> {
        loop {
            let now = self.group.now().steady.as_millis();
            let before = now.saturating_sub(self.options.grace.as_millis() as u64);
            let dead = self.group.read_store(move |store| {
                if tier::state(store)?.held_until > now {
                    return Ok(Vec::new());
                }
                tier::dead_objects(store, before, PER_COMMAND as usize)
            });
            let forget: Vec<ObjectId> = dead.await?;
            if forget.is_empty() {
                return Ok(());
            }
            let deletes = stream::iter(forget.clone()).map(|id| self.tier.client.delete(self.group.id(), id));
            deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
            let command = Command {
                forget,
                ..Command::default()
            };
            self.group.propose_tier(command).await?;
        }
    }

    /// Deletes orphans. A fence decides in log order which uploads can still be published, so no clock is trusted.
    async fn sweep(&self) -> Result<(), TierError> {
        let (client, group) = (&self.tier.client, self.group.id());
        let (mut listing, mut has_fenced) = (client.list(group)?, false);
        while let Some(id) = listing.next().await? {
            let mut fate = self.fate(id).await?;
            if fate == Fate::Undecided && !std::mem::replace(&mut has_fenced, true) {
                let command = Command {
                    fence: true,
                    ..Command::default()
                };
                self.group.propose_tier(command).await?;
                fate = self.fate(id).await?;
            }
            if fate == Fate::Orphan {
                tracing::info!(group, object = %id, "deleting an object that was never published");
                client.delete(group, id).await?;
            }
        }
        Ok(())
    }

    /// Reads the epoch first, and both from one store: a repair may put an older one in its place.
    async fn fate(&self, id: ObjectId) -> Result<Fate, Fault> {
        let fate = self.group.read_store(move |store| {
            let is_fenced = id.epoch < tier::state(store)?.epoch;
            Ok(match tier::object(store, id)? {
                Some(_) => Fate::Published,
                None if is_fenced => Fate::Orphan,
                None => Fate::Undecided,
            })
        });
        fate.await
    }
}

/// What the log says about an object in the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Published,
    /// It can never be published.
    Orphan,
    /// Its upload may be in flight.
    Undecided,
}

//! Erases dropped payload from the bucket: what lives beside it moves to new objects, and the old ones are deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_protocol::{Consistency, Fault};
use weir_storage::tier::{self, Command, Cut, ObjectId};
use weir_storage::{Storage, StorageError};

use super::upload::REPACKED_OBJECTS;
use super::{BEING_SPLIT, CONCURRENT_OBJECTS, GroupTier, MIN_GRACE, TierError, propose_tier};
use crate::limits::HOUSEKEEPING_INTERVAL;

/// How often an upload is tried. A fence of another erasure, or of a sweep, makes it fail.
const ATTEMPTS: u32 = 5;

/// How long objects may stay although they are dead. It is longer than the hold of a backup that has ended.
const PATIENCE: Duration = Duration::from_secs(90);

const UNREADABLE: &str =
    "an object with deleted data has other data that is lost or cannot be read: see `weir cluster status`";

impl GroupTier {
    /// Returns once no object has what was dropped before the call, and records that. Needs cluster version 6. Only the leader
    /// knows when the last upload that a fence has made an orphan is over. `on_upload` gets the size of each new object.
    pub(crate) async fn erase(&self, on_upload: &(dyn Fn(u64) + Sync)) -> Result<(), TierError> {
        let began = self.group.now().wall.as_millis();
        if self.states().await?.0.objects > 0 {
            // Deletes from a copy of the bucket would prove nothing.
            self.tier
                .compare_server(self.group.context())
                .await?
                .require_one_server()?;
        }
        let (mut left, rest) = self.evacuate(on_upload).await?;
        let mut progressed_at = Instant::now();
        while !left.is_empty() {
            // A reader that finds an object gone looks up where its blocks are now, and tries again.
            self.delete_dead(MIN_GRACE.min(self.options.grace)).await?;
            let count = left.len();
            let known = move |store: &dyn Storage| objects(store, left);
            left = Vec::from_iter(
                self.group
                    .read_after_barrier(known)
                    .await?
                    .iter()
                    .map(|object| object.id),
            );
            if left.len() < count {
                progressed_at = Instant::now();
            } else if progressed_at.elapsed() >= PATIENCE {
                return Err(Fault::Unavailable("a running backup keeps objects from being deleted").into());
            }
            sleep(HOUSEKEEPING_INTERVAL / 4).await;
        }
        drop(self.tier.memory.acquire_many(CONCURRENT_OBJECTS as u32).await);
        rest?;
        // A split copies whole objects. Its child inherits the last erasure's time.
        if self.group.ownership(Consistency::Linearizable).await?.split.is_some() {
            return Err(BEING_SPLIT.into());
        }
        // They may have erased bytes, and no scrub may have counted them yet.
        let unknown = self.sweep_all().await?;
        Ok(self
            .update(|update| (update.erased_at, update.unknown_objects) = (Some(began), Some(unknown)))
            .await?)
    }

    /// Moves all that lives out of the objects that have dropped payload, and returns them. The inner error is for
    /// those that stay, as what lives in them cannot be read.
    pub(super) async fn evacuate(
        &self,
        on_upload: &(dyn Fn(u64) + Sync),
    ) -> Result<(Vec<ObjectId>, Result<(), TierError>), TierError> {
        // An upload in flight may have been packed before the drop.
        self.fence().await?;
        self.collect().await?;
        self.require_location().await?;
        let mut rest = Ok(());
        if self.cut_blocks(on_upload, &mut rest).await? {
            self.fence().await?;
        }
        let found = self.group.read_store(tier::objects_with_dead_blocks).await?;
        let mut staying = BTreeSet::new();
        for ids in found.chunks(REPACKED_OBJECTS) {
            let mut attempts = Attempts::default();
            loop {
                let ids = ids.to_vec();
                let mut live = self.group.read_store(move |store| objects(store, ids)).await?;
                live.retain(|object| object.dead_at.is_none());
                if live.is_empty() {
                    break;
                }
                if !attempts.begin(live.len())? {
                    rest = Err(TierError::Damaged(UNREADABLE.to_owned()));
                    staying.extend(live.iter().map(|object| object.id));
                    break;
                }
                attempts.end(self.repack(live).await.map(on_upload))?;
            }
        }
        Ok((found.into_iter().filter(|id| !staying.contains(id)).collect(), rest))
    }

    pub(super) async fn fence(&self) -> Result<(), Fault> {
        let command = Command {
            fence: true,
            ..Command::default()
        };
        propose_tier(&self.group, command).await?;
        self.group.read_after_barrier(|_| Ok(())).await
    }

    /// Replaces the blocks that trims have freed in part. Returns whether there were any.
    async fn cut_blocks(
        &self,
        on_upload: &(dyn Fn(u64) + Sync),
        rest: &mut Result<(), TierError>,
    ) -> Result<bool, TierError> {
        let mut after = None;
        let mut has_cut = false;
        loop {
            let scan = || {
                let after = after.clone();
                self.group
                    .read_replica_store(move |store| store.scan_cuts(after.as_ref(), None))
            };
            let page = scan().await?;
            let mut attempts = Attempts::default();
            let mut cuts = page.cuts;
            while !cuts.is_empty() {
                has_cut = true;
                if !attempts.begin(cuts.len())? {
                    *rest = Err(TierError::Damaged(UNREADABLE.to_owned()));
                    break;
                }
                attempts.end(self.store_cuts(&cuts).await.map(on_upload))?;
                cuts = self.uncut(cuts).await?;
            }
            after = page.next;
            if after.is_none() {
                return Ok(has_cut);
            }
        }
    }

    /// Those of the cuts whose blocks are still in the index, wherever they have moved.
    async fn uncut(&self, cuts: Vec<Cut>) -> Result<Vec<Cut>, Fault> {
        let current = |store: &dyn Storage, mut cut: Cut| {
            let extent = tier::current_extent(store, &cut.extent).transpose()?;
            Some(extent.map(|extent| {
                cut.extent = extent;
                cut
            }))
        };
        self.collect().await?;
        let uncut = move |store: &dyn Storage| cuts.into_iter().filter_map(|cut| current(store, cut)).collect();
        self.group.read_store(uncut).await
    }

    /// Stores one object with the first of these cuts, and returns its size.
    async fn store_cuts(&self, cuts: &[Cut]) -> Result<u64, TierError> {
        let memory = self.tier.memory.acquire().await;
        let bytes = cuts.iter().map(|cut| cut.extent.decoded_bytes()).sum();
        let mut pack = self.new_pack(bytes).await?;
        let mut suspects = Vec::new();
        for cut in cuts {
            if pack.is_full() {
                break;
            }
            match self
                .tier
                .client
                .get_blocks(self.id(), &[cut.extent])
                .await?
                .pop()
                .flatten()
            {
                Some(block) => pack.add_cut(cut, &[block]),
                None => suspects.push(cut.extent.object),
            }
        }
        let bytes = self.store(pack).await?;
        drop(memory);
        self.examine(suspects).await?;
        Ok(bytes)
    }
}

/// Those of the objects that the index has.
fn objects(store: &dyn Storage, ids: Vec<ObjectId>) -> Result<Vec<tier::Object>, StorageError> {
    ids.into_iter()
        .filter_map(|id| tier::object(store, id).transpose())
        .collect()
}

/// Counts the attempts that have left as much work as before.
#[derive(Default)]
struct Attempts {
    count: u32,
    work: usize,
    failure: Option<TierError>,
}

impl Attempts {
    /// Returns whether another one is worth it. Fails if the last one has.
    fn begin(&mut self, work: usize) -> Result<bool, TierError> {
        self.count = if std::mem::replace(&mut self.work, work) == work {
            self.count + 1
        } else {
            1
        };
        let is_over = self.count > ATTEMPTS;
        self.failure.take().filter(|_| is_over).map_or(Ok(!is_over), Err)
    }

    /// Only a failure of the group is worth another attempt. The client has repeated its own requests.
    fn end(&mut self, result: Result<(), TierError>) -> Result<(), TierError> {
        match result {
            Err(error @ TierError::Group(_)) => self.failure = Some(error),
            // Another object's damage is reported, and the next attempt shows whether this work is stuck.
            Ok(()) | Err(TierError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

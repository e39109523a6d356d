//! Moves live blocks to new objects, so that the old ones die: those that are sparse, damaged, or have dropped payload.

use std::collections::BTreeSet;

use weir_budget::{Client, Cost, compute};
use weir_protocol::Fault;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, Cut, Object, ObjectId, Pack};

use super::cache::decoded_bytes;
use super::plan::repack::{Attempts, MAX_OBJECTS, Size, fits};
use super::verify_loss::partition_lost;
use super::{GroupTier, TierError};

const UNREADABLE: &str = "an object with deleted data cannot be rewritten, because its other data is lost or cannot be read: see \
     `weir cluster status`";

/// Gets the size of each new object.
pub(crate) type OnUpload<'a> = &'a (dyn Fn(u64) + Sync);

/// What [`GroupTier::add_objects`] has read.
#[derive(Default)]
pub(super) struct Added {
    /// The objects from which it has taken a block.
    pub(super) sources: Vec<Object>,
    /// The objects with a block that cannot be read.
    pub(super) suspects: Vec<ObjectId>,
}

/// The result of [`GroupTier::evacuate`].
pub(crate) struct Evacuated {
    /// The objects that had dropped payload, and are dead now.
    pub(crate) dead: Vec<ObjectId>,
    /// Whether others stay, as their live blocks cannot be read.
    is_stuck: bool,
}

impl Evacuated {
    /// Fails if a live object still has dropped payload.
    pub(crate) fn require_complete(&self) -> Result<(), TierError> {
        if self.is_stuck {
            return Err(TierError::Damaged(UNREADABLE.to_owned()));
        }
        Ok(())
    }
}

/// Repeats a step while that makes progress.
#[derive(Default)]
struct Retry {
    attempts: Attempts,
    /// The error of the last attempt.
    error: Option<TierError>,
}

impl Retry {
    /// Returns whether to make an attempt with this much work left. Otherwise fails if the last attempt has.
    fn begin(&mut self, left: usize) -> Result<bool, TierError> {
        let error = self.error.take();
        if self.attempts.begin(left) {
            return Ok(true);
        }
        match error {
            Some(error) => Err(error),
            None => Ok(false),
        }
    }

    /// Only a failure of the group is worth another attempt. The client has repeated its own requests.
    fn end(&mut self, result: Result<(), TierError>) -> Result<(), TierError> {
        match result {
            Err(error @ TierError::Group(_)) => self.error = Some(error),
            // Another object's damage is reported, and the next attempt shows whether this work is stuck.
            Ok(()) | Err(TierError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Those of the objects that are live.
fn live_among(store: &dyn Storage, ids: Vec<ObjectId>) -> Result<Vec<Object>, StorageError> {
    let mut objects = Vec::new();
    for id in ids {
        objects.extend(tier::object(store, id)?);
    }
    objects.retain(|object| object.dead_at.is_none());
    Ok(objects)
}

/// Those of the cuts whose blocks are still in the index, wherever they have moved.
fn remaining_cuts(store: &dyn Storage, cuts: Vec<Cut>) -> Result<Vec<Cut>, StorageError> {
    let mut remaining = Vec::new();
    for mut cut in cuts {
        if let Some(extent) = tier::current_extent(store, &cut.extent)? {
            cut.extent = extent;
            remaining.push(cut);
        }
    }
    Ok(remaining)
}

impl GroupTier {
    /// Moves the intact blocks of damaged objects to new ones, as a backup takes only whole objects.
    pub(crate) async fn repack_damaged(&self) -> Result<(), TierError> {
        let read_queue = |store: &dyn Storage| tier::rewrite_queue(store, MAX_OBJECTS);
        let mut queued = self.group.host.read_store(read_queue).await?;
        while !queued.is_empty() {
            self.repack(queued.clone()).await?;
            let left = self.group.host.read_store(read_queue).await?;
            if left == queued {
                return Err(TierError::Damaged("a damaged object cannot be rewritten".to_owned()));
            }
            queued = left;
        }
        Ok(())
    }

    /// Moves all that is live out of the objects that have dropped payload.
    pub(crate) async fn evacuate(&self, on_upload: OnUpload<'_>) -> Result<Evacuated, TierError> {
        // An upload in flight may have been packed before the drop.
        self.fence().await?;
        self.collect().await?;
        self.require_location().await?;
        let has_cut_all = self.cut_blocks(on_upload).await?;
        let mut objects = self.group.host.read_store(tier::objects_with_dead_blocks).await?;
        let mut stuck = BTreeSet::new();
        for ids in objects.chunks(MAX_OBJECTS) {
            stuck.extend(self.repack_all(ids, on_upload).await?);
        }
        objects.retain(|id| !stuck.contains(id));
        Ok(Evacuated {
            dead: objects,
            is_stuck: !has_cut_all || !stuck.is_empty(),
        })
    }

    /// Repacks objects until they are dead. Returns those that stay live, as their blocks cannot be read.
    async fn repack_all(&self, ids: &[ObjectId], on_upload: OnUpload<'_>) -> Result<Vec<ObjectId>, TierError> {
        let mut retry = Retry::default();
        loop {
            let ids = ids.to_vec();
            let live = self.group.host.read_store(move |store| live_among(store, ids)).await?;
            if live.is_empty() || !retry.begin(live.len())? {
                return Ok(live.iter().map(|object| object.id).collect());
            }
            let result = self.repack(live).await;
            retry.end(result.map(on_upload))?;
        }
    }

    /// Moves the intact blocks of those `objects` that fit to a new one, and returns its size.
    async fn repack(&self, objects: Vec<Object>) -> Result<u64, TierError> {
        let memory = self.tier.memory.acquire().await;
        let live_bytes = objects.iter().map(|object| object.live_bytes).sum();
        let pack = self.new_pack(live_bytes).await?;
        let (pack, added) = self.add_objects(pack, objects).await?;
        let bytes = self.store(pack).await?;
        drop(memory);
        self.verify_loss(added.suspects).await?;
        Ok(bytes)
    }

    /// Adds the blocks of those `objects` that fit, except lost ones.
    pub(super) async fn add_objects(&self, mut pack: Pack, objects: Vec<Object>) -> Result<(Pack, Added), Fault> {
        let mut added = Added::default();
        let mut moved = Vec::new();
        let mut taken = Size::default();
        for object in objects {
            // This spares reading the extents of an object that cannot fit.
            let at_least = Size {
                extents: 1,
                bytes: object.live_bytes,
            };
            if !fits(&pack, taken, at_least) {
                continue;
            }
            let read_extents = move |store: &dyn Storage| partition_lost(store, tier::extents_in(store, object.id)?);
            let (_, extents) = self.group.host.read_store(read_extents).await?;
            let size = Size {
                extents: extents.len(),
                bytes: decoded_bytes(&extents),
            };
            if !fits(&pack, taken, size) {
                continue;
            }
            // A failure of the bucket is reported, and the object stays as it is.
            let Ok(blocks) = self.tier.client.get_blocks(self.id(), &extents).await else {
                continue;
            };
            if blocks.iter().any(Option::is_none) {
                added.suspects.push(object.id);
            }
            if blocks.iter().any(Option::is_some) {
                added.sources.push(object);
            }
            for (extent, block) in extents.into_iter().zip(blocks) {
                if let Some(block) = block {
                    moved.push((extent, block));
                }
            }
            taken.extents = moved.len();
            taken.bytes += size.bytes;
        }
        // Neighbours in a stream become neighbours in the object, so that one request reads them.
        moved.sort_by_key(|(extent, _)| (extent.stream_id, extent.start));
        let filled = compute(Client::node(), Cost::copying(taken.bytes as usize), move || {
            for (extent, block) in moved {
                pack.add_block(&extent, &block);
            }
            pack
        });
        Ok((filled.await, added))
    }

    /// Replaces the blocks that trims have freed in part. Returns `false` if some stay, as they cannot be read.
    async fn cut_blocks(&self, on_upload: OnUpload<'_>) -> Result<bool, TierError> {
        let mut after = None;
        let mut has_found_any = false;
        let mut has_cut_all = true;
        loop {
            let page = self
                .group
                .host
                .read_replica_store(move |store| store.scan(|view| tier::scan_cuts(view, after.as_ref(), None)))
                .await?;
            has_found_any |= !page.cuts.is_empty();
            has_cut_all &= self.cut_all(page.cuts, on_upload).await?;
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        if has_found_any {
            // An upload in flight may have a block from before its cut.
            self.fence().await?;
        }
        Ok(has_cut_all)
    }

    async fn cut_all(&self, mut cuts: Vec<Cut>, on_upload: OnUpload<'_>) -> Result<bool, TierError> {
        let mut retry = Retry::default();
        while !cuts.is_empty() {
            if !retry.begin(cuts.len())? {
                return Ok(false);
            }
            let result = self.store_cuts(&cuts).await;
            retry.end(result.map(on_upload))?;
            self.collect().await?;
            cuts = self
                .group
                .host
                .read_store(move |store| remaining_cuts(store, cuts))
                .await?;
        }
        Ok(true)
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
            match self.tier.client.get_block(self.id(), cut.extent).await? {
                Some(block) => pack.add_cut(cut, &[block]),
                None => suspects.push(cut.extent.object),
            }
        }
        let bytes = self.store(pack).await?;
        drop(memory);
        self.verify_loss(suspects).await?;
        Ok(bytes)
    }
}

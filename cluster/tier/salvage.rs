//! Puts lost blocks back, in new objects. They come from a backup, from the dead objects that they were moved from, or from
//! objects that the index does not know: the cluster that this one was forced from may have repacked the blocks.

use bytes::Bytes;
use weir_protocol::Fault;
use weir_storage::tier::{self, Extent, OBJECT_BYTES, ObjectId, Salvage};

use super::cache::spans;
use super::client::CONFIRMATIONS;
use super::{GroupTier, TierError};
use crate::blocking::blocking;

/// How many lost extents are searched for at a time.
const WANTED_EXTENTS: usize = 4096;

/// A group's unknown and dead objects, once they were needed: the extents in their indexes, and those without a usable one.
#[derive(Default)]
pub(super) struct Catalog(Option<(Vec<Extent>, Vec<ObjectId>)>);

impl GroupTier {
    /// Moves those of the `wanted` extents whose bytes are in unknown or dead objects.
    pub(super) async fn salvage(&self, wanted: &[Extent], catalog: &mut Catalog) -> Result<(), TierError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let (known, unindexed) = match &mut catalog.0 {
            Some(known) => known,
            none => none.insert(self.read_catalog().await?),
        };
        let mut salvage = Salvage::new(wanted.iter().copied());
        let useful: Vec<Extent> = known.iter().filter(|extent| salvage.wants(extent)).copied().collect();
        for mut span in spans(useful) {
            for _ in 0..=CONFIRMATIONS {
                span.retain(|extent| salvage.wants(extent));
                let mut blocks = self.tier.client.get_blocks(self.id(), &span).await?.into_iter();
                span.retain(|extent| {
                    let block = blocks.next().flatten();
                    block.map(|block| salvage.offer_block(extent, block)).is_none()
                });
            }
            self.store_found(&mut salvage, OBJECT_BYTES).await?;
        }
        for id in unindexed.iter().copied() {
            let memory = self.tier.memory.acquire().await;
            if !salvage.is_complete()
                && let Some(data) = self.tier.client.get_unknown(self.id(), id).await?
            {
                let searched = blocking(move || {
                    salvage.offer_unindexed(&data);
                    salvage
                });
                salvage = searched.await.map_err(|error| Fault::Storage(error.to_string()))?;
            }
            drop(memory);
            self.store_found(&mut salvage, OBJECT_BYTES).await?;
        }
        self.store_found(&mut salvage, 1).await
    }

    /// Searches the unknown objects for all extents that are recorded as lost.
    pub(super) async fn salvage_lost(&self) -> Result<(), TierError> {
        let (mut catalog, mut after) = (Catalog::default(), (0, 0));
        loop {
            let page = move |store: &dyn weir_storage::Storage| tier::lost_extents(store, after, WANTED_EXTENTS);
            let lost = self.group.read_after_barrier(page).await?;
            let Some(last) = lost.last() else { return Ok(()) };
            after = (last.stream_id, last.end);
            self.salvage(&lost, &mut catalog).await?;
        }
    }

    /// Moves the lost extents whose blocks are in `object`, which has format 2. Returns their payload's size.
    pub(crate) async fn restore(&self, object: Bytes, extents: Vec<Extent>) -> Result<u64, TierError> {
        let wanted = self.group.read_after_barrier(move |store| {
            let mut wanted = Vec::new();
            for extent in extents {
                let lost = tier::lost_extents(store, (extent.stream_id, extent.end.saturating_sub(1)), 1)?.pop();
                wanted.extend(lost.filter(|lost| (lost.stream_id, lost.end) == (extent.stream_id, extent.end)));
            }
            Ok(wanted)
        });
        let wanted = wanted.await?;
        self.require_location().await?;
        let mut salvage = Salvage::new(wanted.iter().copied());
        salvage.offer_object(ObjectId::default(), &object);
        self.store_found(&mut salvage, 1).await?;
        let restored = wanted.iter().filter(|extent| !salvage.wants(extent));
        Ok(restored.map(|extent| extent.end - extent.start).sum())
    }

    /// Stores objects while at least `min_bytes` of found blocks are left.
    async fn store_found(&self, salvage: &mut Salvage, min_bytes: u64) -> Result<(), TierError> {
        while salvage.found_bytes() >= min_bytes {
            let _memory = self.tier.memory.acquire().await;
            let mut pack = self.new_pack(salvage.found_bytes()).await?;
            salvage.pack(&mut pack);
            self.store(pack).await?;
            tracing::info!(group = self.id(), "repaired lost blocks of the cold tier");
        }
        Ok(())
    }

    async fn read_catalog(&self) -> Result<(Vec<Extent>, Vec<ObjectId>), TierError> {
        let (mut extents, mut unindexed) = (Vec::new(), Vec::new());
        let mut objects = self.unknown_among(self.list().await?).await?;
        let dead = |store: &dyn weir_storage::Storage| tier::dead_objects(store, u64::MAX, usize::MAX);
        objects.extend(self.group.read_store(dead).await?);
        for id in objects {
            match self.tier.client.get_index(self.id(), id).await? {
                Some(index) => extents.extend(index),
                None => unindexed.push(id),
            }
        }
        Ok((extents, unindexed))
    }
}

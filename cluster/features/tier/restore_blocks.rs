//! Puts lost blocks back, in new objects. They come from a backup, from the objects that they were moved from, or from
//! objects that the index does not know: the cluster that this one was recovered from may have repacked the blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use weir_budget::{Client, Cost, compute};
use weir_proto::meta::Claim;
use weir_protocol::Fault;
use weir_storage::features::tier::{self, Block, Cut, Extent, MAX_BLOCK_BYTES, OBJECT_BYTES, ObjectId, Salvage};

use super::cache::spans;
use super::client::CONFIRMATIONS;
use super::group::repeat_if_interrupted;
use super::{GroupTier, TierError};

/// How many lost extents are searched for at a time.
const WANTED_EXTENTS: usize = 4096;

/// How many gaps of a block one request of a repair fills.
const GAPS_PER_BLOCK: usize = 8;

/// The objects that may have lost blocks. Each part is read when it is first needed.
#[derive(Default)]
pub(super) struct Catalog {
    /// The objects in the group's folder that its index lacks.
    unknown: Option<Indexes>,
    /// The known objects that have blocks to which no extent refers.
    former: Option<Vec<ObjectId>>,
    /// By folder, the objects that belong to no group.
    unowned: Option<Vec<(u64, Indexes)>>,
}

/// The contents of some objects, by their own indexes.
#[derive(Clone, Default)]
struct Indexes {
    extents: Vec<Extent>,
    /// The objects without a usable index, which are searched byte by byte.
    unindexed: Vec<ObjectId>,
}

impl Catalog {
    /// Has only these known objects.
    pub(super) fn of(former: Vec<ObjectId>) -> Self {
        Self {
            unknown: Some(Indexes::default()),
            former: Some(former),
            unowned: Some(Vec::new()),
        }
    }
}

/// Whether `part` lies within `whole`, and is shorter.
fn is_part_of(part: &Extent, whole: &Extent) -> bool {
    let is_within = whole.start <= part.start && part.end <= whole.end;
    part.stream_id == whole.stream_id && is_within && part.end - part.start < whole.end - whole.start
}

impl GroupTier {
    /// Moves those of the `wanted` extents whose bytes are in other objects.
    pub(super) async fn restore_blocks(&self, wanted: &[Extent], catalog: &mut Catalog) -> Result<(), TierError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let own = self.sources(wanted, catalog).await?;
        let mut salvage = self.begin_search(wanted.to_vec()).await?;
        salvage = self.search(self.id(), &own, salvage).await?;
        if !salvage.is_complete() {
            for (folder, indexes) in self.unowned_sources(catalog).await? {
                salvage = self.search(*folder, indexes, salvage).await?;
            }
        }
        self.store_found(&mut salvage, 1).await?;
        let left = wanted.iter().filter(|extent| salvage.wants(extent));
        // Other groups use the same stream ids, so only checksums can link their blocks to these.
        self.restore_pieces(left.copied().collect(), &own.extents).await
    }

    /// Searches some objects of a folder for the wanted blocks.
    async fn search(&self, folder: u64, indexes: &Indexes, mut salvage: Salvage) -> Result<Salvage, TierError> {
        let useful: Vec<Extent> = indexes
            .extents
            .iter()
            .filter(|extent| salvage.wants(extent))
            .copied()
            .collect();
        for mut span in spans(useful) {
            for _ in 0..=CONFIRMATIONS {
                span.retain(|extent| salvage.wants(extent));
                let blocks = self.tier.client.get_blocks(folder, &span).await?;
                let mut unreadable = Vec::new();
                for (extent, block) in span.into_iter().zip(blocks) {
                    match block {
                        Some(block) => salvage.offer_block(&extent, block),
                        None => unreadable.push(extent),
                    }
                }
                span = unreadable;
            }
            self.store_found(&mut salvage, OBJECT_BYTES).await?;
        }
        for id in indexes.unindexed.iter().copied() {
            let memory = self.tier.memory.acquire().await;
            if !salvage.is_complete()
                && let Some(data) = self.tier.client.get_unknown(folder, id).await?
            {
                let searched = compute(Client::node(), Cost::parsing(data.len()), move || {
                    salvage.offer_unindexed(&data);
                    salvage
                });
                salvage = searched.await;
            }
            drop(memory);
            self.store_found(&mut salvage, OBJECT_BYTES).await?;
        }
        Ok(salvage)
    }

    async fn begin_search(&self, wanted: Vec<Extent>) -> Result<Salvage, Fault> {
        self.group
            .host
            .read_store(move |store| Salvage::for_store(store, &wanted))
            .await
    }

    /// Replaces inherited blocks with what the `sources` have of their bytes, as an old cluster may have cut them. No checksum
    /// links the two, only their lineages.
    async fn restore_pieces(&self, mut wanted: Vec<Extent>, sources: &[Extent]) -> Result<(), TierError> {
        let bucket = &self.bucket_state().await?;
        let pieces_of = |extent: Extent| {
            sources.iter().filter(move |piece| {
                let overlaps = piece.start < extent.end && extent.start < piece.end;
                piece.stream_id == extent.stream_id && overlaps && bucket.shares_history(extent.object, piece.object)
            })
        };
        wanted.retain(|extent| pieces_of(*extent).next().is_some());
        for cut in self.cuts_of(wanted).await? {
            let _memory = self.tier.memory.acquire().await;
            let mut blocks = Vec::new();
            for piece in pieces_of(cut.extent) {
                blocks.extend(self.confirmed_block(*piece).await?);
            }
            let mut pack = self.new_pack(cut.extent.decoded_bytes()).await?;
            pack.add_cut(&cut, &blocks);
            self.store(pack).await?;
        }
        Ok(())
    }

    /// The streams of these extents, and what they still need of them.
    async fn cuts_of(&self, extents: Vec<Extent>) -> Result<Vec<Cut>, TierError> {
        let mut cuts = Vec::new();
        let mut after = None;
        let mut has_more = !extents.is_empty();
        while has_more {
            let among = extents.clone();
            let page = self
                .group
                .host
                .read_replica_store(move |store| store.scan(|view| tier::scan_cuts(view, after.as_ref(), Some(&among))))
                .await?;
            cuts.extend(page.cuts);
            after = page.next;
            has_more = after.is_some();
        }
        Ok(cuts)
    }

    /// `None` if no read returns the block intact.
    async fn confirmed_block(&self, extent: Extent) -> Result<Option<Block>, TierError> {
        for _ in 0..=CONFIRMATIONS {
            if let Some(block) = self.tier.client.get_block(self.id(), extent).await? {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }

    /// Searches for all extents that are recorded as lost.
    pub(super) async fn restore_lost(&self, mut catalog: Catalog) -> Result<(), TierError> {
        let mut after = (0, 0);
        loop {
            let page =
                move |store: &dyn weir_storage::contract::Storage| tier::lost_extents(store, after, WANTED_EXTENTS);
            let lost = self.group.reader.read_after_barrier(page).await?;
            let Some(last) = lost.last() else { return Ok(()) };
            after = (last.stream_id, last.end);
            self.restore_blocks(&lost, &mut catalog).await?;
        }
    }

    /// Moves the lost extents whose blocks are in `object`, which has format 2. Returns their payload's size.
    pub(crate) async fn restore_from_backup(&self, object: Bytes, extents: Vec<Extent>) -> Result<u64, TierError> {
        repeat_if_interrupted(|| self.restore_from(&object, &extents)).await
    }

    async fn restore_from(&self, object: &Bytes, extents: &[Extent]) -> Result<u64, TierError> {
        let offered = extents.to_vec();
        let wanted = self.group.reader.read_after_barrier(move |store| {
            let mut wanted = Vec::new();
            for extent in offered {
                let later = tier::lost_extents(store, (extent.stream_id, extent.start), GAPS_PER_BLOCK)?;
                let is_part = |lost: &Extent| lost.stream_id == extent.stream_id && lost.end <= extent.end;
                wanted.extend(later.into_iter().take_while(is_part));
            }
            Ok(wanted)
        });
        let wanted = wanted.await?;
        self.require_location().await?;
        let mut salvage = self.begin_search(wanted.clone()).await?;
        let offered = object.clone();
        let searched = compute(Client::node(), Cost::parsing(object.len()), move || {
            salvage.offer_object(ObjectId::default(), &offered);
            salvage
        });
        let mut salvage = searched.await;
        self.store_found(&mut salvage, 1).await?;
        let restored = wanted.iter().filter(|extent| !salvage.wants(extent));
        let restored_bytes: u64 = restored.map(|extent| extent.end - extent.start).sum();
        Ok(restored_bytes + self.restore_trimmed(object, extents).await?)
    }

    /// Replaces the lost blocks of which `object` has all that trims have left. Returns the size of that.
    async fn restore_trimmed(&self, object: &Bytes, extents: &[Extent]) -> Result<u64, TierError> {
        let offered = extents.to_vec();
        let lost = self.group.reader.read_after_barrier(move |store| {
            let mut lost = BTreeMap::new();
            for part in offered {
                let next = tier::lost_extents(store, (part.stream_id, part.start), 1)?.pop();
                if let Some(whole) = next.filter(|whole| is_part_of(&part, whole)) {
                    lost.insert((whole.stream_id, whole.end), whole);
                }
            }
            Ok(lost.into_values().collect())
        });
        let cuts = self.cuts_of(lost.await?).await?;
        if cuts.is_empty() {
            return Ok(0);
        }
        self.require_bucket(Claim::Any).await?;
        let _memory = self.tier.memory.acquire().await;
        let mut pack = self.new_pack(object.len() as u64).await?;
        let object = object.clone();
        let extents = extents.to_vec();
        let filled = compute(Client::node(), Cost::parsing(object.len()), move || {
            let mut restored_bytes = 0;
            for cut in cuts {
                let parts = Vec::from_iter(extents.iter().filter(|part| is_part_of(part, &cut.extent)));
                let is_covered = |kept: &Range<u64>| {
                    parts
                        .iter()
                        .any(|part| part.start <= kept.start && kept.end <= part.end)
                };
                let blocks: Option<Vec<Block>> = parts.iter().map(|part| Block::extract(part, &object, 0)).collect();
                if let Some(blocks) = blocks
                    && cut.kept.iter().all(is_covered)
                {
                    pack.add_cut(&cut, &blocks);
                    restored_bytes += cut.kept.iter().map(|kept| kept.end - kept.start).sum::<u64>();
                }
            }
            (pack, restored_bytes)
        });
        let (pack, restored_bytes) = filled.await;
        self.store(pack).await?;
        Ok(restored_bytes)
    }

    /// Stores objects while at least `min_bytes` of found blocks are left.
    async fn store_found(&self, salvage: &mut Salvage, min_bytes: u64) -> Result<(), TierError> {
        while salvage.found_bytes() >= min_bytes {
            // A bucket that has lost objects may have lost the marker too.
            self.require_bucket(Claim::Any).await?;
            let _memory = self.tier.memory.acquire().await;
            let mut pack = self.new_pack(salvage.found_bytes()).await?;
            salvage.pack(&mut pack);
            self.store(pack).await?;
            tracing::info!(group = self.id(), "repaired lost blocks of the cold tier");
        }
        Ok(())
    }

    /// Verifies the live objects that have bytes of which these `unknown` ones or any unowned objects have a copy.
    pub(super) async fn verify_overlapped(&self, unknown: Vec<ObjectId>) -> Result<(), TierError> {
        let mut copies = self.read_indexes(self.id(), unknown).await?.extents;
        for (_, indexes) in self.unowned_sources(&mut Catalog::default()).await? {
            copies.extend(&indexes.extents);
        }
        let overlapped = self.group.host.read_store(move |store| {
            let mut objects = BTreeSet::new();
            for Extent {
                stream_id, start, end, ..
            } in copies
            {
                let extents = tier::last_extents(store, stream_id, start..end, (WANTED_EXTENTS, end - start))?;
                objects.extend(extents.iter().map(|extent| extent.object));
            }
            Ok(objects)
        });
        self.verify_loss(overlapped.await?.into_iter().collect()).await
    }

    /// The unknown objects, and the known ones from which any of the `wanted` extents has moved.
    async fn sources(&self, wanted: &[Extent], catalog: &mut Catalog) -> Result<Indexes, TierError> {
        if catalog.unknown.is_none() {
            let unknown = self.unknown_among(self.list().await?).await?;
            catalog.unknown = Some(self.read_indexes(self.id(), unknown).await?);
        }
        if catalog.former.is_none() {
            catalog.former = Some(self.group.host.read_store(tier::objects_with_dead_blocks).await?);
        }
        // By each wanted extent's stream and end, the object that need not be searched. A gap has none, as its own may be back.
        let mut places = BTreeMap::new();
        for extent in wanted {
            let object = if extent.is_gap() { None } else { Some(extent.object) };
            places.insert((extent.stream_id, extent.end), object);
        }
        let former = catalog.former.clone().unwrap_or_default();
        let holders = self.group.host.read_store(move |store| {
            let mut holders = Vec::new();
            for id in former {
                let has_moved = |&(stream_id, end): &(u64, u64)| {
                    let mut near = places.range((stream_id, end.saturating_sub(MAX_BLOCK_BYTES))..=(stream_id, end));
                    near.any(|(_, place)| *place != Some(id))
                };
                if tier::contents(store, id)?.iter().any(has_moved) {
                    holders.extend(tier::object(store, id)?);
                }
            }
            Ok(holders)
        });
        let mut indexes = catalog.unknown.clone().unwrap_or_default();
        for holder in holders.await? {
            match self.read_indexes(self.id(), vec![holder.id]).await {
                Ok(Indexes { extents, unindexed }) => {
                    indexes.extents.extend(extents);
                    indexes.unindexed.extend(unindexed);
                }
                // It may be archived. While it lives it is not deleted, so a later search can try again.
                Err(_) if holder.dead_at.is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(indexes)
    }

    async fn unowned_sources<'a>(&self, catalog: &'a mut Catalog) -> Result<&'a [(u64, Indexes)], TierError> {
        if catalog.unowned.is_none() {
            let mut sources = Vec::new();
            let (state, bucket) = self.states().await?;
            for (folder, mut objects) in self.list_unowned(true).await? {
                objects.retain(|id| bucket.is_shared || id.lineage() == state.lineage());
                sources.push((folder, self.read_indexes(folder, objects).await?));
            }
            catalog.unowned = Some(sources);
        }
        Ok(catalog.unowned.as_deref().unwrap_or_default())
    }

    async fn read_indexes(&self, folder: u64, objects: Vec<ObjectId>) -> Result<Indexes, TierError> {
        let mut indexes = Indexes::default();
        for id in objects {
            match self.tier.client.get_index(folder, id).await? {
                Some(index) => indexes.extents.extend(index),
                None => indexes.unindexed.push(id),
            }
        }
        Ok(indexes)
    }
}

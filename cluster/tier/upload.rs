//! Packs old payload into objects, and moves the blocks of small, mostly dead or damaged objects to new ones.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use weir_proto::control::tier_report::Disk;
use weir_protocol::{Fault, StreamName};
use weir_storage::tier::{self, Candidate, OBJECT_BYTES, OBJECT_EXTENTS, Object, ObjectId, Pack, ScanPage};

use super::cache::decoded_bytes;
use super::lead::{Leader, Scanned};
use super::{GroupTier, TierError};

/// Less payload than this waits for more, until it is twice as old as required. Requests cost more than bytes.
const MIN_OBJECT_BYTES: u64 = OBJECT_BYTES / 2;

/// How many objects one new object absorbs at most.
pub(super) const REPACKED_OBJECTS: usize = 64;

/// The streams that the next objects take, in order.
#[derive(Default)]
struct Due(VecDeque<Candidate>);

impl Due {
    fn bytes(&self) -> u64 {
        self.0.iter().map(|stream| stream.due_bytes).sum()
    }

    fn fills_object(&self) -> bool {
        self.0.len() >= OBJECT_EXTENTS || self.bytes() >= OBJECT_BYTES
    }
}

impl Leader {
    /// Uploads what is due, and repacks objects that are mostly dead.
    pub(super) async fn upload(&mut self) -> Result<Scanned, TierError> {
        let mut due = Due::default();
        let mut after = None;
        let mut took = Duration::ZERO;
        let applied = self.tier.group.applied();
        let mut has_younger = false;
        loop {
            let began = Instant::now();
            let page = self.tier.scan(after, self.age).await?;
            took += began.elapsed();
            has_younger |= page.has_younger;
            due.0
                .extend(page.candidates.into_iter().filter(|stream| stream.due_bytes > 0));
            while due.fills_object() {
                self.upload_object(&mut due, Vec::new()).await?;
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let is_overdue = self.age == self.tier.options.after && due.0.iter().any(|stream| stream.is_overdue);
        let mut queued = self.repack_queue().await?;
        let mut is_worth_it = is_overdue || due.bytes() >= MIN_OBJECT_BYTES;
        // Small objects only join others. So a group that gets little has one of them, and an idle one sends nothing.
        while is_worth_it || queued.iter().any(Object::is_sparse) {
            self.upload_object(&mut due, queued.clone()).await?;
            let left = self.repack_queue().await?;
            is_worth_it &= !due.0.is_empty();
            if !is_worth_it && left == queued {
                break;
            }
            queued = left;
        }
        Ok(Scanned {
            ended_at: Instant::now(),
            took,
            clean_at: (!has_younger && due.0.is_empty()).then_some(applied),
        })
    }

    /// The mostly dead objects first.
    async fn repack_queue(&self) -> Result<Vec<Object>, Fault> {
        let mut queued = self
            .tier
            .group
            .read_store(|store| tier::repack_queue(store, REPACKED_OBJECTS))
            .await?;
        queued.sort_by_key(|object| !object.is_sparse());
        Ok(queued)
    }

    /// Uploads one object with the front of `due`, and with those of the `queued` objects that fit behind it.
    async fn upload_object(&mut self, due: &mut Due, queued: Vec<Object>) -> Result<(), TierError> {
        // A long backlog must not hold up deletes. They report their own failures.
        let _ = self.tier.collect().await;
        let _ = self.delete().await;
        let tier = &self.tier;
        if tier.states().await?.0.recalls || !tier.group.leads() {
            return Err(Fault::Unavailable("the group has stopped uploading").into());
        }
        tier.allow_upload(tier.disk() != Disk::Ample).await?;
        let memory = tier.tier.memory.acquire().await;
        let repacked_bytes: u64 = queued.iter().map(|object| object.live_bytes).sum();
        let pack = tier.new_pack(due.bytes() + repacked_bytes).await?;
        let mut pack = tier.add_rows(pack, due).await?;
        let has_rows = !pack.is_empty();
        // What made this upload due may be damaged. Then it would only copy small objects, again and again.
        if !has_rows && !queued.iter().any(Object::is_sparse) {
            return Ok(());
        }
        let (moved, suspects) = tier.add_objects(&mut pack, queued).await?;
        if has_rows || moved.iter().any(Object::is_sparse) {
            tier.store(pack).await?;
        }
        drop(memory);
        if !suspects.is_empty() {
            // What it cannot record is reported, and must not stop uploads.
            let _ = tier.examine(suspects).await;
        }
        Ok(())
    }
}

impl GroupTier {
    pub(super) async fn scan(&self, after: Option<StreamName>, age: Duration) -> Result<ScanPage, Fault> {
        let now = self.group.now();
        self.group
            .read_replica_store(move |store| store.scan_tier(after.as_ref(), age, now))
            .await
    }

    /// Moves the intact blocks of damaged objects to new ones, as a backup takes only whole objects.
    pub(super) async fn rewrite(&self) -> Result<(), TierError> {
        let queue = |store: &dyn weir_storage::Storage| tier::rewrite_queue(store, REPACKED_OBJECTS);
        let mut queued = self.group.read_store(queue).await?;
        while !queued.is_empty() {
            self.repack(queued.clone()).await?;
            let left = self.group.read_store(queue).await?;
            if left == queued {
                return Err(TierError::Damaged("a damaged object cannot be rewritten".to_owned()));
            }
            queued = left;
        }
        Ok(())
    }

    /// Moves the intact blocks of those `objects` that fit to a new one, and returns its size.
    pub(super) async fn repack(&self, objects: Vec<Object>) -> Result<u64, TierError> {
        let memory = self.tier.memory.acquire().await;
        let mut pack = self
            .new_pack(objects.iter().map(|object| object.live_bytes).sum())
            .await?;
        let (_, suspects) = self.add_objects(&mut pack, objects).await?;
        let bytes = self.store(pack).await?;
        drop(memory);
        self.examine(suspects).await?;
        Ok(bytes)
    }

    async fn add_rows(&self, mut pack: Pack, due: &mut Due) -> Result<Pack, Fault> {
        let mut streams = std::mem::take(&mut due.0);
        let packed = self.group.read_store(move |store| {
            let store = store.require_replica()?;
            while let Some(stream) = streams.front_mut().filter(|_| !pack.is_full()) {
                match store.pack(&mut pack, stream) {
                    Ok(()) if stream.due_bytes > 0 => continue,
                    // The store has recorded the damage, and repairs follow. Other streams need not wait for them.
                    Err(error) if error.damage().is_none() => return Err(error),
                    _ => streams.pop_front(),
                };
            }
            Ok((pack, streams))
        });
        (pack, due.0) = packed.await?;
        Ok(pack)
    }

    /// Adds the blocks of those `queued` objects that fit, but for lost ones. Returns the objects from which it took any, and
    /// those that have a block which cannot be read.
    async fn add_objects(&self, pack: &mut Pack, queued: Vec<Object>) -> Result<(Vec<Object>, Vec<ObjectId>), Fault> {
        let mut moved = Vec::new();
        let mut bytes = 0;
        let mut sources = Vec::new();
        let mut suspects = Vec::new();
        for object @ Object { id, live_bytes, .. } in queued {
            // A full object can exceed the limit by a row.
            let is_first = pack.is_empty() && moved.is_empty();
            if !is_first && !pack.has_room(1, bytes + live_bytes) {
                continue;
            }
            let extents = self.group.read_store(move |store| {
                let is_intact = |extent| {
                    tier::is_lost(store, &extent)
                        .map(|lost| (!lost).then_some(extent))
                        .transpose()
                };
                tier::extents_in(store, id)?.into_iter().filter_map(is_intact).collect()
            });
            let extents: Vec<_> = extents.await?;
            let live_bytes = decoded_bytes(&extents);
            if !is_first && !pack.has_room(moved.len() + extents.len(), bytes + live_bytes) {
                continue;
            }
            // A failure of the bucket is reported, and the object stays as it is.
            let Ok(blocks) = self.tier.client.get_blocks(self.id(), &extents).await else {
                continue;
            };
            suspects.extend(blocks.iter().any(Option::is_none).then_some(id));
            sources.extend(blocks.iter().any(Option::is_some).then_some(object));
            moved.extend(
                extents
                    .into_iter()
                    .zip(blocks)
                    .filter_map(|(extent, block)| Some((extent, block?))),
            );
            bytes += live_bytes;
        }
        // Neighbours in a stream become neighbours in the object, so that one request reads them.
        moved.sort_by_key(|(extent, _)| (extent.stream_id, extent.start));
        for (extent, block) in moved {
            pack.add_block(&extent, &block);
        }
        Ok((sources, suspects))
    }
}

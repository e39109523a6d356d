//! Packs old payload into objects, stores and verifies them, and publishes them through the log.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use weir_mutant::Mutant;
use weir_protocol::{Fault, StreamName};
use weir_storage::tier::{self, Candidate, Command, OBJECT_BYTES, OBJECT_EXTENTS, Object, ObjectId, Pack, ScanPage};

use super::TierError;
use super::lead::{Leader, Scanned};
use crate::blocking::blocking;

/// Less payload than this waits for more, until it is twice as old as required. Requests cost more than bytes.
const MIN_OBJECT_BYTES: u64 = OBJECT_BYTES / 2;

/// How many objects one new object absorbs at most.
const REPACKED_OBJECTS: usize = 64;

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
    pub(super) async fn scan(&self, after: Option<StreamName>) -> Result<ScanPage, Fault> {
        let (age, now) = (self.age, self.group.now());
        self.group
            .read_store(move |store| store.scan_tier(after.as_ref(), age, now))
            .await
    }

    /// Uploads what is due, and repacks objects that are mostly dead.
    pub(super) async fn upload(&mut self) -> Result<Scanned, TierError> {
        let (mut due, mut after, mut took) = (Due::default(), None, Duration::ZERO);
        let (applied, mut has_younger) = (self.group.applied(), false);
        loop {
            let began = Instant::now();
            let page = self.scan(after).await?;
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
        let is_overdue = self.age == self.options.after && due.0.iter().any(|stream| stream.is_overdue);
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
            .group
            .read_store(|store| tier::repack_queue(store, REPACKED_OBJECTS))
            .await?;
        queued.sort_by_key(|object| !object.is_sparse());
        Ok(queued)
    }

    /// Uploads one object with the front of `due`, and with those of the `queued` objects that fit behind it.
    async fn upload_object(&mut self, due: &mut Due, queued: Vec<Object>) -> Result<(), TierError> {
        // A long backlog must not hold up deletes. They report their own failures.
        let _ = self.delete().await;
        let (tier, group) = (&self.tier, self.group.id());
        let _memory = tier.memory.acquire().await;
        let state = self.state().await?;
        if state.recalls || !self.group.leads() {
            return Err(Fault::Unavailable("the group uploads no more").into());
        }
        let id = ObjectId {
            epoch: state.epoch,
            // A UUID has fixed bits in both halves.
            random: uuid::Uuid::new_v4().as_u64_pair().0 ^ uuid::Uuid::new_v4().as_u64_pair().1,
        };
        let repacked_bytes: u64 = queued.iter().map(|object| object.live_bytes).sum();
        let mut pack = self.pack(Pack::new(id, due.bytes() + repacked_bytes), due).await?;
        self.repack(&mut pack, queued).await?;
        let finished = blocking(move || pack.finish()).await;
        let Some((data, publish)) = finished.map_err(|error| Fault::Storage(error.to_string()))? else {
            return Ok(());
        };
        let object = Object {
            id,
            bytes: publish.bytes,
            checksum: publish.checksum,
            ..Object::default()
        };
        let published = async {
            let stored = async {
                tier.client.put(group, id, data).await?;
                tier.client.get(group, object).await.map(drop)
            };
            weir_mutant::instead(Mutant::DropBeforePublishing, stored.await, || Ok(()))?;
            let command = Command {
                publish: Some(publish),
                ..Command::default()
            };
            Ok(self.group.propose_tier(command).await?)
        };
        let published: Result<(), TierError> = published.await;
        if published.is_err() {
            // The object may be stored, and even published. Only a sweep can tell.
            self.sweep_at = self.sweep_at.min(Instant::now() + self.options.grace);
        }
        published
    }

    async fn pack(&self, mut pack: Pack, due: &mut Due) -> Result<Pack, Fault> {
        let mut streams = std::mem::take(&mut due.0);
        let packed = self.group.read_store(move |store| {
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

    async fn repack(&self, pack: &mut Pack, queued: Vec<Object>) -> Result<(), Fault> {
        let (mut moved, mut bytes) = (Vec::new(), 0);
        for Object { id, live_bytes, .. } in queued {
            if !pack.has_room(1, bytes + live_bytes) {
                continue;
            }
            let extents = self.group.read_store(move |store| tier::extents_in(store, id)).await?;
            if !pack.has_room(moved.len() + extents.len(), bytes + live_bytes) {
                continue;
            }
            // An object that cannot be read is reported, and stays as it is.
            if let Ok(blocks) = self.tier.client.get_blocks(self.group.id(), &extents).await {
                moved.extend(extents.into_iter().zip(blocks));
                bytes += live_bytes;
            }
        }
        // Neighbours in a stream become neighbours in the object, so that one request reads them.
        moved.sort_by_key(|(extent, _)| (extent.stream_id, extent.start));
        for (extent, block) in moved {
            pack.add_block(&extent, &block);
        }
        Ok(())
    }
}

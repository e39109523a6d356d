//! Packs old payload into objects. Small and sparse objects join them.

use std::time::Duration;

use tokio::time::Instant;
use weir_proto::control::tier_report::Disk;
use weir_proto::meta::Claim;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, StreamName};
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, Object, Pack, ScanPage};

use super::lead::{Leader, Scan};
use super::plan::repack;
use super::plan::upload::Due;
use super::{GroupTier, TierError};

impl Leader {
    /// Scans all streams, uploads what is due, and repacks sparse objects.
    pub(super) async fn upload(&mut self) -> Result<Scan, TierError> {
        let applied = self.tier.group.host.applied();
        let mut due = Due::default();
        let mut after = None;
        let mut took = Duration::ZERO;
        let mut has_younger = false;
        loop {
            let began = Instant::now();
            let page = self.tier.scan(after, self.age).await?;
            took += began.elapsed();
            has_younger |= page.has_younger;
            due.streams
                .extend(page.candidates.into_iter().filter(|stream| stream.due_bytes > 0));
            while due.fills_object() {
                self.upload_object(&mut due, Vec::new()).await?;
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        self.upload_rest(&mut due).await?;
        let is_clean = !has_younger && due.streams.is_empty();
        Ok(Scan {
            ended_at: Instant::now(),
            took,
            clean_at: is_clean.then_some(applied),
        })
    }

    /// Uploads the payload that fills no object, together with the objects that are queued for repacking.
    async fn upload_rest(&mut self, due: &mut Due) -> Result<(), TierError> {
        let is_early = self.age < self.tier.options.after;
        let mut has_payload = due.is_worth_uploading(is_early);
        let mut queued = self.repack_queue().await?;
        while repack::is_worth_uploading(has_payload, &queued) {
            self.upload_object(due, queued.clone()).await?;
            has_payload &= !due.streams.is_empty();
            let left = self.repack_queue().await?;
            if !has_payload && left == queued {
                break;
            }
            queued = left;
        }
        Ok(())
    }

    async fn repack_queue(&self) -> Result<Vec<Object>, Fault> {
        let read = |store: &dyn Storage| tier::repack_queue(store, repack::MAX_OBJECTS);
        Ok(repack::order(self.tier.group.host.read_store(read).await?))
    }

    /// Uploads one object with the front of `due`, and with those of the `queued` objects that fit behind it.
    async fn upload_object(&mut self, due: &mut Due, queued: Vec<Object>) -> Result<(), TierError> {
        // A long backlog must not hold up deletes. They report their own failures.
        let _ = self.tier.collect().await;
        let _ = self.delete().await;
        let tier = &self.tier;
        if tier.state().await?.recalls || !tier.group.host.leads() {
            return Err(FaultReason::UploadsStopped.fault().into());
        }
        // A full disk would be worse than objects in two places.
        let claim = if tier.disk() == Disk::Ample {
            Claim::NoClaim
        } else {
            Claim::Any
        };
        tier.allow_upload(claim).await?;
        let memory = tier.tier.memory.acquire().await;
        let repacked_bytes: u64 = queued.iter().map(|object| object.live_bytes).sum();
        let pack = tier.new_pack(due.bytes() + repacked_bytes).await?;
        let pack = tier.add_rows(pack, due).await?;
        let has_rows = !pack.is_empty();
        // What made this upload due may be damaged. Then it would only copy small objects, again and again.
        if !repack::is_worth_uploading(has_rows, &queued) {
            return Ok(());
        }
        let (pack, added) = tier.add_objects(pack, queued).await?;
        if repack::is_worth_uploading(has_rows, &added.sources) {
            tier.store(pack).await?;
        }
        drop(memory);
        if !added.suspects.is_empty() {
            // What it cannot record is reported, and must not stop uploads.
            let _ = tier.verify_loss(added.suspects).await;
        }
        Ok(())
    }
}

impl GroupTier {
    pub(super) async fn scan(&self, after: Option<StreamName>, age: Duration) -> Result<ScanPage, Fault> {
        let now = self.group.host.now();
        self.group
            .host
            .read_replica_store(move |store| tier::scan_tier(store, after.as_ref(), age, now))
            .await
    }

    /// Moves payload from the front of `due` into the pack, until that is full.
    async fn add_rows(&self, mut pack: Pack, due: &mut Due) -> Result<Pack, Fault> {
        let mut streams = std::mem::take(&mut due.streams);
        let fill = move |store: &dyn Storage| {
            let store = store.require_replica()?;
            while !pack.is_full()
                && let Some(stream) = streams.front_mut()
            {
                match store.scan(|view| tier::pack(view, &mut pack, stream)) {
                    Ok(()) if stream.due_bytes > 0 => continue,
                    Ok(()) => {}
                    // The store has recorded the damage, and repairs follow. Other streams need not wait for them.
                    Err(error) if error.damage().is_some() => {}
                    Err(error) => return Err(error),
                }
                streams.pop_front();
            }
            Ok((pack, streams))
        };
        let (pack, left) = self.group.host.read_store(fill).await?;
        due.streams = left;
        Ok(pack)
    }
}

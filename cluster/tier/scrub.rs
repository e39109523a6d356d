//! Compares a group's folder in the bucket with the index, and verifies the objects' checksums at a bounded rate.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use weir_protocol::Fault;
use weir_storage::tier::{self, ObjectId};
use weir_storage::{Storage, StorageError};

use super::salvage::Catalog;
use super::{GroupTier, TierError, strays};
use crate::limits::HOUSEKEEPING_INTERVAL;

/// How much a node reads per second for periodic scrubs (675 GiB a day), and for one that an operator waits for.
const PERIODIC_BYTES_PER_SECOND: u64 = 8 << 20;
const REQUESTED_BYTES_PER_SECOND: u64 = 32 << 20;

/// A smaller object counts as this much, which bounds the rate of requests.
const MIN_COUNTED_BYTES: u64 = 128 << 10;

/// A periodic scrub records its progress after so many objects.
const STEP_OBJECTS: usize = 32;

/// The longest pause before a leader sees that a scrub is due, or retries.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// While data is lost, a leader looks this often whether it is back, but for at most a twentieth of the time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
const PAUSES_PER_CHECK: u32 = 19;

/// When a node's scrubs may read the next object.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    async fn wait(&self, bytes: u64, bytes_per_second: u64) {
        let turn = {
            let mut next = self.0.lock();
            let turn = next.map_or_else(Instant::now, |next| next.max(Instant::now()));
            *next = Some(turn + Duration::from_micros(bytes.max(MIN_COUNTED_BYTES) * 1_000_000 / bytes_per_second));
            turn
        };
        sleep_until(turn).await;
    }
}

/// Whether a scrub can go on after a step. An object that cannot be read is reported, and must not hide the others.
fn is_past(step: &Result<(), TierError>) -> bool {
    matches!(step, Ok(()) | Err(TierError::Damaged(_)))
}

/// The objects that have lost extents.
fn objects_with_losses(store: &dyn Storage) -> Result<BTreeSet<ObjectId>, StorageError> {
    let mut objects = BTreeSet::new();
    let mut after = (0, 0);
    loop {
        let page = tier::lost_extents(store, after, 4096)?;
        let Some(last) = page.last() else { return Ok(objects) };
        after = (last.stream_id, last.end);
        objects.extend(page.iter().map(|extent| extent.object));
    }
}

impl GroupTier {
    /// The objects in the group's folder.
    pub(super) async fn list(&self) -> Result<BTreeSet<ObjectId>, TierError> {
        self.list_folder(self.id()).await
    }

    pub(super) async fn list_folder(&self, folder: u64) -> Result<BTreeSet<ObjectId>, TierError> {
        let mut listing = self.tier.client.list(folder)?;
        let mut listed = BTreeSet::new();
        while let Some(id) = listing.next().await? {
            listed.insert(id);
        }
        Ok(listed)
    }

    /// Those of the `listed` objects that the current index lacks.
    pub(super) async fn unknown_among(&self, listed: BTreeSet<ObjectId>) -> Result<Vec<ObjectId>, Fault> {
        let unknown = self.group.read_after_barrier(move |store| {
            let is_unknown = |id| {
                tier::object(store, id)
                    .map(|known| known.is_none().then_some(id))
                    .transpose()
            };
            listed.into_iter().filter_map(is_unknown).collect()
        });
        unknown.await
    }

    /// The live objects, those that have lost extents, and a listing.
    async fn list_beside_index(&self) -> Result<(Vec<ObjectId>, BTreeSet<ObjectId>, BTreeSet<ObjectId>), TierError> {
        // These come first: an object that is published during the listing may be missing from it.
        let needed = |store: &dyn Storage| Ok((tier::live_objects(store, usize::MAX)?, objects_with_losses(store)?));
        let (live, with_losses) = self.group.read_store(needed).await?;
        let listed = self.list().await?;
        if live.iter().any(|id| listed.contains(id)) {
            self.tier.client.note_found_object();
        }
        Ok((live, with_losses, listed))
    }

    /// The live objects that a listing lacks, but for those with a recorded loss. By the local replica, as a group without a
    /// majority must not stop the uploads of others.
    pub(super) async fn unlisted(&self) -> Result<Vec<ObjectId>, TierError> {
        if self.states().await?.0.payload_bytes == 0 {
            return Ok(Vec::new());
        }
        let (mut live, with_losses, listed) = self.list_beside_index().await?;
        live.retain(|id| !listed.contains(id) && !with_losses.contains(id));
        if !live.is_empty() {
            self.tier.examinations.request(self.id());
        }
        Ok(live)
    }

    /// Compares one listing with the index, and examines the objects on which they disagree, and the suspects.
    pub(super) async fn compare(&self) -> Result<(), TierError> {
        self.group.read_after_barrier(|_| Ok(())).await?;
        self.collect().await?;
        self.require_location().await?;
        let (mut live, with_losses, listed) = self.list_beside_index().await?;
        live.retain(|id| listed.contains(id) == with_losses.contains(id));
        let doubted = BTreeSet::from_iter(live.into_iter().chain(self.states().await?.1.suspects));
        let examined = self.examine(doubted.into_iter().collect()).await;
        if !self.has_bucket_state() || !is_past(&examined) {
            return examined;
        }
        let (state, bucket) = self.states().await?;
        let inherited = BTreeSet::from_iter(listed.into_iter().filter(|id| id.lineage() != state.lineage()));
        let strays = strays::count(&self.adopted_strays().await?);
        let unshare = bucket.is_shared && inherited.is_empty() && state.objects == 0 && strays == 0;
        let unknown = self.unknown_among(inherited).await?.len() as u64 + strays;
        if unshare || unknown != bucket.unknown_objects {
            self.update(|update| (update.unshare, update.unknown_objects) = (unshare, Some(unknown)))
                .await?;
        }
        examined
    }

    /// As [`Self::compare`], and searches other objects for what was recorded as lost earlier.
    pub(crate) async fn check(&self) -> Result<(), TierError> {
        self.compare().await?;
        self.salvage_lost(Catalog::default()).await?;
        Ok(self.group.read_after_barrier(|_| Ok(())).await?)
    }

    /// Compares, and verifies all objects. `on_object` gets the size of each. An object that cannot be read fails it at the end.
    pub(crate) async fn scrub(&self, mut on_object: impl FnMut(u64) + Send) -> Result<(), TierError> {
        let mut result = self.check().await;
        let mut next = Some(ObjectId::default());
        while let Some(first) = next.filter(|_| is_past(&result)) {
            let verified;
            (next, verified) = self.verify(first, REQUESTED_BYTES_PER_SECOND, &mut on_object).await?;
            result = verified.and(result);
        }
        // A bucket that refuses the nonce is reported, and is no less intact.
        if result.is_ok()
            && self.has_bucket_state()
            && let Ok(comparison) = self.tier.compare_server(self.group.context()).await
        {
            comparison.require_one_server()?;
        }
        result
    }

    /// Verifies some objects from `first` on. Returns the next one, and the result of examining those that are not intact.
    async fn verify(
        &self,
        first: ObjectId,
        bytes_per_second: u64,
        on_object: &mut (impl FnMut(u64) + Send),
    ) -> Result<(Option<ObjectId>, Result<(), TierError>), TierError> {
        let page = self
            .group
            .read_store(move |store| tier::live_objects_from(store, first, STEP_OBJECTS + 1));
        let mut objects = page.await?;
        let next = objects.drain(STEP_OBJECTS.min(objects.len())..).next();
        let mut suspects = Vec::new();
        for object in objects {
            self.tier.pace.wait(object.bytes, bytes_per_second).await;
            let _memory = self.tier.memory.acquire().await;
            match self.tier.client.get(self.id(), object).await {
                Ok(Some(_)) => on_object(object.bytes),
                Ok(None) => suspects.push(object.id),
                Err(_) => {
                    // The bucket may refuse only this object, as one that a lifecycle rule has archived.
                    self.tier
                        .client
                        .with_nonce(self.group.context().node, |_| async {})
                        .await?;
                    suspects.push(object.id);
                }
            }
        }
        let examined = if suspects.is_empty() {
            Ok(())
        } else {
            self.examine(suspects).await
        };
        match examined {
            Err(error) if !matches!(error, TierError::Damaged(_)) => Err(error),
            examined => Ok((next.map(|object| object.id), examined)),
        }
    }

    /// Scrubs periodically while this node leads the group. The progress is in the log, so a new leader continues.
    pub(super) async fn scrub_while_leading(self) -> Duration {
        // The first round compares, as the bucket may have changed while nobody led.
        let mut recheck_at = None;
        while self.group.leads() {
            let interval = *self.tier.scrub_interval.lock();
            let usual = if interval.is_zero() {
                MAX_PAUSE
            } else {
                (interval / 4).clamp(HOUSEKEEPING_INTERVAL, MAX_PAUSE)
            };
            match self.scrub_round(interval, &mut recheck_at).await {
                Ok(true) => {}
                Ok(false) => sleep(usual).await,
                Err(error) => {
                    tracing::debug!(group = self.id(), %error, "a scrub of the bucket failed");
                    sleep(usual.min(if recheck_at.is_some() {
                        MAX_PAUSE
                    } else {
                        2 * HOUSEKEEPING_INTERVAL
                    }))
                    .await;
                }
            }
        }
        HOUSEKEEPING_INTERVAL
    }

    /// Returns whether a verification is in progress.
    async fn scrub_round(&self, interval: Duration, recheck_at: &mut Option<Instant>) -> Result<bool, TierError> {
        if recheck_at.is_none() {
            self.group.read_after_barrier(|_| Ok(())).await?;
        }
        let (state, bucket) = self.states().await?;
        let began = Instant::now();
        let is_periodic = !interval.is_zero() && self.has_bucket_state() && state.objects > 0;
        let since_ms = self.group.now().steady.as_millis().saturating_sub(bucket.scrubbed_at);
        let is_due = is_periodic && Duration::from_millis(since_ms) >= interval;
        let is_in_doubt = match *recheck_at {
            None => state.objects > 0 || bucket.is_shared || bucket.unknown_objects > 0,
            Some(at) => (began >= at && bucket.lost_bytes > 0) || !bucket.suspects.is_empty(),
        };
        if is_due || is_in_doubt {
            let may_find = bucket.lost_bytes > 0 && (bucket.unknown_objects > 0 || bucket.is_shared);
            let compared = if may_find {
                self.check().await
            } else {
                self.compare().await
            };
            if !is_past(&compared) {
                return compared.map(|()| false);
            }
        }
        if is_due || is_in_doubt || recheck_at.is_none() {
            *recheck_at = Some(Instant::now() + RECHECK_INTERVAL.max(began.elapsed() * PAUSES_PER_CHECK));
        }
        if is_due {
            self.update(|update| update.begin_scrub = true).await?;
        }
        let Some(first) = self.states().await?.1.verify_from.filter(|_| is_periodic) else {
            return Ok(false);
        };
        self.require_location().await?;
        let (next, _) = self.verify(first, PERIODIC_BYTES_PER_SECOND, &mut |_| {}).await?;
        self.update(|update| (update.verify_from, update.end_scrub) = (next, next.is_none()))
            .await?;
        Ok(next.is_some())
    }
}

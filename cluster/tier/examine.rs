//! Decides whether an object that cannot be read is lost, and records that in the log.
//!
//! A failed read proves little: the replica may lag behind a repack, and the bucket may fail as a whole. A reader that is told
//! of a loss skips the data for good, so all of that is ruled out first.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{BoxFuture, FutureExt as _, Shared, try_join_all};
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use weir_bucket::BucketError;
use weir_protocol::Fault;
use weir_storage::tier::{self, Extent, Object, ObjectId, TIERED};

use super::client::CONFIRMATIONS;
use super::group::PER_COMMAND;
use super::salvage::Catalog;
use super::server::join;
use super::{GroupTier, TierError};

/// How many objects are examined with one check of the bucket.
const BATCH_OBJECTS: usize = 32;

/// How many examinations reads may have running on a node.
const MAX_EXAMINATIONS: usize = 16;

type Examination = Shared<BoxFuture<'static, Result<(), TierError>>>;

#[derive(Default)]
pub(super) struct Examinations {
    /// Those that reads have started, by group and object.
    running: Mutex<BTreeMap<(u64, ObjectId), Examination>>,
    /// By group: some objects whose loss waits for other nodes, and a description. Both are empty until they are examined.
    pending: Mutex<BTreeMap<u64, (Vec<ObjectId>, String)>>,
}

impl Examinations {
    pub(super) fn problem(&self) -> Option<String> {
        let pending = self.pending.lock();
        pending
            .values()
            .map(|(_, text)| text)
            .find(|text| !text.is_empty())
            .cloned()
    }

    /// Has a group's objects compared with its index soon.
    pub(super) fn request(&self, group: u64) {
        self.pending.lock().entry(group).or_default();
    }

    pub(super) fn pending(&self) -> Vec<(u64, Vec<ObjectId>)> {
        Vec::from_iter(
            self.pending
                .lock()
                .iter()
                .map(|(group, (objects, _))| (*group, objects.clone())),
        )
    }

    /// Ends the report of these objects, unless others have taken their place.
    pub(super) fn settle(&self, group: u64, objects: &[ObjectId]) {
        self.pending
            .lock()
            .retain(|id, (pending, _)| *id != group || pending != objects);
    }
}

/// A live object, and what is wrong with it.
struct Suspect {
    object: Object,
    /// Its extents, and whether each is recorded as lost.
    extents: Vec<(Extent, bool)>,
    /// Whether all reads of it so far have differed from what was stored.
    is_damaged: bool,
    /// The extents that none of those reads had intact.
    unreadable: Vec<Extent>,
    /// Why the bucket has refused a read of it, if no other was intact. That proves no loss.
    refusal: Option<BucketError>,
    /// Whether it has responded to any read.
    was_read: bool,
}

impl Suspect {
    /// The extents whose record is wrong, as they are recorded as lost or are not.
    fn misrecorded(&self, as_lost: bool) -> impl Iterator<Item = Extent> {
        let offsets: BTreeSet<u64> = self.unreadable.iter().map(|extent| extent.offset).collect();
        let is_wrong = move |(extent, is_lost): &&(Extent, bool)| {
            *is_lost == as_lost && offsets.contains(&extent.offset) != as_lost
        };
        self.extents.iter().filter(is_wrong).map(|(extent, _)| *extent)
    }

    /// Whether it has damage that is not recorded yet.
    fn is_news(&self) -> bool {
        let is_known = self.extents.iter().any(|(_, is_lost)| *is_lost);
        (self.is_damaged && !is_known) || self.misrecorded(false).next().is_some()
    }
}

impl GroupTier {
    /// Returns those of a read's `unreadable` extents that are recorded as lost, and examines the objects of the others.
    pub(crate) async fn explain(&self, unreadable: Vec<Extent>) -> Result<Vec<Extent>, TierError> {
        let split = self.group.read_store(move |store| {
            let mut lost = Vec::new();
            let mut unexplained = Vec::new();
            for extent in unreadable {
                if tier::is_lost(store, &extent)? {
                    &mut lost
                } else {
                    &mut unexplained
                }
                .push(extent);
            }
            Ok((lost, unexplained, tier::bucket_state(store)?.location))
        });
        let (lost, unexplained, location) = split.await?;
        if (!location.is_empty() && location != self.tier.client.url()) || self.tier.has_wrong_server() {
            return Err(TIERED.into());
        }
        let objects: BTreeSet<ObjectId> = unexplained.iter().map(|extent| extent.object).collect();
        try_join_all(objects.into_iter().filter_map(|id| self.start_examination(id))).await?;
        self.tier.cache.forget(&unexplained);
        Ok(lost)
    }

    /// Examines an object in a task that outlasts the caller, unless that is running already. `None` if too many are.
    pub(crate) fn start_examination(&self, id: ObjectId) -> Option<Examination> {
        let mut running = self.tier.examinations.running.lock();
        let key = (self.id(), id);
        if !running.contains_key(&key) && running.len() < MAX_EXAMINATIONS {
            let this = self.clone();
            let task = tokio::spawn(async move { this.examine(vec![id]).await });
            let examination = task.map(|ended| ended.unwrap_or(Err(TIERED.into()))).boxed().shared();
            let ended = examination.clone();
            let tier = std::sync::Arc::clone(&self.tier);
            tokio::spawn(ended.map(move |_| drop(tier.examinations.running.lock().remove(&key))));
            running.insert(key, examination);
        }
        running.get(&key).cloned()
    }

    /// Reads objects, and corrects the record of their extents. Blocks that unknown objects have are put back instead of being
    /// recorded as lost. Afterwards the local replica has the result.
    ///
    /// # Errors
    /// [`TierError::Damaged`], after all others, for an object that cannot be read and cannot be recorded as lost.
    pub(super) async fn examine(&self, objects: Vec<ObjectId>) -> Result<(), TierError> {
        let mut catalog = Catalog::default();
        let mut unreadable = None;
        for batch in objects.chunks(BATCH_OBJECTS) {
            let mut suspects = self.suspects(batch.to_vec()).await?;
            self.require_location().await?;
            suspects = self.inspect_all(suspects, |_| true).await;
            let mut doubters = Vec::new();
            if suspects.iter().any(Suspect::is_news) {
                // First, as all that follows may fail, for example in a full bucket.
                self.record_doubts(&[], &suspects).await?;
                doubters = self.doubters(&suspects).await?;
                for _ in 0..CONFIRMATIONS {
                    suspects = self.inspect_all(suspects, Suspect::is_news).await;
                }
            }
            let is_recordable = |suspect: &Suspect| {
                suspect.refusal.is_none() && self.has_bucket_state() && (doubters.is_empty() || !suspect.is_news())
            };
            let (recordable, others): (Vec<_>, Vec<_>) = suspects.into_iter().partition(is_recordable);
            self.record(&recordable, &mut catalog).await?;
            self.record_doubts(batch, &others).await?;
            unreadable = self.report(others, &doubters).await?.or(unreadable);
        }
        self.group.read_after_barrier(|_| Ok(())).await?;
        unreadable.map_or(Ok(()), |text| Err(TierError::Damaged(text)))
    }

    /// Tells all nodes which objects wait for a verdict, so that none deletes the objects that they came from. The others of the
    /// `batch` have one.
    async fn record_doubts(&self, batch: &[ObjectId], unrecorded: &[Suspect]) -> Result<(), Fault> {
        let known = self.states().await?.1.suspects;
        let doubted = || unrecorded.iter().filter(|suspect| suspect.is_news());
        // A refused read neither raises a doubt nor ends one.
        let is_cleared = |id: &&ObjectId| known.contains(id) && !doubted().any(|suspect| suspect.object.id == **id);
        let cleared = Vec::from_iter(batch.iter().filter(is_cleared).copied());
        let new = doubted().filter(|suspect| suspect.refusal.is_none() && !known.contains(&suspect.object.id));
        let suspected = Vec::from_iter(new.map(|suspect| suspect.object.id));
        if self.has_bucket_state() && !(cleared.is_empty() && suspected.is_empty()) {
            self.update(|update| (update.cleared, update.suspected) = (cleared, suspected))
                .await?;
            self.group.read_after_barrier(|_| Ok(())).await?;
        }
        Ok(())
    }

    /// Checks the bucket, and returns the nodes that are not known to have the same. They may have the suspects intact.
    async fn doubters(&self, suspects: &[Suspect]) -> Result<Vec<u64>, TierError> {
        let context = self.group.context();
        if !self.has_bucket_state() {
            return Ok(self
                .tier
                .client
                .with_nonce(context.node, |_| async { Vec::new() })
                .await?);
        }
        let comparison = self.tier.compare_server(context).await?;
        let news = suspects
            .iter()
            .filter(|suspect| suspect.is_news() && suspect.refusal.is_none());
        let news = Vec::from_iter(news.map(|suspect| (self.id(), suspect.object.id)));
        self.tier.look_elsewhere(context, &comparison, &news).await?;
        Ok(comparison.doubters())
    }

    /// Reports one of the objects that cannot be read, on this node only, and returns the text.
    async fn report(&self, mut suspects: Vec<Suspect>, doubters: &[u64]) -> Result<Option<String>, TierError> {
        suspects.retain(Suspect::is_news);
        if suspects.is_empty() {
            return Ok(None);
        }
        // A bucket that refuses only some reads of an object is failing, so the next examination decides.
        if let Some(error) = suspects
            .iter()
            .find_map(|suspect| suspect.refusal.clone().filter(|_| suspect.was_read))
        {
            return Err(error.into());
        }
        // An object that was deleted since it was looked up is no damage.
        let needed = self
            .suspects(suspects.iter().map(|suspect| suspect.object.id).collect())
            .await?;
        suspects.retain(|suspect| needed.iter().any(|needed| needed.object.id == suspect.object.id));
        let pending = suspects
            .iter()
            .filter(|suspect| suspect.refusal.is_none() && !doubters.is_empty());
        let pending = Vec::from_iter(pending.map(|suspect| suspect.object.id));
        if let Some(first) = pending.first() {
            let client = &self.tier.client;
            let text = format!(
                "{}/{} is missing or damaged, and counts as lost once node {} is up with the same bucket, or removed",
                client.url(),
                client.key(self.id(), *first),
                join(doubters)
            );
            let mut all = self.tier.examinations.pending.lock();
            if all
                .insert(self.id(), (pending, text.clone()))
                .is_none_or(|(_, text)| text.is_empty())
            {
                tracing::error!(cause = text, "an object of the cold tier cannot be read");
            }
            return Ok(Some(text));
        }
        let Some(Suspect { object, refusal, .. }) = suspects.pop() else {
            return Ok(None);
        };
        if refusal.is_some() {
            // The whole bucket may have failed since it was checked.
            self.tier
                .client
                .with_nonce(self.group.context().node, |_| async {})
                .await?;
        }
        let what = refusal.map_or("is missing or damaged".to_owned(), |error| {
            format!("cannot be read: {error}")
        });
        Ok(Some(self.tier.client.note_damage(self.id(), object.id, &what)))
    }

    /// Those of the objects that the current index needs.
    async fn suspects(&self, ids: Vec<ObjectId>) -> Result<Vec<Suspect>, Fault> {
        let suspects = self.group.read_after_barrier(move |store| {
            let mut suspects = Vec::new();
            for id in ids {
                let Some(object) = tier::object(store, id)?.filter(|object| object.dead_at.is_none()) else {
                    continue;
                };
                let unreadable = tier::extents_in(store, id)?;
                let extents = unreadable
                    .iter()
                    .map(|extent| Ok((*extent, tier::is_lost(store, extent)?)));
                suspects.push(Suspect {
                    object,
                    extents: extents.collect::<Result<_, weir_storage::StorageError>>()?,
                    is_damaged: true,
                    unreadable,
                    refusal: None,
                    was_read: false,
                });
            }
            Ok(suspects)
        });
        suspects.await
    }

    async fn inspect_all(&self, suspects: Vec<Suspect>, is_due: fn(&Suspect) -> bool) -> Vec<Suspect> {
        let inspect = |mut suspect: Suspect| async move {
            if is_due(&suspect) {
                let refusal = self.inspect(&mut suspect).await.err();
                suspect.was_read |= refusal.is_none();
                // Damage counts only if every read has shown it.
                suspect.refusal = refusal.or(suspect.refusal).filter(|_| suspect.is_damaged);
            }
            suspect
        };
        stream::iter(suspects)
            .map(inspect)
            .buffered(super::CONCURRENT_OBJECTS)
            .collect()
            .await
    }

    /// Reads an object once more. What is intact in any read is not lost.
    async fn inspect(&self, suspect: &mut Suspect) -> Result<(), BucketError> {
        let client = &self.tier.client;
        let _memory = self.tier.memory.acquire().await;
        if client.get(self.id(), suspect.object).await?.is_some() {
            suspect.is_damaged = false;
            suspect.unreadable = Vec::new();
        } else {
            let mut blocks = client.get_blocks(self.id(), &suspect.unreadable).await?.into_iter();
            suspect.unreadable.retain(|_| blocks.next().flatten().is_none());
        }
        Ok(())
    }

    async fn record(&self, suspects: &[Suspect], catalog: &mut Catalog) -> Result<(), TierError> {
        let news = suspects.iter().filter(|suspect| suspect.is_news());
        let damaged: Vec<ObjectId> = news.map(|suspect| suspect.object.id).collect();
        let misrecorded = |as_lost| Vec::from_iter(suspects.iter().flat_map(|suspect| suspect.misrecorded(as_lost)));
        let lost = misrecorded(false);
        let found = misrecorded(true);
        // The log ignores the loss of the extents that this moves.
        self.salvage(&lost, catalog).await?;
        for lost in lost.chunks(PER_COMMAND) {
            self.update(|update| update.lost = lost.to_vec()).await?;
        }
        for found in found.chunks(PER_COMMAND) {
            self.update(|update| update.found = found.to_vec()).await?;
        }
        if !damaged.is_empty() {
            self.update(|update| update.damaged = damaged).await?;
        }
        Ok(())
    }
}

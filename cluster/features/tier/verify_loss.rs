//! Reads the objects that may be missing or damaged, and records or reports what `plan/loss` decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, Shared, try_join_all};
use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use weir_bucket::BucketError;
use weir_protocol::Fault;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, Extent, ObjectId, TIERED};

use super::client::CONFIRMATIONS;
use super::group::PER_COMMAND;
use super::plan::loss::{self as plan, Corrections, LossAction, Read, Suspect, SuspectChanges};
use super::plan::ownership::Problem;
use super::restore_blocks::Catalog;
use super::{CONCURRENT_OBJECTS, GroupTier, TierError};

/// How many objects are verified with one check of the bucket.
const BATCH_OBJECTS: usize = 32;

/// How many verifications that reads have started may run on a node.
const MAX_VERIFICATIONS: usize = 16;

type Verification = Shared<BoxFuture<'static, Result<(), TierError>>>;

/// A node's verifications that have no result yet.
#[derive(Default)]
pub(super) struct Verifications {
    /// Those that reads have started, by group and object.
    running: Mutex<BTreeMap<(u64, ObjectId), Verification>>,
    /// Those that `monitor` repeats, by group.
    pending: Mutex<BTreeMap<u64, Pending>>,
}

/// Some objects whose loss waits for other nodes. Empty until the group's objects have been compared with its index.
#[derive(Default)]
struct Pending {
    objects: Vec<ObjectId>,
    problem: Option<String>,
}

impl Verifications {
    pub(super) fn problem(&self) -> Option<String> {
        self.pending.lock().values().find_map(|pending| pending.problem.clone())
    }

    /// Has a group's objects compared with its index soon.
    pub(super) fn request(&self, group: u64) {
        self.pending.lock().entry(group).or_default();
    }

    pub(super) fn pending(&self) -> Vec<(u64, Vec<ObjectId>)> {
        let all = self.pending.lock();
        all.iter()
            .map(|(group, pending)| (*group, pending.objects.clone()))
            .collect()
    }

    /// Ends the report of these objects, unless others have taken their place.
    pub(super) fn settle(&self, group: u64, objects: &[ObjectId]) {
        let mut all = self.pending.lock();
        if all.get(&group).is_some_and(|pending| pending.objects == objects) {
            all.remove(&group);
        }
    }

    /// Reports objects whose loss waits for other nodes.
    fn report(&self, group: u64, objects: Vec<ObjectId>, problem: &str) {
        let mut all = self.pending.lock();
        let pending = all.entry(group).or_default();
        if pending.problem.is_none() {
            tracing::error!(cause = problem, "an object of the cold tier cannot be read");
        }
        pending.objects = objects;
        pending.problem = Some(problem.to_owned());
    }
}

/// Divides extents into those that are recorded as lost, and the others.
pub(super) fn partition_lost(
    store: &dyn Storage,
    extents: Vec<Extent>,
) -> Result<(Vec<Extent>, Vec<Extent>), StorageError> {
    let mut lost = Vec::new();
    let mut others = Vec::new();
    for extent in extents {
        if tier::is_lost(store, &extent)? {
            lost.push(extent);
        } else {
            others.push(extent);
        }
    }
    Ok((lost, others))
}

/// Those of the objects that are live. Another one may have been deleted since it was looked up, which is no damage.
fn read_suspects(store: &dyn Storage, ids: Vec<ObjectId>) -> Result<Vec<Suspect>, StorageError> {
    let mut suspects = Vec::new();
    for id in ids {
        if let Some(object) = tier::object(store, id)?
            && object.dead_at.is_none()
        {
            let extents = tier::extents_in(store, id)?;
            let (recorded, _) = partition_lost(store, extents.clone())?;
            suspects.push(Suspect::new(object, extents, recorded));
        }
    }
    Ok(suspects)
}

fn ids_of<'a>(suspects: impl IntoIterator<Item = &'a Suspect>) -> Vec<ObjectId> {
    suspects.into_iter().map(|suspect| suspect.object.id).collect()
}

impl GroupTier {
    /// Returns those of a read's `unreadable` extents that are recorded as lost, and verifies the objects of the others.
    pub(crate) async fn verify_unreadable(&self, unreadable: Vec<Extent>) -> Result<Vec<Extent>, TierError> {
        let (lost, unexplained) = self
            .group
            .host
            .read_store(|store| partition_lost(store, unreadable))
            .await?;
        let location = self.bucket_state().await?.location;
        let has_other_url = !location.is_empty() && location != self.tier.client.url();
        if has_other_url
            || (self.tier.has_wrong_bucket() && self.tier.is_served_by_others(&self.group.host.other_replicas()))
        {
            return Err(TIERED.into());
        }
        let objects: BTreeSet<ObjectId> = unexplained.iter().map(|extent| extent.object).collect();
        try_join_all(objects.into_iter().filter_map(|id| self.start_verification(id))).await?;
        self.tier.cache.forget(&unexplained);
        Ok(lost)
    }

    /// Verifies an object in a task that outlives the caller, unless one is running already. `None` if too many are.
    pub(crate) fn start_verification(&self, id: ObjectId) -> Option<Verification> {
        let mut running = self.tier.verifications.running.lock();
        let key = (self.id(), id);
        if !running.contains_key(&key) && running.len() < MAX_VERIFICATIONS {
            let this = self.clone();
            let task = tokio::spawn(async move { this.verify_loss(vec![id]).await });
            let verification = task.map(|ended| ended.unwrap_or(Err(TIERED.into()))).boxed().shared();
            running.insert(key, verification.clone());
            let tier = Arc::clone(&self.tier);
            tokio::spawn(verification.map(move |_| {
                tier.verifications.running.lock().remove(&key);
            }));
        }
        running.get(&key).cloned()
    }

    /// Reads objects, and corrects the record of their extents. Blocks that other objects have are restored instead of being
    /// recorded as lost. Afterwards the local replica has the result.
    ///
    /// # Errors
    /// [`TierError::Damaged`], after all others, for an object that cannot be read and cannot be recorded as lost.
    pub(super) async fn verify_loss(&self, objects: Vec<ObjectId>) -> Result<(), TierError> {
        let mut catalog = Catalog::default();
        let mut problem = None;
        for batch in objects.chunks(BATCH_OBJECTS) {
            problem = self.verify_batch(batch, &mut catalog).await?.or(problem);
        }
        self.catch_up().await?;
        match problem {
            Some(text) => Err(TierError::Damaged(text)),
            None => Ok(()),
        }
    }

    /// Returns the problem of an object that cannot be recorded as lost.
    async fn verify_batch(&self, batch: &[ObjectId], catalog: &mut Catalog) -> Result<Option<String>, TierError> {
        let mut suspects = self.suspects(batch.to_vec()).await?;
        self.require_location().await?;
        suspects = self.read_all(suspects, |_| true).await;
        let mut unconfirmed_nodes = Vec::new();
        if suspects.iter().any(Suspect::has_new_damage) {
            // First, as all that follows may fail, for example in a full bucket.
            self.record_suspects(&[], &suspects).await?;
            unconfirmed_nodes = self.confirm_bucket(&suspects).await?;
            for _ in 0..CONFIRMATIONS {
                suspects = self.read_all(suspects, Suspect::has_new_damage).await;
            }
        }
        let is_bucket_confirmed = unconfirmed_nodes.is_empty();
        let (decided, undecided): (Vec<_>, Vec<_>) = suspects
            .into_iter()
            .partition(|suspect| plan::action(suspect, is_bucket_confirmed) == LossAction::Record);
        self.record(plan::corrections(&decided), catalog).await?;
        self.record_suspects(batch, &undecided).await?;
        self.report(undecided, &unconfirmed_nodes).await
    }

    async fn suspects(&self, ids: Vec<ObjectId>) -> Result<Vec<Suspect>, Fault> {
        self.group
            .reader
            .read_after_barrier(|store| read_suspects(store, ids))
            .await
    }

    /// Reads the suspects that are due once more.
    async fn read_all(&self, suspects: Vec<Suspect>, is_due: fn(&Suspect) -> bool) -> Vec<Suspect> {
        let read = |mut suspect: Suspect| async move {
            if is_due(&suspect) {
                let read = self.read(&suspect).await.unwrap_or_else(Read::Refused);
                suspect.observe(read);
            }
            suspect
        };
        stream::iter(suspects)
            .map(read)
            .buffered(CONCURRENT_OBJECTS)
            .collect()
            .await
    }

    async fn read(&self, suspect: &Suspect) -> Result<Read, BucketError> {
        let client = &self.tier.client;
        let _memory = self.tier.memory.acquire().await;
        if client.get(self.id(), suspect.object).await?.is_some() {
            return Ok(Read::Intact);
        }
        let blocks = client.get_blocks(self.id(), &suspect.unreadable).await?;
        let failed = suspect
            .unreadable
            .iter()
            .zip(blocks)
            .filter(|(_, block)| block.is_none());
        Ok(Read::Damaged(failed.map(|(extent, _)| *extent).collect()))
    }

    /// Checks the bucket, and returns the nodes that are not known to have the same one. They may have the suspects intact.
    async fn confirm_bucket(&self, suspects: &[Suspect]) -> Result<Vec<u64>, TierError> {
        let context = self.group.context();
        let readers = self.tier.compare_server(context).await?;
        let damaged = ids_of(suspects.iter().filter(|suspect| suspect.has_new_damage()));
        if self
            .tier
            .is_found_by(context, &readers.mismatched, self.id(), damaged)
            .await?
        {
            // However many nodes share this server.
            return Err(self.tier.owner.report(Problem::Wrong));
        }
        Ok(readers.unconfirmed_nodes())
    }

    async fn record(&self, corrections: Corrections, catalog: &mut Catalog) -> Result<(), TierError> {
        let Corrections { lost, found, damaged } = corrections;
        // The log ignores the loss of the extents that this moves.
        self.restore_blocks(&lost, catalog).await?;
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

    async fn record_suspects(&self, verified: &[ObjectId], undecided: &[Suspect]) -> Result<(), Fault> {
        let listed = self.bucket_state().await?.suspects;
        let changes = plan::suspect_changes(&listed, verified, undecided);
        if changes == SuspectChanges::default() {
            return Ok(());
        }
        self.update(|update| {
            update.cleared = changes.cleared;
            update.suspected = changes.added;
        })
        .await?;
        self.catch_up().await
    }

    /// Reports one of the objects that cannot be read, on this node only, and returns the text.
    async fn report(&self, mut suspects: Vec<Suspect>, unconfirmed_nodes: &[u64]) -> Result<Option<String>, TierError> {
        suspects.retain(Suspect::has_new_damage);
        if suspects.is_empty() {
            return Ok(None);
        }
        for suspect in &suspects {
            // A bucket that refuses only some reads of an object is failing, so the next verification decides.
            if suspect.was_read
                && let Some(error) = &suspect.refusal
            {
                return Err(error.clone().into());
            }
        }
        let live = ids_of(&self.suspects(ids_of(&suspects)).await?);
        suspects.retain(|suspect| live.contains(&suspect.object.id));

        let client = &self.tier.client;
        let is_unconfirmed =
            |suspect: &&Suspect| plan::action(suspect, unconfirmed_nodes.is_empty()) == LossAction::Unconfirmed;
        let unconfirmed = ids_of(suspects.iter().filter(is_unconfirmed));
        if let Some(first) = unconfirmed.first() {
            let text = format!(
                "{}/{} is missing or damaged, and counts as lost once node {} is up with the same bucket, or removed",
                client.url(),
                client.key(self.id(), *first),
                Vec::from_iter(unconfirmed_nodes.iter().map(u64::to_string)).join(", ")
            );
            self.tier.verifications.report(self.id(), unconfirmed, &text);
            return Ok(Some(text));
        }
        let Some(suspect) = suspects.pop() else { return Ok(None) };
        let cause = match &suspect.refusal {
            Some(error) => {
                // The whole bucket may have failed since it was checked.
                self.require_working_bucket().await?;
                format!("cannot be read: {error}")
            }
            None => "is missing or damaged".to_owned(),
        };
        Ok(Some(client.note_damage(self.id(), suspect.object.id, &cause)))
    }
}

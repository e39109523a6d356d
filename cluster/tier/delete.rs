//! Deletes objects: those that lost their last extent a grace period ago, and those that were never published.
//!
//! A forced new cluster shares its folder with the cluster that it came from, whose nodes may live on, and may have moved blocks
//! to objects that the survivor never heard of. So it begins a new lineage of object ids, and deletes no object of another one
//! until an operator prunes them. A node that ignores a repeated order to force one may be a copy, and does the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_mutant::Mutant;
use weir_protocol::{Fault, Feature};
use weir_storage::tier::{self, BucketState, Command, ObjectId, Update};

use super::group::{PER_COMMAND, states};
use super::salvage::Catalog;
use super::{GroupTier, Tier, TierError, losses, propose_bucket, propose_tier, strays};
use crate::group::Group;
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::replicas::ReplicaManager;

const CONCURRENT_DELETES: usize = 8;

const USUAL_SUSPENSION: Duration = Duration::from_secs(15);

pub(super) const IN_DOUBT: Fault = Fault::Unavailable("an object may have the last copy of one that cannot be read");
const SUSPENDED: Fault = Fault::Unavailable("this node has ignored force_new_cluster, and changes no objects yet");

/// A node that may be a copy neither uploads nor deletes until all groups have begun a new lineage.
pub(super) struct Suspension {
    /// Records its end on the disk. It blocks.
    end: Box<dyn FnOnce() + Send>,
    since: Instant,
}

/// Begins the lineage of a forced new cluster in all groups. `epoch` is the cluster's new one.
pub(crate) async fn begin_lineage(groups: Vec<Arc<Group>>, epoch: u64) -> Result<(), Fault> {
    let mut update = Update::default();
    update.begin_lineage = Some(((epoch >> u32::BITS) as u32).max(1));
    let begun = groups.iter().map(|group| propose_bucket(group, update.clone()));
    try_join_all(begun).await.map(drop)
}

/// Ends a [`Suspension`]. That needs a leader of every group, and cluster version 6.
pub(super) async fn resume((tier, manager): (Arc<Tier>, Arc<ReplicaManager>)) {
    let epoch = uuid::Uuid::new_v4().as_u64_pair().1;
    let begin = async || {
        if !manager.context().has(Feature::BucketState) {
            return Err(SUSPENDED);
        }
        begin_lineage(manager.groups(), epoch).await?;
        // A sweep reads the lineage from the local replica.
        for group in manager.groups().into_iter().filter(|group| group.local().is_some()) {
            group.read_after_barrier(|_| Ok(())).await?;
        }
        Ok(())
    };
    while tier.require_lineage().is_err() && begin().await.is_err() {
        sleep(HOUSEKEEPING_INTERVAL).await;
    }
    let ended = tier.suspension.lock().take();
    if let Some(Suspension { end, .. }) = ended {
        // It fails only while the runtime shuts down.
        let _ = blocking(end).await;
    }
}

impl Tier {
    /// Begins a [`Suspension`], which calls `end` when it is over.
    pub(crate) fn suspend(&self, end: Box<dyn FnOnce() + Send>) {
        *self.suspension.lock() = Some(Suspension {
            end,
            since: Instant::now(),
        });
    }

    /// Must precede the read of the lineage by which objects are named or deleted.
    pub(super) fn require_lineage(&self) -> Result<(), Fault> {
        self.suspension.lock().as_ref().map_or(Ok(()), |_| Err(SUSPENDED))
    }

    /// A suspension that lasts longer than a start.
    pub(super) fn suspension_problem(&self) -> Option<String> {
        let is_long = self.suspension.lock().as_ref()?.since.elapsed() >= USUAL_SUSPENSION;
        let version = Feature::BucketState.version();
        let problem = format!(
            "it has ignored force_new_cluster, and neither uploads nor deletes until every group has a leader and \
             the cluster has version {version}: see `weir cluster upgrade`"
        );
        (is_long && self.options.is_some()).then_some(problem)
    }
}

impl GroupTier {
    /// The index forgets an object only after the bucket has, so a crash in between repeats the delete.
    pub(super) async fn delete_dead(&self, grace: Duration) -> Result<(), TierError> {
        loop {
            let now = self.group.now().steady.as_millis();
            let before = now.saturating_sub(grace.as_millis() as u64);
            let dead = move |store: &dyn weir_storage::Storage| {
                let (state, bucket) = states(store)?;
                let is_held = state.held_until > now;
                let dead = tier::dead_objects(store, before, if is_held { 0 } else { PER_COMMAND })?;
                Ok((dead, state, bucket))
            };
            if self.group.read_store(dead).await?.0.is_empty() {
                return Ok(());
            }
            self.tier.require_lineage()?;
            // After a restart, the store may be from before the new lineage.
            let (mut forget, state, bucket) = self.group.read_after_barrier(dead).await?;
            self.allow_delete().await?;
            let last_copies = self.last_copies(&forget, &bucket).await?;
            forget.retain(|id| !last_copies.contains(id));
            if forget.is_empty() && !last_copies.is_empty() {
                return Err(IN_DOUBT.into());
            }
            let is_own = |id: &&ObjectId| !bucket.is_shared || id.lineage() == state.lineage();
            let own: Vec<ObjectId> = forget.iter().filter(is_own).copied().collect();
            let kept = (forget.len() - own.len()) as u64;
            self.delete_all(self.id(), own).await?;
            let command = Command {
                forget,
                ..Command::default()
            };
            propose_tier(&self.group, command).await?;
            if kept > 0 {
                self.update(|update| update.unknown_objects = Some(bucket.unknown_objects + kept))
                    .await?;
            }
        }
    }

    /// Fails if the objects may be on another server, where nobody would delete them once the index has forgotten them. Writes
    /// nothing while the group's folder has any, as the bucket may be over its quota.
    async fn allow_delete(&self) -> Result<(), TierError> {
        let client = &self.tier.client;
        let has_objects = client.has_found_object() || client.list(self.id())?.next().await?.is_some();
        if self.has_bucket_state() && (!has_objects || self.tier.has_wrong_server()) {
            self.tier.confirm_server(self.group.context()).await?;
        }
        Ok(())
    }

    /// The same for objects that the index lacks. One may be an old one that was put back, with the last copy of something.
    pub(super) async fn allow_delete_unknown(&self) -> Result<(), TierError> {
        self.allow_delete().await?;
        if !self.unlisted().await?.is_empty() || !self.states().await?.1.suspects.is_empty() {
            return Err(IN_DOUBT.into());
        }
        self.salvage_lost(Catalog::default()).await
    }

    /// Those of the `dead` objects from which a block has moved to one that may be missing or damaged. Blocks that are recorded
    /// as lost are taken from them now.
    async fn last_copies(&self, dead: &[ObjectId], bucket: &BucketState) -> Result<Vec<ObjectId>, TierError> {
        let mut missing = BTreeSet::new();
        if self.has_bucket_state() && !self.tier.compared.lock().contains(&self.id()) {
            missing.extend(self.unlisted().await?);
            self.tier
                .compared
                .lock()
                .extend(missing.is_empty().then_some(self.id()));
        }
        if bucket.lost_bytes > 0 {
            self.salvage_lost(Catalog::of(dead.to_vec())).await?;
        }
        if missing.is_empty() && bucket.suspects.is_empty() {
            return Ok(Vec::new());
        }
        let dead = dead.to_vec();
        let bucket = bucket.clone();
        let last_copies = self.group.read_store(move |store| {
            let mut last_copies = Vec::new();
            for id in dead {
                let is_needed = tier::published_with(store, id)?
                    .iter()
                    .any(|extent| missing.contains(&extent.object) || bucket.doubts(extent.object));
                last_copies.extend(is_needed.then_some(id));
            }
            Ok(last_copies)
        });
        Ok(last_copies.await?)
    }

    pub(super) async fn delete_all(&self, folder: u64, objects: Vec<ObjectId>) -> Result<(), TierError> {
        let deletes = stream::iter(objects).map(|id| self.tier.client.delete(folder, id));
        Ok(deletes.buffer_unordered(CONCURRENT_DELETES).try_collect().await?)
    }

    /// Deletes orphans. A fence decides in log order which uploads can still be published, so no clock is trusted.
    /// Returns how many unknown objects of other lineages stay.
    pub(super) async fn sweep(&self) -> Result<u64, TierError> {
        self.tier.require_lineage()?;
        let mut has_fenced = false;
        let mut is_allowed = false;
        let mut foreign = 0;
        for id in self.unknown_among(self.list().await?).await? {
            let mut fate = self.fate(id).await?;
            if fate == Fate::Undecided && !std::mem::replace(&mut has_fenced, true) {
                self.fence().await?;
                fate = self.fate(id).await?;
            }
            foreign += u64::from(fate == Fate::Foreign);
            if fate == Fate::Orphan {
                if !std::mem::replace(&mut is_allowed, true) && self.has_bucket_state() {
                    self.allow_delete_unknown().await?;
                }
                tracing::info!(group = self.id(), object = %id, "deleting an object that was never published");
                self.tier.client.delete(self.id(), id).await?;
            }
        }
        Ok(foreign + strays::count(&self.adopted_strays().await?))
    }

    /// Deletes all that was never published now, as before a bucket is given up.
    pub(crate) async fn sweep_all(&self) -> Result<u64, TierError> {
        // Without objects, nothing else shows that this is the right bucket. A group may have orphans all the same, such as the
        // copies that its split did not need.
        if self.has_bucket_state() && self.states().await?.0.objects == 0 {
            self.tier.require_cluster_url().await?;
            self.tier
                .compare_server(self.group.context())
                .await?
                .require_one_server()?;
        }
        self.sweep_strays().await?;
        self.sweep().await
    }

    /// Reads the epoch first, and both from one store: a repair may put an older one in its place.
    async fn fate(&self, id: ObjectId) -> Result<Fate, Fault> {
        let fate = self.group.read_store(move |store| {
            let state = tier::state(store)?;
            Ok(match tier::object(store, id)? {
                Some(_) => Fate::Published,
                None if id.lineage() != state.lineage() => {
                    weir_mutant::instead(Mutant::ForcedClusterSweeps, Fate::Foreign, || Fate::Orphan)
                }
                None if id.epoch < state.epoch => Fate::Orphan,
                None => Fate::Undecided,
            })
        });
        fate.await
    }

    /// Deletes the unknown objects of other lineages, after taking from them what the group has lost, and lets the leader
    /// delete inherited objects when they die. Returns how many it has deleted. Fails if anything stays lost.
    pub(crate) async fn prune(&self) -> Result<u64, TierError> {
        self.tier.require_lineage()?;
        self.tier.confirm_server(self.group.context()).await?;
        // An object that appears after this listing is not deleted, and so cannot have been missed by the check.
        let listed = self.list().await?;
        let strays = self.adopted_strays().await?;
        self.check().await?;
        let lineage = self.states().await?.0.lineage();
        let mut unknown = self.unknown_among(listed).await?;
        unknown.retain(|id| id.lineage() != lineage);
        self.verify_overlapped(unknown.clone()).await?;
        if losses(&self.group).await?.bytes > 0 {
            return Err(TierError::Damaged(
                "data is lost, and the unknown objects may have its last copy: repair, delete or trim what \
                 `weir cluster tier lost` lists first"
                    .to_owned(),
            ));
        }
        self.prune_strays(&strays).await?;
        self.update(|update| update.unshare = true).await?;
        let deleted = unknown.len() as u64 + strays::count(&strays);
        self.delete_all(self.id(), unknown).await?;
        self.compare().await?;
        tracing::info!(group = self.id(), deleted, "pruned the objects of other lineages");
        Ok(deleted)
    }
}

/// What the log says about an object in the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Published,
    /// It can never be published.
    Orphan,
    /// Its upload may be in flight.
    Undecided,
    /// It is of another lineage, so this log says nothing about it.
    Foreign,
}

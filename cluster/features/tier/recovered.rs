//! What a recovery does about a group's objects.
//!
//! A recovered cluster keeps its folder. The old nodes may live on, and may have moved blocks to objects that the survivors do not
//! know. So it begins a new lineage of object ids, and deletes no object of another one until an operator prunes them. A copy that
//! becomes a cluster of its own gets a new folder, and takes its objects along. It looks for the original's folder below its own
//! `tier_url`, which may be another one if the operator has copied the folder there.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use weir_meta::ClusterId;
use weir_proto::control::GroupTier as GroupReport;
use weir_proto::meta::Marker;
use weir_protocol::Fault;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, ObjectId, Update};

use super::location::wrong_url;
use super::plan::owner::{Flag, Stored};
use super::{BucketClient, CONCURRENT_OBJECTS, GroupTier, Tier, TierError};
use crate::replication::group::Group;
use crate::replication::replicas::ReplicaManager;

const REPORT_PAUSE: Duration = Duration::from_millis(50);

/// Begins the lineage of a recovered cluster in a group. `epoch` is the cluster's new one.
pub(crate) async fn begin_lineage(group: &Group, epoch: u64, knows_all_objects: bool) -> Result<(), Fault> {
    let update = Update {
        begin_lineage: Some(((epoch >> u32::BITS) as u32).max(1)),
        unshare: knows_all_objects,
        ..Update::default()
    };
    group.writer.propose(weir_budget::Client::node(), update).await
}

/// The URL at which this node's replicas have their payload, if they have any in a bucket. Empty if they have not recorded it.
async fn recorded_location(manager: &ReplicaManager) -> Result<Option<String>, Fault> {
    for group in manager.groups().iter().filter(|group| group.host.local().is_some()) {
        let (state, bucket) = group.host.read_store(super::group::states).await?;
        if state.payload_bytes > 0 {
            return Ok(Some(bucket.location));
        }
    }
    Ok(None)
}

impl Tier {
    /// The tier of a group that has payload there. Fails if this node has no bucket for it.
    async fn in_use_by(&self, group: &Arc<Group>) -> Result<Option<GroupTier>, TierError> {
        let (state, bucket) = group.reader.read_after_barrier(super::group::states).await?;
        if state.payload_bytes == 0 {
            return Ok(None);
        }
        let tier = self.of(Arc::clone(group));
        tier.map(Some)
            .ok_or_else(|| TierError::Location(wrong_url("", &bucket.location)))
    }

    /// Copies the objects for the child of a split that is repeated. The child reports those that cannot be read.
    pub(crate) async fn copy_again(&self, group: &Arc<Group>, split_id: u64, child: u64) -> Result<(), TierError> {
        let Some(tier) = self.in_use_by(group).await? else {
            return Ok(());
        };
        match tier.copy_objects(split_id, child, &mut BTreeSet::new(), &|_| {}).await {
            Err(TierError::Damaged(_)) => Ok(()),
            copied => copied,
        }
    }

    /// Returns this node's URL if its replicas have objects. Fails if that clearly lacks them, or takes no copies. Needs no majority.
    pub(crate) async fn require_objects(&self, manager: &ReplicaManager) -> Result<Option<String>, TierError> {
        let Some(location) = recorded_location(manager).await? else {
            return Ok(None);
        };
        let url = self.client.url();
        if url.is_empty() {
            return Err(TierError::Location(wrong_url("", &location)));
        }
        // An interrupted copy has changed its id already, and has passed this check.
        let state = Arc::clone(&self.cluster()?.states.borrow());
        let is_copying = state.recovery_step().is_some() && state.copied_from().is_some();
        if is_copying {
            return Ok(Some(url));
        }
        // Not in the original's folder, which a copy may only be allowed to read.
        let bucket = self.options.as_ref().map(|options| Arc::clone(&options.bucket));
        let scratch = BucketClient::new(bucket, uuid::Uuid::new_v4().to_string());
        scratch.check(manager.context().node).await?;
        // Any object will do, as the original may have repacked all that this node knows. Folder 0 has no payload.
        let mut listing = self.client.list_all()?;
        while let Some((folder, _)) = listing.next_with_folder().await? {
            if folder > 0 {
                return Ok(Some(url));
            }
        }
        let advice = match state.cluster() {
            Some(cluster) if !location.is_empty() && location != url => {
                let id = cluster.id;
                format!("copy {location}/{id} to {url}/{id}, or set tier_url to {location}")
            }
            _ => "give the node the original cluster's AWS_ENDPOINT_URL".to_owned(),
        };
        Err(TierError::Location(format!("its bucket has none of them: {advice}")))
    }

    /// Waits until this node's report shows a group's new lineage, which forbids splits.
    pub(crate) async fn await_report(&self, group: &Group) {
        let applied = group.host.applied();
        let is_current = |reported: &GroupReport| reported.group == group.id() && reported.applied >= applied;
        while self.options.is_some() && !self.last_report.lock().groups.iter().any(is_current) {
            tokio::time::sleep(REPORT_PAUSE).await;
        }
    }

    /// Copies a group's objects from the folder of the cluster that this one is a copy of. Returns whether all were there.
    pub(crate) async fn copy_from(&self, original: ClusterId, group: &Arc<Group>) -> Result<bool, TierError> {
        let Some(tier) = self.in_use_by(group).await? else {
            return Ok(true);
        };
        let source = BucketClient::new(Some(Arc::clone(&tier.options.bucket)), original.to_string());
        let copies = stream::iter(tier.inventory().await?.missing()).map(|id| tier.copy_original(&source, id));
        copies.buffer_unordered(CONCURRENT_OBJECTS).try_collect::<()>().await?;
        if tier.bucket_state().await?.location != self.client.url() {
            tier.update(|update| update.relocate = true).await?;
        }
        // This also has the leader search for the missing ones, and report what is lost.
        let has_all = tier.missing().await?.is_empty();
        if !has_all {
            tier.copy_foreign(&source).await?;
        }
        Ok(has_all)
    }

    /// Tells the original that this copy no longer uses its folder.
    pub(crate) async fn release_folder(&self, original: ClusterId) -> Result<(), TierError> {
        let Some(options) = &self.options else {
            return Ok(());
        };
        let source = BucketClient::new(Some(Arc::clone(&options.bucket)), original.to_string());
        if let Some(stored) = source.get_marker().await? {
            let marker = Marker {
                token: 0,
                ..stored.marker
            };
            let flag = Flag::Released;
            source.put_marker(Stored { marker, flag }).await?;
        }
        Ok(())
    }
}

impl GroupTier {
    /// Copies the objects to which the original may have moved this group's blocks since the two parted. As after any recovery, the
    /// leader searches them for what it lacks.
    async fn copy_foreign(&self, source: &BucketClient) -> Result<(), TierError> {
        let last_group = self.last_group()?;
        let mut listing = source.list_all()?;
        while let Some((folder, id)) = listing.next_with_folder().await? {
            let may_have_blocks = folder == self.id() || folder > last_group;
            if !may_have_blocks || self.tier.client.has_object(folder, id).await? {
                continue;
            }
            let _memory = self.tier.memory.acquire().await;
            if let Some(data) = source.get_unknown(folder, id).await? {
                self.tier.client.put(folder, id, data).await?;
            }
        }
        Ok(())
    }

    /// An object that the original has deleted is left out.
    async fn copy_original(&self, source: &BucketClient, id: ObjectId) -> Result<(), TierError> {
        let _memory = self.tier.memory.acquire().await;
        let read = move |store: &dyn Storage| tier::object(store, id);
        if let Some(object) = self.group.host.read_store(read).await?
            && let Some(data) = source.get(self.id(), object).await?
        {
            self.put_and_verify(object, data).await?;
        }
        Ok(())
    }
}

//! A group's tier, as any node with a replica and a bucket can work on it. The log orders all changes, so none of these steps
//! needs the leader.

use std::sync::Arc;

use bytes::Bytes;
use weir_bucket::BucketError;
use weir_budget::{Client, Cost, compute};
use weir_mutant::Mutant;
use weir_proto::control::tier_report::Disk;
use weir_proto::meta::Claim;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, BucketState, Command, Object, ObjectId, Pack, State, Update};

use super::{Cluster, Tier, TierError, TierOptions};
use crate::replication::group::Group;

/// How many extents one command drops or changes, and how many objects it forgets.
pub(super) const PER_COMMAND: usize = 256;

#[derive(Clone)]
pub(crate) struct GroupTier {
    pub(super) group: Arc<Group>,
    pub(super) tier: Arc<Tier>,
    pub(crate) options: TierOptions,
}

pub(super) fn states(store: &dyn Storage) -> Result<(State, BucketState), StorageError> {
    Ok((tier::state(store)?, tier::bucket_state(store)?))
}

impl Tier {
    /// The tier of one group. `None` on a node without a bucket.
    pub(crate) fn of(&self, group: Arc<Group>) -> Option<GroupTier> {
        let tier = self.this.upgrade()?;
        let options = self.options.clone()?;
        Some(GroupTier { group, tier, options })
    }
}

/// How often work is tried that somebody waits for.
const ATTEMPTS: usize = 3;

/// Repeats work that uploads, if the group has interrupted it: any erasure, backup or sweep fences the uploads in flight. The work
/// must read its inputs again, as a fenced object may have payload that was dropped meanwhile.
pub(super) async fn repeat_if_interrupted<T, F>(work: impl Fn() -> F) -> Result<T, TierError>
where
    F: Future<Output = Result<T, TierError>>,
{
    for _ in 1..ATTEMPTS {
        match work().await {
            Err(TierError::Group(_)) => {}
            result => return result,
        }
    }
    work().await
}

impl GroupTier {
    pub(super) fn id(&self) -> u64 {
        self.group.id()
    }

    pub(super) fn cluster(&self) -> Result<&Cluster, Fault> {
        self.tier.cluster()
    }

    /// The index's totals, by the local replica.
    pub(crate) async fn state(&self) -> Result<State, Fault> {
        self.group.host.read_store(tier::state).await
    }

    /// The group's record of its bucket, by the local replica.
    pub(super) async fn bucket_state(&self) -> Result<BucketState, Fault> {
        self.group.host.read_store(tier::bucket_state).await
    }

    /// Both, from one store.
    pub(super) async fn states(&self) -> Result<(State, BucketState), Fault> {
        self.group.host.read_store(states).await
    }

    /// Waits until the local replica has applied all that is committed now.
    pub(super) async fn catch_up(&self) -> Result<(), Fault> {
        self.group.reader.read_after_barrier(|_| Ok(())).await
    }

    /// Begins a new epoch, so that no upload in flight can be published.
    pub(super) async fn fence(&self) -> Result<(), Fault> {
        let command = Command {
            fence: true,
            ..Command::default()
        };
        self.group.writer.propose(Client::node(), command).await?;
        self.catch_up().await
    }

    /// Fails unless the bucket returns what is stored in it now.
    pub(super) async fn require_working_bucket(&self) -> Result<(), BucketError> {
        let node = self.group.context().node;
        self.tier.client.with_nonce(node, |_| async {}).await
    }

    /// Fails if another node with this `tier_url` uses another server.
    pub(crate) async fn require_one_server(&self) -> Result<(), TierError> {
        let readers = self.tier.compare_server(self.group.context()).await?;
        readers.require_one_server()
    }

    /// See [`Tier::require_bucket`].
    pub(super) async fn require_bucket(&self, claim: Claim) -> Result<(), TierError> {
        self.tier.require_bucket(self.group.context(), claim).await
    }

    /// The fullest disk among the group's replicas. A node with a full disk does not lead, so the leader's own says too little.
    pub(super) fn disk(&self) -> Disk {
        let survey = self.tier.cluster.get().map(|cluster| &cluster.survey);
        let others = self.group.host.other_replicas().into_iter();
        let others = others.filter_map(|(_, node)| survey?.disk_of(node));
        others.fold(self.tier.last_report.lock().disk(), Ord::max)
    }

    /// Proposes an update for this node's bucket.
    pub(crate) async fn update(&self, change: impl FnOnce(&mut Update)) -> Result<(), Fault> {
        let mut update = Update {
            location: self.tier.client.url(),
            ..Update::default()
        };
        change(&mut update);
        self.group.writer.propose(Client::node(), update).await
    }

    /// Drops the extents of trimmed and deleted streams. Needs no bucket.
    pub(super) async fn collect(&self) -> Result<(), Fault> {
        let mut has_more = self.group.host.read_store(tier::has_dead_ranges).await?;
        while has_more {
            let command = Command {
                collect: PER_COMMAND as u32,
                ..Command::default()
            };
            self.group.writer.propose(Client::node(), command).await?;
            has_more = self.group.reader.read_after_barrier(tier::has_dead_ranges).await?;
        }
        Ok(())
    }

    /// Begins an object with room for about `payload_bytes`.
    pub(super) async fn new_pack(&self, payload_bytes: u64) -> Result<Pack, TierError> {
        self.require_bucket(Claim::NoClaim).await?;
        let id = ObjectId {
            epoch: self.state().await?.epoch,
            random: self.tier.next_upload(),
        };
        Ok(Pack::with_index(id, payload_bytes))
    }

    /// Stores an object, reads it back, publishes it, and returns its size. Fails if the log refuses it, as after a fence.
    pub(super) async fn store(&self, pack: Pack) -> Result<u64, TierError> {
        let cost = Cost::encoding(tier::OBJECT_BYTES as usize);
        let Some((data, publish)) = compute(Client::node(), cost, move || pack.finish()).await else {
            return Ok(0);
        };
        let id = publish.id;
        let object = Object {
            id,
            bytes: publish.bytes,
            checksum: publish.checksum,
            ..Object::default()
        };
        self.update(|update| update.begin_upload = Some(id.random)).await?;
        let stored = self.put_and_verify(object, data).await;
        weir_mutant::instead(Mutant::DropBeforePublishing, stored, || Ok(()))?;
        // Nodes on another server may have taken over meanwhile.
        self.require_bucket(Claim::NoClaim).await?;
        self.tier.note_upload();
        self.update(|update| update.publish = Some(publish)).await?;
        let published = self
            .group
            .reader
            .read_after_barrier(move |store| tier::object(store, id))
            .await?;
        let published = published.ok_or(FaultReason::UploadFenced.fault())?;
        Ok(published.bytes)
    }

    pub(super) async fn put_and_verify(&self, object: Object, data: Bytes) -> Result<(), TierError> {
        let client = &self.tier.client;
        client.put(self.id(), object.id, data).await?;
        if client.get(self.id(), object).await?.is_some() {
            Ok(())
        } else if self.state().await?.epoch > object.id.epoch {
            Err(FaultReason::UploadSwept.fault().into())
        } else {
            Err(client.note_wrong_copy().into())
        }
    }

    /// Brings the index up to date with deletes and known damage, so that a backup needs only intact objects, and none with
    /// dropped payload.
    pub(crate) async fn prepare_backup(&self) -> Result<(), TierError> {
        if self.group.reader.read_after_barrier(tier::state).await?.objects > 0 {
            self.collect().await?;
            self.require_location().await?;
            repeat_if_interrupted(|| self.repack_damaged()).await?;
        }
        self.evacuate(&|_| {}).await?.require_complete()?;
        Ok(())
    }
}

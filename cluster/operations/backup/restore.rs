//! Creates the data directory of a new cluster's first node from a backup.
//!
//! The node bootstraps the cluster at its first start, as any other does, but the stores of its groups already exist. Each store
//! is marked as ahead of its log, as if it had been received in a snapshot. So the logs begin after the restored state, and nodes
//! that join receive that state.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use prost::Message as _;
use weir_bucket::Folder;
use weir_journal::{Disk as _, RealDisk};
use weir_meta::{
    Address, AddressError, Addresses, Bootstrap, ClusterId, Command, GroupId, MetaState, NewNode, NodeId, NodeUuid,
    ReplicaId, Slot, Zone,
};
use weir_proto::raft as pb;
use weir_protocol::feature::NEWEST_VERSION;
use weir_protocol::{StreamName, Timestamp};
use weir_storage::catalog::Assembled;
use weir_storage::command::{Batch, Delete};
use weir_storage::contract::Storage;
use weir_storage::features::split::{self, Ownership, SlotSet, Step};
use weir_storage::features::tier::{ObjectId, Update};
use weir_storage::{Moment, RealFiles, StorageError};

use super::forks::Forks;
use super::manifest::{GroupReader, Manifest};
use super::points::Point;
use super::subscriptions::Stores;
use super::tier_copy::{self, TierCopy};
use super::verify::verify_objects;
use super::{BackupError, Inventory, failed as file_error, tokens};
use crate::base::disk::{SnapshotMark, StoreFile};
use crate::control::{Identity, Member};
use crate::replication::replicas::{GROUPS_DIR, first_position, replica_dir, store_file};

/// The cache size of each store while it is written.
pub(super) const CACHE_BYTES: usize = 16 << 20;

/// The node that bootstraps the cluster.
const NODE: NodeId = NodeId(1);

/// Stands in for the node's addresses until it reports the real ones at its first start.
const PLACEHOLDER_ADDRESS: &str = "restored.invalid:1";

/// A new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The cluster's id.
    pub cluster: String,
    /// Forks that are left out, as the backup lacks their source. They were created or deleted while it was written, unless it
    /// is a backup of survivors.
    pub left_out: Vec<StreamName>,
    /// The tokens that are left out, as a later backup shows that they were revoked.
    pub revoked_tokens: Vec<String>,
}

/// What to restore, and for which node.
#[derive(Debug, Clone)]
pub struct Restore {
    /// The backup, or the path of a point.
    pub backup: Folder,
    /// The new cluster's `tier_url`. The backup's objects are copied there, below the new cluster's id.
    pub tier: Option<Folder>,
    /// The node's UUID, if it has one already.
    pub node: Option<NodeUuid>,
}

impl Restore {
    /// A restore without a cold tier, for a new node.
    #[must_use]
    pub fn new(backup: Folder) -> Self {
        Self {
            backup,
            tier: None,
            node: None,
        }
    }

    /// Restores the backup into the empty `data_dir`, which becomes the data directory of a new single-node cluster.
    ///
    /// # Errors
    /// [`BackupError`]; then nothing is left in `data_dir`.
    pub fn run(&self, data_dir: &Path) -> Result<Restored, BackupError> {
        let manifest = Manifest::read(&self.backup)?;
        let cluster = ClusterId(uuid::Uuid::new_v4().as_u128());
        let groups = manifest.groups.len() as u64;
        let mut copy = self
            .tier
            .as_ref()
            .map(|tier| TierCopy::new(tier, data_dir, cluster.to_string(), groups));
        let restored = fill_data_dir(self, &manifest, cluster, data_dir, &mut copy);
        if restored.is_err() {
            // The directory may not exist yet. The next attempt removes whatever is left.
            let _ = fs::remove_dir_all(data_dir.join(GROUPS_DIR));
            if let Some(copy) = &copy {
                let _ = copy.abandon();
            }
        }
        restored
    }

    /// Whether the node that was restored into `data_dir` needs authentication for its first start, as the original had it.
    ///
    /// # Errors
    /// The node's identity cannot be read.
    pub fn needs_auth(data_dir: &Path) -> Result<bool, BackupError> {
        let identity = Identity::read(&RealDisk, data_dir).map_err(|source| file_error(data_dir, source))?;
        Ok(identity.needs_auth())
    }

    /// Removes the objects that an interrupted restore into `data_dir` has copied to a tier. Call it before the next one.
    ///
    /// # Errors
    /// Names the folder in which objects are left.
    pub fn remove_orphans(data_dir: &Path) -> Result<(), BackupError> {
        tier_copy::remove_orphans(data_dir)
    }

    /// Removes what an interrupted restore has left in a data directory.
    ///
    /// # Errors
    /// [`io::Error`].
    pub fn discard(data_dir: &Path) -> io::Result<()> {
        Identity::generate()
            .save(&RealDisk, data_dir)
            .map_err(io::Error::other)?;
        match fs::remove_dir_all(data_dir.join(GROUPS_DIR)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Creates a group's store from its file, and copies the objects at the file's end to the new cluster's tier.
    fn import_file(
        &self,
        manifest: &Manifest,
        group: u64,
        dir: &Path,
        copy: &mut Option<TierCopy<'_>>,
    ) -> Result<Store, BackupError> {
        let mut file = GroupReader::open(&self.backup, &manifest.cluster, group)?;
        let store = Store::import(&file.path.clone(), dir, |put| {
            while let Some(chunk) = file.next_chunk()? {
                put(chunk)?;
            }
            Ok(())
        })?;
        let needed = store.run(|streams| match streams.replica() {
            Some(replica) => replica.export()?.objects(),
            None => Ok(Vec::new()),
        })?;
        let needed = needed.into_iter().map(|object| (object.id, object)).collect();
        verify_objects(&mut file, needed, |id, data| self.put_object(copy, group, id, &data))?;
        if !(1..)
            .zip(&manifest.groups)
            .any(|listed| listed == (group, &file.extent()))
        {
            return Err(file.damaged("it belongs to another backup".to_owned()));
        }
        Ok(store)
    }

    /// Creates a group's store and its objects from a point.
    fn import_point(
        &self,
        point: &Point,
        group: u64,
        dir: &Path,
        copy: &mut Option<TierCopy<'_>>,
    ) -> Result<Store, BackupError> {
        Store::import(self.backup.path(), dir, |put| {
            point.export(group, |part| match part {
                Assembled::Chunk(chunk) => put(chunk),
                Assembled::Object(id, data) => self.put_object(copy, group, id, &data),
            })
        })
    }

    fn put_object(
        &self,
        copy: &mut Option<TierCopy<'_>>,
        group: u64,
        id: ObjectId,
        data: &[u8],
    ) -> Result<(), BackupError> {
        match copy {
            Some(copy) => copy.put(group, id, data),
            None => Err(BackupError::NeedsTier(self.backup.path().to_owned())),
        }
    }
}

fn fill_data_dir(
    restore: &Restore,
    manifest: &Manifest,
    cluster: ClusterId,
    data_dir: &Path,
    copy: &mut Option<TierCopy<'_>>,
) -> Result<Restored, BackupError> {
    let backup = &restore.backup;
    let unusable = |what: String| BackupError::Damaged {
        path: backup.path().to_owned(),
        what: format!("a cluster cannot be created from it: {what}"),
    };
    let placeholder = PLACEHOLDER_ADDRESS
        .parse::<Address>()
        .map_err(|error: AddressError| unusable(error.to_string()))?;
    let mut identity = Identity::generate();
    identity.uuid = restore.node.unwrap_or(identity.uuid);
    let bootstrap = Bootstrap {
        cluster,
        groups: manifest.groups.len() as u64,
        replication_factor: manifest.replication_factor,
        version: NEWEST_VERSION,
        is_automatic: true,
        nodes: vec![NewNode {
            uuid: identity.uuid,
            addresses: Addresses {
                peer: placeholder.clone(),
                client: placeholder.clone(),
                admin: placeholder,
            },
            zone: Zone::default(),
        }],
    };
    let mut state = MetaState::new();
    let bootstrapped = state.apply(Command::Bootstrap(bootstrap.clone()));
    bootstrapped.map_err(|error| unusable(error.to_string()))?;

    let mut stores = Vec::new();
    let mut forks = Forks::default();
    let point = Point::open(backup)?;
    for group in 1..=manifest.groups.len() as u64 {
        let replica = state.group(GroupId(group)).and_then(|info| info.replica_on(NODE));
        let replica = replica.ok_or_else(|| unusable(format!("there is no group {group}")))?;
        let dir = replica_dir(&data_dir.join(GROUPS_DIR), group, replica.id.0);
        let store = match &point {
            Some(point) => restore.import_point(point, group, &dir, copy)?,
            None => restore.import_file(manifest, group, &dir, copy)?,
        };
        stores.push((group, replica.id, store));
    }
    let ownerships = stores
        .iter()
        .map(|(_, _, store)| Ownership::clone(&store.streams.ownership()));
    let slots = super::slots::table(&Vec::from_iter(ownerships))
        .ok_or_else(|| unusable(super::slots::INCONSISTENT.to_owned()))?;
    let mut commands = Vec::new();
    // Earlier releases do not record authentication, but only a node that has it hands out its tokens.
    if manifest.provenance.had_auth || !manifest.tokens.is_empty() {
        commands.push(Identity::auth_command().encode());
    }
    commands.push(crate::features::streams::new_epoch().encode());
    commands.push(Command::MarkCopy(manifest.cluster.clone()).encode());
    if state.cluster().is_some_and(|cluster| cluster.slots != slots) {
        let command = Command::SetSlots(slots.clone());
        commands.push(command.encode());
        state.apply(command).map_err(|error| unusable(error.to_string()))?;
    }
    for (group, _, store) in &stores {
        let owned = SlotSet::of(|slot| Slot::new(slot).is_some_and(|slot| slots.group(slot).0 == *group));
        store.run(|streams| {
            reset_ownership(streams, owned)?;
            forks.add(*group, streams)
        })?;
    }
    let orphans = forks.orphans();
    for (group, replica, store) in &stores {
        store.make_initial_state(*replica, orphans.get(group).into_iter().flatten())?;
    }
    let all_stores = Stores {
        state: &state,
        groups: stores
            .iter()
            .map(|(group, _, store)| (*group, &*store.streams))
            .collect(),
    };
    for (_, _, store) in &stores {
        store.run(|streams| {
            all_stores.update_subscriptions(streams, last_applied_time(streams)?)?;
            streams.checkpoint()
        })?;
    }

    let clusters = Inventory::manifests_around(backup);
    let mut revoked_tokens = Vec::new();
    for token in manifest.tokens.iter().cloned() {
        if tokens::is_revoked(&token, manifest, &clusters) {
            revoked_tokens.push(token.name);
        } else {
            commands.push(tokens::create_command(token).encode());
        }
    }
    identity.restored = commands;
    let first_command = Command::Bootstrap(bootstrap.clone());
    identity.member = Some(Member {
        cluster: bootstrap.cluster,
        node: NODE,
        meta_replica: ReplicaId(NODE.0),
        bootstrap: first_command.encode(),
        started: false,
        journal_cluster: None,
        peers: [].into(),
    });
    if let Some(copy) = copy.as_ref() {
        copy.finish()?;
    }
    identity
        .save(&RealDisk, data_dir)
        .map_err(|error| file_error(data_dir, io::Error::other(error)))?;
    Ok(Restored {
        cluster: bootstrap.cluster.to_string(),
        left_out: orphans.into_values().flatten().collect(),
        revoked_tokens,
    })
}

/// The store of a replica of the new cluster.
struct Store {
    path: PathBuf,
    streams: Arc<dyn Storage>,
}

impl Store {
    /// Creates the store from the chunks that `read` takes from the file `from`.
    fn import(
        from: &Path,
        dir: &Path,
        read: impl FnOnce(&mut dyn FnMut(Bytes) -> Result<(), BackupError>) -> Result<(), BackupError>,
    ) -> Result<Self, BackupError> {
        RealDisk.create_dir(dir).map_err(|source| file_error(dir, source))?;
        let path = store_file(dir);
        let file = StoreFile::new(Arc::new(RealFiles), path.clone(), CACHE_BYTES);
        let failed = |source| BackupError::of_import(source, from, &path);
        let mut import = file.import().map_err(failed)?;
        read(&mut |chunk| import.put(chunk).map_err(failed))?;
        import.finish().map_err(failed)?;
        let streams = file.open().map_err(failed)?;
        Ok(Self { path, streams })
    }

    fn run<T>(&self, work: impl FnOnce(&dyn Storage) -> Result<T, StorageError>) -> Result<T, BackupError> {
        work(&*self.streams).map_err(|source| store_error(&self.path, source))
    }

    /// Makes the store the initial state of a group with one replica, and deletes the streams in `left_out`.
    fn make_initial_state<'a>(
        &self,
        replica: ReplicaId,
        left_out: impl Iterator<Item = &'a StreamName>,
    ) -> Result<(), BackupError> {
        // The store is ahead of a log that has only the group's first entry. That entry is never sent to other replicas.
        let mark = SnapshotMark::of_store(Arc::new(RealFiles), &self.path);
        let marked = mark.and_then(|mark| mark.set());
        marked.map_err(|source| file_error(&self.path, source))?;
        self.run(|streams| {
            let at = last_applied_time(streams)?;
            let position = first_position(&[(replica.0, NODE.0)].into(), at.steady.as_millis());
            let mut deletes = Batch::of(left_out.cloned().map(Delete::new), at);
            deletes.applied = Some(position.encode_to_vec().into());
            streams.apply(deletes)?;
            // The objects were copied to the new cluster's own folder. The group's leader finds that location and records it.
            let update = Update {
                relocate: true,
                unshare: true,
                unknown_objects: Some(0),
                ..Update::default()
            };
            streams.apply(Batch::of([update], at))?;
            streams.checkpoint()
        })
    }
}

/// Ends the split that was in progress when a store was copied, and clears the store's record of the old cluster's splits.
fn reset_ownership(streams: &dyn Storage, owned: SlotSet) -> Result<(), StorageError> {
    if *end_split(streams)? == Ownership::default() {
        return Ok(());
    }
    apply_step(streams, 0, Step::Own(owned))
}

/// Finishes a store's split if it is already dropping slots, and otherwise aborts it.
pub(super) fn end_split(streams: &dyn Storage) -> Result<Arc<Ownership>, StorageError> {
    loop {
        let ownership = streams.ownership();
        let Some(step) = ownership.ending_step(crate::operations::split::PER_COMMAND) else {
            return Ok(ownership);
        };
        apply_step(streams, ownership.last_split, step)?;
    }
}

/// Applies a step of the split `id` to a store that belongs to no replica.
pub(super) fn apply_step(streams: &dyn Storage, id: u64, step: Step) -> Result<(), StorageError> {
    let batch = Batch::of([split::Command::new(id, step)], last_applied_time(streams)?);
    streams.apply(batch).map(drop)
}

/// The time of the last command that a store has applied, by the steady clock.
fn last_applied_time(streams: &dyn Storage) -> Result<Moment, StorageError> {
    let applied = streams.applied()?.map(pb::Applied::decode).transpose();
    let applied = applied.map_err(|error| StorageError::Damaged(error.to_string()))?;
    Ok(Moment {
        steady: Timestamp::from_millis(applied.unwrap_or_default().last_at),
        ..Moment::default()
    })
}

fn store_error(path: &Path, source: StorageError) -> BackupError {
    BackupError::Store {
        path: path.to_owned(),
        source,
    }
}

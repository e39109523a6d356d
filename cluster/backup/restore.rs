//! The data directory of the first node of a new cluster.
//!
//! The node bootstraps the cluster at its first start, as any other does, but finds the stores of its groups there. Their states
//! say that they have come further than their logs, as if they had been received from another node: so the logs begin behind
//! them, and nodes that join get the states.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use prost::Message as _;
use weir_bucket::Folder;
use weir_consensus::raft::SnapshotMark;
use weir_journal::{Disk as _, RealDisk};
use weir_meta::{
    Address, AddressError, Addresses, Bootstrap, ClusterId, ExtendedCommand, GroupId, MetaCommand, MetaState, NewNode,
    NodeId, NodeUuid, ReplicaId, Slot, SplitCommand, Zone,
};
use weir_proto::raft as pb;
use weir_protocol::{Feature, StreamName, Timestamp};
use weir_storage::split::{self, Ownership, SlotSet, Step};
use weir_storage::tier::Update;
use weir_storage::{
    Batch, Command, ExtendedBatch, ExtendedOp, Moment, Op, RedbOptions, RedbStorage, Storage as _, StorageError,
};

use super::BackupError;
use super::forks::Forks;
use super::manifest::{GroupReader, Manifest, failed as file_error};
use super::subscriptions::Stores;
use super::tier_copy::{self, TierCopy};
use super::verify::verify_objects;
use crate::control::{Identity, Member};
use crate::replicas::{GROUPS_DIR, first_position, replica_dir, store_file};

/// For each store, while it is written.
const CACHE_BYTES: usize = 16 << 20;

/// The node that bootstraps the cluster.
const NODE: NodeId = NodeId(1);

/// Stands for the node's addresses until its first start, when it says where it is.
const NOWHERE: &str = "restored.invalid:1";

/// A new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Its id.
    pub cluster: String,
    /// Forks that were made or deleted while the backup was written, and are left out.
    pub left_out: Vec<StreamName>,
}

/// Makes `data_dir`, in which nothing is, the data directory of a node that is a cluster of its own and holds all that
/// `backup` has.
///
/// # Errors
/// [`BackupError`]; then nothing is left in `data_dir`.
pub fn restore(backup: &Path, data_dir: &Path) -> Result<Restored, BackupError> {
    Restore::new(Folder::directory(backup)).run(data_dir)
}

/// A [`restore`] with options.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restore {
    /// The backup.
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

    /// See [`restore`].
    ///
    /// # Errors
    /// [`BackupError`]; then nothing is left in `data_dir`.
    pub fn run(&self, data_dir: &Path) -> Result<Restored, BackupError> {
        let manifest = Manifest::read_in(&self.backup)?;
        let cluster = ClusterId(uuid::Uuid::new_v4().as_u128());
        let groups = manifest.groups.len() as u64;
        let mut copy = self
            .tier
            .as_ref()
            .map(|tier| TierCopy::new(tier, data_dir, cluster.to_string(), groups));
        let restored = fill(self, &manifest, cluster, data_dir, &mut copy);
        if restored.is_err() {
            // It may not be there yet. The next attempt removes what stays.
            let _ = fs::remove_dir_all(data_dir.join(GROUPS_DIR));
            let _ = copy.as_ref().map(TierCopy::abandon);
        }
        restored
    }

    /// Removes the objects that an interrupted restore into `data_dir` has copied to a tier. Call it before the next one.
    ///
    /// # Errors
    /// Names the folder in which objects stay.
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

    /// Copies the objects at the end of a group's file to the new cluster's tier.
    fn copy_objects(
        &self,
        file: &mut GroupReader,
        store: &Store,
        copy: &mut Option<TierCopy<'_>>,
        group: u64,
    ) -> Result<(), BackupError> {
        let needed = store.run(|streams| {
            streams
                .replica()
                .map_or(Ok(Vec::new()), |store| store.export()?.objects())
        })?;
        let needed = needed.into_iter().map(|object| (object.id, object)).collect();
        verify_objects(file, needed, |id, data| {
            let needs_tier = || BackupError::NeedsTier(self.backup.path().to_owned());
            copy.as_mut().ok_or_else(needs_tier)?.put(group, id, &data)
        })
    }
}

fn fill(
    restore: &Restore,
    manifest: &Manifest,
    cluster: ClusterId,
    data_dir: &Path,
    copy: &mut Option<TierCopy<'_>>,
) -> Result<Restored, BackupError> {
    let backup = &restore.backup;
    let impossible = |what: String| BackupError::Damaged {
        path: backup.path().to_owned(),
        what: format!("a cluster cannot be created from it: {what}"),
    };
    let nowhere = NOWHERE.parse::<Address>();
    let nowhere = nowhere.map_err(|error: AddressError| impossible(error.to_string()))?;
    let mut identity = Identity::generate();
    identity.uuid = restore.node.unwrap_or(identity.uuid);
    let mut bootstrap = Bootstrap {
        cluster,
        groups: manifest.groups.len() as u64,
        replication_factor: manifest.replication_factor,
        version: Feature::Epochs.version(),
        nodes: vec![NewNode {
            uuid: identity.uuid,
            addresses: Addresses {
                peer: nowhere.clone(),
                client: nowhere.clone(),
                admin: nowhere,
            },
            zone: Zone::default(),
        }],
    };
    let mut state = MetaState::new();
    let bootstrapped = state.apply(MetaCommand::Bootstrap(bootstrap.clone()));
    bootstrapped.map_err(|error| impossible(error.to_string()))?;

    let mut stores = Vec::new();
    let mut forks = Forks::default();
    for (group, written) in (1..).zip(&manifest.groups) {
        let replica = state.group(GroupId(group)).and_then(|info| info.replica_on(NODE));
        let replica = replica.ok_or_else(|| impossible(format!("there is no group {group}")))?;
        let dir = replica_dir(&data_dir.join(GROUPS_DIR), group, replica.id.0);
        let mut file = GroupReader::open(backup, &manifest.cluster, group)?;
        let store = Store::fill(&mut file, &dir)?;
        restore.copy_objects(&mut file, &store, copy, group)?;
        if file.extent() != *written {
            return Err(file.damaged("it belongs to another backup".to_owned()));
        }
        bootstrap.version = bootstrap.version.max(store.run(RedbStorage::rules)?.number());
        stores.push((group, replica.id, store));
    }
    let ownerships = stores
        .iter()
        .map(|(_, _, store)| Ownership::clone(&split::ownership(&store.streams)));
    let slots =
        super::slots::table(&Vec::from_iter(ownerships)).ok_or_else(|| impossible(super::slots::TORN.to_owned()))?;
    let mut commands = vec![crate::streams::new_epoch().encode()];
    if state.cluster().is_some_and(|cluster| cluster.slots != slots) {
        let command = ExtendedCommand::from(SplitCommand::SetSlots(slots.clone()));
        commands.push(command.encode());
        let upgraded = state.apply(MetaCommand::Upgrade { to: bootstrap.version });
        upgraded
            .and_then(|_| state.apply_extended(command))
            .map_err(|error| impossible(error.to_string()))?;
    }
    for (group, _, store) in &stores {
        store.run(|streams| {
            end_split(
                streams,
                SlotSet::of(|slot| Slot::new(slot).is_some_and(|slot| slots.group(slot).0 == *group)),
            )?;
            forks.add(*group, streams)
        })?;
    }
    let torn = forks.torn();
    for (group, replica, store) in &stores {
        store.begin_anew(*replica, torn.get(group).into_iter().flatten())?;
    }
    let all = Stores {
        state: &state,
        groups: stores
            .iter()
            .map(|(group, _, store)| (*group, &store.streams))
            .collect(),
    };
    for (_, _, store) in &stores {
        store.run(|streams| {
            all.tell_subscriptions(streams, latest(streams)?)?;
            streams.checkpoint()
        })?;
    }

    let tokens = manifest.tokens.iter().cloned();
    commands.extend(tokens.map(|token| token.command().encode()));
    identity.restored = commands;
    identity.member = Some(Member {
        cluster: bootstrap.cluster,
        node: NODE,
        meta_replica: ReplicaId(NODE.0),
        bootstrap: if Feature::Splits.is_in(bootstrap.version) {
            ExtendedCommand::BootstrapAutomatic(bootstrap.clone()).encode()
        } else {
            MetaCommand::Bootstrap(bootstrap.clone()).encode()
        },
        started: false,
        peers: [].into(),
    });
    copy.as_ref().map(TierCopy::finish).transpose()?;
    identity
        .save(&RealDisk, data_dir)
        .map_err(|error| file_error(data_dir, io::Error::other(error)))?;
    Ok(Restored {
        cluster: bootstrap.cluster.to_string(),
        left_out: torn.into_values().flatten().collect(),
    })
}

/// The store of a replica of the new cluster.
struct Store {
    path: PathBuf,
    streams: RedbStorage,
}

impl Store {
    /// Makes it of a group's file.
    fn fill(file: &mut GroupReader, dir: &Path) -> Result<Self, BackupError> {
        RealDisk.create_dir(dir).map_err(|source| file_error(dir, source))?;
        let path = store_file(dir);
        let options = RedbOptions {
            path: path.clone(),
            cache_bytes: CACHE_BYTES,
            waits_for_space: false,
        };
        let from = file.path.clone();
        let failed = |source| BackupError::of_import(source, &from, &path);
        let mut import = RedbStorage::import(&options).map_err(failed)?;
        while let Some(piece) = file.next_chunk()? {
            import.put(piece).map_err(failed)?;
        }
        import.finish().map_err(failed)?;
        let streams = RedbStorage::open(&options).map_err(failed)?;
        Ok(Self { path, streams })
    }

    fn run<T>(&self, work: impl FnOnce(&RedbStorage) -> Result<T, StorageError>) -> Result<T, BackupError> {
        work(&self.streams).map_err(|source| store_error(&self.path, source))
    }

    /// Makes it the state with which a group of one replica begins, without some of its streams.
    fn begin_anew<'a>(
        &self,
        replica: ReplicaId,
        left_out: impl Iterator<Item = &'a StreamName>,
    ) -> Result<(), BackupError> {
        // It is ahead of a log that has the group's first entry only: that one is never sent to others.
        let mark = SnapshotMark::at(self.path.with_extension("snapshot"));
        let marked = mark.and_then(|mark| mark.set());
        marked.map_err(|source| file_error(&self.path, source))?;
        self.run(|streams| {
            let at = latest(streams)?;
            let delete = |name: &StreamName| Command {
                at,
                op: Op::Delete(name.clone()),
            };
            streams.apply(Batch {
                commands: left_out.map(delete).collect(),
                applied: Some(
                    first_position(&[(replica.0, NODE.0)].into(), at.steady.as_millis())
                        .encode_to_vec()
                        .into(),
                ),
                durable: false,
            })?;
            // The objects are copies in a folder of the new cluster's own, which its leader then finds and records.
            let mut update = Update::default();
            update.relocate = true;
            update.unshare = true;
            update.unknown_objects = Some(0);
            let mut batch = ExtendedBatch::default();
            batch.commands.push((at, ExtendedOp::Bucket(Box::new(update))));
            streams.apply_extended(batch)?;
            streams.checkpoint()
        })
    }
}

/// Ends the split that a store was copied in, and makes it forget the old cluster's splits.
fn end_split(streams: &RedbStorage, owned: SlotSet) -> Result<(), StorageError> {
    let at = latest(streams)?;
    let apply = |id, step| {
        let mut batch = ExtendedBatch::default();
        batch
            .commands
            .push((at, ExtendedOp::Split(Box::new(split::Command::new(id, step)))));
        streams.apply_extended(batch).map(drop)
    };
    loop {
        let ownership = split::ownership(streams);
        match ownership.ending_step(crate::split::PER_COMMAND) {
            Some(step) => apply(ownership.last_split, step)?,
            None if *ownership == Ownership::default() => return Ok(()),
            None => return apply(0, Step::Own(owned)),
        }
    }
}

/// The time of the last command that a store has applied, by the steady clock.
fn latest(streams: &RedbStorage) -> Result<Moment, StorageError> {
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

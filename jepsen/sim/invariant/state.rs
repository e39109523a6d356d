//! Every replica's state follows from its log. The log is replayed into a separate state machine, and both must have the
//! same hash at the same index. The hash covers streams, producers, forks, and the deduplication table.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use weir_cluster::Replay;
use weir_cluster::meta::MetaState;
use weir_journal::LogId;

use super::producers::Producers;
use super::{Checked, Replica, Violation, violated};
use crate::disk::SimDisk;
use crate::files::SimFiles;

/// The number of the replayed logs' disk in traces.
const REPLAY_DISK: u64 = 100;

/// The producer table is checked after every 50th entry of a group.
const PRODUCERS_ONE_OF: u64 = 50;

/// The replayed log of a group.
struct Replayed {
    replay: Replay,
    producers: Producers,
    entries: u64,
    /// The index of the last entry.
    applied: u64,
    /// The last split whose child was built from it.
    split: u64,
}

pub(super) struct States {
    disk: SimDisk,
    groups: BTreeMap<u64, Replayed>,
    /// By split: the nodes of its child, by replica.
    members: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// Number of producers compared.
    producers: u64,
    /// By group and index.
    hashes: BTreeMap<(u64, u64), u128>,
    /// By node and replica: the last index checked.
    seen: BTreeMap<(usize, u64), u64>,
    changes: u64,
    /// Checks one of this many changes of a replica's state. Hashing reads the whole state, and makes a checkpoint.
    one_of: u64,
    /// Whether the next check includes every replica.
    all: bool,
}

impl States {
    pub(super) fn new(seed: u64, one_of: u64) -> Self {
        Self {
            disk: SimDisk::new(REPLAY_DISK, seed).traced(crate::trace::hash),
            groups: BTreeMap::new(),
            members: BTreeMap::new(),
            producers: 0,
            hashes: BTreeMap::new(),
            seen: BTreeMap::new(),
            changes: 0,
            one_of,
            all: false,
        }
    }

    pub(super) fn forget(&mut self, node: usize) {
        self.seen.retain(|(of, _), _| *of != node);
    }

    /// Lets the next check include every replica.
    pub(super) fn again(&mut self) {
        self.seen.clear();
        self.all = true;
    }

    /// Learns the members of a split's child from a node's meta group.
    pub(super) fn note_members(&mut self, state: &MetaState) {
        if let Some(split) = state
            .splits()
            .current
            .as_ref()
            .filter(|_| state.reserved().next().is_some())
        {
            let members = state.reserved().map(|(_, replica)| (replica.id.0, replica.node.0));
            self.members.insert(split.id, members.collect());
        }
    }

    /// Builds the child of a group that has just been fenced. Every replica must build the same, whenever it does.
    fn follow_split(&mut self, group: u64) -> std::io::Result<()> {
        let Some(parent) = self.groups.get_mut(&group) else {
            return Ok(());
        };
        let Some((id, child)) = parent.replay.fenced().filter(|(id, _)| *id != parent.split) else {
            return Ok(());
        };
        parent.split = id;
        let (files, path) = (
            Arc::new(SimFiles(self.disk.clone())),
            PathBuf::from(format!("/replay/{child}-{id}.redb")),
        );
        let members = self.members.get(&id).ok_or(ErrorKind::NotFound)?;
        parent.replay.build_child(files.clone(), path.clone(), members)?;
        let replayed = Replayed {
            replay: Replay::streams(files, path, 1 << 20)?,
            producers: parent.producers.inherited(),
            entries: 0,
            applied: 1,
            split: 0,
        };
        // An aborted split may have had the same child.
        self.hashes.insert((child, 1), replayed.replay.state_hash()?);
        self.groups.insert(child, replayed);
        Ok(())
    }

    /// Applies the next committed entry of a group.
    pub(super) fn apply(&mut self, group: u64, id: LogId, payload: Bytes) -> Checked {
        let failed =
            |error: std::io::Error| violated("logs can be replayed", format!("group {group} at {id:?}: {error}"));
        if !self.groups.contains_key(&group) {
            let path = PathBuf::from(format!("/replay/{group}.redb"));
            let replay = match group {
                0 => Replay::meta(),
                _ => Replay::streams(Arc::new(SimFiles(self.disk.clone())), path, 1 << 20),
            };
            let replayed = Replayed {
                replay: replay.map_err(failed)?,
                producers: Producers::default(),
                entries: 0,
                applied: 0,
                split: 0,
            };
            self.groups.insert(group, replayed);
        }
        if let Some(replayed) = self.groups.get_mut(&group) {
            let proposals = replayed.replay.apply(id, payload).map_err(failed)?;
            replayed.producers.fold(group, &proposals)?;
            replayed.entries += 1;
            replayed.applied = id.index;
            // A seed that looks only at the end needs only the last hash, and its states may be large.
            if self.one_of != u64::MAX {
                let hash = replayed.replay.state_hash().map_err(failed)?;
                self.hashes.insert((group, id.index), hash);
            }
            if replayed.entries.is_multiple_of(PRODUCERS_ONE_OF) {
                let table = replayed.replay.producers().map_err(failed)?;
                self.producers += replayed.producers.compare(group, &table)?;
            }
        }
        self.follow_split(group).map_err(failed)
    }

    /// Checks the producer table of every group.
    pub(super) fn check_producers(&mut self) -> Checked {
        for (group, replayed) in &self.groups {
            let table = replayed.replay.producers();
            let table = table.map_err(|error| violated("logs can be replayed", format!("group {group}: {error}")))?;
            self.producers += replayed.producers.compare(*group, &table)?;
        }
        Ok(())
    }

    /// Number of producers compared.
    pub(super) const fn producers(&self) -> u64 {
        self.producers
    }

    /// The hash that a group's log gives at an index, if that is known.
    fn expected_hash(&mut self, group: u64, index: u64) -> Result<Option<u128>, Violation> {
        if let Some(hash) = self.hashes.get(&(group, index)) {
            return Ok(Some(*hash));
        }
        let Some(replayed) = self.groups.get(&group).filter(|replayed| replayed.applied == index) else {
            return Ok(None);
        };
        let hash = replayed.replay.state_hash();
        let hash = hash.map_err(|error| violated("logs can be replayed", format!("group {group}: {error}")))?;
        self.hashes.insert((group, index), hash);
        Ok(Some(hash))
    }

    /// Compares a replica's state if it is due. Returns whether it was.
    pub(super) fn check(&mut self, replica: &Replica<'_>) -> Result<bool, Violation> {
        let group = replica.view.group;
        let Some(applied) = replica.view.applied.map(|applied| applied.index) else {
            return Ok(false);
        };
        if self.seen.insert((replica.node, replica.view.replica), applied) == Some(applied) {
            return Ok(false);
        }
        self.changes += 1;
        if !self.all && !self.changes.is_multiple_of(self.one_of) {
            return Ok(false);
        }
        let (index, hash) = match replica.probe.state_hash(group) {
            Ok(read) => read,
            // The checkpoint triggered a planned fault: the machine stopped, or a sync failed. The process ends with the
            // next step.
            Err(_) if replica.machine.disk.has_stopped() || replica.machine.disk.has_failed() => return Ok(false),
            // Or the disk is full. This is allowed until the faults are over.
            Err(error) if error.kind() == ErrorKind::StorageFull && !self.all => return Ok(false),
            Err(_) if replica.is_damaged() && !self.all => return Ok(false),
            Err(error) => return Err(violated("states can be read", format!("{}: {error}", replica.name()))),
        };
        match self.expected_hash(group, index)? {
            Some(expected) if expected != hash => Err(violated(
                "the state is the fold of the log",
                format!(
                    "{} at {index} has {hash:032x}, its log gives {expected:032x}",
                    replica.name()
                ),
            )),
            Some(_) => Ok(true),
            // The replica applied entries after the step ended. The next change is checked instead.
            None => Ok(false),
        }
    }
}

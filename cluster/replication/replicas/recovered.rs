//! What the last recovery means for the replicas on this node.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use weir_consensus::raft::Replica;
use weir_journal::Disk;
use weir_meta::{GroupId, MetaState};
use weir_proto::meta::recovered_group::{Source, Step};

use super::HostError;
use crate::base::disk::write_atomically;

/// A directory with this file is never deleted.
const KEPT_FILE: &str = "KEPT";
const KEPT_TEXT: &str = "These files may have writes that the cluster lacks. Weir neither uses nor deletes them.\n";

pub(crate) fn mark_as_kept(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    write_atomically(disk, dir, KEPT_FILE, KEPT_TEXT.as_bytes())?;
    tracing::warn!(path = %dir.display(), "keeping the files of replicas that may have writes which their groups lack");
    Ok(())
}

pub(crate) fn is_marked_as_kept(disk: &dyn Disk, dir: &Path) -> bool {
    let opened = disk.open(&dir.join(KEPT_FILE));
    !opened.is_err_and(|error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory))
}

/// Has a replica enter the history of the last recovery. If its group continues from it, it begins that history.
pub(super) async fn follow_recovery(replica: &Replica, state: &MetaState) -> Result<(), HostError> {
    let group = GroupId(replica.group());
    let Some(record) = state.recovered_group(group) else {
        return Ok(());
    };
    replica.recovery.begin_at_term(record.term);
    let is_chosen = record.replica.is_some_and(|chosen| chosen.id == replica.id());
    if !is_chosen || record.step() != Step::Slots {
        return Ok(());
    }
    let replicas = state.group(group).into_iter().flat_map(|info| &info.replicas);
    let members = replicas.map(|replica| (replica.id.0, replica.node.0)).collect();
    let voters = record.voters.iter().copied().collect();
    let continued = replica.recovery.continue_with(record.term, voters, members).await;
    continued.map_err(|source| HostError::Recovery { group: group.0, source })
}

/// Whether a group's replica must not be opened yet, as its parent is about to build its store.
pub(super) fn awaits_parent(state: &MetaState, group: GroupId) -> bool {
    let is_from_parent = state
        .recovered_group(group)
        .is_some_and(|record| record.source() == Source::Parent);
    let parent = state.splits().parents.get(&group);
    let parent = parent.and_then(|parent| state.recovered_group(*parent));
    is_from_parent && parent.is_some_and(|parent| parent.step() == Step::Slots)
}

/// The directories of replicas that have left this node, and that only an operator deletes.
pub(crate) struct KeptReplicas {
    disk: Arc<dyn Disk>,
    known: Mutex<BTreeSet<PathBuf>>,
}

impl KeptReplicas {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Self {
        Self {
            disk,
            known: Mutex::default(),
        }
    }

    pub(super) fn keep(&self, dir: &Path) -> io::Result<()> {
        mark_as_kept(&*self.disk, dir)?;
        self.known.lock().insert(dir.to_owned());
        Ok(())
    }

    pub(crate) fn is_kept(&self, dir: &Path) -> bool {
        let is_kept = is_marked_as_kept(&*self.disk, dir);
        if is_kept {
            self.known.lock().insert(dir.to_owned());
        }
        is_kept
    }

    /// Those that the operator has not deleted yet.
    pub(crate) fn paths(&self) -> Vec<String> {
        let mut known = self.known.lock();
        known.retain(|dir| is_marked_as_kept(&*self.disk, dir));
        known.iter().map(|dir| dir.display().to_string()).collect()
    }
}

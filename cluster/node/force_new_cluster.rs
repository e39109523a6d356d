//! The setting `force_new_cluster`: a recovery with this node alone, at its start, that drops whatever it lacks.
//!
//! A marker file in the data directory lets the next start repeat it after an interruption. It also prevents a repetition if the
//! setting stays. As a shared configuration gives the setting to all nodes, each one that learns of a forced cluster gets the file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use weir_consensus::blocking::blocking;
use weir_journal::Disk;
use weir_meta::{GroupId, MetaState};

use super::Node;
use super::data_directory::DataDirectory;
use super::options::OpenError;
use crate::base::disk::{read, write_atomically};
use crate::base::history::{Isolation, Standing};

const FILE: &str = "forced-new-cluster";
const BEGUN: &[u8] = b"begun\n";
const DONE: &[u8] = b"done\n";

const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The marker file of a data directory.
#[derive(Clone)]
pub(super) struct ForceMarker {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl ForceMarker {
    /// `None` on a node that keeps everything in memory.
    pub(super) fn of(data_dir: &DataDirectory) -> Option<Self> {
        (!data_dir.in_memory).then(|| Self {
            disk: Arc::clone(&data_dir.disk),
            dir: data_dir.dir.clone(),
        })
    }

    fn failed(&self, source: io::Error) -> OpenError {
        let path = self.dir.join(FILE);
        OpenError::DataDir { path, source }
    }

    fn read(&self) -> Result<Option<Vec<u8>>, OpenError> {
        match read(&*self.disk, &self.dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some).map_err(|source| self.failed(source)),
        }
    }

    fn write(&self, content: &[u8]) -> Result<(), OpenError> {
        write_atomically(&*self.disk, &self.dir, FILE, content).map_err(|source| self.failed(source))
    }

    /// Continues with this node alone. Returns when it serves.
    pub(super) async fn force(&self, node: &Node) -> Result<(), OpenError> {
        self.write(BEGUN)?;
        while !force_once(node).await? {
            tracing::warn!("a replica has turned out to be damaged; forcing the new cluster again, without it");
        }
        self.write(DONE)?;
        tracing::warn!("this node is now a single-node cluster: others can join it with empty data directories");
        Ok(())
    }

    /// Writes the file if the node has learnt of a history that it has not marked yet. An operator may delete it again. Blocks.
    pub(super) fn note(&self, standing: &Standing, state: &MetaState) {
        let verdict = standing
            .verdict()
            .filter(|verdict| verdict.isolation == Isolation::Superseded);
        let forced = state.recovery().filter(|recovery| recovery.is_forced);
        let history = verdict.map(|verdict| verdict.history);
        let Some(history) = history.or(forced.map(|recovery| recovery.history)) else {
            return;
        };
        // After a failure, the next change tries again.
        if history != standing.marked_history() && (matches!(self.read(), Ok(Some(_))) || self.write(DONE).is_ok()) {
            standing.note_marked(history);
        }
    }

    /// Calls [`Self::note`] after every change of the node's standing.
    pub(super) async fn keep_noted((marker, standing, states): (Self, Arc<Standing>, watch::Receiver<Arc<MetaState>>)) {
        let mut changes = standing.changes();
        loop {
            let marker = marker.clone();
            let noted = Arc::clone(&standing);
            let state = Arc::clone(&states.borrow());
            if state.recovery().is_some() || standing.verdict().is_some() {
                // It fails only while the runtime shuts down.
                let _ = blocking(move || marker.note(&noted, &state)).await;
            }
            let _ = changes.changed().await;
        }
    }
}

/// Returns whether the recovery has finished. If not, a replica that it has relied on has gone offline.
async fn force_once(node: &Node) -> Result<bool, OpenError> {
    let failed = |cause: String| OpenError::Replica(format!("forcing a new cluster failed: {cause}"));
    let forced = node.admin.recovery.recoverer.force().await;
    let planned = forced.map_err(|error| failed(error.to_string()))?.plan.state;
    let is_planned = |group: u64, replica: u64| {
        let continued = planned
            .recovered_group(GroupId(group))
            .and_then(|record| record.replica);
        continued.is_some_and(|continued| continued.id == replica)
    };
    let standing = &node.manager.context().standing;
    while standing.history() != Some(planned.history()) || standing.is_idle() {
        for group in node.manager.groups() {
            if group
                .host
                .offline()
                .is_some_and(|offline| is_planned(group.id(), offline.replica))
            {
                return Ok(false);
            }
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_PAUSE) => {}
            failure = node.failed() => return Err(failed(failure)),
        }
    }
    Ok(true)
}

/// Whether the cluster was recovered without this node. Forcing it would displace that cluster, which may only be down.
pub(super) fn is_superseded(standing: &Standing) -> bool {
    let is_superseded = standing
        .verdict()
        .is_some_and(|verdict| verdict.isolation == Isolation::Superseded);
    if is_superseded {
        tracing::warn!(
            "force_new_cluster is ignored, because the cluster was recovered without this node. To access this node's \
             writes, run `weir cluster recover --as-copy`"
        );
    }
    is_superseded
}

/// Whether this start forces a new cluster: it is requested and was not done before, or it was interrupted.
pub(super) fn is_due(data_dir: &DataDirectory, is_requested: bool) -> Result<bool, OpenError> {
    let Some(marker) = ForceMarker::of(data_dir) else {
        return Ok(false);
    };
    match marker.read()? {
        Some(text) if text == BEGUN => Ok(true),
        Some(_) if is_requested => {
            tracing::warn!(
                "force_new_cluster is ignored, because it was already carried out. Remove it from the \
                 configuration; to force a new cluster again, delete the file {FILE} in the data directory"
            );
            Ok(false)
        }
        None if is_requested && data_dir.identity.member.is_none() => {
            Err(OpenError::NothingToForce(data_dir.dir.clone()))
        }
        _ => Ok(is_requested),
    }
}

//! Closes a replica, replaces its store, and opens it again. `consensus/raft/log_store` then fits the log to the new store.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use weir_consensus::blocking::blocking;

use super::{Copier, CopyError};
use crate::base::disk::SnapshotMark;
use crate::base::limits::LEADER_PAUSE;
use crate::control::choose_successor;
use crate::replication::group::{Group, HealthIssue, Offline, rebuild_file};

/// Timeout for closing a replica. Its last checkpoint may be waiting for a full journal.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long requests in flight may keep a closed replica's store open.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long another replica may take to become the leader.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

impl Copier {
    /// Transfers leadership to a healthy replica. Any write may stop a damaged leader.
    pub(crate) async fn transfer_leadership(&self, group: &Group) {
        let Some(local) = group.host.local().filter(|local| local.replica.observer.is_leader()) else {
            return;
        };
        let healthy = self.healthy_nodes(group).await;
        let mut responses = self.survey.latest();
        responses.retain(|node, _| healthy.contains(node));
        let fitness_of = |node: u64| Some(responses.get(&node)?.fitness);
        let Some(target) = choose_successor(&local.replica, &fitness_of) else {
            return;
        };
        if local.replica.elections.transfer_leadership(target).await.is_ok() {
            local.replica.observer.leader_changed(TRANSFER_TIMEOUT).await;
        }
    }

    /// Closes `replica`, if it is still open. The node then serves the group through other nodes.
    pub(crate) async fn take_offline(&self, group: &Group, replica: u64) {
        let Some(_lock) = self.manager.lock().await else {
            return;
        };
        let Some(local) = group.host.local().filter(|local| local.replica.id() == replica) else {
            return;
        };
        let issue = group.host.health_issue().map(|(_, issue)| issue);
        group.host.set_offline(Some(Offline {
            replica,
            issue: issue.unwrap_or(HealthIssue::Lagging),
            machine: Arc::downgrade(&local.machine),
        }));
        group.host.set_local(None);
        group.host.watchers().end_all();
        // The store is about to be replaced, so its last checkpoint may fail.
        let _ = timeout(CLOSE_TIMEOUT, local.replica.close()).await;
    }

    /// Takes the replica offline, and waits until nothing writes to its files.
    pub(super) async fn close(&self, group: &Group, replica: u64) -> Result<(), CopyError> {
        self.transfer_leadership(group).await;
        self.take_offline(group, replica).await;
        let offline = group.host.offline().filter(|offline| offline.replica == replica);
        let offline = offline.ok_or(CopyError::NotNeeded)?;
        let until_released = async {
            while offline.machine.strong_count() > 0 {
                sleep(LEADER_PAUSE / 5).await;
            }
        };
        let released = timeout(RELEASE_TIMEOUT, until_released).await;
        released.map_err(|_| CopyError::Interrupted("the old store is still in use"))
    }

    /// Deletes a closed store, to make room for its copy. The marker tells a restart that the store was not lost.
    pub(super) async fn discard(&self, store: &Path) -> Result<(), CopyError> {
        let files = Arc::clone(&self.manager.options().files);
        let store = store.to_owned();
        let remove = blocking(move || {
            // If the disk has no space even for the marker, only the removal helps.
            let _ = SnapshotMark::of_store(Arc::clone(&files), &store).and_then(|mark| mark.set());
            files.remove(&store)
        });
        Ok(remove.await??)
    }

    /// Moves the copy over `store`, and opens the replica.
    pub(super) async fn install(&self, group: &Arc<Group>, replica: u64, store: &Path) -> Result<(), CopyError> {
        let _lock = self.manager.lock().await.ok_or(CopyError::NotNeeded)?;
        if group.host.offline().is_none_or(|offline| offline.replica != replica) {
            return Err(CopyError::NotNeeded);
        }
        let files = Arc::clone(&self.manager.options().files);
        let store = store.to_owned();
        let replace = blocking(move || {
            SnapshotMark::of_store(Arc::clone(&files), &store)?.set()?;
            files.replace(&rebuild_file(&store), &store)
        });
        replace.await??;
        let hosted = self.manager.host_or_await_rebuild(group, replica, &self.state()).await;
        hosted.map_err(std::io::Error::other)?;
        if group.host.local().is_none() {
            return Err(CopyError::Interrupted("the copy was damaged when it was opened"));
        }
        Ok(())
    }
}

//! This node's clock, and its replicas.

use std::sync::Arc;

use weir_admin_api::groups::ReplicaHash;
use weir_consensus::blocking::blocking;
use weir_consensus::peer::Peers;
use weir_consensus::raft::ReplicatedState;
use weir_meta::NodeId;

use super::{AdminError, AdminInputs, Control};
use crate::control::{Commands, MetaGroupState, Survey};
use crate::features::subscription::Service;
use crate::operations::erasure::Eraser;
use crate::operations::repair::Repairs;
use crate::replication::group::{Group, HealthIssue};
use crate::replication::replicas::ReplicaManager;

/// This node: its readiness, its measurements, its replicas and its shutdown.
pub struct LocalNode {
    pub(super) control: Arc<Control>,
    pub(super) commands: Arc<Commands>,
    machine: Arc<MetaGroupState>,
    pub(super) peers: Arc<Peers>,
    pub(super) survey: Arc<Survey>,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) service: Arc<Service>,
    pub(crate) repairs: Arc<Repairs>,
    pub(super) eraser: Arc<Eraser>,
    pub(super) node: NodeId,
    /// Held while a state is hashed. This limits the load to one hash at a time.
    hashing: Arc<tokio::sync::Mutex<()>>,
}

impl LocalNode {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            commands: Arc::clone(&inputs.reconciler.commands),
            machine: Arc::clone(&inputs.reconciler.machine),
            peers: Arc::clone(&inputs.reconciler.peers),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
            service: Arc::clone(&inputs.subscriptions),
            repairs: Arc::clone(&inputs.repairs),
            eraser: Arc::clone(&inputs.eraser),
            node: NodeId(inputs.manager.context().node),
            hashing: Arc::default(),
        })
    }

    /// The cluster's time, by which backups are recorded, in seconds since 1970.
    #[must_use]
    pub fn now_seconds(&self) -> u64 {
        self.manager.context().time.wall().as_millis() / 1000
    }

    /// Fails unless this node has an open replica of the group.
    pub(super) fn hosted_group(&self, id: u64) -> Result<Arc<Group>, AdminError> {
        match self.manager.group(id) {
            Some(group) if group.host.local().is_some() => Ok(group),
            _ => Err(no_replica(id)),
        }
    }

    /// Hashes the state of this node's replica of `group`. Reads the whole state. Writes go on meanwhile.
    pub async fn state_hash(&self, group: u64) -> Result<ReplicaHash, AdminError> {
        let (replica, machine): (u64, Arc<dyn ReplicatedState>) = if group == 0 {
            (
                self.commands.replica().id(),
                Arc::clone(&self.machine) as Arc<dyn ReplicatedState>,
            )
        } else {
            let local = self.manager.group(group).and_then(|group| group.host.local());
            let local = local.ok_or_else(|| no_replica(group))?;
            (
                local.replica.id(),
                Arc::clone(&local.machine) as Arc<dyn ReplicatedState>,
            )
        };
        let guard = Arc::clone(&self.hashing).lock_owned().await;
        let task = blocking(move || {
            // The task runs to completion even if the caller is cancelled, so it must own the guard.
            let _guard = guard;
            machine.state_hash()
        });
        let joined = task.await;
        let failed =
            |error: String| AdminError::Unavailable(format!("the state of group {group} cannot be read: {error}"));
        let state = match joined {
            Ok(Ok(state)) => state,
            Ok(Err(error)) => {
                self.check_intact(group)?;
                return Err(failed(error.to_string()));
            }
            Err(error) => return Err(failed(error.to_string())),
        };
        Ok(ReplicaHash {
            group,
            node: self.node.0,
            replica,
            applied: state.applied,
            hash: format!("{:032x}", state.hash),
        })
    }

    /// Fails if this node's replica of `group` is known to be damaged.
    pub(super) fn check_intact(&self, group: u64) -> Result<(), AdminError> {
        match self.manager.group(group).and_then(|group| group.host.health_issue()) {
            Some((_, HealthIssue::Damaged(damage))) => Err(AdminError::Impossible(format!(
                "the replica of group {group} on node {} is damaged: {damage}. `weir cluster status` shows its repair",
                self.node
            ))),
            _ => Ok(()),
        }
    }
}

fn no_replica(group: u64) -> AdminError {
    AdminError::Unknown(format!("there is no replica of group {group} on this node"))
}

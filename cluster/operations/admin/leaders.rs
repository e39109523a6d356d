//! Steers leadership: transferring that of a group, and cordoning a node.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use weir_consensus::peer::Peers;
use weir_meta::{Command, GroupId, MetaError, NodeId, NodeState};

use super::overview::trouble_of;
use super::{AdminError, AdminInputs, Control, Overview};
use crate::control::{CommandError, Commands, Survey, in_use};
use crate::replication::replicas::ReplicaManager;
use crate::replication::replicas::calls::transfer_leadership;

/// How long a transfer waits for its pin. It goes ahead without one, as it must work while the meta group has no leader.
const PIN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a response waits for this node to apply a command that the meta group has committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Transferring a group's leadership, and cordoning a node.
pub struct Leaders {
    control: Arc<Control>,
    overview: Arc<Overview>,
    commands: Arc<Commands>,
    peers: Arc<Peers>,
    survey: Arc<Survey>,
    manager: Arc<ReplicaManager>,
}

impl Leaders {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>, overview: &Arc<Overview>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            overview: Arc::clone(overview),
            commands: Arc::clone(&inputs.reconciler.commands),
            peers: Arc::clone(&inputs.reconciler.peers),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
        })
    }

    /// Transfers the leadership of `group` to its replica on `node`. [`super::Overview::groups`] shows soon after whether that
    /// succeeded, and [`Leaders::pinned_leader`] whether the balancer will leave it there.
    pub async fn transfer(&self, group: u64, node: u64) -> Result<(), AdminError> {
        let state = self.control.state();
        let info = state.group(GroupId(group));
        let info = info.ok_or_else(|| AdminError::Unknown(format!("there is no group {group}")))?;
        let to = info.replica_on(NodeId(node));
        let to = to.ok_or_else(|| AdminError::Unknown(format!("group {group} has no replica on node {node}")))?;
        let survey = self.survey.round(in_use(&state));
        let (status, responses) = tokio::join!(self.overview.group(&state, GroupId(group), info), survey);
        let nodes = self.overview.surveyed_nodes(&responses);
        let (Some(leader), Some(leader_node)) = (status.leader, status.leader_node) else {
            return Err(AdminError::Unavailable(format!(
                "group {group} currently has no leader"
            )));
        };
        if let (Some(trouble), None) = (trouble_of(&nodes, node), trouble_of(&nodes, leader_node)) {
            return Err(AdminError::Unavailable(format!(
                "node {node} would give up the leadership of group {group} again at once: {trouble}"
            )));
        }
        let was_pinned = self.pinned_leader(group) == Some(leader_node);
        // The pin comes first, or the group could be handed back before it is recorded. It also brings this node's state up to
        // date for the check of the cordon.
        self.pin_leader(group, leader_node, node).await;
        if self.control.state().is_cordoned(NodeId(node)) {
            return Err(AdminError::Impossible(format!(
                "node {node} is cordoned: run `weir cluster uncordon {node}` first"
            )));
        }
        let result = transfer_leadership(&self.peers, group, leader, leader_node, to.id.0).await;
        if result.is_err() && was_pinned {
            // A failed transfer must not expose the previous one to the balancer.
            self.pin_leader(group, leader_node, leader_node).await;
        }
        result.map_err(|error| {
            AdminError::Unavailable(format!(
                "group {group} could not be handed to node {node}, which may be down, sick or behind: {error}"
            ))
        })
    }

    /// The node to which an operator has transferred `group` in the last ten minutes, as far as this node knows.
    #[must_use]
    pub fn pinned_leader(&self, group: u64) -> Option<u64> {
        let now = self.manager.context().time.wall();
        self.control
            .state()
            .pinned_leader(GroupId(group), now)
            .map(|node| node.0)
    }

    /// Keeps leadership off a node until [`Leaders::uncordon`]. Returns the version of the control plane's state.
    ///
    /// # Errors
    /// [`AdminError`]; also if no other node could lead.
    pub async fn cordon(&self, node: u64) -> Result<u64, AdminError> {
        self.refuse_replaced(node)?;
        let result = self.run_and_await_state(Command::Cordon(NodeId(node))).await;
        result.map_err(|error| match error {
            CommandError::Refused(MetaError::NoNodeLeftToLead) => AdminError::Impossible(format!(
                "node {node} cannot be cordoned: no active node would be left to lead"
            )),
            other => other.into(),
        })
    }

    /// Lets a cordoned node lead again. Returns the version of the control plane's state.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn uncordon(&self, node: u64) -> Result<u64, AdminError> {
        self.refuse_replaced(node)?;
        Ok(self.run_and_await_state(Command::Uncordon(NodeId(node))).await?)
    }

    /// The operator means the machine, on which a command for its old id would have no effect.
    fn refuse_replaced(&self, node: u64) -> Result<(), AdminError> {
        let state = self.control.state();
        let lost = state.node(NodeId(node));
        let lost = lost.filter(|info| matches!(info.state, NodeState::Lost { .. }));
        match lost.and_then(|info| state.node_at(&info.addresses.peer)) {
            Some(NodeId(successor)) => Err(AdminError::Impossible(format!(
                "node {node} was replaced by node {successor}, which has its address: name node {successor} instead"
            ))),
            None => Ok(()),
        }
    }

    /// Records a transfer, if the meta group responds.
    async fn pin_leader(&self, group: u64, from: u64, to: u64) {
        let command = Command::PinLeader {
            group: GroupId(group),
            from: NodeId(from),
            to: NodeId(to),
            at: self.manager.context().time.wall(),
        };
        let result = timeout(PIN_TIMEOUT, self.run_and_await_state(command)).await;
        if !matches!(result, Ok(Ok(_))) {
            tracing::info!(
                group,
                to,
                "the meta group has not confirmed a leadership transfer, so the transfer may be reverted"
            );
        }
    }

    /// Runs a command, and lets this node apply it, so that the caller's next request sees it.
    async fn run_and_await_state(&self, command: Command) -> Result<u64, CommandError> {
        let version = self.commands.run(command).await?.version;
        let mut states = self.control.states();
        let _ = timeout(APPLY_TIMEOUT, states.wait_for(|state| state.version() >= version)).await;
        Ok(version)
    }
}

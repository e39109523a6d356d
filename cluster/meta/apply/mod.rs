//! The effect of each command, in one file per kind of command.

mod bootstrap;
mod history;
mod leadership;
mod moves;
mod nodes;
mod replace;
mod splits;
mod tokens;

use weir_protocol::Feature;

use crate::NEWEST_VERSION;
use crate::command::{Command, MetaError, Outcome, Reply};
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::limits::MAX_GROUPS;
use crate::state::{GroupInfo, MetaState, NodeInfo, NodeState};

impl MetaState {
    /// Applies a command. The result depends only on the state and the command. The version increases by one if the state
    /// changes.
    ///
    /// # Errors
    /// Why the command failed. The state is then unchanged.
    pub fn apply(&mut self, command: Command) -> Result<Outcome, MetaError> {
        self.check_supported(&command)?;
        // Works on a copy, so that an error never leaves a partial change. Commands are rare, and states are small.
        let mut next = self.clone();
        let reply = next.change(command)?;
        if next != *self {
            next.version = self.next_version();
            *self = next;
        }
        Ok(Outcome {
            version: self.version,
            reply,
        })
    }

    /// Fails unless the cluster exists, and its version has the command.
    fn check_supported(&self, command: &Command) -> Result<(), MetaError> {
        match command.feature() {
            None if matches!(command, Command::Bootstrap(_)) => Ok(()),
            // Without a cluster, the commands of later features report their version, as they do in every release.
            None | Some(Feature::Tokens | Feature::Epochs) if self.cluster.is_none() => Err(MetaError::NotBootstrapped),
            None => Ok(()),
            Some(feature) => self.require(feature),
        }
    }

    fn change(&mut self, command: Command) -> Result<Reply, MetaError> {
        match command {
            Command::RegisterNode(node) => return Ok(Reply::Registered(self.register_node(node)?)),
            Command::ReplaceNode(nodes) => return Ok(Reply::Replacing(self.replace_node(nodes.old, nodes.new)?)),
            Command::StartMove(start) => return Ok(Reply::MoveStarted(start.group, self.start_move(start)?)),
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap)?,
            Command::Upgrade { to } => self.upgrade(to)?,
            Command::UpdateNode { node, addresses, zone } => self.update_node(node, addresses, zone)?,
            Command::SetDraining(node) => self.set_draining(node)?,
            Command::SetActive(node) => self.set_active(node)?,
            Command::RemoveNode(node) => self.remove_node(node)?,
            Command::RecordMetaVoters(voters) => self.record_meta_voters(voters)?,
            Command::FinishMove { group, replicas } => self.finish_move(group, &replicas)?,
            Command::AbortMove { group, started_version } => self.abort_move(group, started_version)?,
            Command::Cordon(node) => self.cordon(node)?,
            Command::Uncordon(node) => self.uncordon(node)?,
            Command::PinLeader { group, from, to, at } => self.pin_leader(group, from, to, at)?,
            Command::RequestSplit { group, slots } => self.request_split(group, slots),
            Command::SetSplitGoal(goal) => self.splits.goal = goal.min(MAX_GROUPS),
            Command::ConfigureSplits(setting) => self.splits.setting = setting,
            Command::CancelSplits => self.cancel_splits(),
            Command::StartSplit { group, version } => self.start_split(group, version)?,
            Command::ActivateSplit { id } => self.activate_split(id),
            Command::AbortSplit { id, reason } => self.abort_split_if(|split| split.id == id, &reason),
            Command::FinishSplit { id } => self.finish_split(id),
            Command::SetSlots(slots) => self.set_slots(slots)?,
            Command::CreateToken { name, token } => self.create_token(name, token)?,
            Command::UpdateToken { name, token } => self.update_token(&name, token)?,
            Command::RevokeToken(name) => self.revoke_token(&name),
            Command::SetAuth { from, to } => self.set_auth(from, to),
            Command::SetEpoch(epoch) => self.epoch = epoch,
            Command::MarkCopy(original) => self.mark_copy(original),
            Command::Promote => self.is_copy = false,
            Command::RecordBackup(at) => self.backed_up_at = at,
            Command::RecordPoint(point) => self.record_point(point),
            Command::FinishRecoveryStep(step) => self.finish_step(step),
            Command::ReserveMarker { marker, interval_ms } => self.reserve_marker(marker, interval_ms),
            Command::ConfirmMarker(marker) => self.confirm_marker(marker),
            Command::ClaimBucket(claim) => self.markers.set_claim(claim),
        }
        Ok(Reply::Done)
    }

    /// Fails unless the cluster version in force has a feature. Until then, older programs share the state.
    ///
    /// # Errors
    /// [`MetaError::NeedsVersion`].
    pub fn require(&self, feature: Feature) -> Result<(), MetaError> {
        if self.has(feature) {
            Ok(())
        } else {
            Err(MetaError::NeedsVersion(feature.version()))
        }
    }

    fn upgrade(&mut self, to: u32) -> Result<(), MetaError> {
        if to > NEWEST_VERSION {
            return Err(MetaError::UnknownVersion(to));
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.version = cluster.version.max(to);
        }
        Ok(())
    }

    /// The state's version after the current command.
    fn next_version(&self) -> u64 {
        self.version.saturating_add(1)
    }

    fn new_node_id(&mut self) -> Result<NodeId, MetaError> {
        self.last_node_id = self.last_node_id.checked_add(1).ok_or(MetaError::NoIdLeft)?;
        Ok(NodeId(self.last_node_id))
    }

    fn new_replica_id(&mut self) -> Result<ReplicaId, MetaError> {
        self.last_replica_id = self.last_replica_id.checked_add(1).ok_or(MetaError::NoIdLeft)?;
        Ok(ReplicaId(self.last_replica_id))
    }

    fn group_mut(&mut self, group: GroupId) -> Result<&mut GroupInfo, MetaError> {
        self.groups.get_mut(&group).ok_or(MetaError::UnknownGroup(group))
    }

    /// A node that is not removed.
    fn present_node(&mut self, node: NodeId) -> Result<&mut NodeInfo, MetaError> {
        match self.nodes.get_mut(&node) {
            None => Err(MetaError::UnknownNode(node)),
            Some(info) if info.state == NodeState::Removed => Err(MetaError::NodeRemoved(node)),
            Some(info) => Ok(info),
        }
    }

    fn require_active(&mut self, node: NodeId) -> Result<(), MetaError> {
        match self.present_node(node)?.state {
            NodeState::Active => Ok(()),
            state => Err(MetaError::NodeState { node, state }),
        }
    }
}

//! The effect of each command, in one file per kind of command.

mod bootstrap;
mod leadership;
mod moves;
mod nodes;
mod replace;
mod splits;
mod tokens;

use weir_protocol::Feature;

use crate::command::{Detail, MetaCommand, MetaError, MetaOutcome};
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::split::ExtendedCommand;
use crate::state::{GroupInfo, MetaState, NEWEST_VERSION, NodeInfo, NodeState};

impl MetaState {
    /// Applies a command. The result depends only on the state and the command. The version increases by one if the state
    /// changes.
    ///
    /// # Errors
    /// Why the command failed. The state is then unchanged.
    pub fn apply(&mut self, command: MetaCommand) -> Result<MetaOutcome, MetaError> {
        self.apply_extended(command.into())
    }

    /// As [`Self::apply`], for a command of any version.
    pub fn apply_extended(&mut self, command: ExtendedCommand) -> Result<MetaOutcome, MetaError> {
        // Works on a copy, so that an error never leaves a partial change. Commands are rare, and states are small.
        let mut next = self.clone();
        let detail = match command {
            ExtendedCommand::Basic(command) => next.step(command)?,
            ExtendedCommand::BootstrapAutomatic(bootstrap) => {
                if next.cluster.is_none() && Feature::Splits.is_in(bootstrap.version) {
                    next.splits.is_automatic = true;
                }
                next.bootstrap(bootstrap)?
            }
            ExtendedCommand::Split(command) => next.split(command)?,
            ExtendedCommand::History(command) => next.apply_history(command)?,
            ExtendedCommand::Leadership(command) => next.apply_leadership(command)?,
            ExtendedCommand::UpdateToken(name, token) => next.update_token(&name, token)?,
        };
        if next != *self {
            next.version = self.next_version();
            *self = next;
        }
        Ok(MetaOutcome {
            version: self.version,
            detail,
        })
    }

    fn step(&mut self, command: MetaCommand) -> Result<Detail, MetaError> {
        let command = match command {
            MetaCommand::Bootstrap(bootstrap) => return self.bootstrap(bootstrap),
            _ if self.cluster.is_none() => return Err(MetaError::NotBootstrapped),
            command => command,
        };
        match command {
            MetaCommand::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            MetaCommand::RegisterNode(node) => self.register_node(node),
            MetaCommand::UpdateNode { node, addresses, zone } => self.update_node(node, addresses, zone),
            MetaCommand::StartMove { group, from, to } => self.start_move(group, from, to),
            MetaCommand::FinishMove { group, replicas } => self.finish_move(group, &replicas),
            MetaCommand::AbortMove { group, started_version } => self.abort_move(group, started_version),
            MetaCommand::SetDraining(node) => self.set_draining(node),
            MetaCommand::SetActive(node) => self.set_active(node),
            MetaCommand::RemoveNode(node) => self.remove_node(node),
            MetaCommand::ReplaceNode { old, new } => self.replace_node(old, new),
            MetaCommand::RecordMetaVoters(voters) => self.record_meta_voters(voters),
            MetaCommand::Upgrade { to } => self.upgrade(to),
            MetaCommand::CreateToken { name, token } => self.create_token(name, token),
            MetaCommand::RevokeToken(name) => self.revoke_token(&name),
            MetaCommand::SetEpoch(epoch) => self.set_epoch(epoch),
            MetaCommand::RecordBackup(at) => self.record_backup(at),
        }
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

    fn upgrade(&mut self, to: u32) -> Result<Detail, MetaError> {
        if to > NEWEST_VERSION {
            return Err(MetaError::UnknownVersion(to));
        }
        if let Some(cluster) = &mut self.cluster {
            cluster.version = cluster.version.max(to);
        }
        Ok(Detail::Done)
    }

    fn set_epoch(&mut self, epoch: u64) -> Result<Detail, MetaError> {
        self.require(Feature::Epochs)?;
        self.epoch = epoch;
        Ok(Detail::Done)
    }

    fn record_backup(&mut self, at: u64) -> Result<Detail, MetaError> {
        self.require(Feature::Epochs)?;
        self.backed_up_at = at;
        Ok(Detail::Done)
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

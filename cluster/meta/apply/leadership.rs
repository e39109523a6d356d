//! Cordoning nodes, and pinning leaders.

use weir_protocol::{Feature, Timestamp};

use crate::command::{Detail, MetaError};
use crate::ids::{GroupId, NodeId};
use crate::leadership::{LeadershipCommand, Pin};
use crate::state::MetaState;

impl MetaState {
    pub(super) fn apply_leadership(&mut self, command: LeadershipCommand) -> Result<Detail, MetaError> {
        match command {
            LeadershipCommand::Cordon(node) => self.cordon(node),
            LeadershipCommand::Uncordon(node) => self.uncordon(node),
            LeadershipCommand::PinLeader { group, from, to, at } => self.pin_leader(group, from, to, at),
        }
    }

    fn cordon(&mut self, node: NodeId) -> Result<Detail, MetaError> {
        self.require(Feature::Cordons)?;
        self.present_node(node)?;
        let is_new = self.leadership.cordoned_nodes.insert(node);
        if is_new && self.active_nodes().all(|(id, _)| self.is_cordoned(id)) {
            return Err(MetaError::LastReplica(GroupId::META));
        }
        self.unpin_from(node);
        Ok(Detail::Done)
    }

    fn uncordon(&mut self, node: NodeId) -> Result<Detail, MetaError> {
        self.require(Feature::Cordons)?;
        self.present_node(node)?;
        self.leadership.cordoned_nodes.remove(&node);
        Ok(Detail::Done)
    }

    fn pin_leader(&mut self, group: GroupId, from: NodeId, to: NodeId, at: Timestamp) -> Result<Detail, MetaError> {
        self.require(Feature::PinnedLeaders)?;
        self.group(group).ok_or(MetaError::UnknownGroup(group))?;
        self.present_node(from)?;
        self.present_node(to)?;
        if self.is_cordoned(to) {
            return Ok(Detail::Done);
        }
        let pins = &mut self.leadership.pins;
        pins.retain(|_, pin| pin.is_in_force(at));
        let mut sources = pins.remove(&group).map(|pin| pin.from).unwrap_or_default();
        sources.insert(from);
        sources.remove(&to);
        pins.insert(group, Pin { to, from: sources, at });
        Ok(Detail::Done)
    }

    /// Ends the pins that keep groups on this node.
    pub(super) fn unpin_from(&mut self, node: NodeId) {
        self.leadership.pins.retain(|_, pin| pin.to != node);
    }
}

//! Cordoning nodes, and pinning leaders.

use weir_protocol::Timestamp;

use crate::command::MetaError;
use crate::ids::{GroupId, NodeId};
use crate::leadership::Pin;
use crate::state::MetaState;

impl MetaState {
    pub(super) fn cordon(&mut self, node: NodeId) -> Result<(), MetaError> {
        self.present_node(node)?;
        let is_new = self.leadership.cordoned_nodes.insert(node);
        if is_new && self.active_nodes().all(|(id, _)| self.is_cordoned(id)) {
            return Err(MetaError::NoNodeLeftToLead);
        }
        self.unpin_from(node);
        Ok(())
    }

    pub(super) fn uncordon(&mut self, node: NodeId) -> Result<(), MetaError> {
        self.present_node(node)?;
        self.leadership.cordoned_nodes.remove(&node);
        Ok(())
    }

    pub(super) fn pin_leader(
        &mut self,
        group: GroupId,
        from: NodeId,
        to: NodeId,
        at: Timestamp,
    ) -> Result<(), MetaError> {
        self.group(group).ok_or(MetaError::UnknownGroup(group))?;
        self.present_node(from)?;
        self.present_node(to)?;
        if self.is_cordoned(to) {
            return Ok(());
        }
        let pins = &mut self.leadership.pins;
        pins.retain(|_, pin| pin.is_in_force(at));
        let mut sources = pins.remove(&group).map(|pin| pin.from).unwrap_or_default();
        sources.insert(from);
        sources.remove(&to);
        pins.insert(group, Pin { to, from: sources, at });
        Ok(())
    }

    /// Ends the pins that keep groups on this node.
    pub(super) fn unpin_from(&mut self, node: NodeId) {
        self.leadership.pins.retain(|_, pin| pin.to != node);
    }
}

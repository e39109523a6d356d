//! Replacing one node by another.

use std::collections::BTreeSet;

use crate::command::{MetaError, StartMove};
use crate::ids::{GroupId, NodeId};
use crate::state::MetaState;

impl MetaState {
    pub(super) fn replace_node(&mut self, old: NodeId, new: NodeId) -> Result<BTreeSet<GroupId>, MetaError> {
        if old == new {
            return Err(MetaError::SameNode);
        }
        self.require_active(new)?;
        self.set_draining(old)?;
        self.present_node(old)?.replaced_by = Some(new);

        let movable: Vec<_> = self
            .groups
            .iter()
            .filter(|(_, info)| info.change.is_none() && info.replica_on(new).is_none())
            .filter_map(|(group, info)| info.replica_on(old).map(|replica| (*group, replica.id)))
            .collect();
        let mut started = BTreeSet::new();
        for (group, replica) in movable {
            self.start_move(StartMove {
                group,
                from: Some(replica),
                to: Some(new),
            })?;
            started.insert(group);
        }
        Ok(started)
    }
}

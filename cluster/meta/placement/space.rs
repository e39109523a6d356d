//! Which nodes have room for another replica.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{GroupId, NodeId};
use crate::state::MetaState;

/// The free space that a copy of a store of this size must find. The copy's pages may be filled a little less.
#[must_use]
pub fn copy_bytes(store_bytes: u64) -> u64 {
    store_bytes.saturating_add(store_bytes / 8)
}

/// What a node reports about its disk.
#[derive(Debug, Clone, Default)]
pub struct NodeSpace {
    /// The free space that copies may take. `None` if that is unknown.
    pub room_bytes: Option<u64>,
    /// The size of each store that it has, or is receiving.
    pub store_bytes: BTreeMap<GroupId, u64>,
}

/// The room on the nodes, once the moves in progress have ended. A node that has not reported its room may get any replica: it
/// still checks each copy itself. So the default allows everything.
#[derive(Debug, Clone, Default)]
pub struct ClusterSpace {
    room_bytes: BTreeMap<NodeId, u64>,
    store_bytes: BTreeMap<GroupId, u64>,
    /// The groups whose moves in progress do not fit.
    overbooked: BTreeSet<GroupId>,
}

impl ClusterSpace {
    /// Combines the nodes' reports with the moves in `state`.
    #[must_use]
    pub fn new(state: &MetaState, nodes: &BTreeMap<NodeId, NodeSpace>) -> Self {
        let mut space = Self::default();
        for (node, report) in nodes {
            space.room_bytes.extend(report.room_bytes.map(|bytes| (*node, bytes)));
            for (group, bytes) in &report.store_bytes {
                let largest = space.store_bytes.entry(*group).or_default();
                *largest = (*largest).max(*bytes);
            }
        }
        for (group, info) in state.groups() {
            let Some(to) = info.incoming() else { continue };
            let arrived = nodes.get(&to.node).and_then(|report| report.store_bytes.get(group));
            let left_bytes = space.needed_bytes(*group).saturating_sub(arrived.copied().unwrap_or(0));
            if space.has_room(to.node, left_bytes) {
                space.use_up(to.node, left_bytes);
            } else {
                space.overbooked.insert(*group);
            }
        }
        space
    }

    /// The size of the group's largest store.
    #[must_use]
    pub fn store_bytes(&self, group: GroupId) -> u64 {
        self.store_bytes.get(&group).copied().unwrap_or_default()
    }

    /// The room that a new replica of the group needs.
    #[must_use]
    pub fn needed_bytes(&self, group: GroupId) -> u64 {
        copy_bytes(self.store_bytes(group))
    }

    /// Whether the group's move in progress leads to a node that lacks the room for it.
    #[must_use]
    pub fn is_overbooked(&self, group: GroupId) -> bool {
        self.overbooked.contains(&group)
    }

    pub(crate) fn fits(&self, group: GroupId, node: NodeId) -> bool {
        self.has_room(node, self.needed_bytes(group))
    }

    /// Whether the replica could also double in size. A move that only evens out the nodes must not fill one up.
    pub(crate) fn fits_amply(&self, group: GroupId, node: NodeId) -> bool {
        self.has_room(node, self.needed_bytes(group).saturating_mul(2))
    }

    /// Counts a planned move.
    pub(crate) fn take(&mut self, group: GroupId, node: NodeId) {
        self.use_up(node, self.needed_bytes(group));
    }

    fn has_room(&self, node: NodeId, bytes: u64) -> bool {
        self.room_bytes.get(&node).is_none_or(|room| *room >= bytes)
    }

    fn use_up(&mut self, node: NodeId, bytes: u64) {
        if let Some(room) = self.room_bytes.get_mut(&node) {
            *room = room.saturating_sub(bytes);
        }
    }
}

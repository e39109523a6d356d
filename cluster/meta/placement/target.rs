//! Chooses a node for one replica of an existing group.

use std::collections::BTreeMap;

use crate::address::Zone;
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::placement::{Candidate, ClusterSpace, pick};
use crate::state::{MetaState, NodeState};

/// The node for a replica that replaces `leaving`, or for an additional one if that is `None`. Returns `None` if every
/// active node already has a replica of the group, or lacks the room for one.
///
/// If the leaving replica's node has a designated successor, that one comes first, before zones and load. Replicas on nodes
/// that are being emptied do not count for zones, as they will move too.
pub fn choose_target(
    state: &MetaState,
    space: &ClusterSpace,
    group: GroupId,
    leaving: Option<ReplicaId>,
) -> Option<NodeId> {
    let info = state.group(group)?;
    let leaving = leaving.and_then(|id| info.replica(id));
    let is_active = |node: NodeId| state.node(node).is_some_and(|info| info.state == NodeState::Active);
    let is_eligible = |node: NodeId| !info.touches(node) && is_active(node) && space.fits(group, node);
    let successor = leaving
        .and_then(|replica| state.node(replica.node))
        .and_then(|node| node.replaced_by);
    if let Some(node) = successor.filter(|node| is_eligible(*node)) {
        return Some(node);
    }

    let loads = state.weighted_loads();
    let candidates: Vec<_> = state
        .nodes()
        .iter()
        .filter(|(node, _)| is_eligible(**node))
        .map(|(node, info)| Candidate {
            node: *node,
            zone: &info.zone,
            load: loads.get(node).copied().unwrap_or_default(),
        })
        .collect();
    let mut zones: BTreeMap<&Zone, usize> = BTreeMap::new();
    for replica in info.replicas.iter().filter(|replica| Some(**replica) != leaving) {
        if let Some(node) = state.node(replica.node).filter(|node| node.state == NodeState::Active) {
            *zones.entry(&node.zone).or_default() += 1;
        }
    }
    pick(group, &candidates, &zones).map(|candidate| candidate.node)
}

//! Plans optional moves, which spread groups over more zones and even out the load.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::address::Zone;
use crate::command::{Command, StartMove};
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::placement::ClusterSpace;
use crate::state::{GroupInfo, MetaState, NodeState};

/// Commands that replace replicas to spread groups over more zones and, once that is done, to even out the
/// slots per node. At most `max_parallel` moves are in progress at a time. The commands succeed when applied in order.
/// Empty if nothing can be improved.
///
/// Each move makes the zones more even over all groups, or leaves the zones as they are and makes the load more even. So
/// repeated calls come to an end. Groups that have a move in progress, or a replica on a node that is being emptied, are
/// left to [`super::moves::necessary_moves`].
pub fn optional_moves(state: &MetaState, space: &ClusterSpace, max_parallel: usize) -> Vec<StartMove> {
    let mut after = state.clone();
    let mut space = space.clone();
    let mut commands = Vec::new();
    while after.moves() < max_parallel {
        let Some(command) = best_move(&after, &space) else {
            break;
        };
        if after.apply(Command::StartMove(command)).is_err() {
            break;
        }
        if let Some(to) = command.to {
            space.take(command.group, to);
        }
        commands.push(command);
    }
    commands
}

/// The gain of a move: first in zones, then in load.
type Gain = (usize, usize);

fn best_move(state: &MetaState, space: &ClusterSpace) -> Option<StartMove> {
    let loads = state.weighted_loads();
    let weights = state.weights();
    let mut best: Option<(Gain, Reverse<GroupId>, ReplicaId, NodeId)> = None;
    for (group, info) in &state.groups {
        let Some(zones) = zones_of(state, info) else { continue };
        let weight = weights.get(group).copied().unwrap_or(1);
        let is_eligible = |node: NodeId| !info.touches(node) && space.fits_amply(*group, node);
        for replica in &info.replicas {
            for (node, target) in state.active_nodes().filter(|(node, _)| is_eligible(*node)) {
                let Some(from_zone) = state.node(replica.node).map(|node| &node.zone) else {
                    continue;
                };
                let load = |node| loads.get(&node).copied().unwrap_or_default();
                let by_load = load_gain(weight, load(replica.node), load(node));
                let gain = gain(&zones, from_zone, &target.zone, by_load);
                let option = gain.map(|gain| (gain, Reverse(*group), replica.id, node));
                best = best.max(option);
            }
        }
    }
    best.map(|(_, Reverse(group), from, to)| StartMove {
        group,
        from: Some(from),
        to: Some(to),
    })
}

/// Half of what moving `weight` takes off the sum of the squares of the loads. Between loads that differ by no more than the
/// weight, it would at best swap them.
pub(super) fn load_gain(weight: usize, from: usize, to: usize) -> usize {
    weight * from.saturating_sub(to + weight)
}

/// The gain of a move. `None` if there is none.
fn gain(zones: &BTreeMap<&Zone, usize>, from: &Zone, to: &Zone, by_load: usize) -> Option<Gain> {
    let in_zone = |zone| zones.get(zone).copied().unwrap_or_default();
    let by_zone = if from == to {
        0
    } else {
        // 0 if the zones would be as even as before. A move that makes them less even is ruled out.
        in_zone(from).checked_sub(in_zone(to) + 1)?
    };
    (by_zone > 0 || by_load > 0).then_some((by_zone, by_load))
}

/// Number of the group's replicas in each zone. `None` if the group has a move in progress or a replica on a node that is
/// being emptied.
fn zones_of<'a>(state: &'a MetaState, info: &GroupInfo) -> Option<BTreeMap<&'a Zone, usize>> {
    if info.change.is_some() {
        return None;
    }
    let mut zones = BTreeMap::new();
    for replica in &info.replicas {
        let node = state
            .node(replica.node)
            .filter(|node| node.state == NodeState::Active)?;
        *zones.entry(&node.zone).or_default() += 1;
    }
    Some(zones)
}

//! Plans the next split.

use std::cmp::Reverse;

use super::rebalance_moves;
use crate::ids::GroupId;
use crate::state::MetaState;

/// A node may have this many hundredths of the mean load before smaller groups are needed.
const MAX_LOAD_PERCENT: usize = 125;

/// Zones of different sizes can keep the load uneven however small the groups are.
const MAX_GROUPS_PER_NODE: usize = 3;

/// The group to split next: one that was requested, or the largest while the goal is not reached. If splits are `automatic`,
/// also the largest while the groups are too few or too unequal to spread leaders and data evenly over the nodes.
pub fn next_split(state: &MetaState, automatic: bool) -> Option<GroupId> {
    let splits = state.splits();
    let is_splittable = |group: &GroupId| state.check_splittable(*group).is_ok();
    if let Some(group) = splits.requested.iter().copied().find(is_splittable) {
        return Some(group);
    }
    let (groups, nodes) = (state.groups().len(), state.active_nodes().count());
    let is_uneven = || has_uneven_leaders(state, nodes) || has_uneven_data(state, nodes);
    let needs_more = || groups < nodes || (groups < nodes * MAX_GROUPS_PER_NODE && is_uneven());
    if groups as u64 >= splits.goal && !(automatic && needs_more()) {
        return None;
    }
    let largest = (state.slot_counts().into_iter()).max_by_key(|(group, slots)| (*slots, Reverse(*group)));
    largest.map(|(group, _)| group).filter(is_splittable)
}

fn is_uneven(loads: &[usize], nodes: usize) -> bool {
    let most = loads.iter().max().copied().unwrap_or_default();
    most * nodes * 100 > loads.iter().sum::<usize>() * MAX_LOAD_PERCENT
}

/// Whether some node would lead too many slots, even if any node could lead any group.
fn has_uneven_leaders(state: &MetaState, nodes: usize) -> bool {
    let (mut weights, mut loads) = (Vec::from_iter(state.weights().into_values()), vec![0; nodes]);
    weights.sort_unstable_by_key(|weight| Reverse(*weight));
    for weight in weights {
        if let Some(least) = loads.iter_mut().min() {
            *least += weight;
        }
    }
    is_uneven(&loads, nodes)
}

/// Whether some node has too many slots, and no move would help.
fn has_uneven_data(state: &MetaState, nodes: usize) -> bool {
    let loads = Vec::from_iter(state.weighted_loads().into_values());
    is_uneven(&loads, nodes) && state.moves() == 0 && rebalance_moves(state, 1).is_empty()
}

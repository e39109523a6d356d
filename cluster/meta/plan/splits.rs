//! Plans the next split.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::exchange::can_spread;
use super::rebalance::optional_moves;
use crate::ids::GroupId;
use crate::placement::ClusterSpace;
use crate::state::MetaState;

/// A node may have this percentage of the mean load before smaller groups are needed.
const MAX_LOAD_PERCENT: usize = 125;

/// Limits automatic splits, even where no number of groups would make the load even.
const MAX_GROUPS_PER_NODE: usize = 3;

/// The groups that may be split next, the best first: those that were requested, and the largest while the goal is not
/// reached. With automatic splits, also the largest while the groups are too few or too unequal to spread leaders and data
/// evenly over the nodes.
pub fn next_splits(state: &MetaState) -> Vec<GroupId> {
    let splits = state.splits();
    let mut next = Vec::from_iter(splits.requested.iter().copied());
    let groups = state.groups().len();
    let nodes = state.active_nodes().count();
    // A cluster with too few nodes for its replicas is about to get more, and splits cannot be undone.
    let has_enough_nodes = state
        .cluster()
        .is_some_and(|cluster| nodes >= cluster.replication_factor as usize);
    let is_uneven = || has_enough_nodes && (has_uneven_leaders(state, nodes) || has_uneven_data(state));
    let needs_more = || groups < nodes || (groups < nodes * MAX_GROUPS_PER_NODE && is_uneven());
    if (groups as u64) < splits.goal || (splits.are_automatic() && needs_more()) {
        let mut sizes = Vec::from_iter(state.slot_counts());
        sizes.sort_by_key(|(_, slots)| Reverse(*slots));
        let most = sizes.first().map_or(0, |(_, slots)| *slots);
        let largest = sizes.iter().take_while(|(_, slots)| slots + 1 >= most);
        next.extend(
            largest
                .map(|(group, _)| *group)
                .filter(|group| !splits.requested.contains(group)),
        );
    }
    next.retain(|group| state.check_splittable(*group).is_ok());
    next
}

pub(super) fn is_uneven(loads: &[usize], nodes: usize) -> bool {
    let most = loads.iter().max().copied().unwrap_or_default();
    most * nodes * 100 > loads.iter().sum::<usize>() * MAX_LOAD_PERCENT
}

/// Whether some node would lead too many slots: either even if any node could lead any group, or with the present replicas,
/// once no move would improve their placement.
fn has_uneven_leaders(state: &MetaState, nodes: usize) -> bool {
    let mut weights = Vec::from_iter(state.weights().into_values());
    let mut loads = vec![0; nodes];
    weights.sort_unstable_by_key(|weight| Reverse(*weight));
    for weight in weights {
        if let Some(least) = loads.iter_mut().min() {
            *least += weight;
        }
    }
    is_uneven(&loads, nodes) || (!can_spread(state) && is_placement_settled(state))
}

fn is_placement_settled(state: &MetaState) -> bool {
    state.moves() == 0 && optional_moves(state, &ClusterSpace::default(), 1).is_empty()
}

/// Whether some node has too many slots, no move would help, and smaller groups could.
fn has_uneven_data(state: &MetaState) -> bool {
    let loads = Vec::from_iter(state.weighted_loads().into_values());
    let mut zones = BTreeMap::<_, usize>::new();
    for (_, info) in state.active_nodes() {
        *zones.entry(&info.zone).or_default() += 1;
    }
    let mut sizes = Vec::from_iter(zones.into_values());
    sizes.sort_unstable();
    // A zone takes only its share of each group's replicas, however many nodes it has. The rest is left to the smaller zones.
    let all_groups = state.weights().into_values().sum::<usize>();
    let mut load = loads.iter().sum::<usize>();
    let most_per_zone = all_groups * load.div_ceil(all_groups.max(1) * sizes.len().max(1));
    let mut nodes = sizes.iter().sum::<usize>();
    while let Some(largest) = sizes.pop()
        && largest * load > most_per_zone * nodes
    {
        load -= most_per_zone;
        nodes -= largest;
    }
    let most = loads.into_iter().max().unwrap_or_default();
    most * nodes * 100 > load * MAX_LOAD_PERCENT && is_placement_settled(state)
}

//! Planning around nodes that have not responded for a long time.

use super::moves::necessary_moves;
use crate::command::StartMove;
use crate::ids::NodeId;
use crate::placement::ClusterSpace;
use crate::state::{GroupInfo, MetaState, NodeState};

/// A copy of `state` for the planners, in which the `dead` nodes are lost. The replicated state keeps them in use, so a node
/// that returns takes part again by itself.
pub fn assuming_lost(state: &MetaState, dead: &[NodeId]) -> MetaState {
    let mut state = state.clone();
    for (node, info) in &mut state.nodes {
        if dead.contains(node) && info.state.in_use() {
            let draining = info.state == NodeState::Draining;
            info.state = NodeState::Lost { draining };
        }
    }
    state
}

/// Like [`necessary_moves`], without the groups that have lost their majority. Their moves cannot proceed, and would hold up those
/// of the other groups.
pub fn startable_moves(state: &MetaState, space: &ClusterSpace, max_parallel: usize) -> Vec<StartMove> {
    let has_majority = |info: &GroupInfo| super::moves::replicas_in_use(state, info) * 2 > info.replicas.len();
    let stuck = state.groups().values().filter(|info| !has_majority(info)).count();
    let moving = state
        .groups()
        .values()
        .filter(|info| info.change.is_some() && has_majority(info));
    let mut commands = necessary_moves(state, space, max_parallel.saturating_add(stuck));
    commands.retain(|command| state.group(command.group).is_some_and(has_majority));
    commands.truncate(max_parallel.saturating_sub(moving.count()));
    commands
}

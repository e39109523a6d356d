//! Plans necessary moves: away from nodes that are lost or draining, and up to the replication factor.

use std::collections::BTreeSet;

use crate::command::{Command, StartMove};
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::placement::{ClusterSpace, choose_target};
use crate::state::{GroupInfo, MetaState, NodeState};

/// Why a group needs a move. The most urgent reason comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    /// A replica is on a lost node.
    ReplaceLost,
    /// The group has too few replicas, and there are nodes for more.
    Add,
    /// A replica is on a draining node.
    ReplaceDraining,
}

/// Whether the group's move leads to a node that may no longer get replicas. If the new replica has no vote yet, the move
/// is aborted after the group has removed it. If it has one, the move is finished.
pub fn is_stranded(state: &MetaState, info: &GroupInfo) -> bool {
    info.incoming().is_some_and(|replica| !is_active(state, replica.node))
}

/// Commands for new moves that bring all replicas onto active nodes, as long as fewer than `max_parallel` moves are in
/// progress. They succeed when applied in order. Empty if nothing can be done. Groups with the fewest replicas in use come
/// first.
///
/// A replica is only removed when another one takes its place. So with too few nodes, or too little room on them, a draining
/// node keeps its replicas.
pub fn necessary_moves(state: &MetaState, space: &ClusterSpace, max_parallel: usize) -> Vec<StartMove> {
    let mut after = state.clone();
    let mut space = space.clone();
    let mut commands = Vec::new();
    let mut waiting: Vec<_> = after
        .groups
        .iter()
        .filter(|(_, info)| info.change.is_none())
        .filter_map(|(group, info)| needs(&after, info).into_iter().min().map(|need| (info, need, *group)))
        .map(|(info, need, group)| (replicas_in_use(&after, info), need, group))
        .collect();
    waiting.sort_unstable();
    for (_, _, group) in waiting {
        if after.moves() >= max_parallel {
            break;
        }
        // Later choices must take its effect on the load into account.
        if let Some(command) = plan_move(&after, &space, group)
            && let Some(to) = command.to
            && after.apply(Command::StartMove(command)).is_ok()
        {
            space.take(group, to);
            commands.push(command);
        }
    }
    commands
}

/// The groups whose necessary moves cannot begin or end, only because the nodes that could take them lack the room.
pub fn groups_without_room(state: &MetaState, space: &ClusterSpace) -> Vec<GroupId> {
    let moved_groups = |space: &ClusterSpace| {
        let commands = necessary_moves(state, space, usize::MAX);
        BTreeSet::from_iter(commands.iter().map(|command| command.group))
    };
    let mut waiting = moved_groups(&ClusterSpace::default());
    if !waiting.is_empty() {
        waiting = &waiting - &moved_groups(space);
    }
    let groups = state.groups.keys().copied();
    groups
        .filter(|group| waiting.contains(group) || space.is_overbooked(*group))
        .collect()
}

fn plan_move(state: &MetaState, space: &ClusterSpace, group: GroupId) -> Option<StartMove> {
    let info = state.group(group)?;
    needs(state, info).into_iter().find_map(|need| {
        let from = match need {
            Need::ReplaceLost => replica_on(state, info, |node| matches!(node, NodeState::Lost { .. })),
            Need::Add => None,
            Need::ReplaceDraining => replica_on(state, info, |node| node == NodeState::Draining),
        };
        let to = choose_target(state, space, group, from)?;
        Some(StartMove {
            group,
            from,
            to: Some(to),
        })
    })
}

/// The group's needs, the most urgent first.
fn needs(state: &MetaState, info: &GroupInfo) -> Vec<Need> {
    let lost = replica_on(state, info, |node| matches!(node, NodeState::Lost { .. }));
    let draining = replica_on(state, info, |node| node == NodeState::Draining);
    let mut needs = Vec::new();
    if lost.is_some() {
        needs.push(Need::ReplaceLost);
    }
    if info.replicas.len() < state.wanted_replicas() {
        needs.push(Need::Add);
    }
    if draining.is_some() {
        needs.push(Need::ReplaceDraining);
    }
    needs
}

fn replica_on(state: &MetaState, info: &GroupInfo, accepts: impl Fn(NodeState) -> bool) -> Option<ReplicaId> {
    info.replicas
        .iter()
        .find(|replica| state.node(replica.node).is_some_and(|node| accepts(node.state)))
        .map(|replica| replica.id)
}

pub(super) fn replicas_in_use(state: &MetaState, info: &GroupInfo) -> usize {
    info.replicas
        .iter()
        .filter(|replica| state.node(replica.node).is_some_and(|node| node.state.in_use()))
        .count()
}

fn is_active(state: &MetaState, node: NodeId) -> bool {
    state.node(node).is_some_and(|info| info.state == NodeState::Active)
}

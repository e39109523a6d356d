//! Balances the leaders over the nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::ids::{GroupId, NodeId};
use crate::state::{MetaState, NodeState};

/// The node of each group's leader.
pub type Leaders = BTreeMap<GroupId, NodeId>;

/// A group, its leader's node, and the target node.
pub type Transfer = (GroupId, NodeId, NodeId);

/// Whether a plan may place a group's leader on a node.
pub type IsAllowed<'a> = &'a dyn Fn(GroupId, NodeId) -> bool;

/// Leadership transfers, each with the group, its leader's node, and the target node. Afterwards, no leader is on a node
/// that is being emptied, and no transfer would spread the led slots more evenly. There is at most
/// one transfer per group.
///
/// `leaders` has the node of each group's leader, if it is known. A target must be allowed, and a member both before and
/// after the group's current move.
pub fn leader_balance(state: &MetaState, leaders: &Leaders, is_allowed: IsAllowed<'_>) -> Vec<Transfer> {
    let mut placed: BTreeMap<GroupId, NodeId> = leaders
        .iter()
        .filter(|(group, _)| state.group(**group).is_some())
        .map(|(group, node)| (*group, *node))
        .collect();
    let weights = state.weights();
    // Ends, as each round reduces the number of leaders on leaving nodes, or the sum of squares of the led slots per node.
    while let Some((group, to)) = best_transfer(state, &placed, &weights, is_allowed) {
        placed.insert(group, to);
    }
    placed
        .into_iter()
        .filter_map(|(group, to)| {
            let from = *leaders.get(&group)?;
            (from != to).then_some((group, from, to))
        })
        .collect()
}

fn best_transfer(
    state: &MetaState,
    placed: &BTreeMap<GroupId, NodeId>,
    weights: &BTreeMap<GroupId, usize>,
    is_allowed: IsAllowed<'_>,
) -> Option<(GroupId, NodeId)> {
    let weight = |group: &GroupId| weights.get(group).copied().unwrap_or(1);
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for (group, node) in placed {
        *counts.entry(*node).or_default() += weight(group);
    }
    let count = |node: NodeId| counts.get(&node).copied().unwrap_or_default();
    let options = placed.iter().flat_map(|(group, from)| {
        let must_move = !can_lead(state, *group, *from);
        state
            .group(*group)
            .into_iter()
            .flat_map(|info| info.replicas.iter().map(|replica| replica.node))
            .filter(move |to| to != from && can_lead(state, *group, *to) && is_allowed(*group, *to))
            .filter_map(move |to| {
                let gain = super::rebalance::load_gain(weight(group), count(*from), count(to));
                (must_move || gain > 0).then_some((must_move, gain, Reverse(count(to)), Reverse(*group), to))
            })
    });
    options.max().map(|(_, _, _, Reverse(group), to)| (group, to))
}

pub(super) fn can_lead(state: &MetaState, group: GroupId, node: NodeId) -> bool {
    let active = state.node(node).is_some_and(|info| info.state == NodeState::Active);
    active && stays(state, group, node)
}

/// Whether the node has a replica that is a member both now and after the current move.
fn stays(state: &MetaState, group: GroupId, node: NodeId) -> bool {
    state.group(group).is_some_and(|info| {
        let leaving = info.change.and_then(|change| change.from);
        info.replica_on(node).is_some_and(|replica| Some(replica.id) != leaving)
    })
}

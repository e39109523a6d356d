//! Spreads the leaders of unequal groups, where no single transfer helps.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::leaders::{IsAllowed, Leaders, Transfer, can_lead};
use super::splits::is_uneven;
use crate::ids::{GroupId, NodeId};
use crate::state::MetaState;

/// Transfers that together relieve a node that leads too much. All nodes that they touch end below its load, so exchanges cannot
/// go in a circle.
pub fn leader_exchange(state: &MetaState, leaders: &Leaders, is_allowed: IsAllowed<'_>) -> Vec<Transfer> {
    let planner = Planner::new(state, is_allowed);
    if !planner.is_uneven(leaders) {
        return Vec::new();
    }
    if let Some(chain) = planner.chain(leaders) {
        return chain;
    }
    let spread = planner.spread();
    let is_better = spread.len() == leaders.len() && planner.peak(&spread) < planner.peak(leaders);
    if !is_better {
        return Vec::new();
    }
    let transfers = leaders
        .iter()
        .filter_map(|(group, from)| Some((*group, *from, *spread.get(group)?)));
    transfers.filter(|(_, from, to)| from != to).collect()
}

/// Whether [`leader_exchange`] can make the leaders even, with the replicas where they are.
pub(super) fn can_spread(state: &MetaState) -> bool {
    let planner = Planner::new(state, &|_, _| true);
    !planner.is_uneven(&planner.spread())
}

struct Planner<'a> {
    state: &'a MetaState,
    weights: BTreeMap<GroupId, usize>,
    is_allowed: IsAllowed<'a>,
    /// The number of nodes that share the load.
    nodes: usize,
}

impl<'a> Planner<'a> {
    fn new(state: &'a MetaState, is_allowed: IsAllowed<'a>) -> Self {
        let weights = state.weights();
        let shares_load = |node: NodeId| weights.keys().any(|group| is_allowed(*group, node));
        let nodes = state.active_nodes().filter(|(node, _)| shares_load(*node)).count();
        Self {
            state,
            weights,
            is_allowed,
            nodes,
        }
    }

    fn weight(&self, group: GroupId) -> usize {
        self.weights.get(&group).copied().unwrap_or(1)
    }

    fn candidates(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        let replicas = self.state.group(group).into_iter().flat_map(|info| &info.replicas);
        replicas
            .map(|replica| replica.node)
            .filter(move |node| can_lead(self.state, group, *node) && (self.is_allowed)(group, *node))
    }

    fn loads(&self, leaders: &Leaders) -> BTreeMap<NodeId, usize> {
        let mut loads = BTreeMap::new();
        for (group, node) in leaders {
            *loads.entry(*node).or_default() += self.weight(*group);
        }
        loads
    }

    fn peak(&self, leaders: &Leaders) -> usize {
        self.loads(leaders).into_values().max().unwrap_or_default()
    }

    fn is_uneven(&self, leaders: &Leaders) -> bool {
        let loads = Vec::from_iter(self.loads(leaders).into_values());
        is_uneven(&loads, self.nodes)
    }

    /// Assigns leaders from scratch: the largest groups first, each to its least loaded node. Chains then even out the rest.
    fn spread(&self) -> Leaders {
        let mut leaders = Leaders::new();
        let mut loads = BTreeMap::new();
        let mut groups = Vec::from_iter(self.weights.keys().copied());
        groups.sort_by_key(|group| Reverse(self.weight(*group)));
        for group in groups {
            if let Some(node) = self.candidates(group).min_by_key(|node| loads.get(node).copied()) {
                *loads.entry(node).or_insert(0) += self.weight(group);
                leaders.insert(group, node);
            }
        }
        while self.is_uneven(&leaders)
            && let Some(chain) = self.chain(&leaders)
        {
            leaders.extend(chain.into_iter().map(|(group, _, to)| (group, to)));
        }
        leaders
    }

    /// A shortest chain in which a busiest node gives a group to one that passes on one of its own, and so on.
    fn chain(&self, leaders: &Leaders) -> Option<Vec<Transfer>> {
        let loads = self.loads(leaders);
        let most = self.peak(leaders);
        let load = |node: NodeId| loads.get(&node).copied().unwrap_or_default();
        let transfers_from = |from: NodeId| {
            let led = leaders.iter().filter(move |(_, node)| **node == from);
            let all = led.flat_map(move |(&group, _)| self.candidates(group).map(move |to| (group, from, to)));
            all.filter(|(_, from, to)| from != to)
        };
        for busiest in loads.keys().copied().filter(|node| load(*node) == most) {
            let mut chains = VecDeque::from_iter(transfers_from(busiest).map(|first| vec![first]));
            let mut seen = BTreeSet::new();
            while let Some(chain) = chains.pop_front() {
                let given = self.weight(chain[0].0);
                let (last, _, node) = chain[chain.len() - 1];
                let reached = load(node) + self.weight(last);
                // A chain that returns to the busiest node has also taken the first group off it.
                let limit = if node == busiest { most + given } else { most };
                if reached < limit {
                    return Some(chain);
                }
                let is_new = |to: NodeId| to == busiest || chain.iter().all(|(_, from, _)| *from != to);
                let onward = transfers_from(node).filter(|&(group, _, to)| {
                    let is_relieved = node != busiest && reached - self.weight(group) < most;
                    is_relieved && is_new(to) && seen.insert((given, group, to))
                });
                chains.extend(onward.map(|next| [&chain[..], &[next]].concat()));
            }
        }
        None
    }
}

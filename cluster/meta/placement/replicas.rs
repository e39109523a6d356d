//! Chooses nodes for a group's replicas, by zone, load and rendezvous hashing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::address::Zone;
use crate::hashing;
use crate::ids::{GroupId, NodeId};

/// A node that can get a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate<'a> {
    /// The node's id.
    pub node: NodeId,
    /// The node's zone.
    pub zone: &'a Zone,
    /// The replicas that it has or is about to get, each weighted by the size of its group.
    pub load: usize,
}

/// Chooses the nodes for a new group's replicas: `factor` nodes, or fewer if there are not enough. The best one comes
/// first.
///
/// Zones matter most: replicas are spread over them as evenly as possible. Then come load and the rendezvous score. The
/// order of `candidates` has no effect.
pub fn place(group: GroupId, candidates: &[Candidate<'_>], factor: usize) -> Vec<NodeId> {
    let mut free = candidates.to_vec();
    let mut zones: BTreeMap<&Zone, usize> = BTreeMap::new();
    let mut chosen = Vec::with_capacity(factor.min(free.len()));
    while chosen.len() < factor {
        let Some(next) = pick(group, &free, &zones) else { break };
        *zones.entry(next.zone).or_default() += 1;
        free.retain(|candidate| candidate.node != next.node);
        chosen.push(next.node);
    }
    chosen
}

/// The best candidate for one more replica of a group. `zones` has the number of its replicas in each zone.
pub(crate) fn pick<'a>(
    group: GroupId,
    candidates: &[Candidate<'a>],
    zones: &BTreeMap<&Zone, usize>,
) -> Option<Candidate<'a>> {
    candidates.iter().copied().min_by_key(|candidate| {
        (
            zones.get(candidate.zone).copied().unwrap_or_default(),
            candidate.load,
            Reverse(hashing::score(group, candidate.node)),
            candidate.node,
        )
    })
}

//! What the checks see of the cluster at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use weir_cluster::meta::{MetaState, NodeId};

use crate::network::{PEER_PORT, node_name};
use crate::node::Machine;

/// The nodes and their replicas.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sample {
    /// By node: why it is not ready. A node that is down is not.
    pub(crate) unready: BTreeMap<usize, Option<String>>,
    /// The open replicas, by their ids.
    pub(crate) replicas: BTreeMap<u64, OpenReplica>,
    /// The groups that have one.
    pub(crate) groups: BTreeMap<u64, Group>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenReplica {
    pub(crate) group: u64,
    pub(crate) applied: u64,
}

/// A group, according to its most advanced replica.
#[derive(Debug, Clone, Default)]
pub(crate) struct Group {
    pub(crate) applied: u64,
    /// There are two sets during a membership change.
    pub(crate) voters: Vec<BTreeSet<u64>>,
}

impl Sample {
    pub(crate) fn of(machines: &[Rc<Machine>]) -> Self {
        let mut sample = Self::default();
        for machine in machines {
            let Some(node) = machine.node.borrow().clone() else {
                sample.unready.insert(machine.number, Some("it is down".to_owned()));
                continue;
            };
            sample
                .unready
                .insert(machine.number, machine.why_not_ready.borrow().clone());
            let probe = node.probe();
            for view in probe.replicas() {
                let replica = OpenReplica {
                    group: view.group,
                    applied: view.applied.map_or(0, |id| id.index),
                };
                sample.replicas.insert(view.replica, replica);
                let group = sample.groups.entry(view.group).or_default();
                if replica.applied > group.applied {
                    group.applied = replica.applied;
                    group.voters = probe.voters(view.group);
                }
            }
        }
        sample
    }

    pub(crate) fn ready_nodes(&self) -> Vec<usize> {
        let ready = self.unready.iter().filter(|(_, reason)| reason.is_none());
        ready.map(|(node, _)| *node).collect()
    }

    pub(crate) fn are_all_ready(&self) -> bool {
        self.unready.values().all(Option::is_none)
    }

    /// Whether every voter has applied what its group had in an earlier sample.
    pub(crate) fn have_voters_reached(&self, earlier: &Self) -> bool {
        let mut voters = self.groups.values().flat_map(|group| &group.voters).flatten();
        voters.all(|voter| {
            self.replicas
                .get(voter)
                .is_some_and(|replica| earlier.is_reached_by(replica))
        })
    }

    /// Whether a replica has applied what its group has in this sample.
    pub(crate) fn is_reached_by(&self, replica: &OpenReplica) -> bool {
        let group = self.groups.get(&replica.group);
        group.is_none_or(|group| replica.applied >= group.applied)
    }
}

/// The latest state of the meta group on any running node.
pub(crate) fn latest_state(machines: &[Rc<Machine>]) -> Arc<MetaState> {
    let probes = machines.iter().filter_map(|machine| machine.looked_at());
    let states = probes.map(|(probe, _)| probe.meta_state());
    states.max_by_key(|state| state.version()).unwrap_or_default()
}

/// The id of the node on a machine. It changes when the machine loses its disk.
pub(crate) fn node_id(state: &MetaState, node: usize) -> Option<NodeId> {
    state.node_at(&format!("{}:{PEER_PORT}", node_name(node)).parse().ok()?)
}

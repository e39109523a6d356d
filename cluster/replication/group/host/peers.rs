//! Which of the nodes with the group's replicas work.

use std::sync::Arc;

use super::Host;
use super::replica::LocalReplica;

impl Host {
    /// Whether requests should not wait for a node: it is silent, or it has stalled and the group has a majority without it.
    /// Otherwise slow service is better than none.
    pub(crate) fn avoids(&self, node: u64) -> bool {
        let reachability = self.context.peers.reachability();
        if !self.is_stalled(node) {
            return node != self.context.node && reachability.is_silent(node);
        }
        let table = self.context.routing.now();
        let replicas = table.replicas(self.id);
        let working = replicas
            .iter()
            .filter(|(_, node)| !self.is_stalled(*node) && !reachability.is_silent(*node));
        working.count() * 2 > replicas.len() || reachability.is_silent(node)
    }

    fn is_stalled(&self, node: u64) -> bool {
        if node == self.context.node {
            self.context.health.is_stalled()
        } else {
            self.context.peers.reachability().is_stalled(node)
        }
    }

    /// Whether no replica can lead: the nodes of a majority have been silent for a while.
    pub(crate) fn lacks_majority(&self) -> bool {
        let table = self.context.routing.now();
        let nodes = || table.replicas(self.id).iter().map(|(_, node)| *node);
        let reachability = self.context.peers.reachability();
        if reachability.is_majority_gone(nodes()) {
            return true;
        }
        let is_confirmed_leader =
            |local: Arc<LocalReplica>| local.replica.observer.is_leader() && local.replica.observer.is_acknowledged();
        reachability.is_majority_silent(nodes()) && !self.local().is_some_and(is_confirmed_leader)
    }

    pub(crate) fn has_only_replica(&self) -> bool {
        self.serving().is_some() && self.other_replicas().is_empty()
    }

    /// The group's replicas on other nodes, as replica and node ids.
    pub(crate) fn other_replicas(&self) -> Vec<(u64, u64)> {
        let table = self.context.routing.now();
        let replicas = table.replicas(self.id).iter().copied();
        replicas.filter(|(_, node)| *node != self.context.node).collect()
    }
}

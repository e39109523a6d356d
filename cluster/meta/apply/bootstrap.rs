//! Bootstrapping a cluster.

use std::collections::{BTreeMap, BTreeSet};

use weir_protocol::Feature;

use crate::NEWEST_VERSION;
use crate::command::{Bootstrap, BootstrapRefusal, MetaError};
use crate::hashing::HASH_VERSION;
use crate::ids::{GroupId, NodeId};
use crate::limits::{MAX_NODES, MAX_REPLICATION_FACTOR};
use crate::placement::{Candidate, assign_slots, place};
use crate::plan::meta_voters;
use crate::state::{Cluster, GroupInfo, MetaState, Replica};

impl MetaState {
    pub(super) fn bootstrap(&mut self, bootstrap: Bootstrap) -> Result<(), MetaError> {
        if let Some(cluster) = &self.cluster {
            return if self.was_bootstrapped_by(cluster, &bootstrap) {
                Ok(())
            } else {
                Err(MetaError::AlreadyBootstrapped(cluster.id))
            };
        }
        check(&bootstrap).map_err(MetaError::Bootstrap)?;
        let slots = assign_slots(bootstrap.groups).ok_or(MetaError::Bootstrap(BootstrapRefusal::Groups))?;
        self.cluster = Some(Cluster {
            id: bootstrap.cluster,
            version: bootstrap.version,
            hash_version: HASH_VERSION,
            replication_factor: bootstrap.replication_factor,
            first_nodes: bootstrap.nodes.len() as u64,
            slots,
        });
        self.splits.is_automatic = bootstrap.is_automatic && self.has(Feature::Splits);
        for node in &bootstrap.nodes {
            self.new_node(node)?;
        }
        self.place_groups(bootstrap.groups, bootstrap.replication_factor as usize)?;
        self.meta_voters = meta_voters(self, &BTreeSet::new());
        Ok(())
    }

    fn place_groups(&mut self, groups: u64, factor: usize) -> Result<(), MetaError> {
        let mut loads: BTreeMap<NodeId, usize> = BTreeMap::new();
        for group in (1..=groups).map(GroupId) {
            let candidates: Vec<_> = self
                .active_nodes()
                .map(|(node, info)| Candidate {
                    node,
                    zone: &info.zone,
                    load: loads.get(&node).copied().unwrap_or_default(),
                })
                .collect();
            let mut replicas = Vec::with_capacity(factor);
            for node in place(group, &candidates, factor) {
                *loads.entry(node).or_default() += 1;
                let id = self.new_replica_id()?;
                replicas.push(Replica { id, node });
            }
            self.groups.insert(group, GroupInfo { replicas, change: None });
        }
        Ok(())
    }

    /// Whether this command bootstrapped the cluster. Addresses may have changed since.
    fn was_bootstrapped_by(&self, cluster: &Cluster, bootstrap: &Bootstrap) -> bool {
        let has_same_settings = cluster.id == bootstrap.cluster
            && cluster.replication_factor == bootstrap.replication_factor
            && self.first_groups() == bootstrap.groups;
        let has_same_nodes = cluster.first_nodes == bootstrap.nodes.len() as u64
            && bootstrap
                .members()
                .all(|(uuid, node, _)| self.node(node).is_some_and(|info| info.uuid == uuid));
        has_same_settings && has_same_nodes
    }
}

fn check(bootstrap: &Bootstrap) -> Result<(), BootstrapRefusal> {
    if !(1..=NEWEST_VERSION).contains(&bootstrap.version) {
        return Err(BootstrapRefusal::Version);
    }
    if bootstrap.cluster.0 == 0 {
        return Err(BootstrapRefusal::NilCluster);
    }
    if !(1..=MAX_REPLICATION_FACTOR).contains(&bootstrap.replication_factor) {
        return Err(BootstrapRefusal::ReplicationFactor);
    }
    if !(1..=MAX_NODES).contains(&bootstrap.nodes.len()) {
        return Err(BootstrapRefusal::Nodes);
    }
    let uuids: BTreeSet<_> = bootstrap.nodes.iter().map(|node| node.uuid).collect();
    let peers: BTreeSet<_> = bootstrap.nodes.iter().map(|node| &node.addresses.peer).collect();
    let distinct = uuids.len() == bootstrap.nodes.len() && peers.len() == bootstrap.nodes.len();
    if !distinct || uuids.iter().any(|uuid| uuid.0 == 0) {
        return Err(BootstrapRefusal::NotDistinct);
    }
    Ok(())
}

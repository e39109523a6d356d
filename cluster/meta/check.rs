//! The invariants of a state. Every decoded state is checked.

use std::collections::BTreeSet;

use thiserror::Error;
use weir_protocol::Feature;

use crate::NEWEST_VERSION;
use crate::hashing::HASH_VERSION;
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::limits::{MAX_GROUPS, MAX_REPLICATION_FACTOR};
use crate::split::{Split, SplitStage, Splits};
use crate::state::{Cluster, GroupInfo, MetaState, NodeState, Replica};
use crate::tokens::{self, TokenInfo};

/// The invariant that a state violates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum StateError {
    /// There is no cluster, but the state is not empty.
    #[error("it has content but no cluster")]
    NoCluster,
    /// The cluster has no id or no first nodes, or its replication factor is out of bounds.
    #[error("the cluster's own record is invalid")]
    Cluster,
    /// The state was written by a newer program.
    #[error(
        "a newer Weir wrote it: the cluster has version {0}, but this binary supports versions up to \
         {NEWEST_VERSION}. Start a newer binary"
    )]
    Newer(u32),
    /// The state was written with another hash function.
    #[error("it needs hash version {0}, but this binary supports {HASH_VERSION}")]
    Hash(u32),
    /// A slot belongs to a group that does not exist, the groups are not numbered from 1 on, or a split is invalid.
    #[error("its slot table and its groups do not match")]
    Slots,
    /// Two nodes have the same UUID or peer address, or a node has an id that was never assigned, or an invalid cordon.
    #[error("node {0} is invalid")]
    Node(NodeId),
    /// A group has no replicas, two on one node, more than the replication factor, or an invalid move or pin.
    #[error("group {0} is invalid")]
    Group(GroupId),
    /// A replica id is used twice, or was never assigned.
    #[error("replica id {0} is invalid")]
    Replica(ReplicaId),
    /// A token's name or one of its grants is invalid, or there are tokens before the cluster version that has them.
    #[error("a token is invalid")]
    Token,
    /// A recorded voter is not the meta replica of any node.
    #[error("meta voter {0} is on no node")]
    MetaVoter(ReplicaId),
}

impl MetaState {
    /// Checks all invariants.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> Result<(), StateError> {
        let Some(cluster) = &self.cluster else {
            return if *self == Self::default() {
                Ok(())
            } else {
                Err(StateError::NoCluster)
            };
        };
        self.check_cluster(cluster)?;
        let mut replicas = BTreeSet::new();
        self.check_nodes(&mut replicas)?;
        for (id, group) in &self.groups {
            self.check_group(cluster, group, &mut replicas)
                .map_err(|error| error.unwrap_or(StateError::Group(*id)))?;
        }
        self.check_splits(cluster, &mut replicas)?;
        self.check_leadership()?;
        let is_valid = |(name, token): (&String, &TokenInfo)| tokens::is_valid(name, token);
        let may_have_tokens = Feature::Tokens.is_in(cluster.version) || self.tokens.is_empty();
        if !may_have_tokens || !self.tokens.iter().all(is_valid) {
            return Err(StateError::Token);
        }
        for voter in &self.meta_voters {
            let is_hosted = self
                .nodes
                .values()
                .any(|node| node.meta_replica == *voter && node.state != NodeState::Removed);
            if !is_hosted {
                return Err(StateError::MetaVoter(*voter));
            }
        }
        Ok(())
    }

    fn check_cluster(&self, cluster: &Cluster) -> Result<(), StateError> {
        if cluster.version > NEWEST_VERSION {
            return Err(StateError::Newer(cluster.version));
        }
        if cluster.hash_version != HASH_VERSION {
            return Err(StateError::Hash(cluster.hash_version));
        }
        let is_initialized = cluster.id.0 != 0 && cluster.version != 0 && self.version != 0;
        let has_valid_factor = (1..=MAX_REPLICATION_FACTOR).contains(&cluster.replication_factor);
        let has_first_nodes = (1..=self.nodes.len() as u64).contains(&cluster.first_nodes)
            && (1..=cluster.first_nodes).all(|id| self.nodes.contains_key(&NodeId(id)));
        if !is_initialized || !has_valid_factor || !has_first_nodes {
            return Err(StateError::Cluster);
        }
        let groups = self.groups.len() as u64;
        let numbered = (1..=groups).all(|id| self.groups.contains_key(&GroupId(id)));
        if groups > MAX_GROUPS || !numbered || cluster.slots.groups().any(|group| group.0 > groups) {
            return Err(StateError::Slots);
        }
        Ok(())
    }

    fn check_splits(&self, cluster: &Cluster, replicas: &mut BTreeSet<ReplicaId>) -> Result<(), StateError> {
        let splits = &self.splits;
        let fits_version = Feature::Splits.is_in(cluster.version) || *splits == Splits::default();
        let parents_precede_children = splits
            .parents
            .iter()
            .all(|(child, parent)| (1..child.0).contains(&parent.0));
        let requested_exist = splits.requested.iter().all(|group| self.groups.contains_key(group));
        let is_current_valid = splits.current.as_ref().is_none_or(|split| self.is_valid_split(split));
        if !(fits_version && parents_precede_children && requested_exist && is_current_valid) {
            return Err(StateError::Slots);
        }
        for (_, replica) in self.reserved() {
            self.check_replica(replica.id, replicas)?;
        }
        Ok(())
    }

    fn check_leadership(&self) -> Result<(), StateError> {
        let is_present = |node: NodeId| self.node(node).is_some_and(|info| info.state != NodeState::Removed);
        for node in self.cordoned_nodes() {
            if !self.has(Feature::Cordons) || !is_present(*node) {
                return Err(StateError::Node(*node));
            }
        }
        for (group, pin) in &self.leadership.pins {
            let has_valid_target = is_present(pin.to) && !self.is_cordoned(pin.to);
            if !self.has(Feature::PinnedLeaders) || !self.groups.contains_key(group) || !has_valid_target {
                return Err(StateError::Group(*group));
            }
        }
        Ok(())
    }

    fn is_valid_split(&self, split: &Split) -> bool {
        let Some(parent) = self.group(split.parent) else {
            return false;
        };
        let is_next = split.child.0 == self.groups.len() as u64 + 1 && split.child.0 <= MAX_GROUPS;
        let node = |replica: &Replica| replica.node;
        match &split.stage {
            SplitStage::Planned(reserved) => {
                is_next && parent.change.is_none() && reserved.iter().map(node).eq(parent.replicas.iter().map(node))
            }
            SplitStage::Active(_) => self.splits.parents.get(&split.child) == Some(&split.parent),
            SplitStage::Aborted => is_next,
        }
    }

    fn check_nodes(&self, replicas: &mut BTreeSet<ReplicaId>) -> Result<(), StateError> {
        let mut uuids = BTreeSet::new();
        let mut peers = BTreeSet::new();
        for (id, node) in &self.nodes {
            let successor_known = node
                .replaced_by
                .is_none_or(|other| other != *id && self.nodes.contains_key(&other));
            let has_valid_ids = id.0 != 0 && id.0 <= self.last_node_id && node.uuid.0 != 0;
            let has_unique_uuid = uuids.insert(node.uuid);
            // Only a node in use holds its address.
            let has_unique_address = !node.state.in_use() || peers.insert(&node.addresses.peer);
            if !(has_valid_ids && successor_known && has_unique_uuid && has_unique_address) {
                return Err(StateError::Node(*id));
            }
            self.check_replica(node.meta_replica, replicas)?;
        }
        Ok(())
    }

    /// `Err(None)` means that the group itself is invalid.
    fn check_group(
        &self,
        cluster: &Cluster,
        group: &GroupInfo,
        replicas: &mut BTreeSet<ReplicaId>,
    ) -> Result<(), Option<StateError>> {
        let mut nodes = BTreeSet::new();
        for replica in group.replicas.iter().copied().chain(group.incoming()) {
            self.check_replica(replica.id, replicas).map_err(Some)?;
            let hosted = self
                .node(replica.node)
                .is_some_and(|node| node.state != NodeState::Removed);
            if !hosted || !nodes.insert(replica.node) {
                return Err(None);
            }
        }
        let is_move_valid = group.change.is_none_or(|change| {
            (change.from.is_some() || change.to.is_some())
                && change.from.is_none_or(|from| group.replica(from).is_some())
                && (1..=self.version).contains(&change.started_version)
        });
        let has_valid_size = (1..=cluster.replication_factor as usize).contains(&group.replicas.len())
            && (1..=cluster.replication_factor as usize).contains(&group.wanted().len());
        // The incoming replica has the highest id, so it comes last.
        let is_sorted = group.replicas.is_sorted() && group.wanted().is_sorted();
        if has_valid_size && is_move_valid && is_sorted {
            Ok(())
        } else {
            Err(None)
        }
    }

    fn check_replica(&self, id: ReplicaId, seen: &mut BTreeSet<ReplicaId>) -> Result<(), StateError> {
        if id.0 != 0 && id.0 <= self.last_replica_id && seen.insert(id) {
            Ok(())
        } else {
            Err(StateError::Replica(id))
        }
    }
}

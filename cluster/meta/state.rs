//! The state that the meta group replicates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use weir_proto::meta as pb;
use weir_protocol::Feature;

use crate::address::{Addresses, Zone};
use crate::ids::{ClusterId, GroupId, NodeId, NodeUuid, ReplicaId};
use crate::slots::{SlotTable, slot_of};
use crate::tokens::TokenInfo;

/// This bit is set in the epoch of a cluster that began with another one's streams, by a restore or as a copy.
pub const EPOCH_OF_COPY: u64 = 1 << 63;

/// The state of the meta group. Only commands change it, and a recovery replaces it. All replicas have the same state at the same log
/// position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetaState {
    pub(crate) version: u64,
    /// `None` until the cluster is bootstrapped, and set from then on, along with all fields below.
    pub(crate) cluster: Option<Cluster>,
    pub(crate) groups: BTreeMap<GroupId, GroupInfo>,
    pub(crate) nodes: BTreeMap<NodeId, NodeInfo>,
    pub(crate) meta_voters: BTreeSet<ReplicaId>,
    /// The last id assigned. 0 if there is none.
    pub(crate) last_node_id: u64,
    pub(crate) last_replica_id: u64,
    /// The tokens by name.
    pub(crate) tokens: BTreeMap<String, TokenInfo>,
    pub(crate) revoked_tokens: Vec<[u8; 32]>,
    pub(crate) epoch: u64,
    pub(crate) backed_up_at: u64,
    pub(crate) splits: crate::split::Splits,
    pub(crate) recovery: Option<pb::Recovery>,
    pub(crate) markers: pb::Markers,
    pub(crate) auth: pb::Auth,
    pub(crate) is_copy: bool,
    pub(crate) original: String,
    pub(crate) last_point: Option<pb::BackupPoint>,
    pub(crate) leadership: crate::leadership::Leadership,
}

/// Settings that are fixed when the cluster is bootstrapped, except for the cluster version and the slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Id of the cluster.
    pub id: ClusterId,
    /// The cluster version in force, up to [`crate::NEWEST_VERSION`].
    pub version: u32,
    /// Version of the hash function behind slots and placement ([`crate::HASH_VERSION`]).
    pub hash_version: u32,
    /// Intended number of replicas per group. Groups have fewer while there are not enough nodes.
    pub replication_factor: u32,
    /// Number of first nodes. Their node ids and meta replica ids are 1 to this number.
    pub first_nodes: u64,
    /// The group of each slot.
    pub slots: SlotTable,
}

/// A group of streams.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupInfo {
    /// The group's replicas, ordered by id. They are on distinct nodes. There is always at least one.
    pub replicas: Vec<Replica>,
    /// The move in progress.
    pub change: Option<Move>,
}

/// A replica of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// The replica's id in Raft.
    pub id: ReplicaId,
    /// The node that has it.
    pub node: NodeId,
}

/// A change of a group's replicas. Adds `to`, removes `from`, or both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The replica to remove. It stays a member of the group until the move is finished.
    pub from: Option<ReplicaId>,
    /// The replica to add. It becomes a member of the group when the move is finished.
    pub to: Option<Replica>,
    /// The state's version when the move began. Along with the group, it identifies the move.
    pub started_version: u64,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// Id of its disk.
    pub uuid: NodeUuid,
    /// The node's last known addresses. If the node is not in use, other nodes may have them now.
    pub addresses: Addresses,
    /// The node's zone.
    pub zone: Zone,
    /// Whether it is in use.
    pub state: NodeState,
    /// The node's replica of the meta group, a voter or a learner.
    pub meta_replica: ReplicaId,
    /// The node that should take over its replicas.
    pub replaced_by: Option<NodeId>,
}

/// The state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeState {
    /// The node serves requests, and may get new replicas.
    Active,
    /// The node serves requests, while its replicas are moved to other nodes.
    Draining,
    /// A node with another disk has registered at its address. Its replicas are moved to other nodes. It is back in use as
    /// soon as it registers again.
    Lost {
        /// Whether it was draining. If so, it will be again when it is back.
        draining: bool,
    },
    /// The node was removed from the cluster for good.
    Removed,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Lost { .. } => "lost",
            Self::Removed => "removed",
        })
    }
}

impl NodeState {
    /// Whether the node holds its address: it is active or draining.
    pub fn in_use(self) -> bool {
        matches!(self, Self::Active | Self::Draining)
    }
}

impl GroupInfo {
    /// The replica with this id.
    pub fn replica(&self, id: ReplicaId) -> Option<Replica> {
        self.replicas.iter().copied().find(|replica| replica.id == id)
    }

    /// The replica on this node.
    pub fn replica_on(&self, node: NodeId) -> Option<Replica> {
        self.replicas.iter().copied().find(|replica| replica.node == node)
    }

    /// Whether the node has a replica of the group, or is about to get one.
    pub fn touches(&self, node: NodeId) -> bool {
        self.replica_on(node).is_some() || self.incoming().is_some_and(|replica| replica.node == node)
    }

    /// The replica that the current move adds.
    pub fn incoming(&self) -> Option<Replica> {
        self.change.and_then(|change| change.to)
    }

    /// The group's replicas after the current move. The Raft group's voters should become the same.
    pub fn wanted(&self) -> Vec<Replica> {
        let leaving = self.change.and_then(|change| change.from);
        self.replicas
            .iter()
            .copied()
            .filter(|replica| Some(replica.id) != leaving)
            .chain(self.incoming())
            .collect()
    }
}

impl MetaState {
    /// The state before the cluster is bootstrapped.
    pub fn new() -> Self {
        Self::default()
    }

    /// Identifies the cluster's history. It is 0 until a restore or a recovery, which may lose acknowledged
    /// writes, replaces it with a random number.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// When the last backup was completed, in seconds since 1970; 0 if none was.
    #[must_use]
    pub fn backed_up_at(&self) -> u64 {
        self.backed_up_at
    }

    /// Number of changes so far.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The cluster. `None` until it is bootstrapped.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// The cluster version in force. 0 until the cluster is bootstrapped.
    pub fn cluster_version(&self) -> u32 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.version)
    }

    /// Whether the cluster version in force has a feature.
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.cluster_version())
    }

    /// All groups of streams.
    pub fn groups(&self) -> &BTreeMap<GroupId, GroupInfo> {
        &self.groups
    }

    /// One group of streams.
    pub fn group(&self, group: GroupId) -> Option<&GroupInfo> {
        self.groups.get(&group)
    }

    /// The group of a stream. `None` until the cluster is bootstrapped.
    pub fn group_of(&self, name: &str) -> Option<GroupId> {
        self.cluster.as_ref().map(|cluster| cluster.slots.group(slot_of(name)))
    }

    /// All nodes, including removed ones.
    pub fn nodes(&self) -> &BTreeMap<NodeId, NodeInfo> {
        &self.nodes
    }

    /// One node.
    pub fn node(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(&node)
    }

    /// The node with this disk.
    pub fn node_by_uuid(&self, uuid: NodeUuid) -> Option<(NodeId, &NodeInfo)> {
        self.nodes
            .iter()
            .find(|(_, info)| info.uuid == uuid)
            .map(|(node, info)| (*node, info))
    }

    /// The node in use with this peer address.
    pub fn node_at(&self, peer: &crate::Address) -> Option<NodeId> {
        self.nodes
            .iter()
            .find(|(_, info)| info.state.in_use() && info.addresses.peer == *peer)
            .map(|(node, _)| *node)
    }

    /// The nodes that may get new replicas.
    pub fn active_nodes(&self) -> impl Iterator<Item = (NodeId, &NodeInfo)> {
        self.nodes
            .iter()
            .filter(|(_, info)| info.state == NodeState::Active)
            .map(|(node, info)| (*node, info))
    }

    /// The meta group's voters, as last recorded. Raft's own membership is authoritative.
    pub fn meta_voters(&self) -> &BTreeSet<ReplicaId> {
        &self.meta_voters
    }

    /// Number of replicas on each node after all current moves.
    pub fn loads(&self) -> BTreeMap<NodeId, usize> {
        let mut loads = BTreeMap::new();
        for replica in self.groups.values().flat_map(GroupInfo::wanted) {
            *loads.entry(replica.node).or_default() += 1;
        }
        loads
    }

    /// Number of replicas that each group should have now: the replication factor, or the number of active nodes if that is
    /// lower. 0 until the cluster is bootstrapped.
    pub fn wanted_replicas(&self) -> usize {
        let factor = self
            .cluster
            .as_ref()
            .map_or(0, |cluster| cluster.replication_factor as usize);
        factor.min(self.active_nodes().count())
    }

    /// The last replica id assigned. A replica with a higher id is newer than this state.
    pub fn last_replica_id(&self) -> u64 {
        self.last_replica_id
    }

    /// The last replica id assigned at the bootstrap. Replicas up to it are first members of their groups.
    pub fn last_initial_replica(&self) -> Option<u64> {
        let cluster = self.cluster.as_ref()?;
        let factor = u64::from(cluster.replication_factor).min(cluster.first_nodes);
        let groups = weir_mutant::instead(weir_mutant::Mutant::FoundChild, self.first_groups(), || {
            self.groups.len() as u64
        });
        Some(cluster.first_nodes + groups * factor)
    }

    /// The tokens of clients and operators, by name.
    pub fn tokens(&self) -> &BTreeMap<String, TokenInfo> {
        &self.tokens
    }

    /// Number of moves in progress.
    pub fn moves(&self) -> usize {
        self.groups.values().filter(|group| group.change.is_some()).count()
    }
}

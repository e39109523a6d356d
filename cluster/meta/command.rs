//! Commands to the meta group, their outcomes and errors.

use std::collections::BTreeSet;

use thiserror::Error;

use crate::address::{Addresses, Zone};
use crate::ids::{ClusterId, GroupId, NodeId, NodeUuid, ReplicaId};
use crate::limits::{
    MAX_GROUPS, MAX_NODES, MAX_REPLICATION_FACTOR, MAX_TOKEN_GRANTS, MAX_TOKEN_NAME_BYTES, MAX_TOKENS,
};
use crate::state::{Move, NEWEST_VERSION, NodeState};
use crate::tokens::TokenInfo;

/// A change of the meta group's state. Repeating a successful command has no further effect. It succeeds again, unless its
/// documentation says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetaCommand {
    /// Bootstraps the cluster. The state must be empty.
    Bootstrap(Bootstrap),
    /// Registers a node at its start. If its UUID is known, updates its addresses and its zone; otherwise, adds a new node.
    /// Any other node that held its peer address is marked as lost.
    RegisterNode(NewNode),
    /// Corrects a node's addresses and zone.
    UpdateNode {
        /// A node in use.
        node: NodeId,
        /// The new addresses. No other node in use may have the peer address.
        addresses: Addresses,
        /// The new zone.
        zone: Zone,
    },
    /// Starts a move: adds a replica to a group, removes one, or replaces one.
    StartMove {
        /// A group without a move in progress.
        group: GroupId,
        /// The replica to remove.
        from: Option<ReplicaId>,
        /// An active node without a replica of the group.
        to: Option<NodeId>,
    },
    /// Records that the group's Raft membership has reached the goal of the move.
    FinishMove {
        /// The group. If it has no move in progress, its replicas must already be these.
        group: GroupId,
        /// All voters of the Raft group.
        replicas: BTreeSet<ReplicaId>,
    },
    /// Aborts a move. The group keeps its previous replicas. The id of the new replica is not reused.
    AbortMove {
        /// The group.
        group: GroupId,
        /// Identifies the move. Fails if another move is in progress, or none, which includes a repetition.
        started_version: u64,
    },
    /// Starts to move the node's replicas to other nodes.
    SetDraining(NodeId),
    /// Lets the node keep its replicas and get new ones. Moves in progress continue.
    SetActive(NodeId),
    /// Removes a node for good. It must be draining or lost, have no replicas, and have no vote in the meta group.
    RemoveNode(NodeId),
    /// Replaces a node by another one. Drains the old node, and starts all moves to the new one that are possible now.
    ReplaceNode {
        /// A node that is not removed.
        old: NodeId,
        /// An active node.
        new: NodeId,
    },
    /// Records the voters of the meta group. This happens before each change of its membership, with the old and the new
    /// voters, and again after it. So no node with a vote can be removed.
    RecordMetaVoters(BTreeSet<ReplicaId>),
    /// Raises the cluster version. All nodes in use must support it. A node that does not can neither apply this command
    /// nor talk to the others any more.
    Upgrade {
        /// The new version. If it is not newer than the one in force, nothing changes.
        to: u32,
    },
    /// Adds a token. Needs cluster version [`crate::TOKENS_VERSION`], as older programs cannot decode it.
    CreateToken {
        /// A new name.
        name: String,
        /// The token.
        token: TokenInfo,
    },
    /// Removes a token, if it exists. Needs cluster version [`crate::TOKENS_VERSION`].
    RevokeToken(String),
    /// Sets the [epoch](crate::MetaState::epoch). Needs cluster version [`crate::EPOCH_VERSION`].
    SetEpoch(u64),
    /// Sets [when the last backup was completed](crate::MetaState::backed_up_at). Needs cluster version
    /// [`crate::EPOCH_VERSION`].
    RecordBackup(u64),
}

/// Initial configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// A random id, not 0.
    pub cluster: ClusterId,
    /// First number of groups, from 1 to [`MAX_GROUPS`].
    pub groups: u64,
    /// Intended number of replicas per group, from 1 to [`MAX_REPLICATION_FACTOR`]. May exceed the number of nodes.
    pub replication_factor: u32,
    /// The first cluster version. All nodes must support it.
    pub version: u32,
    /// The nodes. The first has node id 1 and meta replica id 1, and so on.
    pub nodes: Vec<NewNode>,
}

/// The identity and addresses with which a node registers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewNode {
    /// Id of its disk, not 0.
    pub uuid: NodeUuid,
    /// The node's addresses.
    pub addresses: Addresses,
    /// The node's zone.
    pub zone: Zone,
}

impl Bootstrap {
    /// The ids that the first nodes will get. They are needed for the meta group's first membership, before this command
    /// is in its log.
    pub fn members(&self) -> impl Iterator<Item = (NodeUuid, NodeId, ReplicaId)> {
        (1..)
            .zip(&self.nodes)
            .map(|(id, node)| (node.uuid, NodeId(id), ReplicaId(id)))
    }
}

/// The outcome of a successful command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaOutcome {
    /// Version of the first state that includes the command's effect.
    pub version: u64,
    /// Details of the effect.
    pub detail: Detail,
}

/// Details of a command's effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail {
    /// No details.
    Done,
    /// The ids of the registered node.
    Registered {
        /// The node's id.
        node: NodeId,
        /// The node's replica of the meta group.
        meta_replica: ReplicaId,
        /// The node that was marked as lost, because it held this node's address.
        lost: Option<NodeId>,
    },
    /// The move in progress.
    MoveStarted {
        /// The group.
        group: GroupId,
        /// The move.
        change: Move,
    },
    /// The groups in which a move was started.
    Replacing(BTreeSet<GroupId>),
}

/// Why a command failed. It has not changed the state.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MetaError {
    /// The cluster is not bootstrapped yet.
    #[error("the cluster is not bootstrapped yet")]
    NotBootstrapped,
    /// The cluster exists already, with another id or configuration.
    #[error("cluster {0} is already bootstrapped")]
    AlreadyBootstrapped(ClusterId),
    /// The configuration of a new cluster is invalid.
    #[error("cannot bootstrap a cluster: {0}")]
    Bootstrap(BootstrapRefusal),
    /// The uuid is 0.
    #[error("a node needs a uuid other than 0")]
    NilUuid,
    /// There has never been such a node.
    #[error("there is no node {0}")]
    UnknownNode(NodeId),
    /// No such group.
    #[error("there is no group {0}")]
    UnknownGroup(GroupId),
    /// The group has no such replica.
    #[error("group {group} has no replica {replica}")]
    UnknownReplica {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
    },
    /// No node has this meta replica.
    #[error("no node has meta replica {0}")]
    UnknownMetaReplica(ReplicaId),
    /// The meta group needs at least one voter.
    #[error("the meta group needs a voter")]
    NoMetaVoter,
    /// The node was removed for good. It can only join again with an empty disk.
    #[error("node {0} was removed from the cluster: it can join again only with an empty data directory")]
    NodeRemoved(NodeId),
    /// The node is in the wrong state.
    #[error("node {node} is {state}")]
    NodeState {
        /// The node.
        node: NodeId,
        /// The node's state.
        state: NodeState,
    },
    /// Another node in use has the peer address.
    #[error("node {0} already has this peer address")]
    AddressTaken(NodeId),
    /// There are [`MAX_NODES`] nodes.
    #[error("the cluster already has {MAX_NODES} nodes")]
    TooManyNodes,
    /// The group already has a move in progress.
    #[error("a move of group {0} is in progress")]
    MoveUnderWay(GroupId),
    /// The group has no move to finish or abort.
    #[error("no move of group {0} is in progress")]
    NoMove(GroupId),
    /// The group's current move is another one, or has another goal.
    #[error("a different move of group {0} is in progress")]
    OtherMove(GroupId),
    /// The move neither removes nor adds a replica.
    #[error("a move needs a replica to remove, a node to add one on, or both")]
    EmptyMove,
    /// The group has a replica on this node, or is about to get one.
    #[error("group {group} already has a replica on node {node}")]
    AlreadyHosted {
        /// The group.
        group: GroupId,
        /// The node.
        node: NodeId,
    },
    /// The group has as many replicas as the replication factor allows.
    #[error("group {0} already has as many replicas as the replication factor allows")]
    Full(GroupId),
    /// The group would have no replica left on a node in use.
    #[error("group {0} would have no replica left on a node in use")]
    LastReplica(GroupId),
    /// A node cannot replace itself.
    #[error("a node cannot replace itself")]
    SameNode,
    /// The node cannot be removed yet.
    #[error("node {node} cannot be removed yet: {}", list(.reasons))]
    NotRemovable {
        /// The node.
        node: NodeId,
        /// Everything that prevents it.
        reasons: Vec<Reason>,
    },
    /// All 2^64 ids are used up.
    #[error("the cluster has run out of ids")]
    NoIdLeft,
    /// This program does not support the cluster version.
    #[error("cluster version {0} is not supported; the newest is {NEWEST_VERSION}")]
    UnknownVersion(u32),
    /// The cluster's version is too old for this command.
    #[error("this needs cluster version {0}: see `weir cluster upgrade`")]
    NeedsVersion(u32),
    /// The token's name is taken.
    #[error("a token with this name already exists: revoke it first")]
    TokenExists,
    /// There are [`MAX_TOKENS`] tokens.
    #[error("the cluster already has {MAX_TOKENS} tokens")]
    TooManyTokens,
    /// The token's name has other characters than letters, digits, `-` and `.`, or something is too long.
    #[error(
        "a token's name can have up to {MAX_TOKEN_NAME_BYTES} letters, digits, '-' and '.', and a token can have up \
         to {MAX_TOKEN_GRANTS} grants and limits"
    )]
    InvalidToken,
}

/// Why the configuration of a new cluster is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Error)]
pub enum BootstrapRefusal {
    /// The cluster id is 0.
    #[error("the cluster id must not be 0")]
    NilCluster,
    /// 0 or too many groups.
    #[error("the number of groups must be from 1 to {MAX_GROUPS}")]
    Groups,
    /// 0 or too large.
    #[error("the replication factor must be from 1 to {MAX_REPLICATION_FACTOR}")]
    ReplicationFactor,
    /// No nodes, or too many.
    #[error("the number of nodes must be from 1 to {MAX_NODES}")]
    Nodes,
    /// Two nodes have the same UUID or peer address, or a UUID is 0.
    #[error("every node needs its own uuid and peer address")]
    NotDistinct,
    /// The cluster version is 0, or newer than this program supports.
    #[error("the cluster version must be from 1 to {NEWEST_VERSION}")]
    Version,
}

/// Why a node cannot be removed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Error)]
pub enum Reason {
    /// The node is not draining.
    #[error("it is not draining")]
    Active,
    /// The node has a replica.
    #[error("it hosts replica {replica} of group {group}")]
    Hosts {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
    },
    /// The node has a replica that cannot be moved, as every active node already has one of the same group.
    #[error("it hosts replica {replica} of group {group}, which no other node can take")]
    Stuck {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
    },
    /// A move in progress adds a replica on the node.
    #[error("replica {replica} of group {group} is moving to it")]
    MoveTarget {
        /// The group.
        group: GroupId,
        /// The replica.
        replica: ReplicaId,
    },
    /// The node has a vote in the meta group, is about to get one, or is about to lose it.
    #[error("it votes in the meta group")]
    MetaVoter,
}

fn list(reasons: &[Reason]) -> String {
    /// Enough for an error message. `reasons` has them all.
    const SHOWN: usize = 3;
    let mut text = reasons
        .iter()
        .take(SHOWN)
        .map(Reason::to_string)
        .collect::<Vec<_>>()
        .join("; ");
    if reasons.len() > SHOWN {
        text.push_str(&format!("; and {} more reasons", reasons.len() - SHOWN));
    }
    text
}

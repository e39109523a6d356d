//! Why the meta group refuses a command.

use thiserror::Error;

use crate::NEWEST_VERSION;
use crate::ids::{ClusterId, GroupId, NodeId, ReplicaId};
use crate::limits::{
    MAX_GROUPS, MAX_NODES, MAX_REPLICATION_FACTOR, MAX_TOKEN_GRANTS, MAX_TOKEN_NAME_BYTES, MAX_TOKENS,
};
use crate::state::NodeState;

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
    /// The node is the last active one without a cordon.
    #[error("no active node would be left to lead")]
    NoNodeLeftToLead,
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

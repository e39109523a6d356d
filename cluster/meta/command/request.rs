//! Commands to the meta group.

use std::collections::BTreeSet;

use weir_proto::meta as pb;
use weir_protocol::{Feature, Timestamp};

use crate::address::{Addresses, Zone};
use crate::ids::{ClusterId, GroupId, NodeId, NodeUuid, ReplicaId};
use crate::slots::SlotTable;
use crate::tokens::TokenInfo;

/// A change of the meta group's state. Repeating a successful command has no further effect. It succeeds again, unless its
/// documentation says otherwise. A stale command about a split, a recovery or a marker succeeds too, and changes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each variant explains its fields")]
pub enum Command {
    /// Bootstraps the cluster. The state must be empty.
    Bootstrap(Bootstrap),
    /// Raises the cluster version, unless it is that new already. A node that does not support the version can neither apply this
    /// command nor talk to the others any more.
    Upgrade { to: u32 },

    /// Registers a node at its start. If its UUID is known, updates its addresses and its zone; otherwise, adds a new node.
    /// Any other node that held its peer address is marked as lost.
    RegisterNode(NewNode),
    /// Corrects the addresses and the zone of a node in use. No other node in use may have the peer address.
    UpdateNode {
        node: NodeId,
        addresses: Addresses,
        zone: Zone,
    },
    /// Starts to move the node's replicas to other nodes.
    SetDraining(NodeId),
    /// Lets the node keep its replicas and get new ones. Moves in progress continue.
    SetActive(NodeId),
    /// Removes a node for good. It must be draining or lost, have no replicas, and have no vote in the meta group.
    RemoveNode(NodeId),
    /// Drains the old node, and starts all moves to the new one that are possible now.
    ReplaceNode(ReplaceNode),
    /// Records the voters of the meta group. This happens before each change of its membership, with the old and the new
    /// voters, and again after it. So no node with a vote can be removed.
    RecordMetaVoters(BTreeSet<ReplicaId>),

    /// Starts a move: adds a replica to a group, removes one, or replaces one.
    StartMove(StartMove),
    /// Records that the group's voters have reached the goal of its move. Without a move, they must be its replicas already.
    FinishMove {
        group: GroupId,
        replicas: BTreeSet<ReplicaId>,
    },
    /// Aborts a move, so that the group keeps its replicas. Fails if another move is in progress, or none, as in a repetition.
    AbortMove { group: GroupId, started_version: u64 },

    /// Keeps leadership off a node, unless no other active node could lead.
    Cordon(NodeId),
    /// Ends a cordon.
    Uncordon(NodeId),
    /// Records a transfer of leadership at a time of day, unless its target is cordoned.
    PinLeader {
        group: GroupId,
        from: NodeId,
        to: NodeId,
        at: Timestamp,
    },

    /// Asks for a split of a group, unless it no longer has this many slots. So a repetition splits it only once.
    RequestSplit { group: GroupId, slots: u64 },
    /// Sets [`crate::Splits::goal`].
    SetSplitGoal(u64),
    /// Sets [`crate::Splits::setting`].
    ConfigureSplits(Option<bool>),
    /// Withdraws all requests and the goal, and aborts a split that is only planned.
    CancelSplits,
    /// Plans a split of a group, unless the state has changed since this version.
    StartSplit { group: GroupId, version: u64 },
    /// Adds the child of a split, and gives it its slots.
    ActivateSplit { id: u64 },
    /// Aborts a split, unless it is active.
    AbortSplit { id: u64, reason: String },
    /// Ends a split, once it is active or aborted and the parent has done its part.
    FinishSplit { id: u64 },
    /// Replaces the slot table of a restored cluster, before it serves clients.
    SetSlots(SlotTable),

    /// Adds a token with a new name.
    CreateToken { name: String, token: TokenInfo },
    /// Replaces the token of this name, if it has the same secret.
    UpdateToken { name: String, token: TokenInfo },
    /// Removes a token, if it exists.
    RevokeToken(String),
    /// Changes whether nodes need authentication, if the state still has `from`.
    SetAuth { from: pb::Auth, to: pb::Auth },

    /// Sets the [epoch](crate::MetaState::epoch).
    SetEpoch(u64),
    /// Marks the cluster as a [copy](crate::MetaState::is_copy) of the one with this id.
    MarkCopy(String),
    /// Lets a copy take its original's place.
    Promote,
    /// Sets [when the last backup was completed](crate::MetaState::backed_up_at).
    RecordBackup(u64),
    /// Sets the last backup point, and the time of the last backup.
    RecordPoint(pb::BackupPoint),
    /// Records that a group has taken a step of the recovery.
    FinishRecoveryStep(pb::FinishStep),

    /// Records a marker before it is written to the bucket, and the interval at which its node reads markers.
    ReserveMarker { marker: pb::Marker, interval_ms: u32 },
    /// Records that most nodes have read a marker, unless a later one is confirmed.
    ConfirmMarker(pb::Marker),
    /// Lets the next marker go to a bucket that does not have the last one.
    ClaimBucket(pb::Claim),
}

impl Command {
    /// What the cluster version must have before this is proposed: an older program could not decode it, and would stop.
    pub fn feature(&self) -> Option<Feature> {
        match self {
            Self::Bootstrap(_)
            | Self::Upgrade { .. }
            | Self::RegisterNode(_)
            | Self::UpdateNode { .. }
            | Self::SetDraining(_)
            | Self::SetActive(_)
            | Self::RemoveNode(_)
            | Self::ReplaceNode(_)
            | Self::RecordMetaVoters(_)
            | Self::StartMove(_)
            | Self::FinishMove { .. }
            | Self::AbortMove { .. } => None,
            Self::Cordon(_) | Self::Uncordon(_) => Some(Feature::Cordons),
            Self::PinLeader { .. } => Some(Feature::PinnedLeaders),
            Self::RequestSplit { .. }
            | Self::SetSplitGoal(_)
            | Self::ConfigureSplits(_)
            | Self::CancelSplits
            | Self::StartSplit { .. }
            | Self::ActivateSplit { .. }
            | Self::AbortSplit { .. }
            | Self::FinishSplit { .. }
            | Self::SetSlots(_) => Some(Feature::Splits),
            Self::CreateToken { .. } | Self::RevokeToken(_) => Some(Feature::Tokens),
            Self::UpdateToken { .. } => Some(Feature::TenantLimits),
            Self::SetAuth { .. } => Some(Feature::RequiredAuth),
            Self::SetEpoch(_) | Self::RecordBackup(_) => Some(Feature::Epochs),
            Self::MarkCopy(_) | Self::Promote => Some(Feature::Promotion),
            Self::RecordPoint(_) => Some(Feature::BackupPoints),
            Self::FinishRecoveryStep(_) => Some(Feature::Recovery),
            Self::ReserveMarker { .. } | Self::ConfirmMarker(_) | Self::ClaimBucket(_) => Some(Feature::BucketOwner),
        }
    }
}

/// See [`Command::StartMove`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartMove {
    /// A group without a move in progress.
    pub group: GroupId,
    /// The replica to remove.
    pub from: Option<ReplicaId>,
    /// An active node without a replica of the group.
    pub to: Option<NodeId>,
}

/// See [`Command::ReplaceNode`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplaceNode {
    /// A node that is not removed.
    pub old: NodeId,
    /// An active node.
    pub new: NodeId,
}

/// Initial configuration of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bootstrap {
    /// A random id, not 0.
    pub cluster: ClusterId,
    /// First number of groups, from 1 to [`crate::limits::MAX_GROUPS`].
    pub groups: u64,
    /// Intended number of replicas per group, from 1 to [`crate::limits::MAX_REPLICATION_FACTOR`].
    /// May exceed the number of nodes.
    pub replication_factor: u32,
    /// The first cluster version. All nodes must support it.
    pub version: u32,
    /// Sets [`crate::Splits::is_automatic`], if the version has splits.
    pub is_automatic: bool,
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

//! Encodes errors: a code, and the values that it concerns.

use weir_proto::meta as pb;

use super::{DecodeError, cluster_id, node_state, required, state_code, uuid_bytes};
use crate::command::{BootstrapRefusal, MetaError, Reason};
use crate::ids::{GroupId, NodeId, ReplicaId};

impl From<&MetaError> for pb::Error {
    fn from(error: &MetaError) -> Self {
        let code = |code| Self {
            code,
            ..Self::default()
        };
        let node_error = |code, node: NodeId| Self {
            code,
            node: Some(node.0),
            ..Self::default()
        };
        let group_error = |code, group: GroupId| Self {
            code,
            group: Some(group.0),
            ..Self::default()
        };
        match error {
            MetaError::NotBootstrapped => code(1),
            MetaError::AlreadyBootstrapped(cluster) => Self {
                cluster: Some(uuid_bytes(cluster.0)),
                ..code(2)
            },
            MetaError::Bootstrap(error) => Self {
                bootstrap: Some(bootstrap_code(*error)),
                ..code(3)
            },
            MetaError::NilUuid => code(4),
            MetaError::UnknownNode(node) => node_error(5, *node),
            MetaError::UnknownGroup(group) => group_error(6, *group),
            MetaError::UnknownReplica { group, replica } => Self {
                replica: Some(replica.0),
                ..group_error(7, *group)
            },
            MetaError::UnknownMetaReplica(replica) => Self {
                replica: Some(replica.0),
                ..code(8)
            },
            MetaError::NoMetaVoter => code(9),
            MetaError::NodeRemoved(node) => node_error(10, *node),
            MetaError::NodeState { node, state } => Self {
                state: Some(state_code(*state)),
                ..node_error(11, *node)
            },
            MetaError::AddressTaken(node) => node_error(12, *node),
            MetaError::TooManyNodes => code(13),
            MetaError::MoveUnderWay(group) => group_error(14, *group),
            MetaError::NoMove(group) => group_error(15, *group),
            MetaError::OtherMove(group) => group_error(16, *group),
            MetaError::EmptyMove => code(17),
            MetaError::AlreadyHosted { group, node } => Self {
                node: Some(node.0),
                ..group_error(18, *group)
            },
            MetaError::Full(group) => group_error(19, *group),
            MetaError::LastReplica(group) => group_error(20, *group),
            // It shares the code, as the meta group has no moves.
            MetaError::NoNodeLeftToLead => group_error(20, GroupId::META),
            MetaError::SameNode => code(21),
            MetaError::NotRemovable { node, reasons } => Self {
                reasons: reasons.iter().map(pb::Reason::from).collect(),
                ..node_error(22, *node)
            },
            MetaError::NoIdLeft => code(23),
            MetaError::UnknownVersion(version) => Self {
                version: Some(*version),
                ..code(24)
            },
            MetaError::NeedsVersion(version) => Self {
                version: Some(*version),
                ..code(25)
            },
            MetaError::TokenExists => code(26),
            MetaError::TooManyTokens => code(27),
            MetaError::InvalidToken => code(28),
        }
    }
}

impl TryFrom<pb::Error> for MetaError {
    type Error = DecodeError;

    fn try_from(message: pb::Error) -> Result<Self, DecodeError> {
        let node = || required(message.node, "an error's node").map(NodeId);
        let group = || required(message.group, "an error's group").map(GroupId);
        let replica = || required(message.replica, "an error's replica").map(ReplicaId);
        Ok(match message.code {
            1 => Self::NotBootstrapped,
            2 => Self::AlreadyBootstrapped(cluster_id(required(message.cluster.as_deref(), "an error's cluster")?)?),
            3 => Self::Bootstrap(bootstrap_error(required(
                message.bootstrap,
                "an error's bootstrap code",
            )?)?),
            4 => Self::NilUuid,
            5 => Self::UnknownNode(node()?),
            6 => Self::UnknownGroup(group()?),
            7 => Self::UnknownReplica {
                group: group()?,
                replica: replica()?,
            },
            8 => Self::UnknownMetaReplica(replica()?),
            9 => Self::NoMetaVoter,
            10 => Self::NodeRemoved(node()?),
            11 => Self::NodeState {
                node: node()?,
                state: node_state(required(message.state, "an error's node state")?)?,
            },
            12 => Self::AddressTaken(node()?),
            13 => Self::TooManyNodes,
            14 => Self::MoveUnderWay(group()?),
            15 => Self::NoMove(group()?),
            16 => Self::OtherMove(group()?),
            17 => Self::EmptyMove,
            18 => Self::AlreadyHosted {
                group: group()?,
                node: node()?,
            },
            19 => Self::Full(group()?),
            20 if group()? == GroupId::META => Self::NoNodeLeftToLead,
            20 => Self::LastReplica(group()?),
            21 => Self::SameNode,
            22 => Self::NotRemovable {
                node: node()?,
                reasons: message
                    .reasons
                    .into_iter()
                    .map(Reason::try_from)
                    .collect::<Result<_, _>>()?,
            },
            23 => Self::NoIdLeft,
            24 => Self::UnknownVersion(required(message.version, "an error's version")?),
            25 => Self::NeedsVersion(required(message.version, "an error's version")?),
            26 => Self::TokenExists,
            27 => Self::TooManyTokens,
            28 => Self::InvalidToken,
            _ => return Err(DecodeError::Impossible("error code")),
        })
    }
}

impl From<&Reason> for pb::Reason {
    fn from(reason: &Reason) -> Self {
        let (code, about) = match reason {
            Reason::Active => (1, None),
            Reason::MetaVoter => (2, None),
            Reason::Hosts { group, replica } => (3, Some((group, replica))),
            Reason::Stuck { group, replica } => (4, Some((group, replica))),
            Reason::MoveTarget { group, replica } => (5, Some((group, replica))),
        };
        Self {
            code,
            group: about.map(|(group, _)| group.0),
            replica: about.map(|(_, replica)| replica.0),
        }
    }
}

impl TryFrom<pb::Reason> for Reason {
    type Error = DecodeError;

    fn try_from(message: pb::Reason) -> Result<Self, DecodeError> {
        let group = || required(message.group, "a reason's group").map(GroupId);
        let replica = || required(message.replica, "a reason's replica").map(ReplicaId);
        Ok(match message.code {
            1 => Self::Active,
            2 => Self::MetaVoter,
            3 => Self::Hosts {
                group: group()?,
                replica: replica()?,
            },
            4 => Self::Stuck {
                group: group()?,
                replica: replica()?,
            },
            5 => Self::MoveTarget {
                group: group()?,
                replica: replica()?,
            },
            _ => return Err(DecodeError::Impossible("reason code")),
        })
    }
}

fn bootstrap_code(error: BootstrapRefusal) -> u32 {
    match error {
        BootstrapRefusal::NilCluster => 1,
        BootstrapRefusal::Groups => 2,
        BootstrapRefusal::ReplicationFactor => 3,
        BootstrapRefusal::Nodes => 4,
        BootstrapRefusal::NotDistinct => 5,
        BootstrapRefusal::Version => 6,
    }
}

fn bootstrap_error(code: u32) -> Result<BootstrapRefusal, DecodeError> {
    Ok(match code {
        1 => BootstrapRefusal::NilCluster,
        2 => BootstrapRefusal::Groups,
        3 => BootstrapRefusal::ReplicationFactor,
        4 => BootstrapRefusal::Nodes,
        5 => BootstrapRefusal::NotDistinct,
        6 => BootstrapRefusal::Version,
        _ => return Err(DecodeError::Impossible("bootstrap code")),
    })
}

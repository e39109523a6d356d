//! Encodes commands. Every command must survive decoding, because an undecodable log entry would stop every replica. So
//! decoding does not check ids; `apply` refuses unknown ones.

use weir_proto::meta::{self as pb, command::Kind};

use super::{
    DecodeError, addresses, addresses_and_zone, cluster_id, name_and_token, required, set, token_message, uuid_bytes,
};
use crate::command::{Bootstrap, MetaCommand, NewNode};
use crate::ids::{GroupId, NodeId, ReplicaId};

impl From<&MetaCommand> for pb::Command {
    fn from(command: &MetaCommand) -> Self {
        let kind = match command {
            MetaCommand::Bootstrap(bootstrap) => Kind::Bootstrap(pb::Bootstrap {
                cluster: uuid_bytes(bootstrap.cluster.0),
                groups: bootstrap.groups,
                replication_factor: bootstrap.replication_factor,
                nodes: bootstrap.nodes.iter().map(pb::NewNode::from).collect(),
                version: (bootstrap.version != 1).then_some(bootstrap.version),
                is_automatic: false,
            }),
            MetaCommand::RegisterNode(node) => Kind::RegisterNode(node.into()),
            MetaCommand::UpdateNode {
                node,
                addresses: new,
                zone,
            } => Kind::UpdateNode(pb::UpdateNode {
                node: node.0,
                addresses: Some(addresses(new, zone)),
            }),
            MetaCommand::StartMove { group, from, to } => Kind::StartMove(pb::StartMove {
                group: group.0,
                from: from.map(|id| id.0),
                to: to.map(|node| node.0),
            }),
            MetaCommand::FinishMove { group, replicas } => Kind::FinishMove(pb::FinishMove {
                group: group.0,
                replicas: replicas.iter().map(|id| id.0).collect(),
            }),
            MetaCommand::AbortMove { group, started_version } => Kind::AbortMove(pb::AbortMove {
                group: group.0,
                started_version: *started_version,
            }),
            MetaCommand::SetDraining(node) => Kind::SetDraining(node.0),
            MetaCommand::SetActive(node) => Kind::SetActive(node.0),
            MetaCommand::RemoveNode(node) => Kind::RemoveNode(node.0),
            MetaCommand::ReplaceNode { old, new } => Kind::ReplaceNode(pb::ReplaceNode { old: old.0, new: new.0 }),
            MetaCommand::RecordMetaVoters(voters) => Kind::RecordMetaVoters(pb::Voters {
                replicas: voters.iter().map(|id| id.0).collect(),
            }),
            MetaCommand::Upgrade { to } => Kind::Upgrade(*to),
            MetaCommand::CreateToken { name, token } => Kind::CreateToken(token_message(name, token)),
            MetaCommand::RevokeToken(name) => Kind::RevokeToken(name.clone()),
            MetaCommand::SetEpoch(epoch) => Kind::SetEpoch(*epoch),
            MetaCommand::RecordBackup(at) => Kind::RecordBackup(*at),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<pb::Command> for MetaCommand {
    type Error = DecodeError;

    fn try_from(message: pb::Command) -> Result<Self, DecodeError> {
        Ok(match required(message.kind, "command")? {
            Kind::Bootstrap(bootstrap) => Self::Bootstrap(Bootstrap {
                cluster: cluster_id(&bootstrap.cluster)?,
                groups: bootstrap.groups,
                replication_factor: bootstrap.replication_factor,
                version: bootstrap.version.unwrap_or(1),
                nodes: bootstrap
                    .nodes
                    .into_iter()
                    .map(NewNode::try_from)
                    .collect::<Result<_, _>>()?,
            }),
            Kind::RegisterNode(node) => Self::RegisterNode(node.try_into()?),
            Kind::UpdateNode(update) => {
                let (addresses, zone) = addresses_and_zone(update.addresses)?;
                Self::UpdateNode {
                    node: NodeId(update.node),
                    addresses,
                    zone,
                }
            }
            Kind::StartMove(start) => Self::StartMove {
                group: GroupId(start.group),
                from: start.from.map(ReplicaId),
                to: start.to.map(NodeId),
            },
            Kind::FinishMove(finish) => Self::FinishMove {
                group: GroupId(finish.group),
                replicas: set(finish.replicas, |id| Ok(ReplicaId(id)))?,
            },
            Kind::AbortMove(abort) => Self::AbortMove {
                group: GroupId(abort.group),
                started_version: abort.started_version,
            },
            Kind::SetDraining(node) => Self::SetDraining(NodeId(node)),
            Kind::SetActive(node) => Self::SetActive(NodeId(node)),
            Kind::RemoveNode(node) => Self::RemoveNode(NodeId(node)),
            Kind::ReplaceNode(replace) => Self::ReplaceNode {
                old: NodeId(replace.old),
                new: NodeId(replace.new),
            },
            Kind::RecordMetaVoters(voters) => Self::RecordMetaVoters(set(voters.replicas, |id| Ok(ReplicaId(id)))?),
            Kind::Upgrade(to) => Self::Upgrade { to },
            Kind::CreateToken(token) => {
                let (name, token) = name_and_token(token)?;
                Self::CreateToken { name, token }
            }
            Kind::RevokeToken(name) => Self::RevokeToken(name),
            Kind::SetEpoch(epoch) => Self::SetEpoch(epoch),
            Kind::RecordBackup(at) => Self::RecordBackup(at),
            Kind::Split(_)
            | Kind::UpdateToken(_)
            | Kind::FinishStep(_)
            | Kind::ReserveMarker(_)
            | Kind::ConfirmMarker(_)
            | Kind::Claim(_)
            | Kind::RecordPoint(_)
            | Kind::Cordon(_)
            | Kind::Uncordon(_)
            | Kind::PinLeader(_)
            | Kind::SetAuth(_) => return Err(DecodeError::Impossible("command")),
        })
    }
}

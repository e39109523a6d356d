//! Encodes commands. Every command must survive decoding, because an undecodable log entry would stop every replica. So
//! decoding does not check ids; the rules refuse unknown ones.

use weir_proto::meta::{self as pb, command::Kind, split_command::Kind as SplitKind};
use weir_protocol::Timestamp;

use super::{
    DecodeError, addresses, addresses_and_zone, cluster_id, name_and_token, required, set, token_message, uuid_bytes,
};
use crate::command::{Bootstrap, Command, NewNode, ReplaceNode, StartMove};
use crate::ids::{GroupId, NodeId, ReplicaId};
use crate::slots::SlotTable;

impl From<&Command> for pb::Command {
    fn from(command: &Command) -> Self {
        let kind = match command {
            Command::Bootstrap(bootstrap) => Kind::Bootstrap(pb::Bootstrap {
                cluster: uuid_bytes(bootstrap.cluster.0),
                groups: bootstrap.groups,
                replication_factor: bootstrap.replication_factor,
                nodes: bootstrap.nodes.iter().map(pb::NewNode::from).collect(),
                version: (bootstrap.version != 1).then_some(bootstrap.version),
                is_automatic: bootstrap.is_automatic,
            }),
            Command::RegisterNode(node) => Kind::RegisterNode(node.into()),
            Command::UpdateNode {
                node,
                addresses: new,
                zone,
            } => Kind::UpdateNode(pb::UpdateNode {
                node: node.0,
                addresses: Some(addresses(new, zone)),
            }),
            Command::StartMove(StartMove { group, from, to }) => Kind::StartMove(pb::StartMove {
                group: group.0,
                from: from.map(|id| id.0),
                to: to.map(|node| node.0),
            }),
            Command::FinishMove { group, replicas } => Kind::FinishMove(pb::FinishMove {
                group: group.0,
                replicas: replicas.iter().map(|id| id.0).collect(),
            }),
            Command::AbortMove { group, started_version } => Kind::AbortMove(pb::AbortMove {
                group: group.0,
                started_version: *started_version,
            }),
            Command::SetDraining(node) => Kind::SetDraining(node.0),
            Command::SetActive(node) => Kind::SetActive(node.0),
            Command::RemoveNode(node) => Kind::RemoveNode(node.0),
            Command::ReplaceNode(ReplaceNode { old, new }) => {
                Kind::ReplaceNode(pb::ReplaceNode { old: old.0, new: new.0 })
            }
            Command::RecordMetaVoters(voters) => Kind::RecordMetaVoters(pb::Voters {
                replicas: voters.iter().map(|id| id.0).collect(),
            }),
            Command::Upgrade { to } => Kind::Upgrade(*to),
            Command::CreateToken { name, token } => Kind::CreateToken(token_message(name, token)),
            Command::UpdateToken { name, token } => Kind::UpdateToken(token_message(name, token)),
            Command::RevokeToken(name) => Kind::RevokeToken(name.clone()),
            Command::MarkCopy(original) => Kind::MarkCopy(original.clone()),
            Command::Promote => Kind::Promote(pb::Done {}),
            Command::SetEpoch(epoch) => Kind::SetEpoch(*epoch),
            Command::RecordBackup(at) => Kind::RecordBackup(*at),
            Command::RecordPoint(point) => Kind::RecordPoint(*point),
            Command::FinishRecoveryStep(step) => Kind::FinishStep(*step),
            Command::ReserveMarker { marker, interval_ms } => Kind::ReserveMarker(pb::MarkerReservation {
                marker: Some(*marker),
                interval_ms: *interval_ms,
            }),
            Command::ConfirmMarker(marker) => Kind::ConfirmMarker(*marker),
            Command::ClaimBucket(claim) => Kind::Claim((*claim).into()),
            Command::SetAuth { from, to } => Kind::SetAuth(pb::SetAuth {
                from: (*from).into(),
                to: (*to).into(),
            }),
            Command::Cordon(node) => Kind::Cordon(node.0),
            Command::Uncordon(node) => Kind::Uncordon(node.0),
            Command::PinLeader { group, from, to, at } => Kind::PinLeader(pb::PinLeader {
                group: group.0,
                from: from.0,
                to: to.0,
                at: at.as_millis(),
            }),
            Command::RequestSplit { group, slots } => split(SplitKind::Request(split_group(*group, *slots))),
            Command::SetSplitGoal(goal) => split(SplitKind::SetGoal(*goal)),
            Command::ConfigureSplits(Some(setting)) => split(SplitKind::SetSetting(*setting)),
            Command::ConfigureSplits(None) => split(SplitKind::ClearSetting(pb::Done {})),
            Command::CancelSplits => split(SplitKind::Cancel(pb::Done {})),
            Command::StartSplit { group, version } => split(SplitKind::Start(split_group(*group, *version))),
            Command::ActivateSplit { id } => split(SplitKind::Activate(*id)),
            Command::AbortSplit { id, reason } => split(SplitKind::Abort(pb::AbortSplit {
                id: *id,
                reason: reason.clone(),
            })),
            Command::FinishSplit { id } => split(SplitKind::Finish(*id)),
            Command::SetSlots(slots) => split(SplitKind::SetSlots(pb::Slots {
                groups: slots.groups().map(|group| group.0).collect(),
            })),
        };
        Self { kind: Some(kind) }
    }
}

fn split(kind: SplitKind) -> Kind {
    Kind::Split(pb::SplitCommand { kind: Some(kind) })
}

fn split_group(GroupId(group): GroupId, expected: u64) -> pb::SplitGroup {
    pb::SplitGroup { group, expected }
}

impl TryFrom<pb::Command> for Command {
    type Error = DecodeError;

    fn try_from(message: pb::Command) -> Result<Self, DecodeError> {
        Ok(match required(message.kind, "command")? {
            Kind::Bootstrap(message) => Self::Bootstrap(bootstrap(message)?),
            Kind::RegisterNode(node) => Self::RegisterNode(node.try_into()?),
            Kind::UpdateNode(update) => {
                let (addresses, zone) = addresses_and_zone(update.addresses)?;
                Self::UpdateNode {
                    node: NodeId(update.node),
                    addresses,
                    zone,
                }
            }
            Kind::StartMove(start) => Self::StartMove(StartMove {
                group: GroupId(start.group),
                from: start.from.map(ReplicaId),
                to: start.to.map(NodeId),
            }),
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
            Kind::ReplaceNode(replace) => Self::ReplaceNode(ReplaceNode {
                old: NodeId(replace.old),
                new: NodeId(replace.new),
            }),
            Kind::RecordMetaVoters(voters) => Self::RecordMetaVoters(set(voters.replicas, |id| Ok(ReplicaId(id)))?),
            Kind::Upgrade(to) => Self::Upgrade { to },
            Kind::CreateToken(token) => {
                let (name, token) = name_and_token(token)?;
                Self::CreateToken { name, token }
            }
            Kind::UpdateToken(token) => {
                let (name, token) = name_and_token(token)?;
                Self::UpdateToken { name, token }
            }
            Kind::RevokeToken(name) => Self::RevokeToken(name),
            Kind::MarkCopy(original) => Self::MarkCopy(original),
            Kind::Promote(_) => Self::Promote,
            Kind::SetEpoch(epoch) => Self::SetEpoch(epoch),
            Kind::RecordBackup(at) => Self::RecordBackup(at),
            Kind::RecordPoint(point) => Self::RecordPoint(point),
            Kind::FinishStep(step) => Self::FinishRecoveryStep(step),
            Kind::ReserveMarker(reservation) => Self::ReserveMarker {
                marker: required(reservation.marker, "marker")?,
                interval_ms: reservation.interval_ms,
            },
            Kind::ConfirmMarker(marker) => Self::ConfirmMarker(marker),
            Kind::Claim(claim) => Self::ClaimBucket(claim.try_into().unwrap_or_default()),
            Kind::SetAuth(auth) => Self::SetAuth {
                from: auth.from(),
                to: auth.to(),
            },
            Kind::Cordon(node) => Self::Cordon(NodeId(node)),
            Kind::Uncordon(node) => Self::Uncordon(NodeId(node)),
            Kind::PinLeader(pin) => Self::PinLeader {
                group: GroupId(pin.group),
                from: NodeId(pin.from),
                to: NodeId(pin.to),
                at: Timestamp::from_millis(pin.at),
            },
            Kind::Split(message) => split_command(required(message.kind, "command")?)?,
        })
    }
}

fn bootstrap(message: pb::Bootstrap) -> Result<Bootstrap, DecodeError> {
    let nodes = message.nodes.into_iter().map(NewNode::try_from);
    Ok(Bootstrap {
        cluster: cluster_id(&message.cluster)?,
        groups: message.groups,
        replication_factor: message.replication_factor,
        version: message.version.unwrap_or(1),
        is_automatic: message.is_automatic,
        nodes: nodes.collect::<Result<_, _>>()?,
    })
}

fn split_command(kind: SplitKind) -> Result<Command, DecodeError> {
    Ok(match kind {
        SplitKind::Request(request) => Command::RequestSplit {
            group: GroupId(request.group),
            slots: request.expected,
        },
        SplitKind::SetGoal(goal) => Command::SetSplitGoal(goal),
        SplitKind::SetSetting(setting) => Command::ConfigureSplits(Some(setting)),
        SplitKind::ClearSetting(_) => Command::ConfigureSplits(None),
        SplitKind::Cancel(_) => Command::CancelSplits,
        SplitKind::Start(start) => Command::StartSplit {
            group: GroupId(start.group),
            version: start.expected,
        },
        SplitKind::Activate(id) => Command::ActivateSplit { id },
        SplitKind::Abort(pb::AbortSplit { id, reason }) => Command::AbortSplit { id, reason },
        SplitKind::Finish(id) => Command::FinishSplit { id },
        SplitKind::SetSlots(slots) => {
            let table = SlotTable::new(slots.groups.into_iter().map(GroupId).collect());
            Command::SetSlots(required(table, "slot table")?)
        }
    })
}

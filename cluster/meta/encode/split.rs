//! Encodes splits and their commands.

use weir_proto::meta as pb;
use weir_proto::meta::command::Kind;
use weir_proto::meta::split_command::Kind as SplitKind;

use super::leadership::{leadership_kind, pin_leader};
use super::{DecodeError, group_id, required, set};
use crate::history::HistoryCommand;
use crate::ids::{GroupId, NodeId};
use crate::leadership::LeadershipCommand;
use crate::slots::SlotTable;
use crate::split::{ExtendedCommand, Split, SplitCommand, SplitStage, Splits};
use crate::state::Replica;

impl From<&ExtendedCommand> for pb::Command {
    fn from(command: &ExtendedCommand) -> Self {
        match command {
            ExtendedCommand::Basic(command) => command.into(),
            ExtendedCommand::BootstrapAutomatic(bootstrap) => {
                let mut message = Self::from(&crate::MetaCommand::Bootstrap(bootstrap.clone()));
                if let Some(Kind::Bootstrap(bootstrap)) = &mut message.kind {
                    bootstrap.is_automatic = true;
                }
                message
            }
            ExtendedCommand::Split(command) => Self {
                kind: Some(Kind::Split(pb::SplitCommand {
                    kind: Some(command.into()),
                })),
            },
            ExtendedCommand::History(command) => Self {
                kind: Some(history_kind(*command)),
            },
            ExtendedCommand::Leadership(command) => Self {
                kind: Some(leadership_kind(*command)),
            },
            ExtendedCommand::UpdateToken(name, token) => Self {
                kind: Some(Kind::UpdateToken(super::token_message(name, token))),
            },
        }
    }
}

impl TryFrom<pb::Command> for ExtendedCommand {
    type Error = DecodeError;

    fn try_from(message: pb::Command) -> Result<Self, DecodeError> {
        match message.kind {
            Some(Kind::Split(command)) => required(command.kind, "command")?.try_into().map(Self::Split),
            Some(Kind::FinishStep(step)) => Ok(HistoryCommand::FinishStep(step).into()),
            Some(Kind::ReserveMarker(reservation)) => {
                let marker = required(reservation.marker, "marker")?;
                Ok(HistoryCommand::ReserveMarker(marker, reservation.interval_ms).into())
            }
            Some(Kind::ConfirmMarker(marker)) => Ok(HistoryCommand::ConfirmMarker(marker).into()),
            Some(Kind::Claim(claim)) => Ok(HistoryCommand::Claim(claim.try_into().unwrap_or_default()).into()),
            Some(Kind::SetAuth(auth)) => Ok(HistoryCommand::SetAuth(auth.from(), auth.to()).into()),
            Some(Kind::RecordPoint(point)) => Ok(HistoryCommand::RecordPoint(point).into()),
            Some(Kind::Cordon(node)) => Ok(LeadershipCommand::Cordon(NodeId(node)).into()),
            Some(Kind::Uncordon(node)) => Ok(LeadershipCommand::Uncordon(NodeId(node)).into()),
            Some(Kind::PinLeader(pin)) => Ok(pin_leader(pin).into()),
            Some(Kind::UpdateToken(token)) => {
                let (name, token) = super::name_and_token(token)?;
                Ok(Self::UpdateToken(name, token))
            }
            kind => {
                let is_automatic = matches!(&kind, Some(Kind::Bootstrap(bootstrap)) if bootstrap.is_automatic);
                Ok(match (pb::Command { kind }).try_into()? {
                    crate::MetaCommand::Bootstrap(bootstrap) if is_automatic => Self::BootstrapAutomatic(bootstrap),
                    command => Self::Basic(command),
                })
            }
        }
    }
}

fn history_kind(command: HistoryCommand) -> Kind {
    match command {
        HistoryCommand::FinishStep(step) => Kind::FinishStep(step),
        HistoryCommand::ReserveMarker(marker, interval_ms) => Kind::ReserveMarker(pb::MarkerReservation {
            marker: Some(marker),
            interval_ms,
        }),
        HistoryCommand::ConfirmMarker(marker) => Kind::ConfirmMarker(marker),
        HistoryCommand::RecordPoint(point) => Kind::RecordPoint(point),
        HistoryCommand::Claim(claim) => Kind::Claim(claim.into()),
        HistoryCommand::SetAuth(from, to) => Kind::SetAuth(pb::SetAuth {
            from: from.into(),
            to: to.into(),
        }),
    }
}

impl From<&SplitCommand> for SplitKind {
    fn from(command: &SplitCommand) -> Self {
        let group_message = |group: &GroupId, expected: &u64| pb::SplitGroup {
            group: group.0,
            expected: *expected,
        };
        match command {
            SplitCommand::Request(group, slots) => Self::Request(group_message(group, slots)),
            SplitCommand::SetGoal(goal) => Self::SetGoal(*goal),
            SplitCommand::Cancel => Self::Cancel(pb::Done {}),
            SplitCommand::Start(group, version) => Self::Start(group_message(group, version)),
            SplitCommand::Activate(id) => Self::Activate(*id),
            SplitCommand::Abort(id, reason) => Self::Abort(pb::AbortSplit {
                id: *id,
                reason: reason.clone(),
            }),
            SplitCommand::Finish(id) => Self::Finish(*id),
            SplitCommand::Configure(setting) => match setting {
                Some(setting) => Self::SetSetting(*setting),
                None => Self::ClearSetting(pb::Done {}),
            },
            SplitCommand::SetSlots(slots) => Self::SetSlots(pb::Slots {
                groups: slots.groups().map(|group| group.0).collect(),
            }),
        }
    }
}

impl TryFrom<SplitKind> for SplitCommand {
    type Error = DecodeError;

    fn try_from(kind: SplitKind) -> Result<Self, DecodeError> {
        Ok(match kind {
            SplitKind::Request(request) => Self::Request(GroupId(request.group), request.expected),
            SplitKind::SetGoal(goal) => Self::SetGoal(goal),
            SplitKind::Cancel(_) => Self::Cancel,
            SplitKind::Start(start) => Self::Start(GroupId(start.group), start.expected),
            SplitKind::Activate(id) => Self::Activate(id),
            SplitKind::Abort(abort) => Self::Abort(abort.id, abort.reason),
            SplitKind::Finish(id) => Self::Finish(id),
            SplitKind::SetSetting(setting) => Self::Configure(Some(setting)),
            SplitKind::ClearSetting(_) => Self::Configure(None),
            SplitKind::SetSlots(slots) => {
                let table = SlotTable::new(slots.groups.into_iter().map(GroupId).collect());
                Self::SetSlots(required(table, "slot table")?)
            }
        })
    }
}

/// A cluster without splits has the bytes of earlier versions.
pub(super) fn splits_message(splits: &Splits) -> Option<pb::Splits> {
    (*splits != Splits::default()).then(|| pb::Splits {
        parents: splits.parents.values().map(|parent| parent.0).collect(),
        current: splits.current.as_ref().map(split_message),
        requested: splits.requested.iter().map(|group| group.0).collect(),
        goal: splits.goal,
        is_automatic: splits.is_automatic,
        setting: splits.setting,
        failure: splits.failure.clone(),
        aborted_child: splits.aborted_child,
    })
}

fn split_message(split: &Split) -> pb::Split {
    let (replicas, active_since) = match &split.stage {
        SplitStage::Planned(replicas) => (replicas.iter().map(pb::Replica::from).collect(), 0),
        SplitStage::Active(version) => (Vec::new(), *version),
        SplitStage::Aborted => (Vec::new(), 0),
    };
    pb::Split {
        id: split.id,
        parent: split.parent.0,
        child: split.child.0,
        replicas,
        active_since,
    }
}

/// The children are the last of the `groups`.
pub(super) fn splits(message: pb::Splits, groups: usize) -> Result<Splits, DecodeError> {
    let first_groups = required(groups.checked_sub(message.parents.len()), "parents")? as u64;
    let children = (first_groups + 1..).map(GroupId);
    Ok(Splits {
        parents: children.zip(message.parents.into_iter().map(GroupId)).collect(),
        current: message.current.map(split).transpose()?,
        requested: set(message.requested, group_id)?,
        goal: message.goal,
        is_automatic: message.is_automatic,
        setting: message.setting,
        failure: message.failure,
        aborted_child: message.aborted_child,
    })
}

fn split(message: pb::Split) -> Result<Split, DecodeError> {
    let replicas: Vec<Replica> = message
        .replicas
        .into_iter()
        .map(Replica::try_from)
        .collect::<Result<_, _>>()?;
    let stage = match message.active_since {
        0 if replicas.is_empty() => SplitStage::Aborted,
        0 => SplitStage::Planned(replicas),
        version => SplitStage::Active(version),
    };
    Ok(Split {
        id: message.id,
        parent: group_id(message.parent)?,
        child: group_id(message.child)?,
        stage,
    })
}

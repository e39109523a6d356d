//! Encodes the results of commands.

use weir_proto::meta::{self as pb, outcome::Kind};

use super::{DecodeError, group_id, node_id, replica_id, required, set};
use crate::command::{Outcome, Registered, Reply};

impl From<&Outcome> for pb::Outcome {
    fn from(outcome: &Outcome) -> Self {
        let kind = match &outcome.reply {
            Reply::Done => Kind::Done(pb::Done {}),
            Reply::Registered(registered) => Kind::Registered(pb::Registered {
                node: registered.node.0,
                meta_replica: registered.meta_replica.0,
                lost: registered.lost.map(|node| node.0),
            }),
            Reply::MoveStarted(group, change) => Kind::MoveStarted(pb::MoveStarted {
                group: group.0,
                change: Some(change.into()),
            }),
            Reply::Replacing(groups) => Kind::Replacing(pb::Replacing {
                groups: groups.iter().map(|group| group.0).collect(),
            }),
        };
        Self {
            version: outcome.version,
            kind: Some(kind),
        }
    }
}

impl TryFrom<pb::Outcome> for Outcome {
    type Error = DecodeError;

    fn try_from(message: pb::Outcome) -> Result<Self, DecodeError> {
        let reply = match required(message.kind, "answer")? {
            Kind::Done(pb::Done {}) => Reply::Done,
            Kind::Registered(registered) => Reply::Registered(Registered {
                node: node_id(registered.node)?,
                meta_replica: replica_id(registered.meta_replica)?,
                lost: registered.lost.map(node_id).transpose()?,
            }),
            Kind::MoveStarted(started) => {
                Reply::MoveStarted(group_id(started.group)?, required(started.change, "move")?.try_into()?)
            }
            Kind::Replacing(replacing) => Reply::Replacing(set(replacing.groups, group_id)?),
        };
        Ok(Self {
            version: message.version,
            reply,
        })
    }
}

//! The encoding on disk and on the wire. It is protobuf, so that fields can be added; `proto/meta.proto` defines the
//! messages. Decoding skips unknown fields and refuses impossible values. Equal values have equal bytes.
//!
//! | file | what it encodes |
//! |---|---|
//! | `state` | The state, for snapshots |
//! | `command` | Commands, for log entries |
//! | `split` | The splits in the state |
//! | `leadership` | Its cordons and pins |
//! | `outcome` | Results of commands |
//! | `error` | Refusals of commands |

mod command;
mod error;
mod leadership;
mod outcome;
mod split;
mod state;

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use thiserror::Error;
use weir_proto::meta as pb;

use crate::address::{Addresses, Zone};
use crate::check::StateError;
use crate::command::{Command, MetaError, NewNode, Outcome};
use crate::ids::{ClusterId, GroupId, NodeId, NodeUuid, ReplicaId};
use crate::state::{MetaState, Move, NodeState, Replica};
use crate::tokens::TokenInfo;

/// Why bytes cannot be decoded: they are damaged, or a newer version wrote them.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The bytes are not protobuf, or a field has another type.
    #[error("not a valid protobuf message: {0}")]
    Protobuf(#[from] prost::DecodeError),
    /// A required field is missing, a value is impossible, or the kind of a command, result or error is unknown.
    #[error("invalid or unknown: {0}")]
    Impossible(&'static str),
    /// Each value is possible, but they contradict each other.
    #[error("impossible state: {0}")]
    State(#[from] StateError),
}

macro_rules! coded {
    ($type:ty, $message:ty) => {
        impl $type {
            /// The protobuf encoding.
            pub fn encode(&self) -> Vec<u8> {
                <$message>::from(self).encode_to_vec()
            }

            /// # Errors
            /// [`DecodeError`] unless the bytes encode a possible value.
            pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
                <$message>::decode(bytes)?.try_into()
            }
        }
    };
}

coded!(MetaState, pb::State);
coded!(Command, pb::Command);
coded!(Outcome, pb::Outcome);
coded!(MetaError, pb::Error);

fn addresses(addresses: &Addresses, zone: &Zone) -> pb::Addresses {
    pb::Addresses {
        peer: addresses.peer.to_string(),
        client: addresses.client.to_string(),
        admin: addresses.admin.to_string(),
        zone: zone.to_string(),
    }
}

fn addresses_and_zone(message: Option<pb::Addresses>) -> Result<(Addresses, Zone), DecodeError> {
    let message = required(message, "addresses")?;
    let address = |text: &str| text.parse().map_err(|_| DecodeError::Impossible("address"));
    let addresses = Addresses {
        peer: address(&message.peer)?,
        client: address(&message.client)?,
        admin: address(&message.admin)?,
    };
    let zone = message.zone.parse().map_err(|_| DecodeError::Impossible("zone"))?;
    Ok((addresses, zone))
}

impl From<&NewNode> for pb::NewNode {
    fn from(node: &NewNode) -> Self {
        Self {
            uuid: uuid_bytes(node.uuid.0),
            addresses: Some(addresses(&node.addresses, &node.zone)),
        }
    }
}

impl TryFrom<pb::NewNode> for NewNode {
    type Error = DecodeError;

    fn try_from(message: pb::NewNode) -> Result<Self, DecodeError> {
        let (addresses, zone) = addresses_and_zone(message.addresses)?;
        Ok(Self {
            uuid: uuid(&message.uuid)?,
            addresses,
            zone,
        })
    }
}

fn token_message(name: &str, token: &TokenInfo) -> pb::Token {
    pb::Token {
        name: name.to_owned(),
        hash: token.hash.to_vec().into(),
        grants: token.grants.clone(),
        expires_at: token.expires_at,
    }
}

fn name_and_token(message: pb::Token) -> Result<(String, TokenInfo), DecodeError> {
    let token = TokenInfo {
        hash: message
            .hash
            .as_ref()
            .try_into()
            .map_err(|_| DecodeError::Impossible("token's hash"))?,
        grants: message.grants,
        expires_at: message.expires_at,
    };
    Ok((message.name, token))
}

impl From<&Replica> for pb::Replica {
    fn from(replica: &Replica) -> Self {
        Self {
            id: replica.id.0,
            node: replica.node.0,
        }
    }
}

impl TryFrom<pb::Replica> for Replica {
    type Error = DecodeError;

    fn try_from(message: pb::Replica) -> Result<Self, DecodeError> {
        Ok(Self {
            id: replica_id(message.id)?,
            node: node_id(message.node)?,
        })
    }
}

impl From<&Move> for pb::Move {
    fn from(change: &Move) -> Self {
        Self {
            from: change.from.map(|id| id.0),
            to: change.to.as_ref().map(|replica| replica.into()),
            started_version: change.started_version,
        }
    }
}

impl TryFrom<pb::Move> for Move {
    type Error = DecodeError;

    fn try_from(message: pb::Move) -> Result<Self, DecodeError> {
        Ok(Self {
            from: message.from.map(replica_id).transpose()?,
            to: message.to.map(Replica::try_from).transpose()?,
            started_version: message.started_version,
        })
    }
}

fn state_code(state: NodeState) -> u32 {
    match state {
        NodeState::Active => 1,
        NodeState::Draining => 2,
        NodeState::Lost { draining: false } => 3,
        NodeState::Lost { draining: true } => 4,
        NodeState::Removed => 5,
    }
}

fn node_state(code: u32) -> Result<NodeState, DecodeError> {
    Ok(match code {
        1 => NodeState::Active,
        2 => NodeState::Draining,
        3 => NodeState::Lost { draining: false },
        4 => NodeState::Lost { draining: true },
        5 => NodeState::Removed,
        _ => return Err(DecodeError::Impossible("node state")),
    })
}

/// An id as 16 bytes, big endian, like a UUID.
fn uuid_bytes(id: u128) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

fn uuid_from_bytes(bytes: &[u8], what: &'static str) -> Result<u128, DecodeError> {
    let bytes = bytes.try_into().map_err(|_| DecodeError::Impossible(what))?;
    Ok(u128::from_be_bytes(bytes))
}

fn cluster_id(bytes: &[u8]) -> Result<ClusterId, DecodeError> {
    uuid_from_bytes(bytes, "cluster id").map(ClusterId)
}

fn uuid(bytes: &[u8]) -> Result<NodeUuid, DecodeError> {
    uuid_from_bytes(bytes, "node uuid").map(NodeUuid)
}

fn node_id(id: u64) -> Result<NodeId, DecodeError> {
    nonzero(id, "node id").map(NodeId)
}

fn replica_id(id: u64) -> Result<ReplicaId, DecodeError> {
    nonzero(id, "replica id").map(ReplicaId)
}

fn group_id(id: u64) -> Result<GroupId, DecodeError> {
    nonzero(id, "group id").map(GroupId)
}

/// An id in a state or a result, which is never 0. As a group, 0 is the meta group, which has neither moves nor a
/// placement.
fn nonzero(id: u64, what: &'static str) -> Result<u64, DecodeError> {
    if id == 0 {
        Err(DecodeError::Impossible(what))
    } else {
        Ok(id)
    }
}

fn required<T>(field: Option<T>, what: &'static str) -> Result<T, DecodeError> {
    field.ok_or(DecodeError::Impossible(what))
}

/// Parses a list as a set. Duplicates are an error.
fn set<I, T: Ord>(list: Vec<I>, parse: impl Fn(I) -> Result<T, DecodeError>) -> Result<BTreeSet<T>, DecodeError> {
    let length = list.len();
    let set: BTreeSet<T> = list.into_iter().map(parse).collect::<Result<_, _>>()?;
    if set.len() == length {
        Ok(set)
    } else {
        Err(DecodeError::Impossible("set with an element twice"))
    }
}

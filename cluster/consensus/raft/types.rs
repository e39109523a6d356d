//! openraft's types with Weir's parameters.

use std::fmt;

use bytes::Bytes;

pub(super) use super::leader_id::LeaderId;
use super::replicated_state::ApplyResult;

openraft::declare_raft_types!(
    /// Types of a group's Raft. Replicas have ids, and each is on a node.
    pub(super) TypeConfig:
        D = Command,
        R = ApplyResult,
        NodeId = u64,
        Node = Member,
        LeaderId = LeaderId,
        AsyncRuntime = super::runtime::Runtime,
);

pub(super) type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub(super) type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub(super) type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub(super) type Membership = openraft::Membership<u64, Member>;
pub(super) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// The node of a replica. Its address is not part of Raft, as addresses change and the membership must not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Member {
    pub(super) node: u64,
}

/// The payload of a log entry as it is stored. Its first byte is the kind of entry (see `encode`).
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Command(pub(super) Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

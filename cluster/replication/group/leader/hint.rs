//! The redirect hint in a refusal: which replica leads, and on which node.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::LeaderHint;
use weir_proto::raft;

/// Encodes the known leader, for a node that sent its request to another replica.
pub(crate) fn encode_hint(hint: LeaderHint) -> Bytes {
    let (replica, node) = hint.leader.unwrap_or_default();
    raft::Member { replica, node }.encode_to_vec().into()
}

/// Decodes a hint. It has no leader if the body is malformed or names none.
pub(crate) fn decode_hint(body: &Bytes) -> LeaderHint {
    let member = raft::Member::decode(body.clone()).unwrap_or_default();
    LeaderHint {
        leader: (member.replica != 0).then_some((member.replica, member.node)),
    }
}

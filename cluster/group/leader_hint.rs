//! The redirect hint in a refusal: which replica leads, and on which node.

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::LeaderHint;
use weir_proto::raft;

/// The known leader, for a node that asked another replica.
pub(super) fn encode_hint(hint: LeaderHint) -> Bytes {
    let (replica, node) = hint.leader.unwrap_or_default();
    raft::Member { replica, node }.encode_to_vec().into()
}

/// No leader, where the bytes name none.
pub(super) fn decode_hint(body: &Bytes) -> LeaderHint {
    let member = raft::Member::decode(body.clone()).unwrap_or_default();
    LeaderHint {
        leader: (member.replica != 0).then_some((member.replica, member.node)),
    }
}

//! Calls to the replicas of a group, on any node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::peer::{Address, CallError, Method, Peers, TrafficClass};
use weir_consensus::raft::ReplicaStatus;
use weir_proto::{control as pb, raft};

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Two majorities commit a membership change, one after the other.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The address of a replica. The caller is no replica itself.
fn address_of(group: u64, replica: u64, node: u64) -> Address {
    Address {
        node,
        group,
        from: 0,
        to: replica,
    }
}

fn set(replicas: &BTreeSet<u64>) -> pb::ReplicaSet {
    pb::ReplicaSet {
        replicas: replicas.iter().copied().collect(),
    }
}

pub(crate) fn status_to_pb(status: &ReplicaStatus, is_catching_up: bool) -> pb::GroupStatusReply {
    pb::GroupStatusReply {
        replica: status.replica,
        term: status.term,
        is_leader: status.is_leader,
        leader: status.leader.unwrap_or_default(),
        last_log: status.last_log,
        applied: status.applied,
        membership: status.membership,
        is_settled: status.is_settled,
        is_catching_up,
        voters: status.voters.iter().map(set).collect(),
        members: status.members.iter().map(|(id, node)| (*id, *node)).collect(),
        matched: status.matched.iter().map(|(id, index)| (*id, *index)).collect(),
    }
}

fn status_from_pb(reply: pb::GroupStatusReply) -> ReplicaStatus {
    let voters = reply.voters.into_iter();
    ReplicaStatus {
        replica: reply.replica,
        term: reply.term,
        is_leader: reply.is_leader,
        leader: (reply.leader != 0).then_some(reply.leader),
        last_log: reply.last_log,
        applied: reply.applied,
        membership: reply.membership,
        is_settled: reply.is_settled,
        voters: voters.map(|set| set.replicas.into_iter().collect()).collect(),
        members: reply.members.into_iter().collect(),
        matched: reply.matched.into_iter().collect(),
    }
}

/// The status of a replica. `None` if it does not respond.
pub(crate) async fn group_status(peers: &Arc<Peers>, group: u64, replica: u64, node: u64) -> Option<ReplicaStatus> {
    status_reply(peers, group, replica, node).await.map(status_from_pb)
}

/// Whether a replica responds, and has applied all that its group had committed at some time after it was opened.
pub(crate) async fn has_caught_up(peers: &Arc<Peers>, group: u64, replica: u64, node: u64) -> bool {
    let reply = status_reply(peers, group, replica, node).await;
    reply.is_some_and(|reply| !reply.is_catching_up)
}

async fn status_reply(peers: &Arc<Peers>, group: u64, replica: u64, node: u64) -> Option<pb::GroupStatusReply> {
    let address = address_of(group, replica, node);
    let call = peers.call(
        address,
        TrafficClass::Control,
        Method::GroupStatus,
        Bytes::new(),
        STATUS_TIMEOUT,
    );
    pb::GroupStatusReply::decode(call.await.ok()?).ok()
}

/// See [`raft::CommittedBounds`]. `None` if the replica does not respond.
pub(super) async fn committed_bounds(
    peers: &Arc<Peers>,
    group: u64,
    replica: u64,
    node: u64,
) -> Option<Vec<raft::LogId>> {
    let address = address_of(group, replica, node);
    let call = peers.call(
        address,
        TrafficClass::Control,
        Method::CommittedBounds,
        Bytes::new(),
        STATUS_TIMEOUT,
    );
    let reply = raft::CommittedBounds::decode(call.await.ok()?).ok()?;
    Some(reply.entries)
}

/// Whether the replica leads, confirmed by a majority.
pub(crate) async fn leads(peers: &Arc<Peers>, group: u64, replica: u64, node: u64) -> bool {
    let address = address_of(group, replica, node);
    let call = peers.call(
        address,
        TrafficClass::Control,
        Method::ReadIndex,
        Bytes::new(),
        STATUS_TIMEOUT * 3,
    );
    call.await.is_ok()
}

/// Asks the leader to change its group's members. The leader is `status.replica`, on `node`. It refuses if the membership
/// is no longer the one in `status`.
pub(crate) async fn change_members(
    peers: &Arc<Peers>,
    group: u64,
    status: &ReplicaStatus,
    node: u64,
    change: pb::change_members::Change,
) -> Result<(), CallError> {
    let address = address_of(group, status.replica, node);
    let request = pb::ChangeMembers {
        membership: status.membership,
        change: Some(change),
    };
    let body = request.encode_to_vec().into();
    let call = peers.call(
        address,
        TrafficClass::Control,
        Method::ChangeMembers,
        body,
        CHANGE_TIMEOUT,
    );
    call.await.map(drop)
}

pub(crate) fn add_learner(replica: u64, node: u64) -> pb::change_members::Change {
    pb::change_members::Change::AddLearner(pb::AddLearner { replica, node })
}

pub(crate) fn set_voters(voters: &BTreeSet<u64>) -> pb::change_members::Change {
    pb::change_members::Change::SetVoters(set(voters))
}

pub(crate) fn remove_learners(learners: &BTreeSet<u64>) -> pb::change_members::Change {
    pb::change_members::Change::RemoveLearners(set(learners))
}

/// Asks the leader, which is `replica` on `node`, to transfer its leadership to the replica `to`.
pub(crate) async fn transfer_leadership(
    peers: &Arc<Peers>,
    group: u64,
    replica: u64,
    node: u64,
    to: u64,
) -> Result<(), CallError> {
    let address = address_of(group, replica, node);
    let body = pb::StartTransfer { to }.encode_to_vec().into();
    let call = peers.call(
        address,
        TrafficClass::Control,
        Method::StartTransfer,
        body,
        STATUS_TIMEOUT * 3,
    );
    call.await.map(drop)
}

//! Decides whether a node with damaged files may return as a new node. `rejoin` is the other side.
//!
//! Only the meta group's leader agrees, to one node at a time, and only right after it has checked the majorities. Its
//! decision is the entry that registers the new node and marks the old one as lost.

use std::time::Duration;

use futures_util::future::join_all;
use prost::Message as _;
use weir_meta::{Command, MetaState, NewNode, NodeId, NodeState, NodeUuid};
use weir_mutant::Mutant;
use weir_proto::control::rejoin_reply::Verdict;
use weir_proto::control::{self as pb};

use super::dispatch::MemberParts;
use crate::control::{CommandError, StillNeeded};
use crate::replication::replicas::{Inclusion, addresses, inclusion};

/// Timeout for a majority to confirm that this node leads the meta group.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node may not return now.
#[derive(Debug, PartialEq, Eq)]
enum Objection {
    Wait(String),
    /// Only an operator can help.
    Refuse(String),
}

/// Responds to an encoded [`pb::RejoinRequest`]. `None` if it is malformed.
pub(super) async fn serve(parts: &MemberParts, body: bytes::Bytes) -> Option<pb::RejoinReply> {
    let request = pb::RejoinRequest::decode(body).ok()?;
    let Command::RegisterNode(successor) = Command::decode(&request.successor).ok()? else {
        return None;
    };
    let uuid = request.uuid.parse().ok()?;
    let successor_uuid = successor.uuid;
    let mut has_own_writes = false;
    let decided = async {
        let joined = decide(parts, uuid, successor, request.commit).await?;
        has_own_writes = lacks_any(parts, &request).await?;
        parts.recoverer.rejoins.note(successor_uuid);
        Ok(joined)
    };
    let verdict = match decided.await {
        Ok(joined) => Verdict::Granted(joined),
        Err(Objection::Wait(reason)) => Verdict::Wait(reason),
        Err(Objection::Refuse(reason)) => Verdict::Refused(reason),
    };
    Some(pb::RejoinReply {
        verdict: Some(verdict),
        peers: addresses(&parts.state()).map(|(_, address)| address).collect(),
        has_own_writes,
    })
}

/// Whether a group lacks an entry that the node knows to be committed.
async fn lacks_any(parts: &MemberParts, request: &pb::RejoinRequest) -> Result<bool, Objection> {
    let state = parts.state();
    let peers = &parts.manager.context().peers;
    let entries = request.committed.iter();
    let found = join_all(entries.map(|(group, committed)| inclusion(peers, &state, *group, *committed))).await;
    let is_lacking = found.contains(&Inclusion::Lacking);
    if !is_lacking && found.contains(&Inclusion::Unknown) {
        return Err(Objection::Wait(
            "a group has not yet confirmed that it has the rejoining node's writes".to_owned(),
        ));
    }
    Ok(is_lacking)
}

async fn decide(
    parts: &MemberParts,
    uuid: NodeUuid,
    successor: NewNode,
    commit: bool,
) -> Result<pb::JoinReply, Objection> {
    let replica = parts.commands.replica();
    let guard = parts.rejoining.try_lock();
    let _guard = guard.map_err(|_| Objection::Wait("it is handling another request".to_owned()))?;
    let confirm = async {
        let index = replica.reader.read_index(None).await.ok()?;
        replica.observer.until_applied(index).await.ok()
    };
    let leads =
        replica.observer.is_leader() && matches!(tokio::time::timeout(CONFIRM_TIMEOUT, confirm).await, Ok(Some(())));
    let state = parts.state();
    // Any node may refuse: a cluster that needs the damaged node has no leader to do so.
    let old = check_state(&state, uuid, &successor)?;
    if !leads {
        let reason = "it is not the confirmed leader of the meta group";
        return Err(Objection::Wait(reason.to_owned()));
    }
    let old = old.ok_or_else(|| Objection::Refuse(format!("the cluster has no node with the UUID {uuid}")))?;
    let checked = parts.repairs.check_majorities(&state, old).await;
    match weir_mutant::instead(Mutant::RejoinWithoutMajority, checked, || Ok(())) {
        Ok(()) => {}
        Err(error @ StillNeeded::Running(_)) => {
            return Err(Objection::Refuse(format!("{error}, so this directory is a copy")));
        }
        Err(error) => return Err(Objection::Wait(error.to_string())),
    }
    if !commit {
        return Ok(pb::JoinReply::default());
    }
    let failed = |error: CommandError| match error {
        CommandError::Refused(_) => Objection::Refuse(error.to_string()),
        CommandError::NoLeader => Objection::Wait(error.to_string()),
    };
    // A registration marks the holder of its address as lost. So the old node takes the address first, if it has moved.
    if let Some(info) = state.node(old).filter(|info| info.state.in_use()) {
        let update = Command::UpdateNode {
            node: old,
            addresses: successor.addresses.clone(),
            zone: info.zone.clone(),
        };
        parts.commands.run_here(update).await.map_err(failed)?;
    }
    let outcome = parts.commands.run_here(successor).await.map_err(failed)?;
    tracing::info!(node = %old, "a node with damaged files is rejoining as a new node");
    let reply = parts.joined(outcome.reply);
    // A node that still has replicas may be the only one that can take them.
    let has_replicas = state.groups().iter().any(|(_, group)| group.touches(old));
    if !has_replicas && state.node(old).is_some_and(|info| info.state == NodeState::Draining) {
        let drain = Command::SetDraining(NodeId(reply.node));
        if let Err(error) = parts.commands.run_here(drain).await {
            tracing::warn!(node = reply.node, %error, "a decommissioned node has rejoined as an active node");
        }
    }
    Ok(reply)
}

/// The checks that need only the state. Returns the damaged node, if the state has it.
fn check_state(state: &MetaState, uuid: NodeUuid, successor: &NewNode) -> Result<Option<NodeId>, Objection> {
    let Some((old, info)) = state.node_by_uuid(uuid) else {
        return Ok(None);
    };
    let refuse = |reason: String| Err(Objection::Refuse(reason));
    // Set if a crash has interrupted an earlier attempt.
    let registered = state.node_by_uuid(successor.uuid).map(|(node, _)| node);
    if !info.state.in_use() && registered.is_none() {
        return refuse(format!("node {old} is already {}", info.state));
    }
    let mut groups = state.groups().iter().filter(|(_, group)| group.change.is_none());
    if let Some((id, group)) = groups.find(|(_, group)| group.replica_on(old).is_some() && group.replicas.len() <= 2) {
        let count = group.replicas.len();
        return refuse(format!(
            "group {id} has no majority without node {old}, which has 1 of its {count} replicas"
        ));
    }
    if state.meta_voters().contains(&info.meta_replica) && state.meta_voters().len() <= 2 {
        return refuse(format!("the meta group has no majority without node {old}"));
    }
    match state.node_at(&successor.addresses.peer) {
        Some(holder) if holder != old && Some(holder) != registered => Err(Objection::Wait(format!(
            "the directory belongs to node {old}, but the address {} belongs to node {holder}",
            successor.addresses.peer
        ))),
        _ => Ok(Some(old)),
    }
}

#[cfg(test)]
mod tests {
    use weir_meta::{Addresses, Bootstrap, ClusterId};

    use super::*;

    fn node(uuid: u128, host: u128) -> NewNode {
        let address = |port: u16| format!("host-{host}:{port}").parse().unwrap();
        NewNode {
            uuid: NodeUuid(uuid),
            addresses: Addresses {
                peer: address(1),
                client: address(2),
                admin: address(3),
            },
            zone: "".parse().unwrap(),
        }
    }

    fn cluster(nodes: u128, replication_factor: u32) -> MetaState {
        let mut state = MetaState::new();
        let bootstrap = Bootstrap {
            cluster: ClusterId(1),
            groups: 4,
            replication_factor,
            version: weir_meta::NEWEST_VERSION,
            is_automatic: false,
            nodes: (1..=nodes).map(|number| node(number, number)).collect(),
        };
        state.apply(Command::Bootstrap(bootstrap)).unwrap();
        state
    }

    #[test]
    fn rejoin_is_refused_without_majority() {
        let verdict = |state| check_state(&state, NodeUuid(2), &node(9, 2));
        assert_eq!(verdict(cluster(3, 3)), Ok(Some(NodeId(2))));
        for (nodes, factor) in [(2, 3), (3, 1), (3, 2)] {
            let verdict = verdict(cluster(nodes, factor));
            assert!(matches!(verdict, Err(Objection::Refuse(_))), "{nodes} {factor}");
        }
    }

    /// The successor must not have another node's address, and only one successor is accepted.
    #[test]
    fn rejoin_needs_free_address_and_happens_once() {
        let mut state = cluster(3, 3);
        let verdict = |state: &MetaState, successor| check_state(state, NodeUuid(2), &successor);
        assert!(matches!(verdict(&state, node(9, 3)), Err(Objection::Wait(_))));
        assert_eq!(verdict(&state, node(9, 7)), Ok(Some(NodeId(2))));
        state.apply(Command::RegisterNode(node(9, 2))).unwrap();
        assert_eq!(verdict(&state, node(9, 2)), Ok(Some(NodeId(2))));
        assert!(matches!(verdict(&state, node(10, 2)), Err(Objection::Refuse(_))));
    }
}

//! Checks that the cluster can do without a node's files.
//!
//! Only replicas that run count. A node whose files are in question has closed its replicas before it asks, so two such
//! nodes never count each other, in whatever order they ask.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thiserror::Error;
use weir_consensus::peer::Peers;
use weir_consensus::raft::ReplicaStatus;
use weir_meta::{MetaState, NodeId};
use weir_proto::control::{self as pb, replica_problem::Kind};

use super::survey::{Survey, in_use};
use crate::replication::replicas::calls::group_status;

/// How long followers get to store the entries that their leader had when the check began.
const CATCH_UP_TIME: Duration = Duration::from_millis(300);

/// Why a node's files may still be needed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum StillNeeded {
    #[error("node {0} is running")]
    Running(NodeId),
    #[error("the groups {groups:?} (0 is the meta group) have no healthy majority without node {node}")]
    NoMajority { node: NodeId, groups: Vec<u64> },
}

/// Checks that the meta group, and each group with a replica on `node`, has a healthy majority on other nodes.
/// `own_problems` are those of the node that checks.
pub(crate) async fn check_majorities(
    peers: &Arc<Peers>,
    survey: &Survey,
    own_problems: Vec<pb::ReplicaProblem>,
    state: &MetaState,
    node: NodeId,
) -> Result<(), StillNeeded> {
    let responses = survey.round(in_use(state)).await;
    let response_of = |id: NodeId| {
        let uuid = state.node(id)?.uuid.to_string();
        responses.get(&id.0).filter(|response| response.uuid == uuid)
    };
    if node.0 == survey.node() || response_of(node).is_some_and(|response| !response.is_isolated) {
        return Err(StillNeeded::Running(node));
    }
    let is_healthy = |id: NodeId, group: u64| {
        let problems = if id.0 == survey.node() {
            Some(&own_problems)
        } else {
            let response = response_of(id).filter(|response| !response.is_isolated);
            response.map(|response| &response.problems)
        };
        // Damage that would take down all of a node's replicas at its next start is reported for group 0.
        let affects = |problem: &pb::ReplicaProblem| {
            problem.group == group || (problem.group, problem.kind()) == (0, Kind::Damaged)
        };
        problems.is_some_and(|problems| !problems.iter().any(affects))
    };
    let meta = state.nodes().iter().map(|(id, info)| (info.meta_replica.0, *id));
    let groups = state.groups().iter().filter(|(_, info)| info.touches(node));
    let groups = groups.map(|(id, info)| {
        let replicas = info.replicas.iter().copied().chain(info.incoming());
        (id.0, replicas.map(|replica| (replica.id.0, replica.node)).collect())
    });
    let checks = [(0, meta.collect::<Vec<_>>())].into_iter().chain(groups);
    let checks = checks.map(|(group, mut replicas)| {
        replicas.retain(|(_, node)| is_healthy(*node, group));
        async move {
            let before = statuses(peers, group, &replicas).await;
            tokio::time::sleep(CATCH_UP_TIME).await;
            let after = statuses(peers, group, &replicas).await;
            (!has_majority(&before, &after)).then_some(group)
        }
    });
    let checks: Vec<_> = checks.collect();
    let groups: Vec<u64> = join_all(checks).await.into_iter().flatten().collect();
    if groups.is_empty() {
        Ok(())
    } else {
        Err(StillNeeded::NoMajority { node, groups })
    }
}

async fn statuses(peers: &Arc<Peers>, group: u64, replicas: &[(u64, NodeId)]) -> Vec<ReplicaStatus> {
    let calls = replicas
        .iter()
        .map(|(replica, node)| group_status(peers, group, *replica, node.0));
    join_all(calls).await.into_iter().flatten().collect()
}

/// Whether a majority of each set of voters follows one leader, and has all the entries that this leader had `before`. A
/// leader's log has every committed entry.
fn has_majority(before: &[ReplicaStatus], after: &[ReplicaStatus]) -> bool {
    let leaders = before.iter().filter(|status| status.is_leader);
    let Some(leader) = leaders.max_by_key(|status| status.term) else {
        return false;
    };
    let follows = |status: &&ReplicaStatus| (status.term, status.leader) == (leader.term, Some(leader.replica));
    let Some(now) = after.iter().filter(follows).find(|status| status.is_leader) else {
        return false;
    };
    // A follower's own last index may be that of an entry which the leader does not have.
    let has_log = |id: &u64| *id == now.replica || now.matched.get(id).is_some_and(|last| *last >= leader.last_log);
    let followers = after.iter().filter(follows).map(|status| status.replica);
    let followers: BTreeSet<u64> = followers.filter(has_log).collect();
    let is_majority = |voters: &BTreeSet<u64>| voters.intersection(&followers).count() * 2 > voters.len();
    leader.voters.iter().chain(&now.voters).all(is_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replica 1 leads. Replica 3 is on the node in question, and replica 4 is joining.
    fn group(responding: &[u64], voters: &[&[u64]], matched: [u64; 2]) -> Vec<ReplicaStatus> {
        let status = |replica: &u64| ReplicaStatus {
            replica: *replica,
            term: 7,
            is_leader: *replica == 1,
            leader: Some(1),
            last_log: 100,
            voters: voters.iter().map(|set| set.iter().copied().collect()).collect(),
            matched: [(2, matched[0]), (3, 100), (4, matched[1])].into(),
            ..ReplicaStatus::default()
        };
        responding.iter().map(status).collect()
    }

    #[test]
    fn majority_counts_only_responding_voters_with_log() {
        let holds = |responding: &[u64], voters: &[&[u64]], matched| {
            let statuses = group(responding, voters, matched);
            has_majority(&statuses, &statuses)
        };
        assert!(holds(&[1, 2], &[&[1, 2, 3]], [100, 0]));
        assert!(!holds(&[1], &[&[1, 2, 3]], [100, 0]));
        assert!(!holds(&[1, 2], &[&[1, 2, 3]], [99, 0]));
        assert!(!holds(&[1], &[&[1, 3]], [0, 0]));
        // The leader is not among the healthy replicas.
        assert!(!holds(&[2, 4], &[&[1, 2, 4]], [100, 100]));
        // A learner has no vote, and a joint configuration needs both majorities.
        assert!(!holds(&[1, 4], &[&[1, 2, 3]], [0, 100]));
        assert!(!holds(&[1, 4], &[&[1, 2, 3], &[1, 3, 4]], [0, 100]));
        assert!(holds(&[1, 2, 4], &[&[1, 2, 3], &[1, 3, 4]], [100, 100]));
    }

    #[test]
    fn deposed_leader_proves_no_majority() {
        let before = group(&[1, 2], &[&[1, 2, 3]], [100, 0]);
        let mut after = before.clone();
        after[1].term += 1;
        assert!(!has_majority(&before, &after));
    }
}

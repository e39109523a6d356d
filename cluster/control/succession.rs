//! Elects a new leader early when the leader's process has ended, or its node has stalled.
//!
//! Followers normally wait for a silent leader, which may only be slow, and grant no votes meanwhile. If no process listens
//! at the leader's address any more, or the node says that it cannot write, there is no reason to wait.

use std::sync::{Arc, Weak};
use std::time::Duration;

use weir_consensus::peer::Peers;
use weir_consensus::raft::{Replica, ReplicaStatus};

use crate::replication::replicas::calls::group_status;

/// Pause between two checks whether this replica should lead, and the number of checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const MAX_CHECKS: u32 = 20;

/// Starts an election if this replica is the best candidate and the leader has missed a heartbeat. Ends when another
/// replica leads.
pub(crate) async fn elect_successor(replica: Weak<Replica>, peers: Arc<Peers>) {
    let mut exited_leader = None;
    for _ in 0..MAX_CHECKS {
        let Some((group, local)) = replica
            .upgrade()
            .map(|replica| (replica.group(), replica.observer.status()))
        else {
            return;
        };
        let Some(leader) = local.leader else { return };
        let exited = *exited_leader.get_or_insert(leader);
        if leader != exited {
            return;
        }
        let others = local
            .members
            .iter()
            .filter(|(id, _)| **id != local.replica && **id != leader);
        let calls = others.map(|(id, node)| group_status(&peers, group, *id, *node));
        let responses = futures_util::future::join_all(calls).await;
        let others: Vec<_> = responses.into_iter().flatten().collect();
        if is_next(&local, &others)
            && let Some(replica) = replica.upgrade()
        {
            match replica.elections.replace_lost_leader().await {
                Ok(true) => tracing::debug!(group, leader, "starting an election: the leader is gone"),
                Ok(false) => {}
                Err(error) => tracing::debug!(group, %error, "starting an election to replace the leader failed"),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether this replica is a voter with the longest log, and a majority responds. The replica id decides a tie.
fn is_next(local: &ReplicaStatus, others: &[ReplicaStatus]) -> bool {
    let rank = |status: &ReplicaStatus| (status.last_log, status.replica);
    let is_voter = |replica: u64| local.voters.iter().any(|voters| voters.contains(&replica));
    let responds = |id: &&u64| **id == local.replica || others.iter().any(|other| other.replica == **id);
    let has_majority = local
        .voters
        .iter()
        .all(|voters| voters.iter().filter(responds).count() * 2 > voters.len());
    let mut rivals = others.iter().filter(|other| is_voter(other.replica));
    is_voter(local.replica) && has_majority && rivals.all(|other| rank(other) < rank(local))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(replica: u64, last_log: u64) -> ReplicaStatus {
        ReplicaStatus {
            replica,
            last_log,
            voters: vec![[1, 2, 3].into()],
            ..ReplicaStatus::default()
        }
    }

    #[test]
    fn exactly_one_voter_is_next() {
        assert!(is_next(&status(1, 8), &[status(2, 7)]) && !is_next(&status(2, 7), &[status(1, 8)]));
        assert!(is_next(&status(2, 8), &[status(1, 8)]) && !is_next(&status(1, 8), &[status(2, 8)]));
        // Without a majority an election is futile, and would disturb a leader that is alive after all.
        assert!(!is_next(&status(1, 8), &[]));
        // A learner is no candidate, and does not compete with one.
        assert!(!is_next(&status(4, 9), &[status(1, 8), status(2, 8)]));
        assert!(is_next(&status(2, 8), &[status(1, 8), status(4, 9)]));
    }
}

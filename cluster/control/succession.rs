//! Elects a new leader early when the leader's process has ended.
//!
//! Followers normally wait for a silent leader, which may only be slow, and grant no votes meanwhile. If no process listens
//! at the leader's address any more, there is no reason to wait.

use std::sync::{Arc, Weak};
use std::time::Duration;

use weir_consensus::peer::Peers;
use weir_consensus::raft::{Replica, ReplicaStatus};

use crate::replicas::calls::group_status;

/// Pause between two checks whether this replica should lead, and the number of checks.
const TURN: Duration = Duration::from_millis(100);
const TURNS: u32 = 20;

/// Starts an election if this replica is the best candidate and the leader has missed a heartbeat. Ends when another
/// replica leads.
pub(crate) async fn succeed(replica: Weak<Replica>, peers: Arc<Peers>) {
    let mut gone = None;
    for _ in 0..TURNS {
        let Some((group, own)) = replica.upgrade().map(|replica| (replica.group(), replica.status())) else {
            return;
        };
        let Some(leader) = own.leader.filter(|leader| *gone.get_or_insert(*leader) == *leader) else {
            return;
        };
        let others = own
            .members
            .iter()
            .filter(|(id, _)| **id != own.replica && **id != leader);
        let asked = others.map(|(id, node)| group_status(&peers, group, *id, *node));
        let others: Vec<_> = futures_util::future::join_all(asked)
            .await
            .into_iter()
            .flatten()
            .collect();
        if is_next(&own, &others)
            && let Some(replica) = replica.upgrade()
        {
            match replica.succeed().await {
                Ok(true) => tracing::debug!(group, leader, "starting an election: the leader's process has exited"),
                Ok(false) => {}
                Err(error) => tracing::debug!(group, %error, "no succession"),
            }
        }
        tokio::time::sleep(TURN).await;
    }
}

/// Whether this replica is a voter with the longest log, and a majority responds. The replica id decides a tie.
fn is_next(own: &ReplicaStatus, others: &[ReplicaStatus]) -> bool {
    let place = |status: &ReplicaStatus| (status.last_log, status.replica);
    let is_there = |id: &&u64| **id == own.replica || others.iter().any(|other| other.replica == **id);
    let mut sets = own.voters.iter();
    let votes = own.voters.iter().flatten();
    let rivals = others
        .iter()
        .filter(|other| votes.clone().any(|id| *id == other.replica));
    votes.clone().any(|id| *id == own.replica)
        && sets.all(|voters| voters.iter().filter(is_there).count() * 2 > voters.len())
        && rivals.into_iter().all(|other| place(other) < place(own))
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
    fn one_voter_is_next() {
        assert!(is_next(&status(1, 8), &[status(2, 7)]) && !is_next(&status(2, 7), &[status(1, 8)]));
        assert!(is_next(&status(2, 8), &[status(1, 8)]) && !is_next(&status(1, 8), &[status(2, 8)]));
        // Without a majority an election is futile, and would disturb a leader that is alive after all.
        assert!(!is_next(&status(1, 8), &[]));
        // A learner is no candidate, and does not compete with one.
        assert!(!is_next(&status(4, 9), &[status(1, 8), status(2, 8)]));
        assert!(is_next(&status(2, 8), &[status(1, 8), status(4, 9)]));
    }
}

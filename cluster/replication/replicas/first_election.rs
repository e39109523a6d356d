//! The first election of a group that was created with the cluster, or by a split.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::peer::Peers;
use weir_consensus::raft::Replica;

use super::calls::group_status;

/// Pause before the other members are called again.
const PAUSE: Duration = Duration::from_millis(200);

/// The shorter pause for a split's child, whose clients are waiting.
const URGENT_PAUSE: Duration = Duration::from_millis(10);

/// Starts the first election of a new group as soon as a second member responds. Without it, the group would have no leader
/// until the election timeout, and then a random one. Groups take turns, which spreads the first leaders over the nodes.
/// `initial_members` has the members' nodes by replica id. If `is_urgent`, the other members also try, one after the other.
pub(super) fn first_election(
    replica: &Arc<Replica>,
    initial_members: BTreeMap<u64, u64>,
    is_urgent: bool,
    peers: Arc<Peers>,
) {
    // A single member leads already.
    if initial_members.len() <= 1 {
        return;
    }
    let steps = if is_urgent { initial_members.len() as u32 } else { 1 };
    let is_this_replica =
        |step: &u32| first_leader(replica.group() + u64::from(*step), &initial_members) == Some(replica.id());
    let Some(step) = (0..steps).find(is_this_replica) else {
        return;
    };
    let replica = Arc::downgrade(replica);
    let began = tokio::time::Instant::now();
    tokio::spawn(async move {
        if step > 0 {
            tokio::time::sleep(PAUSE * step).await;
        }
        while let Some(held) = replica.upgrade() {
            let group = held.group();
            let replica_id = held.id();
            drop(held);
            let others = initial_members.iter().filter(|(id, _)| **id != replica_id);
            let others = others.filter(|(_, node)| !is_urgent || !peers.reachability().is_silent(**node));
            let calls = others.map(|(id, node)| group_status(&peers, group, *id, *node));
            let statuses = futures_util::future::join_all(calls).await;
            let has_response = statuses.iter().any(Option::is_some);
            let Some(replica) = replica.upgrade() else {
                return;
            };
            if replica.observer.status().term > 0 || statuses.iter().flatten().any(|status| status.term > 0) {
                return;
            }
            if has_response {
                if let Err(error) = replica.elections.elect().await {
                    tracing::debug!(group, %error, "starting the group's first election failed");
                }
                return;
            }
            drop(replica);
            let is_recent = is_urgent && began.elapsed() < PAUSE * 5;
            let pause = if is_recent { URGENT_PAUSE } else { PAUSE };
            tokio::time::sleep(pause).await;
        }
    });
}

/// The member that should lead first.
fn first_leader(group: u64, initial_members: &BTreeMap<u64, u64>) -> Option<u64> {
    let mut by_node: Vec<(u64, u64)> = initial_members
        .iter()
        .map(|(replica, node)| (*node, *replica))
        .collect();
    by_node.sort_unstable();
    let index = usize::try_from(group % by_node.len().max(1) as u64).ok()?;
    by_node.get(index).map(|(_, replica)| *replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_leaders_are_spread_over_nodes() {
        let initial_members = |first| BTreeMap::from([(first, 2), (first + 1, 1), (first + 2, 3)]);
        let turns: Vec<u64> = (1..=6)
            .filter_map(|group| first_leader(group, &initial_members(3 * group)))
            .collect();
        // In each group of three, the first leader is on another node.
        assert_eq!(turns, [3, 8, 10, 12, 17, 19]);
        assert_eq!(first_leader(1, &BTreeMap::new()), None);
    }
}

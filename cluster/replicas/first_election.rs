//! The first election of a group that was created with the cluster, or by a split.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::peer::Peers;
use weir_consensus::raft::Replica;

use super::calls::group_status;

/// Pause before the other members are called again.
const PAUSE: Duration = Duration::from_millis(200);

/// The same for a split's child, whose clients wait.
const URGENT_PAUSE: Duration = Duration::from_millis(10);

/// Starts the first election of a new group as soon as a second member responds. Without it, the group would have no leader
/// until the election timeout, and then a random one. Groups take turns, which spreads the first leaders over the nodes.
/// `initial_members` has the members' nodes by replica id. If it `is_urgent`, the others step in one after the other.
pub(super) fn first_election(
    replica: &Arc<Replica>,
    initial_members: BTreeMap<u64, u64>,
    is_urgent: bool,
    peers: Arc<Peers>,
) {
    let steps = if is_urgent { initial_members.len() as u32 } else { 1 };
    let is_own = |step: &u32| turn(replica.group() + u64::from(*step), &initial_members) == Some(replica.id());
    // A single member leads already.
    let Some(step) = (0..steps).find(is_own).filter(|_| initial_members.len() > 1) else {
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
            let own = held.id();
            drop(held);
            let others = initial_members.iter().filter(|(id, _)| **id != own);
            let others = others.filter(|(_, node)| !is_urgent || !peers.reachability().is_silent(**node));
            let asked = others.map(|(id, node)| group_status(&peers, group, *id, *node));
            let mut others = futures_util::future::join_all(asked)
                .await
                .into_iter()
                .flatten()
                .peekable();
            let is_another_there = others.peek().is_some();
            let Some(replica) = replica.upgrade() else {
                return;
            };
            if replica.status().term > 0 || others.any(|other| other.term > 0) {
                return;
            }
            if is_another_there {
                if let Err(error) = replica.elect().await {
                    tracing::debug!(group, %error, "no first election");
                }
                return;
            }
            drop(replica);
            let is_recent = is_urgent && began.elapsed() < PAUSE * 5;
            tokio::time::sleep(if is_recent { URGENT_PAUSE } else { PAUSE }).await;
        }
    });
}

/// The member that should lead first.
fn turn(group: u64, initial_members: &BTreeMap<u64, u64>) -> Option<u64> {
    let mut by_node: Vec<(u64, u64)> = initial_members
        .iter()
        .map(|(replica, node)| (*node, *replica))
        .collect();
    by_node.sort_unstable();
    let place = usize::try_from(group % by_node.len().max(1) as u64).ok()?;
    by_node.get(place).map(|(_, replica)| *replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_leaders_are_spread_over_the_nodes() {
        let initial_members = |first| BTreeMap::from([(first, 2), (first + 1, 1), (first + 2, 3)]);
        let turns: Vec<u64> = (1..=6)
            .filter_map(|group| turn(group, &initial_members(3 * group)))
            .collect();
        // In each group of three, the turn falls on another node.
        assert_eq!(turns, [3, 8, 10, 12, 17, 19]);
        assert_eq!(turn(1, &BTreeMap::new()), None);
    }
}

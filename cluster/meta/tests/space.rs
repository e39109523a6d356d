//! Replicas go only to nodes that have room for them.

use std::collections::BTreeMap;

use weir_meta::placement::{ClusterSpace, NodeSpace};
use weir_meta::plan::{assuming_lost, groups_without_room, necessary_moves, optional_moves};
use weir_meta::{Command, GroupId, MetaState, NodeId, StartMove};

use crate::support::{bootstrapped, node, register};

/// A copy of each store needs 900 bytes.
const STORE_BYTES: u64 = 800;

/// Nodes 1 to 3 have all three groups, and nodes 4 and 5 are empty.
fn grown() -> MetaState {
    let mut state = bootstrapped(3, 3, &["", "", ""]);
    register(&mut state, node(4, ""));
    register(&mut state, node(5, ""));
    state
}

/// The reports of node 1, which has the stores, and of nodes 4 and 5, which have this room.
fn reports(room: [Option<u64>; 2]) -> BTreeMap<NodeId, NodeSpace> {
    let first = NodeSpace {
        room_bytes: Some(0),
        store_bytes: (1..=3).map(|group| (GroupId(group), STORE_BYTES)).collect(),
    };
    let empty = room.map(|room_bytes| NodeSpace {
        room_bytes,
        ..NodeSpace::default()
    });
    let empty = [NodeId(4), NodeId(5)].into_iter().zip(empty);
    empty.chain([(NodeId(1), first)]).collect()
}

fn targets(moves: &[StartMove]) -> Vec<u64> {
    let mut targets = Vec::from_iter(moves.iter().map(|command| command.to.unwrap().0));
    targets.sort_unstable();
    targets
}

#[test]
fn lost_replicas_go_where_they_fit_and_the_others_wait() {
    let state = assuming_lost(&grown(), &[NodeId(3)]);
    for (room, expected, waiting) in [
        ([Some(2700), Some(899)], vec![4, 4, 4], 0),
        ([Some(900), Some(1800)], vec![4, 5, 5], 0),
        ([Some(1799), Some(0)], vec![4], 2),
        ([Some(899), Some(899)], vec![], 3),
        ([Some(0), None], vec![5, 5, 5], 0),
    ] {
        let space = ClusterSpace::new(&state, &reports(room));
        assert_eq!(targets(&necessary_moves(&state, &space, 9)), expected, "{room:?}");
        assert_eq!(groups_without_room(&state, &space).len(), waiting, "{room:?}");
    }
}

#[test]
fn group_without_a_spare_node_does_not_wait_for_room() {
    let state = assuming_lost(&bootstrapped(3, 3, &["", "", ""]), &[NodeId(3)]);
    let space = ClusterSpace::new(&state, &reports([Some(0); 2]));
    assert_eq!(groups_without_room(&state, &space), []);
}

#[test]
fn move_in_progress_counts_with_what_it_has_yet_to_copy() {
    let mut state = assuming_lost(&grown(), &[NodeId(3)]);
    let mut reports = reports([Some(1000), Some(0)]);
    let first = necessary_moves(&state, &ClusterSpace::new(&state, &reports), 9)[0];
    state.apply(Command::StartMove(first)).unwrap();
    assert_eq!(necessary_moves(&state, &ClusterSpace::new(&state, &reports), 9), []);

    let target = reports.get_mut(&NodeId(4)).unwrap();
    target.store_bytes.insert(first.group, STORE_BYTES);
    assert_eq!(
        targets(&necessary_moves(&state, &ClusterSpace::new(&state, &reports), 9)),
        [4]
    );

    reports.get_mut(&NodeId(4)).unwrap().room_bytes = Some(99);
    let space = ClusterSpace::new(&state, &reports);
    assert!(space.is_overbooked(first.group));
    assert_eq!(groups_without_room(&state, &space).len(), 3);
}

#[test]
fn balancing_leaves_room_to_grow() {
    let state = grown();
    let moves = |room| targets(&optional_moves(&state, &ClusterSpace::new(&state, &reports(room)), 9));
    assert_eq!(moves([Some(1799), Some(1799)]), [0; 0]);
    assert_eq!(moves([Some(1799), Some(1800)]), [5]);
}

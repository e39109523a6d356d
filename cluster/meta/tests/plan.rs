//! Examples of each planner.

use std::collections::{BTreeMap, BTreeSet};

use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{
    assuming_lost, is_stranded, leader_balance, may_remove, meta_voters, necessary_moves, optional_moves,
    startable_moves,
};
use weir_meta::{Command, GroupId, MetaState, NodeId, Reason, ReplaceNode, ReplicaId, StartMove};

use crate::support::{
    ANYWHERE, assert_settled, best_spread, bootstrapped, finish_all, node, nodes_of, on_host, register, spread,
    start_all,
};

/// Plans and finishes moves until nothing is left to do. Returns the number of rounds.
fn settle(state: &mut MetaState, max_parallel: usize) -> usize {
    for round in 0..1000 {
        let commands = necessary_moves(state, &ClusterSpace::default(), max_parallel);
        start_all(state, &commands);
        assert!(state.moves() <= max_parallel);
        if finish_all(state) == 0 && commands.is_empty() {
            return round;
        }
    }
    panic!("no end: {state:?}");
}

fn replicas(ids: &[u64]) -> BTreeSet<ReplicaId> {
    ids.iter().copied().map(ReplicaId).collect()
}

#[test]
fn one_node_grows_to_three() {
    let mut state = bootstrapped(16, 3, &[""]);
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4), []);
    register(&mut state, node(2, ""));
    register(&mut state, node(3, ""));
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4).len(), 4);
    // 32 replicas to add, four at a time.
    assert_eq!(settle(&mut state, 4), 8);
    assert_settled(&state);
    for group in state.groups().keys() {
        assert_eq!(nodes_of(&state, *group).len(), 3);
    }
}

#[test]
fn moves_in_progress_count_towards_limit() {
    let mut state = bootstrapped(16, 3, &[""]);
    register(&mut state, node(2, ""));
    let first = necessary_moves(&state, &ClusterSpace::default(), 3);
    start_all(&mut state, &first);
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 3), []);
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 5).len(), 2);
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 0), []);
}

#[test]
fn draining_node_is_emptied_and_removable() {
    let mut state = bootstrapped(8, 3, &["a", "b", "c", "c"]);
    state.apply(Command::SetDraining(NodeId(4))).unwrap();
    settle(&mut state, 2);
    assert_settled(&state);
    assert_eq!(may_remove(&state, NodeId(4)), Ok(()));
    state.apply(Command::RemoveNode(NodeId(4))).unwrap();
}

#[test]
fn draining_node_keeps_replicas_without_target() {
    let mut state = bootstrapped(2, 3, &["a", "b", "c"]);
    state.apply(Command::SetDraining(NodeId(3))).unwrap();
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4), []);
    let reasons = may_remove(&state, NodeId(3)).unwrap_err();
    assert!(
        reasons.iter().any(|reason| matches!(reason, Reason::Stuck { .. })),
        "{reasons:?}"
    );
    // An operator may remove the third copy. The planner does not add it again.
    for (group, replica) in [(1, 2), (2, 2)] {
        let replica = state.group(GroupId(group)).unwrap().replicas[replica];
        let from = state.group(GroupId(group)).unwrap().replica_on(NodeId(3)).unwrap().id;
        assert!(replica.id >= from || replica.node != NodeId(3));
        state
            .apply(Command::StartMove(StartMove {
                group: GroupId(group),
                from: Some(from),
                to: None,
            }))
            .unwrap();
    }
    finish_all(&mut state);
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4), []);
    assert_settled(&state);
}

#[test]
fn lost_replicas_come_first() {
    let mut state = bootstrapped(6, 3, &["a", "b", "c", "d", "e"]);
    state.apply(Command::SetDraining(NodeId(1))).unwrap();
    register(&mut state, on_host(99, 2, "b"));
    let on_lost: BTreeSet<_> = state
        .groups()
        .iter()
        .filter(|(_, group)| group.replica_on(NodeId(2)).is_some())
        .map(|(id, _)| *id)
        .collect();
    let first: BTreeSet<_> = necessary_moves(&state, &ClusterSpace::default(), on_lost.len())
        .into_iter()
        .map(|start| start.group)
        .collect();
    assert!(!on_lost.is_empty());
    assert_eq!(first, on_lost);
    settle(&mut state, 3);
    assert_settled(&state);
}

#[test]
fn move_to_lost_node_is_stranded() {
    let mut state = bootstrapped(1, 3, &["", ""]);
    let third = register(&mut state, node(3, ""));
    let started = necessary_moves(&state, &ClusterSpace::default(), 1);
    start_all(&mut state, &started);
    let change = state.group(GroupId(1)).unwrap().change.unwrap();
    let is_group_stranded = |state: &MetaState| is_stranded(state, state.group(GroupId(1)).unwrap());
    assert!(!is_group_stranded(&state));
    register(&mut state, on_host(99, 3, ""));
    assert!(is_group_stranded(&state));
    // Only the group knows whether the move can still be aborted.
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 1), []);
    let abort = Command::AbortMove {
        group: GroupId(1),
        started_version: change.started_version,
    };
    state.apply(abort).unwrap();
    assert!(!is_group_stranded(&state));
    let commands = necessary_moves(&state, &ClusterSpace::default(), 1);
    let again = StartMove {
        group: GroupId(1),
        from: None,
        to: Some(NodeId(4)),
    };
    assert_eq!(commands.first(), Some(&again));
    settle(&mut state, 1);
    assert!(!nodes_of(&state, GroupId(1)).contains(&third));
}

#[test]
fn replacement_gets_all_replicas_of_old_node() {
    let mut state = bootstrapped(9, 3, &["", "", "", ""]);
    let fifth = register(&mut state, node(5, ""));
    let held = state.loads()[&NodeId(1)];
    state
        .apply(Command::ReplaceNode(ReplaceNode {
            old: NodeId(1),
            new: fifth,
        }))
        .unwrap();
    settle(&mut state, 100);
    assert_settled(&state);
    assert_eq!(state.loads()[&fifth], held);
}

#[test]
fn rebalancing_uses_new_zones_and_new_nodes() {
    let mut state = bootstrapped(12, 3, &["a", "a", "a"]);
    for (number, zone) in [(4, "b"), (5, "c"), (6, "c")] {
        register(&mut state, node(number, zone));
    }
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4), []);
    let mut moves = 0;
    loop {
        let commands = optional_moves(&state, &ClusterSpace::default(), 4);
        if commands.is_empty() {
            break;
        }
        start_all(&mut state, &commands);
        moves += finish_all(&mut state);
        assert!(moves < 200);
    }
    assert_settled(&state);
    for group in state.groups().values() {
        assert_eq!(spread(&state, group), best_spread(&state, 3));
    }
    let loads = state.loads();
    assert_eq!(loads[&NodeId(4)], 12);
    assert_eq!((loads[&NodeId(5)], loads[&NodeId(6)]), (6, 6));
    assert!((1..=3).all(|id| loads[&NodeId(id)] == 4), "{loads:?}");
}

#[test]
fn rebalancing_balanced_cluster_does_nothing() {
    for nodes in 1..8 {
        let state = bootstrapped(16, 3, &vec![""; nodes]);
        assert_eq!(optional_moves(&state, &ClusterSpace::default(), 100), []);
    }
}

#[test]
fn voters_are_one_three_or_five_and_in_different_zones() {
    for (nodes, voters) in [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (9, 5)] {
        let state = bootstrapped(1, 3, &vec![""; nodes]);
        assert_eq!(state.meta_voters().len(), voters, "{nodes} nodes");
    }
    let state = bootstrapped(1, 3, &["a", "a", "b", "c"]);
    assert_eq!(*state.meta_voters(), replicas(&[1, 3, 4]));
}

#[test]
fn voters_stay_unless_zones_improve() {
    let mut state = bootstrapped(1, 3, &["a", "a", "b", "c"]);
    // Both nodes of zone a are equally good, so the present voter stays.
    assert_eq!(meta_voters(&state, &replicas(&[2, 3, 4])), replicas(&[2, 3, 4]));
    assert_eq!(meta_voters(&state, &replicas(&[1, 2, 3])), replicas(&[1, 3, 4]));
    state.apply(Command::SetDraining(NodeId(4))).unwrap();
    assert_eq!(meta_voters(&state, &replicas(&[2, 3, 4])), replicas(&[1, 2, 3]));
}

#[test]
fn draining_voters_stay_without_replacement() {
    let mut state = bootstrapped(1, 3, &["a", "b", "c"]);
    let all = replicas(&[1, 2, 3]);
    state.apply(Command::SetDraining(NodeId(3))).unwrap();
    assert_eq!(meta_voters(&state, &all), all);
    // It has no replicas any more, because an operator makes the cluster smaller.
    let from = state.group(GroupId(1)).unwrap().replica_on(NodeId(3)).unwrap().id;
    state
        .apply(Command::StartMove(StartMove {
            group: GroupId(1),
            from: Some(from),
            to: None,
        }))
        .unwrap();
    finish_all(&mut state);
    assert_eq!(meta_voters(&state, &all), replicas(&[1]));

    let mut state = bootstrapped(1, 3, &["a", "b", "c"]);
    register(&mut state, on_host(99, 3, "c"));
    assert_eq!(meta_voters(&state, &all).len(), 3);
    assert!(!meta_voters(&state, &all).contains(&ReplicaId(3)));

    let mut state = bootstrapped(1, 3, &[""]);
    state.apply(Command::SetDraining(NodeId(1))).unwrap();
    assert_eq!(meta_voters(&state, &replicas(&[1])), replicas(&[1]));
    assert_eq!(meta_voters(&state, &replicas(&[])), replicas(&[]));
}

fn counts(leaders: &BTreeMap<GroupId, NodeId>) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in leaders.values() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

#[test]
fn leaders_spread_and_leave_draining_nodes() {
    let mut state = bootstrapped(16, 3, &["", "", ""]);
    let mut leaders: BTreeMap<_, _> = state.groups().keys().map(|group| (*group, NodeId(1))).collect();
    for (group, from, to) in leader_balance(&state, &leaders, ANYWHERE) {
        assert_eq!((from, leaders.insert(group, to)), (NodeId(1), Some(NodeId(1))));
    }
    let spread = counts(&leaders);
    assert!(spread.values().all(|count| (5..=6).contains(count)), "{spread:?}");
    assert_eq!(leader_balance(&state, &leaders, ANYWHERE), []);

    state.apply(Command::SetDraining(NodeId(2))).unwrap();
    let suggestions = leader_balance(&state, &leaders, ANYWHERE);
    assert_eq!(suggestions.len(), spread[&NodeId(2)]);
    for (group, from, to) in suggestions {
        assert_eq!(from, NodeId(2));
        leaders.insert(group, to);
    }
    assert_eq!(counts(&leaders), [(NodeId(1), 8), (NodeId(3), 8)].into());
    // Unknown groups, and groups without a known leader, are ignored.
    assert_eq!(leader_balance(&state, &[(GroupId(99), NodeId(1))].into(), ANYWHERE), []);
    assert_eq!(leader_balance(&state, &BTreeMap::new(), ANYWHERE), []);
}

#[test]
fn leader_balance_skips_leaving_and_incoming_replicas() {
    let mut state = bootstrapped(1, 2, &["", ""]);
    let third = register(&mut state, node(3, ""));
    let group = GroupId(1);
    let from = state.group(group).unwrap().replica_on(NodeId(1)).unwrap().id;
    state
        .apply(Command::StartMove(StartMove {
            group,
            from: Some(from),
            to: Some(third),
        }))
        .unwrap();
    assert_eq!(leader_balance(&state, &[(group, NodeId(2))].into(), ANYWHERE), []);
    assert_eq!(
        leader_balance(&state, &[(group, NodeId(1))].into(), ANYWHERE),
        [(group, NodeId(1), NodeId(2))]
    );
}

/// Groups without a majority must not delay the replacement of dead nodes.
#[test]
fn startable_moves_skip_groups_without_majority() {
    let mut state = bootstrapped(32, 3, &[""; 6]);
    let dead: Vec<NodeId> = nodes_of(&state, GroupId(1)).into_iter().take(2).collect();
    let on_dead = |state: &MetaState| -> Vec<usize> {
        let count = |group| {
            nodes_of(state, GroupId(group))
                .iter()
                .filter(|node| dead.contains(node))
                .count()
        };
        (1..=32).map(count).collect()
    };
    let before = on_dead(&state);
    assert!(before.contains(&1));
    for _ in 0..32 {
        let commands = startable_moves(&assuming_lost(&state, &dead), &ClusterSpace::default(), 1);
        start_all(&mut state, &commands);
        assert!(finish_all(&mut state) <= 1);
    }
    let expected: Vec<usize> = before.into_iter().map(|count| if count == 2 { 2 } else { 0 }).collect();
    assert_eq!(on_dead(&state), expected);
}

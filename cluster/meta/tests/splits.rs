//! Splits in the meta group's state, and the plan of a cluster that grows.

use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{leader_balance, leader_exchange, necessary_moves, next_splits, optional_moves};
use weir_meta::{Bootstrap, Command, GroupId, MetaError, MetaState, SplitStage};
use weir_protocol::Feature;

use crate::support::{ANYWHERE, bootstrap, bootstrapped, finish_all, node, register, start_all};

fn first(nodes: usize) -> Bootstrap {
    Bootstrap {
        version: Feature::Splits.version(),
        is_automatic: true,
        ..bootstrap(nodes as u64, 3, &vec![""; nodes])
    }
}

/// Applies a command twice, as after a lost response. It and the state must survive their encodings.
fn run(state: &mut MetaState, command: Command) {
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    state.apply(command.clone()).unwrap();
    let once = state.clone();
    state.apply(command).unwrap();
    assert_eq!(*state, once);
    assert_eq!(MetaState::decode(&state.encode()).unwrap(), once);
}

fn automatic(nodes: usize) -> MetaState {
    let mut state = MetaState::new();
    run(&mut state, Command::Bootstrap(first(nodes)));
    state
}

fn start(state: &mut MetaState, group: GroupId) -> u64 {
    let version = state.version();
    run(state, Command::StartSplit { group, version });
    state.splits().current.as_ref().unwrap().id
}

fn split(state: &mut MetaState, group: GroupId) {
    let id = start(state, group);
    run(state, Command::ActivateSplit { id });
    run(state, Command::FinishSplit { id });
}

/// Moves and splits until nothing is left to do.
fn settle(state: &mut MetaState) {
    loop {
        let mut moves = necessary_moves(state, &ClusterSpace::default(), 4);
        if moves.is_empty() {
            if let Some(&group) = next_splits(state).first() {
                split(state, group);
                continue;
            }
            moves = optional_moves(state, &ClusterSpace::default(), 4);
        }
        start_all(state, &moves);
        if finish_all(state) == 0 {
            break;
        }
    }
}

/// The child's replicas also do not count as initial members, which would start an empty group.
#[test]
fn split_gives_child_half_of_slots() {
    let mut state = automatic(3);
    let (before, parent) = (state.clone(), GroupId(2));
    run(
        &mut state,
        Command::RequestSplit {
            group: parent,
            slots: before.slots_of(parent).len() as u64,
        },
    );
    assert_eq!(next_splits(&state), [parent]);
    split(&mut state, parent);
    assert_eq!(state.slots_of(GroupId(4)), before.half_of(parent));
    assert_eq!(state.slots_of(GroupId(1)), before.slots_of(GroupId(1)));
    assert!(state.slots_of(parent).len().abs_diff(state.slots_of(GroupId(4)).len()) <= 1);
    assert_eq!(state.last_initial_replica(), before.last_initial_replica());
    run(&mut state, Command::ConfigureSplits(Some(false)));
    // A late repetition of the request, and of the bootstrap.
    run(
        &mut state,
        Command::RequestSplit {
            group: parent,
            slots: before.slots_of(parent).len() as u64,
        },
    );
    run(&mut state, Command::Bootstrap(first(3)));
    assert_eq!(next_splits(&state), [GroupId(0); 0]);
}

/// The next split gets the same group id, so that there is no gap, but new replica ids.
#[test]
fn aborted_split_is_never_activated() {
    let mut state = automatic(3);
    let id = start(&mut state, GroupId(1));
    let reserved = Vec::from_iter(state.reserved());
    register(&mut state, node(4, ""));
    let moves = optional_moves(&state, &ClusterSpace::default(), 3);
    assert!((moves.iter()).any(|start| start.group == GroupId(1)));
    start_all(&mut state, &moves);
    run(&mut state, Command::ActivateSplit { id });
    assert_eq!(state.splits().current.as_ref().unwrap().stage, SplitStage::Aborted);
    run(&mut state, Command::FinishSplit { id });
    finish_all(&mut state);
    split(&mut state, GroupId(1));
    let child = state.group(GroupId(4)).unwrap();
    assert!(
        reserved
            .iter()
            .all(|(_, old)| child.replicas.iter().all(|new| new.id != old.id))
    );
}

#[test]
fn older_cluster_refuses_splits() {
    let refused = bootstrapped(2, 3, &[""]).apply(Command::SetSplitGoal(3));
    assert_eq!(refused.unwrap_err(), MetaError::NeedsVersion(Feature::Splits.version()));
}

#[test]
fn no_split_for_load_imposed_by_zones() {
    let mut state = MetaState::new();
    let first = Bootstrap {
        version: Feature::Splits.version(),
        is_automatic: true,
        ..bootstrap(3, 3, &["a", "b", "c"])
    };
    run(&mut state, Command::Bootstrap(first));
    register(&mut state, node(4, "a"));
    settle(&mut state);
    // The nodes of b and c have every slot. These splits spread the leaders.
    assert_eq!(state.groups().len(), 9);
}

#[test]
fn growing_cluster_spreads_slots_with_few_groups() {
    for (first_nodes, steps) in [(1, &[3, 6][..]), (3, &[3, 4, 5, 9, 12]), (3, &[9]), (5, &[20])] {
        let mut state = automatic(first_nodes);
        for &nodes in steps {
            for number in state.nodes().len()..nodes {
                register(&mut state, node(number as u64 + 1, ""));
            }
            settle(&mut state);
            let (slots, groups) = (state.slot_counts(), state.groups());
            let load = |node| -> usize {
                let hosted = groups.iter().filter(|(_, group)| group.touches(node));
                hosted.map(|(id, _)| slots[id]).sum()
            };
            let most = state.nodes().keys().copied().map(load).max().unwrap();
            assert!(
                most * nodes * 100 <= 3 * 4096 * 125,
                "{most} slots on one of {nodes} nodes"
            );
            // Whoever has won the elections.
            for replica in 0..3 {
                let elected = groups.iter().map(|(id, group)| (*id, group.replicas[replica].node));
                let mut leaders = std::collections::BTreeMap::from_iter(elected);
                loop {
                    let mut transfers = leader_balance(&state, &leaders, ANYWHERE);
                    if transfers.is_empty() {
                        transfers = leader_exchange(&state, &leaders, ANYWHERE);
                    }
                    if transfers.is_empty() {
                        break;
                    }
                    leaders.extend(transfers.into_iter().map(|(group, _, to)| (group, to)));
                }
                let led = |node| -> usize {
                    let led = leaders.iter().filter(|(_, leader)| **leader == node);
                    led.map(|(id, _)| slots[id]).sum()
                };
                let most = state.nodes().keys().copied().map(led).max().unwrap();
                assert!(
                    most * nodes * 100 <= 4096 * 125,
                    "one of {nodes} nodes leads {most} slots"
                );
            }
            assert!((nodes..=3 * nodes).contains(&groups.len()));
            assert!(nodes > first_nodes || groups.len() == nodes);
        }
    }
}

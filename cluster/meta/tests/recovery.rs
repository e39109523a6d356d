//! Plans of recoveries, from the survivors' reports.

use weir_meta::plan::{Loss, PlanError, RecoveryOptions, RecoveryPlan, recovery};
use weir_meta::{ClusterId, Command, GroupId, MetaState, NEWEST_VERSION, NodeId, NodeState, StartMove, recoveries};
use weir_proto::control::{SurvivingReplica, Survivor};
use weir_proto::raft::{EntryChecksum, LeaderId, LogId, LogReport, Membership, Voters};

use crate::support::{bootstrapped, node, register};

/// The term and the index of an entry.
type Entry = (u64, u64);

fn log_id((term, index): Entry) -> LogId {
    let leader = Some(LeaderId { term, replica: 1 });
    LogId { leader, index }
}

/// A log that begins with term 1, and whose last term begins with its last entry.
fn log(voters: Vec<u64>, committed: Entry, last: Entry) -> Option<LogReport> {
    Some(LogReport {
        last: Some(log_id(last)),
        committed: Some(log_id(committed)),
        term_bounds: [(1, 0), committed, last].map(log_id).into(),
        term: last.0,
        membership: Some(Membership {
            configs: vec![Voters { replicas: voters }],
            members: Vec::new(),
        }),
        ..LogReport::default()
    })
}

/// A node whose replicas all have these entries.
fn survivor(state: &MetaState, id: u64, committed: Entry, last: Entry) -> Survivor {
    let meta_voters = state.meta_voters().iter().map(|replica| replica.0).collect();
    let mut replicas = vec![SurvivingReplica {
        replica: state.node(NodeId(id)).unwrap().meta_replica.0,
        log: log(meta_voters, (1, 5), (1, 5)),
        is_healthy: true,
        ..SurvivingReplica::default()
    }];
    for (group, info) in state.groups() {
        let voters = info.replicas.iter().map(|replica| replica.id.0).collect();
        replicas.extend(info.replica_on(NodeId(id)).map(|replica| SurvivingReplica {
            group: group.0,
            replica: replica.id.0,
            log: log(voters, committed, last),
            is_healthy: true,
            ..SurvivingReplica::default()
        }));
    }
    Survivor {
        node: id,
        description: Some((&node(id, "")).into()),
        newest_version: NEWEST_VERSION,
        state: state.encode().into(),
        last_admitted: state.nodes().len() as u64,
        replicas,
        ..Survivor::default()
    }
}

fn plan(survivors: &[Survivor]) -> RecoveryPlan {
    recovery(survivors, RecoveryOptions::default()).unwrap()
}

/// For group 1: the node that continues, the loss, and the nodes that are set aside.
fn outcome(plan: &RecoveryPlan) -> (u64, Loss, Vec<u64>) {
    let group = &plan.groups[1];
    let aside = group.set_aside.iter().map(|replica| replica.node).collect();
    (group.continues.unwrap().node, group.loss, aside)
}

#[test]
fn latest_log_that_has_all_committed_entries_continues() {
    let state = bootstrapped(1, 3, &[""; 3]);
    for (case, logs, expected) in [
        (
            "a majority",
            [((1, 8), (1, 9)), ((1, 7), (1, 7))],
            (1, Loss::Nothing, vec![]),
        ),
        (
            "an uncommitted tail",
            [((1, 5), (1, 9)), ((1, 5), (2, 6))],
            (2, Loss::Nothing, vec![]),
        ),
        (
            "a later term without committed entries",
            [((1, 9), (1, 9)), ((1, 5), (2, 6))],
            (1, Loss::RecentWrites, vec![]),
        ),
        (
            "two histories",
            [((1, 9), (1, 9)), ((2, 6), (2, 6))],
            (1, Loss::RecentWrites, vec![2]),
        ),
    ] {
        let survivors = Vec::from_iter(
            (1..)
                .zip(logs)
                .map(|(id, (committed, last))| survivor(&state, id, committed, last)),
        );
        let plan = plan(&survivors);
        assert_eq!(outcome(&plan), expected, "{case}");
        assert_eq!(plan.lost_nodes, [3], "{case}");
        assert_eq!(plan.state.node(NodeId(3)).unwrap().state, NodeState::Removed);
    }
}

#[test]
fn node_that_went_back_does_not_count_for_a_majority() {
    let state = bootstrapped(1, 3, &[""; 3]);
    let mut survivors = [1, 2].map(|id| survivor(&state, id, (1, 5), (1, 5)));
    assert!(!plan(&survivors).state.recovery().unwrap().has_conflicts);
    survivors[0].is_rolled_back = true;
    assert_eq!(outcome(&plan(&survivors)), (2, Loss::RecentWrites, vec![]));
    assert!(plan(&survivors).state.recovery().unwrap().has_conflicts);
}

/// Node 3 has led term 2 twice: for node 1, and after it was put back with its memory, for node 2.
#[test]
fn replicas_with_other_commands_under_one_id_are_set_aside() {
    let state = bootstrapped(1, 3, &[""; 3]);
    let mut survivors = [(1, (2, 9)), (2, (2, 7)), (3, (2, 7))].map(|(id, last)| survivor(&state, id, last, last));
    survivors[2].is_rolled_back = true;
    for (checksums, expected) in [
        ([4, 4, 4], (1, Loss::Nothing, vec![])),
        ([4, 5, 5], (1, Loss::RecentWrites, vec![2, 3])),
    ] {
        for (survivor, checksum) in survivors.iter_mut().zip(checksums) {
            let log_id = Some(log_id((2, 7)));
            survivor.replicas[1].log.as_mut().unwrap().checksums = vec![EntryChecksum { log_id, checksum }];
        }
        assert_eq!(outcome(&plan(&survivors)), expected);
    }
}

#[test]
fn diverged_replica_continues_only_if_preferred_and_the_others_files_stay() {
    let state = bootstrapped(1, 3, &[""; 3]);
    let mut survivors = [(1, (1, 9)), (2, (2, 7)), (3, (2, 6))].map(|(id, last)| survivor(&state, id, last, last));
    survivors[0].replicas[1].log.as_mut().unwrap().divergence = "a cause".to_owned();
    assert_eq!(outcome(&plan(&survivors)), (2, Loss::Nothing, vec![1]));

    let mut options = RecoveryOptions {
        prefer: Some(NodeId(1)),
        ..RecoveryOptions::default()
    };
    let preferred = recovery(&survivors, options).unwrap();
    assert_eq!(outcome(&preferred), (1, Loss::RecentWrites, vec![2, 3]));
    assert_eq!(preferred.state.recovery().unwrap().kept_replicas.len(), 2);
    options.prefer = Some(NodeId(9));
    assert_eq!(
        recovery(&survivors, options).unwrap_err(),
        PlanError::NoSurvivor(NodeId(9))
    );
}

#[test]
fn group_of_another_history_is_named_and_its_files_stay() {
    let state = bootstrapped(1, 3, &[""; 3]);
    let mut survivors = [1, 2].map(|id| survivor(&state, id, (1, 9), (1, 9)));
    survivors[1].replicas.push(SurvivingReplica {
        group: 2,
        replica: 77,
        log: log(vec![77], (1, 4), (1, 4)),
        ..SurvivingReplica::default()
    });
    let plan = plan(&survivors);
    let unknown = plan.groups.last().unwrap();
    assert_eq!(
        (unknown.group, unknown.continues, unknown.set_aside[0].node),
        (2, None, 2)
    );
    assert_eq!(plan.state.recovery().unwrap().kept_replicas, [77]);
}

#[test]
fn repeated_recovery_supersedes_the_plan_of_a_vanished_driver() {
    let state = bootstrapped(1, 3, &[""; 3]);
    let mut survivors = [1, 2, 3].map(|id| survivor(&state, id, (1, 9), (1, 9)));
    let vanished = plan(&survivors).state.history();
    survivors[1].is_interrupted = true;
    assert!(recoveries(plan(&survivors[1..]).state.history()) > recoveries(vanished));
}

#[test]
fn any_minority_drops_exactly_the_groups_that_it_lacks() {
    for nodes in 3..=7_u64 {
        let mut state = bootstrapped(nodes, 3, &vec![""; nodes as usize]);
        // A move in progress is abandoned.
        let group = state.group(GroupId(1)).unwrap().clone();
        if let Some(to) = (1..=nodes).map(NodeId).find(|node| !group.touches(*node)) {
            let from = Some(group.replicas[0].id);
            let to = Some(to);
            state
                .apply(Command::StartMove(StartMove {
                    group: GroupId(1),
                    from,
                    to,
                }))
                .unwrap();
        }
        for set in (1..1_u64 << nodes).filter(|set| u64::from(set.count_ones()) * 2 < nodes) {
            let ids = Vec::from_iter((1..=nodes).filter(|id| set >> (id - 1) & 1 == 1));
            let plan = plan(&Vec::from_iter(
                ids.iter().map(|id| survivor(&state, *id, (1, 5), (1, 5))),
            ));
            let lacking = state
                .groups()
                .iter()
                .filter(|(_, info)| ids.iter().all(|id| info.replica_on(NodeId(*id)).is_none()));
            assert_eq!(
                plan.dropped_groups(),
                Vec::from_iter(lacking.map(|(group, _)| group.0)),
                "{ids:?}"
            );
            assert_eq!((plan.state.moves(), &plan.survivors), (0, &ids));
        }
    }
}

#[test]
fn uncommitted_registration_is_forgotten() {
    let mut state = bootstrapped(1, 3, &[""; 3]);
    register(&mut state, node(4, ""));
    let mut only = survivor(&state, 1, (1, 5), (1, 5));
    only.last_admitted = 3;
    let mut plan = plan(&[only]);
    assert_eq!(plan.lost_nodes, [2, 3]);
    assert_eq!(register(&mut plan.state, node(4, "")), NodeId(5));
}

#[test]
fn repeated_recovery_of_a_copy_keeps_its_new_id() {
    let original = bootstrapped(1, 1, &[""]);
    let as_copy = |state: &MetaState, id| {
        let options = RecoveryOptions {
            new_cluster: Some(ClusterId(id)),
            ..RecoveryOptions::default()
        };
        recovery(&[survivor(state, 1, (1, 5), (1, 5))], options).unwrap().state
    };
    let repeated = as_copy(&as_copy(&original, 77), 88);
    assert_eq!(repeated.cluster().unwrap().id, ClusterId(77));
    assert_eq!(repeated.copied_from(), original.cluster().map(|cluster| cluster.id));
    assert_eq!(recoveries(repeated.history()), 2);
    assert_eq!(MetaState::decode(&repeated.encode()).unwrap(), repeated);
}

#[test]
fn recovery_ends_cordons() {
    let mut state = bootstrapped(1, 3, &[""; 3]);
    state.apply(Command::Upgrade { to: NEWEST_VERSION }).unwrap();
    for node in [1, 2] {
        state.apply(Command::Cordon(NodeId(node))).unwrap();
    }
    let plan = plan(&[survivor(&state, 1, (1, 5), (1, 5))]);
    assert!(plan.state.cordoned_nodes().is_empty());
    assert_eq!(plan.drops.last().unwrap(), "the cordon of node 1");
}

#[test]
fn plan_names_what_each_lost_group_has_stored() {
    let mut state = bootstrapped(2, 3, &[""; 3]);
    let drops = |state: &MetaState, lost: &[u64]| {
        let mut survivors = [1, 2].map(|id| survivor(state, id, (1, 5), (1, 5)));
        for survivor in &mut survivors {
            survivor.replicas.retain(|replica| !lost.contains(&replica.group));
        }
        plan(&survivors).drops.join("\n")
    };
    assert_eq!(drops(&state, &[]), "");
    let [first, second] = [1, 2].map(|group| drops(&state, &[group]));
    assert!(first.contains("all subscriptions stored in group 1,"), "{first}");
    assert_ne!(first.contains("sign webhooks"), second.contains("sign webhooks"));
    assert!(!first.contains("policies") && !second.contains("policies"));
    assert!(drops(&state, &[1, 2]).contains("all policies"));
    state.apply(Command::SetDraining(NodeId(2))).unwrap();
    assert_eq!(drops(&state, &[]), "the decommissioning of node 2");
}

//! Random histories: the invariants of every state, and the results of the planners.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{leader_balance, meta_voters, necessary_moves, optional_moves};
use weir_meta::{
    Bootstrap, Command, GroupId, MetaState, NEWEST_VERSION, NewNode, NodeId, NodeState, ReplaceNode, ReplicaId,
    StartMove,
};

use crate::commands::{bootstrap, command, node};
use crate::support::{ANYWHERE, assert_settled, best_spread, finish_all, ids, spread, start_all};

/// One step of a history: a random command, or one that fits the state.
#[derive(Debug, Clone)]
enum Step {
    Any(Command),
    Finish(Index),
    Abort(Index),
    RemoveReplica(Index, Index),
    Plan(usize),
    Rebalance(usize),
    Voters,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => command().prop_map(Step::Any),
        3 => any::<Index>().prop_map(Step::Finish),
        1 => any::<Index>().prop_map(Step::Abort),
        1 => (any::<Index>(), any::<Index>()).prop_map(|(group, replica)| Step::RemoveReplica(group, replica)),
        2 => (0..6usize).prop_map(Step::Plan),
        1 => (0..6usize).prop_map(Step::Rebalance),
        1 => Just(Step::Voters),
    ]
}

/// The commands of a step.
fn commands(state: &MetaState, step: &Step) -> Vec<Command> {
    let under_way = |index: &Index| {
        let moving: Vec<_> = state
            .groups()
            .iter()
            .filter(|(_, group)| group.change.is_some())
            .collect();
        (!moving.is_empty()).then(|| *index.get(&moving))
    };
    let starts = |moves: Vec<StartMove>| moves.into_iter().map(Command::StartMove).collect();
    match step {
        Step::Any(command) => vec![command.clone()],
        Step::Finish(index) => under_way(index)
            .map(|(group, info)| Command::FinishMove {
                group: *group,
                replicas: ids(info),
            })
            .into_iter()
            .collect(),
        Step::Abort(index) => under_way(index)
            .and_then(|(group, info)| {
                let started_version = info.change?.started_version;
                Some(Command::AbortMove {
                    group: *group,
                    started_version,
                })
            })
            .into_iter()
            .collect(),
        Step::RemoveReplica(group, replica) => {
            let group = GroupId(1 + group.index(state.groups().len()) as u64);
            let from = replica.get(&state.group(group).unwrap().replicas).id;
            vec![Command::StartMove(StartMove {
                group,
                from: Some(from),
                to: None,
            })]
        }
        Step::Plan(max_parallel) => starts(necessary_moves(state, &ClusterSpace::default(), *max_parallel)),
        Step::Rebalance(max_parallel) => starts(optional_moves(state, &ClusterSpace::default(), *max_parallel)),
        Step::Voters => vec![Command::RecordMetaVoters(meta_voters(state, state.meta_voters()))],
    }
}

/// The ids seen so far.
#[derive(Default)]
struct Seen {
    /// The group and node of each replica id.
    replicas: BTreeMap<ReplicaId, (GroupId, NodeId)>,
    /// The UUID of each node id.
    nodes: BTreeMap<NodeId, weir_meta::NodeUuid>,
}

impl Seen {
    /// Checks that ids never change their meaning, and that new ones are higher than all earlier ones.
    fn look_at(&mut self, state: &MetaState) {
        let (last_replica, last_node) = (self.replicas.keys().last().copied(), self.nodes.keys().last().copied());
        let placed = state.groups().iter().flat_map(|(id, group)| {
            let members = group.replicas.iter().copied().chain(group.incoming());
            members.map(|replica| (replica.id, (*id, replica.node)))
        });
        let meta = state
            .nodes()
            .iter()
            .map(|(id, node)| (node.meta_replica, (GroupId::META, *id)));
        for (replica, place) in placed.chain(meta) {
            if !self.replicas.contains_key(&replica) {
                assert!(Some(replica) > last_replica, "replica id {replica} again");
            }
            assert_eq!(
                *self.replicas.entry(replica).or_insert(place),
                place,
                "replica id {replica}"
            );
        }
        for (id, node) in state.nodes() {
            if !self.nodes.contains_key(id) {
                assert!(Some(*id) > last_node, "node id {id} again");
            }
            assert_eq!(*self.nodes.entry(*id).or_insert(node.uuid), node.uuid, "node id {id}");
        }
        assert!(self.nodes.keys().all(|id| state.node(*id).is_some()));
    }
}

/// Independent of `MetaState::check`, so that a mistake there does not hide one in `apply`.
fn assert_invariants(state: &MetaState) {
    state.check().unwrap();
    let cluster = state.cluster().unwrap();
    let mut replica_ids = BTreeSet::new();
    for (id, group) in state.groups() {
        let present: Vec<_> = group.replicas.iter().copied().chain(group.incoming()).collect();
        let nodes: BTreeSet<_> = present.iter().map(|replica| replica.node).collect();
        assert_eq!(nodes.len(), present.len(), "group {id}: two replicas on a node");
        assert!(
            !group.replicas.is_empty() && !group.wanted().is_empty(),
            "group {id}: no replica"
        );
        assert!(
            group.wanted().len() <= cluster.replication_factor as usize,
            "group {id}: too many replicas"
        );
        for replica in present {
            assert_ne!(state.node(replica.node).unwrap().state, NodeState::Removed);
            assert!(replica_ids.insert(replica.id));
        }
    }
    let in_use = || state.nodes().values().filter(|node| node.state.in_use());
    let peers: BTreeSet<_> = in_use().map(|node| &node.addresses.peer).collect();
    assert_eq!(peers.len(), in_use().count());
    let uuids: BTreeSet<_> = state.nodes().values().map(|node| node.uuid).collect();
    assert_eq!(uuids.len(), state.nodes().len());
}

/// Runs a history, and checks every state. Returns the last state and the log.
fn run(bootstrap: Bootstrap, steps: &[Step]) -> (MetaState, Vec<Command>) {
    let (mut state, mut log, mut seen) = (MetaState::new(), Vec::new(), Seen::default());
    let first = Command::Bootstrap(bootstrap);
    state.apply(first.clone()).unwrap();
    log.push(first);
    assert_invariants(&state);
    seen.look_at(&state);
    let mut settled = state.cluster().cloned();
    let groups: Vec<_> = state.groups().keys().copied().collect();
    assert!(
        settled
            .iter()
            .all(|cluster| cluster.slots.groups().all(|group| groups.contains(&group)))
    );
    for step in steps {
        let planned = !matches!(step, Step::Any(_) | Step::RemoveReplica(..));
        for command in commands(&state, step) {
            let before = state.clone();
            log.push(command.clone());
            match state.apply(command.clone()) {
                Ok(outcome) => {
                    assert_eq!(outcome.version, state.version());
                    let grown = state.version() - before.version();
                    assert_eq!(grown, u64::from(state != before), "{command:?}");
                }
                Err(error) => {
                    assert_eq!(state, before, "{command:?}");
                    assert!(!planned, "{command:?}: {error}");
                }
            }
            assert_invariants(&state);
            seen.look_at(&state);
            if let (Command::Upgrade { to: 0..=NEWEST_VERSION }, Some(cluster)) = (&command, &mut settled) {
                // Everything else is fixed.
                cluster.version = cluster.version.max(state.cluster_version());
            }
            assert_eq!(state.cluster(), settled.as_ref());
            assert!(state.groups().keys().eq(&groups));
        }
        assert_voters(&state);
    }
    (state, log)
}

fn assert_voters(state: &MetaState) {
    let voters = meta_voters(state, state.meta_voters());
    assert!(
        [1, 3, 5].contains(&voters.len()) || voters == *state.meta_voters(),
        "{voters:?}"
    );
    assert_eq!(meta_voters(state, &voters), voters, "voters have no rest");
    let of_active = |voter: &&ReplicaId| state.active_nodes().any(|(_, info)| info.meta_replica == **voter);
    let active = voters.iter().filter(of_active).count();
    assert_eq!(
        active,
        voters.len().min(state.active_nodes().count()),
        "a voter that goes has an active node's place"
    );
}

/// Plans and finishes moves until nothing is left to do.
fn settle(state: &mut MetaState, max_parallel: usize, plan: fn(&MetaState, &ClusterSpace, usize) -> Vec<StartMove>) {
    for _ in 0..500 {
        let commands = plan(state, &ClusterSpace::default(), max_parallel);
        start_all(state, &commands);
        if finish_all(state) == 0 && commands.is_empty() {
            return;
        }
    }
    panic!("no end: {state:?}");
}

/// What operators do to nodes, without manual moves.
fn operation() -> impl Strategy<Value = Step> {
    let id = || (1..9u64).prop_map(NodeId);
    prop_oneof![
        4 => node().prop_map(Command::RegisterNode),
        2 => id().prop_map(Command::SetDraining),
        1 => id().prop_map(Command::SetActive),
        1 => id().prop_map(Command::RemoveNode),
        1 => (id(), id()).prop_map(|(old, new)| Command::ReplaceNode(ReplaceNode { old, new })),
    ]
    .prop_map(Step::Any)
}

/// `PROPTEST_CASES` sets the number of cases. The default is 256.
fn config() -> ProptestConfig {
    ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn invariants_hold_and_equal_logs_make_equal_states(bootstrap in bootstrap(), steps in vec(step(), 0..60)) {
        let (state, log) = run(bootstrap, &steps);
        let mut again = MetaState::new();
        for command in &log {
            // Encoded and decoded, as on replicas.
            let command = Command::decode(&command.encode()).unwrap();
            let _ = again.apply(command);
            again = MetaState::decode(&again.encode()).unwrap();
        }
        prop_assert_eq!(&again, &state);
        prop_assert_eq!(again.encode(), state.encode());
    }

    /// After any history, once there are as many active nodes as the replication factor, every group gets all its replicas,
    /// and draining and lost nodes lose theirs.
    #[test]
    fn planning_converges(
        bootstrap in bootstrap(),
        steps in vec(prop_oneof![3 => operation(), 1 => step()], 0..40),
        fresh in 4..7u64,
        max_parallel in 1..6usize,
    ) {
        let factor = bootstrap.replication_factor as usize;
        let (mut state, _) = run(bootstrap, &steps);
        for number in 0..fresh {
            let new: NewNode = crate::support::on_host(u128::from(1000 + number), 1000 + number, "b");
            state.apply(Command::RegisterNode(new)).unwrap();
        }
        settle(&mut state, max_parallel, necessary_moves);
        assert_settled(&state);
        prop_assert_eq!(state.wanted_replicas(), factor);

        // The remaining nodes have no replicas. At most, they still have a vote.
        let voters = meta_voters(&state, state.meta_voters());
        state.apply(Command::RecordMetaVoters(voters)).unwrap();
        let leaving: Vec<_> = state.nodes().iter().filter(|(_, info)| info.state != NodeState::Active).map(|(id, _)| *id).collect();
        for node in leaving {
            state.apply(Command::RemoveNode(node)).unwrap();
        }

        // Rebalancing ends, too, and spreads the replicas over the zones as well as possible.
        settle(&mut state, max_parallel, optional_moves);
        assert_settled(&state);
        prop_assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 9), vec![]);
        for group in state.groups().values() {
            prop_assert_eq!(spread(&state, group), best_spread(&state, factor));
        }
    }

    /// Planning ends with any number of nodes, after every possible move.
    #[test]
    fn planning_ends_with_too_few_nodes(bootstrap in bootstrap(), steps in vec(operation(), 0..40)) {
        let (mut state, _) = run(bootstrap, &steps);
        settle(&mut state, 3, necessary_moves);
        for group in state.groups().values() {
            prop_assert!(group.replicas.len() >= state.wanted_replicas());
            let goes = |node| state.node(node).unwrap().state != NodeState::Active;
            if group.replicas.iter().any(|replica| goes(replica.node)) {
                prop_assert!(state.active_nodes().all(|(node, _)| group.replica_on(node).is_some()));
            }
        }
    }

    #[test]
    fn leader_balance_targets_active_replicas_in_one_pass(
        bootstrap in bootstrap(),
        steps in vec(step(), 0..40),
        picks in vec(any::<Index>(), 8),
    ) {
        let (state, _) = run(bootstrap, &steps);
        let mut leaders: BTreeMap<_, _> = state
            .groups()
            .iter()
            .zip(&picks)
            .map(|((id, group), pick)| (*id, pick.get(&group.replicas).node))
            .collect();
        for (group, from, to) in leader_balance(&state, &leaders, ANYWHERE) {
            prop_assert_eq!(leaders.insert(group, to), Some(from));
            prop_assert_eq!(state.node(to).unwrap().state, NodeState::Active);
            prop_assert!(state.group(group).unwrap().wanted().iter().any(|replica| replica.node == to));
            prop_assert!(state.group(group).unwrap().replica_on(to).is_some());
        }
        prop_assert_eq!(leader_balance(&state, &leaders, ANYWHERE), vec![]);
    }
}

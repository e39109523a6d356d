//! Cordons, pins, and the balancer's plans with them.

use std::collections::BTreeMap;

use prost::Message as _;
use weir_meta::Command::{Cordon, PinLeader, Uncordon};
use weir_meta::placement::ClusterSpace;
use weir_meta::plan::{leader_transfers, necessary_moves, optional_moves};
use weir_meta::{Command, GroupId, MetaError, MetaState, NEWEST_VERSION, NodeId};
use weir_protocol::Timestamp;

use crate::support::{apply_all, bootstrapped, node, on_host, register};

const START: Timestamp = Timestamp::from_millis(1_800_000_000_000);

fn three_nodes(groups: u64) -> MetaState {
    let mut state = bootstrapped(groups, 3, &[""; 3]);
    state.apply(Command::Upgrade { to: NEWEST_VERSION }).unwrap();
    state
}

/// Applies a command. The command, its error and the new state must survive their encodings.
fn apply(state: &mut MetaState, command: Command) -> Result<(), MetaError> {
    assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    let result = state.apply(command).map(drop);
    assert_eq!(MetaState::decode(&state.encode()).unwrap(), *state);
    result.map_err(|error| MetaError::decode(&error.encode()).unwrap())
}

fn pin(group: u64, from: u64, to: u64) -> Command {
    PinLeader {
        group: GroupId(group),
        from: NodeId(from),
        to: NodeId(to),
        at: START,
    }
}

/// The leaders' nodes of groups 1, 2, ... once the balancer has nothing left to do.
fn balanced(state: &MetaState, leaders: &[u64], seconds: u64, sick: &[u64]) -> Vec<u64> {
    let mut leaders = BTreeMap::from_iter((1..).map(GroupId).zip(leaders.iter().copied().map(NodeId)));
    for _ in 0..10 {
        let now = START.plus_seconds(seconds);
        let transfers = leader_transfers(state, &leaders, now, |_, node| !sick.contains(&node.0));
        if transfers.is_empty() {
            return leaders.values().map(|node| node.0).collect();
        }
        leaders.extend(transfers.into_iter().map(|(group, _, to)| (group, to)));
    }
    panic!("the balancer does not come to an end: {leaders:?}");
}

fn counts(leaders: &[u64]) -> [usize; 3] {
    [1, 2, 3].map(|node| leaders.iter().filter(|leader| **leader == node).count())
}

#[test]
fn leadership_commands_need_their_version() {
    let mut state = bootstrapped(1, 3, &[""; 3]);
    state.apply(Command::Upgrade { to: 7 }).unwrap();
    for command in [Cordon(NodeId(1)), Uncordon(NodeId(1)), pin(1, 1, 2)] {
        assert_eq!(apply(&mut state, command), Err(MetaError::NeedsVersion(8)));
    }
}

#[test]
fn leadership_commands_refuse_unknown_ids() {
    let mut state = three_nodes(1);
    for command in [Cordon(NodeId(9)), Uncordon(NodeId(9)), pin(1, 9, 2), pin(1, 1, 9)] {
        assert_eq!(apply(&mut state, command), Err(MetaError::UnknownNode(NodeId(9))));
    }
    assert_eq!(
        apply(&mut state, pin(0, 1, 2)),
        Err(MetaError::UnknownGroup(GroupId(0)))
    );
}

#[test]
fn decode_refuses_invalid_cordons_and_pins() {
    let mut state = three_nodes(1);
    apply(&mut state, pin(1, 1, 2)).unwrap();
    let changes: [fn(&mut weir_proto::meta::State); 4] = [
        |message| message.cordoned_nodes.push(9),
        |message| message.cordoned_nodes.push(2),
        |message| message.pins[0].group = 9,
        |message| message.cluster.as_mut().unwrap().cluster_version = 7,
    ];
    for change in changes {
        let mut message = (&state).into();
        change(&mut message);
        assert!(MetaState::decode(&message.encode_to_vec()).is_err());
    }
}

#[test]
fn cordon_moves_no_data_and_leaves_one_node() {
    let mut state = three_nodes(3);
    for node in [1, 2, 2] {
        apply(&mut state, Cordon(NodeId(node))).unwrap();
    }
    assert_eq!(necessary_moves(&state, &ClusterSpace::default(), 4), []);
    assert_eq!(optional_moves(&state, &ClusterSpace::default(), 4), []);
    assert_eq!(apply(&mut state, Cordon(NodeId(3))), Err(MetaError::NoNodeLeftToLead));
    assert!(!state.is_cordoned(NodeId(3)));
    apply(&mut state, Uncordon(NodeId(1))).unwrap();
    apply(&mut state, Cordon(NodeId(3))).unwrap();
    assert_eq!(*state.cordoned_nodes(), [NodeId(2), NodeId(3)].into());
}

#[test]
fn cordon_outlasts_restart_and_rejoin_but_not_removal() {
    let mut state = three_nodes(1);
    let old = register(&mut state, node(4, ""));
    apply(&mut state, Cordon(old)).unwrap();
    register(&mut state, node(4, ""));
    assert!(state.is_cordoned(old));
    let new = register(&mut state, on_host(44, 4, ""));
    apply_all(&mut state, &[Command::RemoveNode(old)]);
    assert_eq!(*state.cordoned_nodes(), [new].into());
    assert_eq!(apply(&mut state, Cordon(old)), Err(MetaError::NodeRemoved(old)));
}

#[test]
fn pin_ends_with_time_or_cordon() {
    let mut state = three_nodes(1);
    let group = GroupId(1);
    apply(&mut state, pin(1, 1, 2)).unwrap();
    assert_eq!(state.pinned_leader(group, START.plus_seconds(599)), Some(NodeId(2)));
    assert_eq!(state.pinned_leader(group, START.plus_seconds(600)), None);
    assert_eq!(state.pinned_leader(group, Timestamp::from_millis(1)), None);
    apply(&mut state, Cordon(NodeId(2))).unwrap();
    apply(&mut state, pin(1, 1, 2)).unwrap();
    assert_eq!(state.pinned_leader(group, START), None);
}

#[test]
fn balancer_keeps_transfer_for_ten_minutes() {
    let mut state = three_nodes(6);
    // The transfer, its repetition after it has succeeded, and a second one of the same group.
    for (from, to) in [(1, 2), (2, 2), (2, 3)] {
        apply(&mut state, pin(1, from, to)).unwrap();
        let leaders = [to, 1, 2, 2, 3, 3];
        assert_eq!(balanced(&state, &leaders, 599, &[]), leaders);
        assert_eq!(counts(&balanced(&state, &leaders, 600, &[])), [2, 2, 2]);
    }
}

#[test]
fn balancer_spreads_other_groups_around_pin() {
    let mut state = three_nodes(6);
    apply(&mut state, pin(1, 1, 2)).unwrap();
    let leaders = balanced(&state, &[2; 6], 0, &[]);
    assert_eq!((leaders[0], counts(&leaders)), (2, [0, 3, 3]));
    // The pin has no effect while another node leads its group.
    assert_eq!(counts(&balanced(&state, &[3, 2, 2, 2, 3, 3], 0, &[])), [2, 2, 2]);
}

#[test]
fn balancer_drains_node_despite_pin() {
    let mut state = three_nodes(3);
    apply(&mut state, pin(1, 1, 2)).unwrap();
    state.apply(Command::SetDraining(NodeId(2))).unwrap();
    assert_eq!(balanced(&state, &[2, 2, 3], 0, &[3]), [1, 1, 3]);
}

#[test]
fn balancer_plans_among_nodes_that_may_lead() {
    let mut state = three_nodes(6);
    assert_eq!(counts(&balanced(&state, &[1; 6], 0, &[3])), [3, 3, 0]);
    // A node that misses a survey loses nothing.
    let even = [1, 1, 2, 2, 3, 3];
    assert_eq!(balanced(&state, &even, 0, &[3]), even);
    apply(&mut state, Cordon(NodeId(2))).unwrap();
    assert_eq!(counts(&balanced(&state, &[1; 6], 0, &[])), [3, 0, 3]);
}

#[test]
fn balancer_exchanges_unequal_groups_unless_pinned() {
    let mut state = three_nodes(3);
    state
        .apply(Command::StartSplit {
            group: GroupId(3),
            version: state.version(),
        })
        .unwrap();
    state.apply(Command::ActivateSplit { id: state.version() }).unwrap();
    // Groups 1 and 2 have twice the slots of groups 3 and 4, so no single transfer helps.
    let uneven = [1, 1, 2, 2];
    let leaders = balanced(&state, &uneven, 0, &[3]);
    assert_eq!(counts(&leaders), [2, 2, 0]);
    assert_ne!(leaders[0], leaders[1]);
    apply(&mut state, pin(1, 2, 1)).unwrap();
    assert_eq!(balanced(&state, &uneven, 0, &[3]), uneven);
}

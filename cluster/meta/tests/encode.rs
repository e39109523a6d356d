//! Encodings: round trips, pinned bytes, unknown fields, invalid values.

use proptest::prelude::*;
use prost::Message;
use weir_meta::placement::ClusterSpace;
use weir_meta::plan::necessary_moves;
use weir_meta::{
    Addresses, Bootstrap, BootstrapRefusal, ClusterId, Command, DecodeError, GroupId, MetaError, MetaState, Move,
    NewNode, NodeId, NodeState, NodeUuid, Outcome, Reason, Registered, ReplaceNode, Replica, ReplicaId, Reply,
    StartMove, StateError, TokenInfo,
};
use weir_proto::meta as pb;

use crate::commands::command;
use crate::support::{bootstrapped, node, register};

fn fnv(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |digest, byte| {
        (digest ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

fn moving() -> MetaState {
    let mut state = bootstrapped(4, 3, &["a", "b", "c"]);
    let new = register(&mut state, node(4, "d"));
    state
        .apply(Command::ReplaceNode(ReplaceNode { old: NodeId(2), new }))
        .unwrap();
    state
}

/// A field that no build knows: number 1000, a varint.
const UNKNOWN_FIELD: [u8; 3] = [0xc0, 0x3e, 0x01];

/// Every replica computes the bootstrapped state, so the state and its bytes must be the same in every build.
#[test]
fn bootstrapped_state_matches_golden_hash() {
    assert_eq!(
        fnv(&bootstrapped(16, 3, &["a", "b", "c"]).encode()),
        0xecf1_fcc3_2717_ecff
    );
    assert_eq!(
        fnv(&bootstrapped(16, 3, &["a", "b", "c", "a", "b"]).encode()),
        0xa21d_09b6_6d7f_254d
    );
    assert_eq!(fnv(&moving().encode()), 0xb572_5db9_d40b_26ff);
}

/// Logs, peers and disks have these bytes.
#[test]
fn messages_match_golden_bytes() {
    let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let (node, group, replica) = (NodeId(7), GroupId(8), ReplicaId(300));
    let new_node = NewNode {
        uuid: NodeUuid(5),
        addresses: Addresses {
            peer: "p:1".parse().unwrap(),
            client: "c:2".parse().unwrap(),
            admin: "a:3".parse().unwrap(),
        },
        zone: "a".parse().unwrap(),
    };
    let found = |version| Bootstrap {
        cluster: ClusterId(6),
        groups: 2,
        replication_factor: 3,
        version,
        is_automatic: false,
        nodes: vec![new_node.clone()],
    };
    let commands = [
        (
            Command::Bootstrap(found(1)),
            "0a3e0a10000000000000000000000000000000061002180322260a100000000000000000000000000000000512120a03703a311203633a321a03613a33220161",
        ),
        (
            Command::Bootstrap(found(2)),
            "0a400a10000000000000000000000000000000061002180322260a100000000000000000000000000000000512120a03703a311203633a321a03613a332201612802",
        ),
        (
            Command::RegisterNode(new_node.clone()),
            "12260a100000000000000000000000000000000512120a03703a311203633a321a03613a33220161",
        ),
        (
            Command::UpdateNode {
                node,
                addresses: new_node.addresses.clone(),
                zone: new_node.zone.clone(),
            },
            "1a16080712120a03703a311203633a321a03613a33220161",
        ),
        (
            Command::StartMove(StartMove {
                group,
                from: Some(replica),
                to: Some(node),
            }),
            "2207080810ac021807",
        ),
        (
            Command::FinishMove {
                group,
                replicas: [ReplicaId(1), replica].into(),
            },
            "2a070808120301ac02",
        ),
        (
            Command::AbortMove {
                group,
                started_version: 9,
            },
            "320408081009",
        ),
        (Command::SetDraining(node), "3807"),
        (Command::SetActive(node), "4007"),
        (Command::RemoveNode(node), "4807"),
        (
            Command::ReplaceNode(ReplaceNode {
                old: node,
                new: NodeId(9),
            }),
            "520408071009",
        ),
        (
            Command::RecordMetaVoters([ReplicaId(1), replica].into()),
            "5a050a0301ac02",
        ),
        (Command::Upgrade { to: 2 }, "6002"),
        (
            Command::CreateToken {
                name: "web".to_owned(),
                token: TokenInfo {
                    hash: [1; 32],
                    grants: vec!["read:a".to_owned()],
                    expires_at: Some(9),
                },
            },
            "6a310a03776562122001010101010101010101010101010101010101010101010101010101010101011a06726561643a612009",
        ),
        (Command::RevokeToken("web".to_owned()), "7203776562"),
        (Command::SetEpoch(7), "a00107"),
        (Command::RecordBackup(7), "a80107"),
    ];
    for (command, bytes) in commands {
        assert_eq!(hex(command.encode()), bytes, "{command:?}");
    }
    let to = Replica { id: ReplicaId(3), node };
    let change = Move {
        from: Some(replica),
        to: Some(to),
        started_version: 9,
    };
    let replies = [
        (Reply::Done, "08051200"),
        (
            Reply::Registered(Registered {
                node,
                meta_replica: replica,
                lost: Some(NodeId(3)),
            }),
            "08051a07080710ac021803",
        ),
        (
            Reply::MoveStarted(group, change),
            "0805220f0808120b08ac021204080310071809",
        ),
        (Reply::Replacing([GroupId(1), group].into()), "08052a040a020108"),
    ];
    for (reply, bytes) in replies {
        let outcome = Outcome { version: 5, reply };
        assert_eq!(hex(outcome.encode()), bytes, "{outcome:?}");
    }
    let errors = [
        (
            MetaError::AlreadyBootstrapped(ClusterId(5)),
            "0802121000000000000000000000000000000005",
        ),
        (MetaError::Bootstrap(BootstrapRefusal::Version), "08031806"),
        (MetaError::UnknownReplica { group, replica }, "0807280830ac02"),
        (
            MetaError::NodeState {
                node,
                state: NodeState::Removed,
            },
            "080b20073805",
        ),
        (
            MetaError::NotRemovable {
                node,
                reasons: vec![Reason::Active, Reason::Hosts { group, replica }],
            },
            "081620074202080142070803100818ac02",
        ),
        (MetaError::NoNodeLeftToLead, "08142800"),
        (MetaError::UnknownVersion(9), "08184809"),
        (MetaError::NeedsVersion(3), "08194803"),
        (MetaError::TokenExists, "081a"),
        (MetaError::TooManyTokens, "081b"),
        (MetaError::InvalidToken, "081c"),
    ];
    for (error, bytes) in errors {
        assert_eq!(hex(error.encode()), bytes, "{error:?}");
    }
}

#[test]
fn every_error_round_trips() {
    let (node, group, replica) = (NodeId(7), GroupId(8), ReplicaId(9));
    let mut errors = vec![
        MetaError::NotBootstrapped,
        MetaError::AlreadyBootstrapped(ClusterId(5)),
        MetaError::NilUuid,
        MetaError::UnknownNode(node),
        MetaError::UnknownGroup(GroupId::META),
        MetaError::UnknownReplica { group, replica },
        MetaError::UnknownMetaReplica(replica),
        MetaError::NoMetaVoter,
        MetaError::NodeRemoved(node),
        MetaError::AddressTaken(node),
        MetaError::TooManyNodes,
        MetaError::MoveUnderWay(group),
        MetaError::NoMove(group),
        MetaError::OtherMove(group),
        MetaError::EmptyMove,
        MetaError::AlreadyHosted { group, node },
        MetaError::Full(group),
        MetaError::LastReplica(group),
        MetaError::NoNodeLeftToLead,
        MetaError::SameNode,
        MetaError::NoIdLeft,
        MetaError::UnknownVersion(9),
        MetaError::NeedsVersion(3),
        MetaError::TokenExists,
        MetaError::TooManyTokens,
        MetaError::InvalidToken,
        MetaError::NotRemovable {
            node,
            reasons: vec![
                Reason::Active,
                Reason::MetaVoter,
                Reason::Hosts { group, replica },
                Reason::Stuck { group, replica },
                Reason::MoveTarget { group, replica },
            ],
        },
    ];
    let states = [
        NodeState::Active,
        NodeState::Draining,
        NodeState::Lost { draining: false },
        NodeState::Lost { draining: true },
        NodeState::Removed,
    ];
    errors.extend(states.map(|state| MetaError::NodeState { node, state }));
    let bootstrap = [
        BootstrapRefusal::NilCluster,
        BootstrapRefusal::Groups,
        BootstrapRefusal::ReplicationFactor,
        BootstrapRefusal::Nodes,
        BootstrapRefusal::NotDistinct,
        BootstrapRefusal::Version,
    ];
    errors.extend(bootstrap.map(MetaError::Bootstrap));
    for error in errors {
        let mut bytes = error.encode();
        assert_eq!(MetaError::decode(&bytes), Ok(error.clone()));
        bytes.extend(UNKNOWN_FIELD);
        assert_eq!(MetaError::decode(&bytes), Ok(error.clone()));
        assert!(!error.to_string().is_empty());
    }
}

#[test]
fn error_text_truncates_long_list_of_reasons() {
    let reasons = (1..=5)
        .map(|id| Reason::Hosts {
            group: GroupId(id),
            replica: ReplicaId(id),
        })
        .collect();
    let text = MetaError::NotRemovable {
        node: NodeId(3),
        reasons,
    }
    .to_string();
    assert_eq!(
        text,
        "node 3 cannot be removed yet: it hosts replica 1 of group 1; it hosts replica 2 of group 2; it hosts replica 3 \
         of group 3; and 2 more reasons"
    );
}

#[test]
fn every_outcome_round_trips() {
    let to = Replica {
        id: ReplicaId(3),
        node: NodeId(4),
    };
    let replies = [
        Reply::Done,
        Reply::Registered(Registered {
            node: NodeId(1),
            meta_replica: ReplicaId(2),
            lost: None,
        }),
        Reply::Registered(Registered {
            node: NodeId(1),
            meta_replica: ReplicaId(2),
            lost: Some(NodeId(3)),
        }),
        Reply::MoveStarted(
            GroupId(1),
            Move {
                from: Some(ReplicaId(2)),
                to: Some(to),
                started_version: 9,
            },
        ),
        Reply::Replacing([GroupId(1), GroupId(3)].into()),
        Reply::Replacing([].into()),
    ];
    for reply in replies {
        let outcome = Outcome { version: 5, reply };
        let mut bytes = outcome.encode();
        assert_eq!(Outcome::decode(&bytes), Ok(outcome.clone()));
        bytes.extend(UNKNOWN_FIELD);
        assert_eq!(Outcome::decode(&bytes), Ok(outcome));
    }
}

#[test]
fn states_round_trip_and_new_fields_are_skipped() {
    for state in [MetaState::new(), bootstrapped(1024, 7, &[""; 9]), moving()] {
        let mut bytes = state.encode();
        assert_eq!(MetaState::decode(&bytes), Ok(state.clone()));
        bytes.extend(UNKNOWN_FIELD);
        assert_eq!(MetaState::decode(&bytes), Ok(state));
    }
}

#[test]
fn unknown_kinds_are_refused() {
    let unknown = [UNKNOWN_FIELD.as_slice(), &[]];
    for bytes in unknown {
        assert_eq!(Command::decode(bytes), Err(DecodeError::Impossible("command")));
        assert_eq!(Outcome::decode(bytes), Err(DecodeError::Impossible("answer")));
        assert_eq!(MetaError::decode(bytes), Err(DecodeError::Impossible("error code")));
    }
    assert!(matches!(MetaState::decode(&[0xff]), Err(DecodeError::Protobuf(_))));
}

/// Changes a state's message and decodes the result.
fn changed(change: impl FnOnce(&mut pb::State)) -> DecodeError {
    let mut message = pb::State::decode(moving().encode().as_slice()).unwrap();
    change(&mut message);
    MetaState::decode(&message.encode_to_vec()).unwrap_err()
}

#[test]
fn impossible_values_are_refused() {
    let impossible = DecodeError::Impossible;
    assert_eq!(
        changed(|m| m.cluster.as_mut().unwrap().id.truncate(15)),
        impossible("cluster id")
    );
    assert_eq!(
        changed(|m| m.cluster.as_mut().unwrap().slots.truncate(4095)),
        impossible("slot table")
    );
    assert_eq!(
        changed(|m| m.cluster.as_mut().unwrap().slots[0] = 0),
        impossible("slot table")
    );
    assert_eq!(changed(|m| m.groups[0].id = 0), impossible("group id"));
    assert_eq!(changed(|m| m.groups[0].replicas[0].id = 0), impossible("replica id"));
    assert_eq!(changed(|m| m.groups[0].replicas[0].node = 0), impossible("node id"));
    assert_eq!(
        changed(|m| m.groups[1].id = 1),
        impossible("group or node listed twice")
    );
    assert_eq!(changed(|m| m.nodes[1].id = 1), impossible("group or node listed twice"));
    assert_eq!(
        changed(|m| m.nodes[0].uuid = vec![0; 17].into()),
        impossible("node uuid")
    );
    assert_eq!(changed(|m| m.nodes[0].addresses = None), impossible("addresses"));
    assert_eq!(
        changed(|m| m.nodes[0].addresses.as_mut().unwrap().peer.clear()),
        impossible("address")
    );
    assert_eq!(
        changed(|m| m.nodes[0].addresses.as_mut().unwrap().zone.push('/')),
        impossible("zone")
    );
    assert_eq!(changed(|m| m.nodes[0].state = 0), impossible("node state"));
    assert_eq!(changed(|m| m.nodes[0].meta_replica = 0), impossible("replica id"));
    assert_eq!(
        changed(|m| m.meta_voters.push(1)),
        impossible("set with an element twice")
    );
}

#[test]
fn impossible_states_are_refused() {
    let broken = |change: fn(&mut pb::State)| match changed(change) {
        DecodeError::State(error) => error,
        other => panic!("{other}"),
    };
    let (group, node) = (StateError::Group(GroupId(1)), |id| StateError::Node(NodeId(id)));
    assert_eq!(broken(|m| m.cluster = None), StateError::NoCluster);
    assert_eq!(
        broken(|m| m.cluster.as_mut().unwrap().id = vec![0; 16].into()),
        StateError::Cluster
    );
    assert_eq!(
        broken(|m| m.cluster.as_mut().unwrap().replication_factor = 0),
        StateError::Cluster
    );
    assert_eq!(
        broken(|m| m.cluster.as_mut().unwrap().first_nodes = 5),
        StateError::Cluster
    );
    assert_eq!(broken(|m| m.version = 0), StateError::Cluster);
    assert_eq!(
        broken(|m| m.cluster.as_mut().unwrap().cluster_version = weir_meta::NEWEST_VERSION + 1),
        StateError::Newer(weir_meta::NEWEST_VERSION + 1)
    );
    assert_eq!(
        broken(|m| m.cluster.as_mut().unwrap().hash_version = 2),
        StateError::Hash(2)
    );
    assert_eq!(broken(|m| m.cluster.as_mut().unwrap().slots[9] = 5), StateError::Slots);
    assert_eq!(broken(|m| m.groups[3].id = 5), StateError::Slots);
    assert_eq!(broken(|m| m.nodes[1].uuid = m.nodes[0].uuid.clone()), node(2));
    assert_eq!(broken(|m| m.nodes[1].uuid = vec![0; 16].into()), node(2));
    assert_eq!(broken(|m| m.nodes[1].addresses = m.nodes[0].addresses.clone()), node(2));
    assert_eq!(broken(|m| m.nodes[1].replaced_by = Some(9)), node(2));
    assert_eq!(broken(|m| m.nodes[1].replaced_by = Some(2)), node(2));
    assert_eq!(broken(|m| m.last_node_id = 3), node(4));
    assert_eq!(
        broken(|m| m.nodes[1].meta_replica = 1),
        StateError::Replica(ReplicaId(1))
    );
    assert_eq!(
        broken(|m| m.groups[0].replicas[0].id = 1),
        StateError::Replica(ReplicaId(1))
    );
    assert!(matches!(broken(|m| m.last_replica_id = 3), StateError::Replica(_)));
    assert_eq!(broken(|m| m.groups[0].replicas.clear()), group);
    assert_eq!(broken(|m| m.groups[0].replicas.swap(0, 1)), group);
    assert_eq!(broken(|m| m.groups[0].replicas[0].node = 9), group);
    assert_eq!(
        broken(|m| m.groups[0].replicas[0].node = m.groups[0].replicas[1].node),
        group
    );
    assert_eq!(broken(|m| m.groups[0].change.as_mut().unwrap().from = Some(1)), group);
    assert_eq!(broken(|m| m.groups[0].change.as_mut().unwrap().from = None), group);
    assert_eq!(
        broken(|m| m.groups[0].change.as_mut().unwrap().started_version = 99),
        group
    );
    assert_eq!(broken(|m| m.groups[0].change = Some(pb::Move::default())), group);
    assert_eq!(broken(|m| m.nodes[0].state = 5), group);
    assert_eq!(broken(|m| m.meta_voters.push(5)), StateError::MetaVoter(ReplicaId(5)));
}

proptest! {
    #[test]
    fn every_command_round_trips(command in command()) {
        let mut bytes = command.encode();
        prop_assert_eq!(Command::decode(&bytes), Ok(command.clone()));
        bytes.extend(UNKNOWN_FIELD);
        prop_assert_eq!(Command::decode(&bytes), Ok(command));
    }

    /// Damage is either detected, or leads to another valid state.
    #[test]
    fn damaged_bytes_never_decode_to_invalid_state(
        at in any::<prop::sample::Index>(),
        to in any::<u8>(),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = moving().encode();
        let at = at.index(bytes.len());
        bytes[at] = to;
        for bytes in [bytes.as_slice(), &bytes[..cut.index(bytes.len())]] {
            if let Ok(mut state) = MetaState::decode(bytes) {
                prop_assert_eq!(state.check(), Ok(()));
                for start in necessary_moves(&state, &ClusterSpace::default(), 4) {
                    prop_assert!(state.apply(Command::StartMove(start)).is_ok());
                    prop_assert_eq!(state.check(), Ok(()));
                }
            }
        }
    }

    #[test]
    fn random_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        let _ = MetaState::decode(&bytes);
        let _ = Command::decode(&bytes);
        let _ = Outcome::decode(&bytes);
        let _ = MetaError::decode(&bytes);
    }
}

#[test]
fn commands_about_splits_have_pinned_bytes() {
    let cases: [(Command, &[u8]); 9] = [
        (
            Command::RequestSplit {
                group: GroupId(3),
                slots: 4,
            },
            &[0x0a, 4, 8, 3, 16, 4],
        ),
        (Command::SetSplitGoal(3), &[0x10, 3]),
        (Command::CancelSplits, &[0x1a, 0]),
        (
            Command::StartSplit {
                group: GroupId(3),
                version: 4,
            },
            &[0x22, 4, 8, 3, 16, 4],
        ),
        (Command::ActivateSplit { id: 3 }, &[0x28, 3]),
        (
            Command::AbortSplit {
                id: 3,
                reason: "x".to_owned(),
            },
            &[0x32, 5, 8, 3, 18, 1, b'x'],
        ),
        (Command::FinishSplit { id: 3 }, &[0x38, 3]),
        (Command::ConfigureSplits(Some(false)), &[0x48, 0]),
        (Command::ConfigureSplits(None), &[0x52, 0]),
    ];
    for (command, bytes) in cases {
        assert_pinned(command, &[&[0xb2, 1, bytes.len() as u8], bytes].concat(), 6);
    }
}

#[test]
fn commands_about_the_history_have_pinned_bytes() {
    let marker = pb::Marker { number: 3, token: 0 };
    let cases: [(Command, &[u8]); 6] = [
        (Command::FinishRecoveryStep(pb::FinishStep::default()), &[0xba, 1, 0]),
        (
            Command::ReserveMarker { marker, interval_ms: 4 },
            &[0xc2, 1, 6, 10, 2, 8, 3, 16, 4],
        ),
        (Command::ConfirmMarker(marker), &[0xca, 1, 2, 8, 3]),
        (Command::ClaimBucket(pb::Claim::Any), &[0xd0, 1, 2]),
        (
            Command::SetAuth {
                from: pb::Auth::Required,
                to: pb::Auth::Ending,
            },
            &[0xda, 1, 4, 8, 1, 16, 2],
        ),
        (Command::RecordPoint(pb::BackupPoint::default()), &[0xea, 1, 0]),
    ];
    for (command, bytes) in cases {
        assert_pinned(command, bytes, 7);
    }
}

/// Also checks that the command is refused before its cluster version, in the same way with and without a cluster.
fn assert_pinned(command: Command, bytes: &[u8], version: u32) {
    assert_eq!(command.encode(), bytes, "{command:?}");
    assert_eq!(Command::decode(bytes), Ok(command.clone()));
    for mut state in [MetaState::new(), moving()] {
        assert_eq!(state.apply(command.clone()), Err(MetaError::NeedsVersion(version)));
    }
}

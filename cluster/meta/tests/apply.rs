//! An example of each command.

use std::collections::BTreeSet;

use weir_meta::limits::{MAX_GROUPS, MAX_NODES, MAX_REPLICATION_FACTOR};
use weir_meta::{
    BootstrapRefusal, ClusterId, Command, GroupId, MetaError, MetaState, NEWEST_VERSION, NodeId, NodeState, NodeUuid,
    Reason, Registered, ReplaceNode, ReplicaId, Reply, StartMove,
};
use weir_proto::meta::BackupPoint;

use crate::support::{addresses, bootstrap, bootstrapped, finish_all, ids, node, nodes_of, on_host, register};

fn refused(state: &mut MetaState, command: Command) -> MetaError {
    let before = state.clone();
    let error = state.apply(command).unwrap_err();
    assert_eq!(*state, before);
    error
}

/// Applies a command that changes nothing.
fn repeated(state: &mut MetaState, command: Command) -> Reply {
    let before = state.clone();
    let outcome = state.apply(command).unwrap();
    assert_eq!(*state, before);
    assert_eq!(outcome.version, before.version());
    outcome.reply
}

fn state_of(state: &MetaState, node: u64) -> NodeState {
    state.node(NodeId(node)).unwrap().state
}

#[test]
fn bootstrap_happens_once() {
    let mut state = MetaState::new();
    assert_eq!(
        refused(&mut state, Command::SetActive(NodeId(1))),
        MetaError::NotBootstrapped
    );
    let command = bootstrap(16, 3, &["a", "b", "c"]);
    let outcome = state.apply(Command::Bootstrap(command.clone())).unwrap();
    assert_eq!((outcome.version, state.version()), (1, 1));
    state.check().unwrap();
    assert_eq!(state.groups().len(), 16);
    for (uuid, id, meta_replica) in command.members() {
        let info = state.node(id).unwrap();
        assert_eq!((info.uuid, info.meta_replica), (uuid, meta_replica));
    }
    assert_eq!(state.meta_voters().len(), 3);
    assert_eq!(
        state.group_of("events"),
        state.cluster().map(|c| c.slots.group(weir_meta::slot_of("events")))
    );

    assert_eq!(repeated(&mut state, Command::Bootstrap(command.clone())), Reply::Done);
    let another = [
        bootstrap(15, 3, &["a", "b", "c"]),
        bootstrap(16, 2, &["a", "b", "c"]),
        bootstrap(16, 3, &["a", "b"]),
        bootstrap(16, 3, &["a", "b", "c", "d"]),
        weir_meta::Bootstrap {
            cluster: ClusterId(9),
            ..command.clone()
        },
        weir_meta::Bootstrap {
            nodes: command.nodes.iter().rev().cloned().collect(),
            ..command.clone()
        },
    ];
    for another in another {
        let error = refused(&mut state, Command::Bootstrap(another));
        assert_eq!(error, MetaError::AlreadyBootstrapped(crate::support::CLUSTER));
    }
    // A repeated bootstrap is recognized even if the cluster has changed since.
    register(&mut state, on_host(1, 77, "a"));
    register(&mut state, node(4, "a"));
    assert_eq!(repeated(&mut state, Command::Bootstrap(command)), Reply::Done);
}

#[test]
fn bootstrap_refuses_invalid_settings() {
    let good = bootstrap(16, 3, &["a", "b", "c"]);
    let (mut nil, mut twins, mut roommates) = (good.clone(), good.clone(), good.clone());
    nil.nodes[0].uuid = NodeUuid(0);
    twins.nodes[0].uuid = twins.nodes[1].uuid;
    roommates.nodes[0].addresses.peer = roommates.nodes[2].addresses.peer.clone();
    let cases = [
        (
            weir_meta::Bootstrap {
                cluster: ClusterId(0),
                ..good.clone()
            },
            BootstrapRefusal::NilCluster,
        ),
        (bootstrap(0, 3, &["a"]), BootstrapRefusal::Groups),
        (bootstrap(MAX_GROUPS + 1, 3, &["a"]), BootstrapRefusal::Groups),
        (bootstrap(1, 0, &["a"]), BootstrapRefusal::ReplicationFactor),
        (
            bootstrap(1, MAX_REPLICATION_FACTOR + 1, &["a"]),
            BootstrapRefusal::ReplicationFactor,
        ),
        (bootstrap(1, 1, &[]), BootstrapRefusal::Nodes),
        (bootstrap(1, 1, &vec![""; MAX_NODES + 1]), BootstrapRefusal::Nodes),
        (nil, BootstrapRefusal::NotDistinct),
        (twins, BootstrapRefusal::NotDistinct),
        (roommates, BootstrapRefusal::NotDistinct),
    ];
    for (command, why) in cases {
        assert_eq!(
            refused(&mut MetaState::new(), Command::Bootstrap(command)),
            MetaError::Bootstrap(why)
        );
    }
}

#[test]
fn register_adds_or_updates_node() {
    let mut state = bootstrapped(2, 3, &["a"]);
    let version = state.version();
    let new = state.apply(Command::RegisterNode(node(2, "b"))).unwrap();
    let expected = Reply::Registered(Registered {
        node: NodeId(2),
        meta_replica: ReplicaId(4),
        lost: None,
    });
    assert_eq!((new.version, &new.reply), (version + 1, &expected));
    assert_eq!(repeated(&mut state, Command::RegisterNode(node(2, "b"))), expected);
    // The node restarts at another address.
    assert_eq!(register(&mut state, on_host(2, 22, "c")), NodeId(2));
    assert_eq!(state.node(NodeId(2)).unwrap().addresses, addresses(22));
    assert_eq!(
        refused(&mut state, Command::RegisterNode(on_host(0, 5, ""))),
        MetaError::NilUuid
    );
}

#[test]
fn register_at_known_address_marks_old_node_lost() {
    let mut state = bootstrapped(2, 3, &["a", "b", "c"]);
    let outcome = state.apply(Command::RegisterNode(on_host(99, 2, "b"))).unwrap();
    let Reply::Registered(Registered { node: new, lost, .. }) = outcome.reply else {
        panic!("{outcome:?}")
    };
    assert_eq!((new, lost), (NodeId(4), Some(NodeId(2))));
    assert_eq!(state_of(&state, 2), NodeState::Lost { draining: false });
    assert_eq!(state.node_at(&addresses(2).peer), Some(new));
    // The old disk appears at another address. The node is in use again, with its old ids.
    assert_eq!(register(&mut state, on_host(2, 22, "b")), NodeId(2));
    assert_eq!(state_of(&state, 2), NodeState::Active);
    assert_eq!(state_of(&state, 4), NodeState::Active);
}

#[test]
fn lost_draining_node_returns_draining() {
    let mut state = bootstrapped(2, 3, &["a", "b", "c"]);
    state.apply(Command::SetDraining(NodeId(2))).unwrap();
    register(&mut state, on_host(99, 2, "b"));
    assert_eq!(state_of(&state, 2), NodeState::Lost { draining: true });
    register(&mut state, on_host(2, 22, "b"));
    assert_eq!(state_of(&state, 2), NodeState::Draining);
}

#[test]
fn removed_node_is_refused_by_commands() {
    let mut state = bootstrapped(2, 3, &["a"]);
    let second = register(&mut state, node(2, ""));
    state.apply(Command::SetDraining(second)).unwrap();
    state.apply(Command::RemoveNode(second)).unwrap();
    assert_eq!(repeated(&mut state, Command::RemoveNode(second)), Reply::Done);
    let error = MetaError::NodeRemoved(second);
    for command in [
        Command::RegisterNode(node(2, "")),
        Command::SetActive(second),
        Command::SetDraining(second),
        Command::ReplaceNode(ReplaceNode {
            old: second,
            new: NodeId(1),
        }),
        Command::ReplaceNode(ReplaceNode {
            old: NodeId(1),
            new: second,
        }),
        Command::UpdateNode {
            node: second,
            addresses: addresses(5),
            zone: "".parse().unwrap(),
        },
        Command::StartMove(StartMove {
            group: GroupId(1),
            from: None,
            to: Some(second),
        }),
    ] {
        assert_eq!(refused(&mut state, command), error);
    }
    // An emptied disk on the same host is a new node.
    assert_eq!(register(&mut state, on_host(22, 2, "")), NodeId(3));
}

#[test]
fn update_node_changes_addresses_and_zone() {
    let mut state = bootstrapped(2, 3, &["a", "b"]);
    let update = |node, host| Command::UpdateNode {
        node: NodeId(node),
        addresses: addresses(host),
        zone: "z".parse().unwrap(),
    };
    state.apply(update(1, 11)).unwrap();
    assert_eq!(state.node(NodeId(1)).unwrap().addresses, addresses(11));
    assert_eq!(state.node(NodeId(1)).unwrap().zone.as_str(), "z");
    repeated(&mut state, update(1, 11));
    assert_eq!(refused(&mut state, update(1, 2)), MetaError::AddressTaken(NodeId(2)));
    assert_eq!(refused(&mut state, update(9, 9)), MetaError::UnknownNode(NodeId(9)));
    register(&mut state, on_host(99, 2, "b"));
    let lost = MetaError::NodeState {
        node: NodeId(2),
        state: NodeState::Lost { draining: false },
    };
    assert_eq!(refused(&mut state, update(2, 22)), lost);
}

#[test]
fn move_from_start_to_finish() {
    let mut state = bootstrapped(2, 3, &["a", "b", "c"]);
    let fourth = register(&mut state, node(4, "b"));
    let group = GroupId(1);
    let old = state.group(group).unwrap().replica_on(NodeId(2)).unwrap().id;
    let start = Command::StartMove(StartMove {
        group,
        from: Some(old),
        to: Some(fourth),
    });
    let outcome = state.apply(start.clone()).unwrap();
    let Reply::MoveStarted(_, change) = outcome.reply.clone() else {
        panic!("{outcome:?}")
    };
    assert_eq!(change.started_version, outcome.version);
    assert_eq!(repeated(&mut state, start), outcome.reply);
    assert_eq!(nodes_of(&state, group), [1, 2, 3].map(NodeId).into());
    let another = Command::StartMove(StartMove {
        group,
        from: None,
        to: Some(fourth),
    });
    assert_eq!(refused(&mut state, another), MetaError::MoveUnderWay(group));

    let before: BTreeSet<_> = state.group(group).unwrap().replicas.iter().map(|r| r.id).collect();
    let early = Command::FinishMove {
        group,
        replicas: before.clone(),
    };
    assert_eq!(refused(&mut state, early), MetaError::OtherMove(group));
    let finish = Command::FinishMove {
        group,
        replicas: ids(state.group(group).unwrap()),
    };
    state.apply(finish.clone()).unwrap();
    assert_eq!(nodes_of(&state, group), [1, 3, 4].map(NodeId).into());
    repeated(&mut state, finish);
    let late = Command::FinishMove {
        group,
        replicas: before,
    };
    assert_eq!(refused(&mut state, late), MetaError::NoMove(group));
    state.check().unwrap();
}

#[test]
fn abort_move_clears_move_and_uses_up_replica_id() {
    let mut state = bootstrapped(2, 3, &["a", "b", "c"]);
    let fourth = register(&mut state, node(4, "b"));
    let group = GroupId(1);
    let old = state.group(group).unwrap().replicas[0].id;
    let start = Command::StartMove(StartMove {
        group,
        from: Some(old),
        to: Some(fourth),
    });
    let change = |state: &MetaState| state.group(group).unwrap().change.unwrap();
    state.apply(start.clone()).unwrap();
    let (first, wanted) = (change(&state), ids(state.group(group).unwrap()));
    let abort = Command::AbortMove {
        group,
        started_version: first.started_version,
    };
    state.apply(abort.clone()).unwrap();
    assert_eq!(refused(&mut state, abort.clone()), MetaError::NoMove(group));
    state.apply(start).unwrap();
    assert!(change(&state).to.unwrap().id > first.to.unwrap().id);
    // A late command of the first move's driver does not affect the second move.
    assert_eq!(refused(&mut state, abort), MetaError::OtherMove(group));
    let finish = Command::FinishMove {
        group,
        replicas: wanted,
    };
    assert_eq!(refused(&mut state, finish), MetaError::OtherMove(group));
}

#[test]
fn invalid_moves_are_refused() {
    let mut state = bootstrapped(1, 3, &["a", "b", "c"]);
    let group = GroupId(1);
    let fourth = register(&mut state, node(4, ""));
    let replica = state.group(group).unwrap().replicas[0];
    let start = |from: Option<ReplicaId>, to: Option<NodeId>| Command::StartMove(StartMove { group, from, to });
    assert_eq!(refused(&mut state, start(None, None)), MetaError::EmptyMove);
    assert_eq!(refused(&mut state, start(None, Some(fourth))), MetaError::Full(group));
    assert_eq!(
        refused(&mut state, start(Some(replica.id), Some(NodeId(2)))),
        MetaError::AlreadyHosted { group, node: NodeId(2) }
    );
    assert_eq!(
        refused(&mut state, start(Some(ReplicaId(1)), Some(fourth))),
        MetaError::UnknownReplica {
            group,
            replica: ReplicaId(1)
        }
    );
    assert_eq!(
        refused(&mut state, start(Some(replica.id), Some(NodeId(9)))),
        MetaError::UnknownNode(NodeId(9))
    );
    state.apply(Command::SetDraining(fourth)).unwrap();
    assert_eq!(
        refused(&mut state, start(Some(replica.id), Some(fourth))),
        MetaError::NodeState {
            node: fourth,
            state: NodeState::Draining
        }
    );
    for group in [GroupId::META, GroupId(2)] {
        let command = Command::StartMove(StartMove {
            group,
            from: None,
            to: Some(fourth),
        });
        assert_eq!(refused(&mut state, command), MetaError::UnknownGroup(group));
        let command = Command::FinishMove {
            group,
            replicas: BTreeSet::new(),
        };
        assert_eq!(refused(&mut state, command), MetaError::UnknownGroup(group));
        let command = Command::AbortMove {
            group,
            started_version: 1,
        };
        assert_eq!(refused(&mut state, command), MetaError::UnknownGroup(group));
    }
}

#[test]
fn move_keeps_last_replica_in_use() {
    let mut state = bootstrapped(1, 3, &["a", "b"]);
    let group = GroupId(1);
    let on = |state: &MetaState, node| state.group(group).unwrap().replica_on(NodeId(node)).unwrap().id;
    register(&mut state, on_host(99, 2, "b"));
    let (kept, lost) = (on(&state, 1), on(&state, 2));
    let remove = |from| {
        Command::StartMove(StartMove {
            group,
            from: Some(from),
            to: None,
        })
    };
    assert_eq!(refused(&mut state, remove(kept)), MetaError::LastReplica(group));
    state.apply(remove(lost)).unwrap();
    finish_all(&mut state);
    assert_eq!(refused(&mut state, remove(kept)), MetaError::LastReplica(group));
}

#[test]
fn remove_needs_empty_node() {
    let mut state = bootstrapped(1, 3, &["a", "b", "c"]);
    let group = GroupId(1);
    let third = NodeId(3);
    let replica = state.group(group).unwrap().replica_on(third).unwrap().id;
    let refusal = |state: &mut MetaState| match refused(state, Command::RemoveNode(third)) {
        MetaError::NotRemovable { reasons, .. } => reasons,
        error => panic!("{error}"),
    };
    assert_eq!(
        refusal(&mut state),
        [Reason::Active, Reason::MetaVoter, Reason::Stuck { group, replica }]
    );
    state.apply(Command::SetDraining(third)).unwrap();
    let fourth = register(&mut state, node(4, ""));
    assert_eq!(
        refusal(&mut state),
        [Reason::MetaVoter, Reason::Hosts { group, replica }]
    );
    state
        .apply(Command::StartMove(StartMove {
            group,
            from: Some(replica),
            to: Some(fourth),
        }))
        .unwrap();
    assert_eq!(
        refusal(&mut state),
        [Reason::MetaVoter, Reason::Hosts { group, replica }]
    );
    finish_all(&mut state);
    assert_eq!(refusal(&mut state), [Reason::MetaVoter]);
    let voters = weir_meta::plan::meta_voters(&state, state.meta_voters());
    state.apply(Command::RecordMetaVoters(voters)).unwrap();
    state.apply(Command::RemoveNode(third)).unwrap();
    assert_eq!(state_of(&state, 3), NodeState::Removed);
    assert_eq!(
        refused(&mut state, Command::RemoveNode(NodeId(9))),
        MetaError::UnknownNode(NodeId(9))
    );
    state.check().unwrap();
}

#[test]
fn remove_refuses_move_target() {
    let mut state = bootstrapped(1, 3, &["a"]);
    let second = register(&mut state, node(2, ""));
    let group = GroupId(1);
    state
        .apply(Command::StartMove(StartMove {
            group,
            from: None,
            to: Some(second),
        }))
        .unwrap();
    state.apply(Command::SetDraining(second)).unwrap();
    let replica = state.group(group).unwrap().incoming().unwrap().id;
    let error = refused(&mut state, Command::RemoveNode(second));
    let reasons = vec![Reason::MoveTarget { group, replica }];
    assert_eq!(error, MetaError::NotRemovable { node: second, reasons });
}

#[test]
fn replace_drains_node_and_starts_moves() {
    let mut state = bootstrapped(4, 3, &["a", "b", "c"]);
    let fourth = register(&mut state, node(4, "c"));
    // This group already has a move in progress, so the replacement cannot start there.
    let busy = GroupId(2);
    let from = state.group(busy).unwrap().replica_on(NodeId(1)).unwrap().id;
    state
        .apply(Command::StartMove(StartMove {
            group: busy,
            from: Some(from),
            to: Some(fourth),
        }))
        .unwrap();
    let replace = Command::ReplaceNode(ReplaceNode {
        old: NodeId(3),
        new: fourth,
    });
    let outcome = state.apply(replace.clone()).unwrap();
    assert_eq!(outcome.reply, Reply::Replacing([1, 3, 4].map(GroupId).into()));
    assert_eq!(state_of(&state, 3), NodeState::Draining);
    assert_eq!(state.node(NodeId(3)).unwrap().replaced_by, Some(fourth));
    assert_eq!(repeated(&mut state, replace), Reply::Replacing(BTreeSet::new()));
    finish_all(&mut state);
    assert_eq!(nodes_of(&state, GroupId(1)), [1, 2, 4].map(NodeId).into());

    state.apply(Command::SetActive(NodeId(3))).unwrap();
    assert_eq!(state.node(NodeId(3)).unwrap().replaced_by, None);
    let same = Command::ReplaceNode(ReplaceNode {
        old: fourth,
        new: fourth,
    });
    assert_eq!(refused(&mut state, same), MetaError::SameNode);
    state.apply(Command::SetDraining(fourth)).unwrap();
    let draining = MetaError::NodeState {
        node: fourth,
        state: NodeState::Draining,
    };
    assert_eq!(
        refused(
            &mut state,
            Command::ReplaceNode(ReplaceNode {
                old: NodeId(1),
                new: fourth
            })
        ),
        draining
    );
}

#[test]
fn remove_clears_replaced_by() {
    let mut state = bootstrapped(1, 1, &[""]);
    let second = register(&mut state, node(2, ""));
    let old = NodeId(1);
    state
        .apply(Command::ReplaceNode(ReplaceNode { old, new: second }))
        .unwrap();
    let started_version = state.group(GroupId(1)).unwrap().change.unwrap().started_version;
    let group = GroupId(1);
    state.apply(Command::AbortMove { group, started_version }).unwrap();
    state.apply(Command::SetDraining(second)).unwrap();
    state.apply(Command::RemoveNode(second)).unwrap();
    assert_eq!(state.node(old).unwrap().replaced_by, None);
}

#[test]
fn meta_voters_are_meta_replicas_of_nodes() {
    let mut state = bootstrapped(4, 3, &["a", "b", "c"]);
    let record = |voters: &[u64]| Command::RecordMetaVoters(voters.iter().copied().map(ReplicaId).collect());
    assert_eq!(refused(&mut state, record(&[])), MetaError::NoMetaVoter);
    assert_eq!(
        refused(&mut state, record(&[1, 4])),
        MetaError::UnknownMetaReplica(ReplicaId(4))
    );
    state.apply(record(&[2])).unwrap();
    assert_eq!(*state.meta_voters(), [ReplicaId(2)].into());
    repeated(&mut state, record(&[2]));
}

#[test]
fn register_refuses_new_node_at_limit() {
    let mut state = bootstrapped(1, 3, &vec![""; MAX_NODES]);
    assert_eq!(
        refused(&mut state, Command::RegisterNode(node(5000, ""))),
        MetaError::TooManyNodes
    );
    // Known nodes may still register.
    register(&mut state, on_host(7, 5000, ""));
}

#[test]
fn record_point_needs_version_and_keeps_interval_of_running_job() {
    let point = |completed_at, interval| BackupPoint {
        completed_at,
        interval,
        full_due_at: 900,
    };
    let record = |point| {
        let command = Command::RecordPoint(point);
        Command::decode(&command.encode()).unwrap()
    };
    let mut state = bootstrapped(1, 1, &[""]);
    assert_eq!(state.apply(record(point(100, 60))), Err(MetaError::NeedsVersion(7)));
    state.apply(Command::Upgrade { to: NEWEST_VERSION }).unwrap();
    state.apply(record(point(100, 60))).unwrap();
    state.apply(record(point(130, 0))).unwrap();
    let state = MetaState::decode(&state.encode()).unwrap();
    assert_eq!(state.last_point(), Some(point(130, 60)));
    assert_eq!(state.backed_up_at(), 130);
}

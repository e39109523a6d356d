//! The read barrier of a follower.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_consensus::peer::{Method, Status};
use weir_consensus::raft::{LeaderHint, RaftSettings, Replica, ReplicaOptions};
use weir_proto::raft as pb;
use weir_storage::command::{Batch, Upgrade};
use weir_storage::contract::Storage as _;
use weir_storage::{MemoryStorage, Moment, RulesVersion};

use super::remote::World;
use crate::base::limits::{LEADER_PAUSE, READ_TIMEOUT};
use crate::replication::group::{Group, LocalReplica, StoreKind, StreamsState};

/// One of two replicas. It learns of no leader by itself.
async fn open_replica(group: &Group) -> Arc<LocalReplica> {
    let store = MemoryStorage::new();
    let switch = Batch::of([Upgrade::new(RulesVersion::NEWEST)], Moment::default());
    store.apply(switch).unwrap();
    let machine = StreamsState::open(Arc::new(store), StoreKind::Fixed, Arc::default()).unwrap();
    let machine = Arc::new(machine);
    let opened = Replica::open(ReplicaOptions {
        guards: Default::default(),
        group: group.id(),
        replica: 1,
        journal: Arc::clone(&group.context().journal),
        peers: Arc::clone(&group.context().peers),
        machine: Arc::clone(&machine) as Arc<_>,
        settings: RaftSettings {
            heartbeat: READ_TIMEOUT * 2,
            election_timeout: READ_TIMEOUT * 6,
        },
        keep_log_bytes: 1 << 20,
        initial_members: Some(BTreeMap::from([(1, 1), (2, 2)])),
    });
    Arc::new(LocalReplica::new(opened.await.unwrap(), machine))
}

#[tokio::test(flavor = "multi_thread")]
async fn barrier_abandons_index_from_deposed_leader() {
    let world = World::new().await;
    let group = &world.groups[0];
    group.leader.note(LeaderHint { leader: Some((2, 2)) });
    let local = open_replica(group).await;
    group.host.set_local(Some(Arc::clone(&local)));
    let response = async |index| {
        world.until_asked(Method::ReadIndex, 1).await;
        let reply = pb::ReadIndex {
            index,
            ..pb::ReadIndex::default()
        };
        let asked = world.take(Method::ReadIndex);
        asked.send(Status::Done, reply.encode_to_vec().into()).await;
    };
    // The index of an entry that only the leader has.
    response(1000).await;
    tokio::time::sleep(LEADER_CHECK_INTERVAL * 2).await;
    let leader = Some(pb::LeaderId { term: 7, replica: 2 });
    let request = pb::VoteRequest {
        vote: Some(pb::Vote {
            leader,
            committed: false,
        }),
        last_log_id: Some(pb::LogId { leader, index: 100 }),
        leadership_transfer: false,
    };
    local
        .replica
        .responder
        .respond(Method::Vote, request.encode_to_vec().into())
        .await;
    // Before the read's own timeout.
    let again = tokio::time::timeout(READ_TIMEOUT * 4 / 5, response(0));
    again.await.expect("the next leader is asked");
    while !local.is_caught_up() {
        tokio::time::sleep(LEADER_PAUSE).await;
    }
    group.host.set_local(None);
    local.replica.close().await.unwrap();
}

//! Groups without a local replica. The test plays the only other node, which never responds by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch as signal};
use tokio::time::timeout;
use weir_budget::Client;
use weir_consensus::limits::{LEADER_CHECK_INTERVAL, MAX_GROUP_REMOTE_READS};
use weir_consensus::peer::{Addresses, Dispatch, Incoming, Method, Network, Peers, Reply, Status, TrafficClass, serve};
use weir_consensus::raft::Rounds;
use weir_consensus::version::{Compatibility, Versions};
use weir_journal::{Identity, Journal, MIN_SEGMENT_BYTES, Options, RealDisk};
use weir_proto::peer::Frame;
use weir_protocol::{Consistency, Fault, HeadError, StreamName};
use weir_storage::MemoryStorage;
use weir_storage::command::Touch;

use super::stalled_disk::open_replica;
use crate::base::background::Supervisor;
use crate::base::disk::DiskSpace;
use crate::base::health::{Delays, LocalFacts, Ping, ReplicaState};
use crate::base::time::{ClusterTime, SystemClock};
use crate::features::tier::Tier;
use crate::replication::group::remote::choose_reader;
use crate::replication::group::{Group, NodeContext, Routing, RoutingTable};

pub(crate) const CLUSTER: &str = "a cluster";

pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

type Asked = Arc<Mutex<Vec<(Method, u64, Reply)>>>;

/// Records requests without responding.
#[derive(Clone, Default)]
struct Silent(Asked);

impl Dispatch for Silent {
    fn accept(&self, _node: u64, _lane: TrafficClass) -> Box<dyn Incoming> {
        Box::new(self.clone())
    }
}

impl Incoming for Silent {
    fn take(&mut self, method: Method, frame: Frame, reply: Reply) {
        self.0.lock().push((method, frame.group, reply));
    }
}

/// A node whose groups 1 and 2 have all their replicas on the silent node.
pub(crate) struct World {
    pub(crate) groups: [Arc<Group>; 2],
    asked: Asked,
    _dir: TempDir,
    _stop: signal::Sender<bool>,
}

impl World {
    pub(crate) async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = Addresses::default();
        addresses.update([(2, listener.local_addr().unwrap().to_string())]);
        let (stop, stopped) = signal::channel(false);
        let ours = Arc::new(RwLock::new(CLUSTER.to_owned()));
        let silent = Silent::default();
        tokio::spawn(serve(
            listener.into(),
            ours,
            Arc::default(),
            Arc::new(silent.clone()),
            stopped,
        ));
        let dir = tempfile::tempdir().unwrap();
        let (journal, _) = Journal::open(&dir.path().join("journal"), journal_options(), Arc::new(RealDisk)).unwrap();
        let context = Arc::new(context(Arc::new(journal), addresses));
        Self {
            groups: [1, 2].map(|id| Group::start(id, Arc::clone(&context))),
            asked: silent.0,
            _dir: dir,
            _stop: stop,
        }
    }

    fn count(&self, method: Method) -> usize {
        let asked = self.asked.lock();
        asked.iter().filter(|(asked, ..)| *asked == method).count()
    }

    pub(crate) fn take(&self, method: Method) -> Reply {
        let mut asked = self.asked.lock();
        let at = asked.iter().position(|(asked, ..)| *asked == method).unwrap();
        asked.remove(at).2
    }

    pub(crate) async fn until_asked(&self, method: Method, count: usize) {
        let come = async {
            while self.count(method) < count {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(PATIENCE, come).await.unwrap();
    }
}

pub(crate) fn journal_options() -> Options {
    let mut options = Options::new(Identity {
        cluster: [1; 16],
        node: [2; 16],
    });
    options.segment_bytes = MIN_SEGMENT_BYTES;
    options
}

/// The context of node 1.
pub(crate) fn context(journal: Arc<Journal>, addresses: Addresses) -> NodeContext {
    let (rounds, group_commit) = Rounds::new(std::time::Duration::ZERO);
    tokio::spawn(group_commit);
    let versions = Compatibility::default();
    versions.note_running(Versions::KNOWN.newest);
    NodeContext {
        health: Arc::default(),
        recent: Default::default(),
        work: Arc::default(),
        rounds,
        cold_tier: Tier::new(None, String::new(), 0, Duration::ZERO),
        time: Arc::new(ClusterTime::new(Arc::new(SystemClock))),
        versions: Arc::new(versions),
        standing: Arc::default(),
        peers: Arc::new(Peers::new(
            CLUSTER.to_owned(),
            1,
            Arc::new(addresses),
            Network::Tcp,
            Arc::default(),
        )),
        routing: Routing::new(RoutingTable {
            groups: BTreeMap::from([(1, vec![(11, 2), (13, 2)]), (2, vec![(12, 2)])]),
            ..RoutingTable::default()
        }),
        journal,
        disk: Arc::new(DiskSpace::default()),
        node: 1,
        proposer_id: 7,
        renewals: Default::default(),
        blocking_reads: false,
        reads: Arc::new(Semaphore::new(1)),
        working_memory: weir_budget::Pool::new(weir_budget::Kind::Working, 1 << 30, 0),
        large_writes: weir_budget::Pool::new(weir_budget::Kind::LargeWrites, 1 << 30, 0),
        webhook_memory: weir_budget::Pool::new(weir_budget::Kind::Webhooks, 1 << 30, 0),
        releases: Arc::default(),
        subscription_work: Arc::default(),
        supervisor: Supervisor::default(),
    }
}

fn name() -> StreamName {
    StreamName::new("s").unwrap()
}

/// Like a leader whose disk is stalled, or whose followers' disks are.
#[tokio::test(flavor = "multi_thread")]
async fn write_to_slow_leader_is_sent_once() {
    let world = World::new().await;
    let group = Arc::clone(&world.groups[0]);
    let writing = tokio::spawn(async move { group.writer.propose(Client::node(), Touch::new(name())).await });
    world.until_asked(Method::Propose, 1).await;
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(world.count(Method::Propose), 1);
    assert!(!writing.is_finished());
    // The write was sent only once, and was not applied there, so it was certainly not applied.
    let (_, _, reply) = world.asked.lock().pop().unwrap();
    reply.send(Status::StorageFull, Bytes::new()).await;
    let response = timeout(PATIENCE, writing).await.unwrap().unwrap();
    // The nodes of this test have no disk.
    assert_eq!(response, Err(Fault::MemoryFull));
}

/// The leader may be overloaded, and still leads.
#[tokio::test(flavor = "multi_thread")]
async fn refused_reads_do_not_resend_writes() {
    let world = World::new().await;
    let group = Arc::clone(&world.groups[0]);
    let writing = tokio::spawn(async move { group.writer.propose(Client::node(), Touch::new(name())).await });
    world.until_asked(Method::Propose, 1).await;
    let group = Arc::clone(&world.groups[0]);
    let reading = tokio::spawn(async move {
        group
            .reader
            .head(Client::node(), &name(), Consistency::Linearizable)
            .await
    });
    for _ in 0..20 {
        world.until_asked(Method::Head, 1).await;
        let refused = world.take(Method::Head);
        refused.send(Status::Unavailable, Bytes::new()).await;
    }
    tokio::time::sleep(LEADER_CHECK_INTERVAL * 2).await;
    assert_eq!(world.count(Method::Propose), 1);
    reading.abort();
    writing.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_reads_are_limited_per_group() {
    let world = World::new().await;
    let head = |group: usize| {
        let group = Arc::clone(&world.groups[group]);
        tokio::spawn(async move {
            group
                .reader
                .head(Client::node(), &name(), Consistency::Linearizable)
                .await
        })
    };
    let mut waiting = Vec::new();
    for _ in 0..MAX_GROUP_REMOTE_READS {
        waiting.push(head(0));
    }
    world.until_asked(Method::Head, MAX_GROUP_REMOTE_READS).await;
    let refused = timeout(PATIENCE, head(0)).await.unwrap().unwrap();
    assert_eq!(refused, Err(HeadError::Fault(Fault::Overloaded)));
    // Neither the other group nor a watch is refused.
    waiting.push(head(1));
    world.until_asked(Method::Head, MAX_GROUP_REMOTE_READS + 1).await;
    let mut watch = world.groups[0].reader.watch(&name());
    let watching = tokio::spawn(async move { watch.changed().await });
    world.until_asked(Method::Wait, 1).await;
    watching.abort();
    // One finished read makes room for one more.
    let answered = world.asked.lock().swap_remove(0);
    answered.2.send(Status::Done, Bytes::new()).await;
    let finished = async {
        while !waiting.iter().any(tokio::task::JoinHandle::is_finished) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, finished).await.unwrap();
    waiting.push(head(0));
    world.until_asked(Method::Head, MAX_GROUP_REMOTE_READS + 1).await;
    waiting.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_in_an_outage_forwards_only_eventual_reads() {
    let world = World::new().await;
    let group = Arc::clone(&world.groups[0]);
    let pings = [2, 3].map(|node| Ping {
        node,
        sent_at: tokio::time::Instant::now(),
        response: Some(Default::default()),
        has_ended: false,
        uptime: Duration::ZERO,
    });
    let hung = weir_proto::control::Delays {
        sync_ms: 10_000,
        ..Default::default()
    };
    group.context().health.note_round(Delays::from_pb(&hung), pings.into());
    group.context().health.update(LocalFacts::default());
    assert!(
        group
            .reader
            .head(Client::node(), &name(), Consistency::Linearizable)
            .await
            .is_err()
    );
    assert_eq!(world.count(Method::Head), 0);
    let reading = tokio::spawn(async move { group.reader.head(Client::node(), &name(), Consistency::Eventual).await });
    world.until_asked(Method::Head, 1).await;
    reading.abort();
}

/// Otherwise its requests would wait as if it had just reached the leader.
#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_cut_off_confirms_although_its_last_pings_succeeded() {
    let world = World::new().await;
    let health = &world.groups[0].context().health;
    for (seconds_ago, has_responded) in [(4, false), (1, false), (0, true)] {
        let pings = [2, 3].map(|node| Ping {
            node,
            sent_at: tokio::time::Instant::now() - Duration::from_secs(seconds_ago),
            response: has_responded.then(Default::default),
            has_ended: false,
            uptime: Duration::ZERO,
        });
        pings.iter().for_each(|ping| health.note_ping(ping));
        health.note_round(Delays::default(), pings.into());
        health.update(LocalFacts {
            node: 1,
            replicas: ReplicaState::Current,
            placements: vec![vec![1, 2, 3]],
            without_leader_for: Duration::from_secs(10),
            ..LocalFacts::default()
        });
    }
    assert!(health.is_cut_off());
    assert!(!health.has_failing_link());
    world.until_asked(Method::ReadIndex, 1).await;
}

#[test]
fn replica_that_is_behind_asks_a_follower_first() {
    for (leader, nodes, is_behind, expected) in [
        (Some(1), 1..=3, false, [1, 2, 1, 3]),
        (Some(1), 1..=3, true, [2, 1, 3, 1]),
        (Some(1), 1..=1, true, [1, 1, 1, 1]),
        (None, 1..=2, true, [1, 1, 2, 2]),
    ] {
        let asked = [0, 1, 2, 3].map(|attempt| choose_reader(attempt, leader, nodes.clone(), is_behind).unwrap());
        assert_eq!(asked, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_forwarded_read_returns_to_local_replica() {
    let world = World::new().await;
    let group = &world.groups[0];
    let journal = Arc::clone(&group.context().journal);
    let local = Arc::new(open_replica(journal, Arc::new(MemoryStorage::new())).await);
    let catch_up = async {
        world.until_asked(Method::Head, 1).await;
        group.host.set_local(Some(Arc::clone(&local)));
    };
    let name = name();
    let (head, ()) = tokio::join!(
        group.reader.head(Client::node(), &name, Consistency::Linearizable),
        catch_up
    );
    assert_eq!(head, Err(HeadError::NotFound));
    group.host.set_local(None);
    local.replica.close().await.unwrap();
}

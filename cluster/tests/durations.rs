//! TTLs, age limits and leases across restarts and partitions, by a clock that only the test moves. None ends early, and
//! each ends once its group has run for long enough.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use weir_budget::Client;
use weir_cluster::{Node, NodeOptions};
use weir_protocol::{
    Clock, Consistency, Create, ForkRequest, HeadError, Lifetime, Offset, Payload, Retention, WriteOptions,
};
use weir_subscription::{Code, Config};
use weir_test_kit::wait::eventually_async;

use crate::partition::Partition;
use crate::subscriptions::{BASE_URL, create_json, pull, write};
use crate::support::{Place, Still, create_text, name, places, read_all, replicas_are_equal, until_led};

/// The duration of the TTLs, age limits and leases.
const SECONDS: u64 = 30;

/// Three nodes. The clock stands for the real time, so it goes on while nodes are down.
struct Cluster {
    nodes: Vec<Option<Node>>,
    places: Vec<Place>,
    clock: Arc<Still>,
    partition: Partition,
    configure: fn(&mut NodeOptions),
}

impl Cluster {
    async fn new(configure: fn(&mut NodeOptions)) -> Self {
        let mut cluster = Self {
            nodes: vec![None, None, None],
            places: places(3).await.0,
            clock: Arc::default(),
            partition: Partition::default(),
            configure,
        };
        cluster.open(&[0, 1, 2]).await;
        eventually_async("the cluster is settled", || async {
            cluster.node(0).admin().overview.status().await.settled
        })
        .await;
        cluster
    }

    /// With a single group, so that everything is on one clock.
    async fn replicated() -> Self {
        let cluster = Self::new(|options| options.groups = 1).await;
        write(cluster.node(0), "first").await;
        cluster
    }

    fn node(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().unwrap()
    }

    async fn open(&mut self, which: &[usize]) {
        let addresses: Vec<String> = self.places.iter().map(|place| place.address.clone()).collect();
        let chosen = self.places.iter_mut().enumerate().filter(|(at, _)| which.contains(at));
        let opened = chosen.map(|(_, place)| {
            place.open(|options| {
                options.nodes.clone_from(&addresses);
                options.clock = Arc::clone(&self.clock) as Arc<dyn Clock>;
                options.platform.network = self.partition.network_of(&options.peer_address);
                (self.configure)(options);
            })
        });
        for (at, node) in which.iter().zip(join_all(opened).await) {
            self.nodes[*at] = Some(node.unwrap());
        }
    }

    async fn close(&mut self, which: &[usize]) {
        let nodes: Vec<Node> = which.iter().map(|at| self.nodes[*at].take().unwrap()).collect();
        for closed in join_all(nodes.iter().map(Node::close)).await {
            closed.unwrap();
        }
    }

    /// Makes a node the leader of the only group.
    async fn lead(&self, at: usize) {
        let admin = self.node(at).admin();
        let nodes = admin.overview.nodes();
        let own = nodes.iter().find(|node| node.peer_address == self.places[at].address);
        let id = own.unwrap().id;
        eventually_async("the node leads", || async {
            let leads = admin.overview.groups().await[0].leader_node == Some(id);
            if !leads {
                let _ = admin.leaders.transfer(1, id).await;
            }
            leads
        })
        .await;
    }

    /// Waits until a node has caught up with the group of `stream`, and returns whether that exists.
    async fn has(&self, at: usize, stream: &str) -> bool {
        let (streams, stream) = (self.node(at).streams(), name(stream));
        // After a partition, the failure detector may still refuse a read that follows a successful one.
        let last = std::sync::Mutex::new(None);
        eventually_async("the node serves reads", || async {
            let head = streams.head(Client::node(), &stream, Consistency::Linearizable).await;
            let is_served = !matches!(head, Err(HeadError::Fault(_)));
            *last.lock().unwrap() = Some(head);
            is_served
        })
        .await;
        match last.into_inner().unwrap().unwrap() {
            Ok(_) => true,
            Err(HeadError::NotFound) => false,
            Err(error) => panic!("{error}"),
        }
    }

    /// Waits until every node gives this answer to whether all nodes respond.
    async fn until_all_respond(&self, expected: bool) {
        for at in 0..3 {
            eventually_async("the failure detector has noticed", || async {
                let nodes = self.node(at).admin().overview.status().await.nodes;
                nodes.iter().all(|node| node.answers) == expected
            })
            .await;
        }
    }

    /// Starts a TTL, an age limit and a lease.
    async fn begin_durations(&self) {
        let node = self.node(0);
        node.streams()
            .create(Client::node(), &name("ttl"), with_ttl(), WriteOptions::default())
            .await
            .unwrap();
        create_aging(node, "age", SECONDS).await;
        begin_lease(node, "s").await;
    }

    /// Checks that they have not ended, with a node as the leader and on all nodes.
    async fn assert_lasting(&self, leader: usize) {
        self.lead(leader).await;
        let node = self.node(leader);
        // Once this is trimmed, the leader has swept all that is due.
        let witness = format!("witness/{leader}");
        create_aging(node, &witness, 1).await;
        self.clock.pass_seconds(2);
        eventually_async("the leader sweeps", || is_trimmed(node, &witness)).await;
        for at in 0..3 {
            assert!(self.has(at, "ttl").await, "the TTL has ended on node {at}");
        }
        assert!(!is_trimmed(node, "age").await, "the age limit has ended");
        let claimed = node
            .subscriptions()
            .claim(Client::node(), None, None, "s", "other".to_owned())
            .await;
        assert_eq!(claimed.err().map(|refusal| refusal.code()), Some(Code::AlreadyClaimed));
    }

    async fn assert_ended(self) {
        for at in 0..3 {
            assert!(!self.has(at, "ttl").await, "the TTL lasts on node {at}");
        }
        let node = self.node(0);
        eventually_async("the age limit ends", || is_trimmed(node, "age")).await;
        eventually_async("the lease ends", || async {
            node.subscriptions()
                .claim(Client::node(), None, None, "s", "other".to_owned())
                .await
                .is_ok()
        })
        .await;
        let nodes: Vec<Node> = self.nodes.into_iter().flatten().collect();
        replicas_are_equal(&nodes).await;
    }
}

fn with_message() -> Create {
    Create {
        payload: Payload::single("message".into()).unwrap(),
        ..create_text()
    }
}

fn with_ttl() -> Create {
    Create {
        lifetime: Lifetime::Ttl(SECONDS),
        ..with_message()
    }
}

async fn create_aging(node: &Node, stream: &str, seconds: u64) {
    let retention = Retention {
        bytes: None,
        seconds: Some(seconds),
    };
    let (streams, stream) = (node.streams(), name(stream));
    let options = WriteOptions {
        retention,
        ..WriteOptions::default()
    };
    let created = streams.create(Client::node(), &stream, with_message(), options);
    created.await.unwrap();
}

async fn is_trimmed(node: &Node, stream: &str) -> bool {
    let (streams, stream) = (node.streams(), name(stream));
    let head = streams.head(Client::node(), &stream, Consistency::Linearizable).await;
    head.unwrap().window.earliest > Offset::ZERO
}

async fn begin_lease(node: &Node, id: &str) {
    node.streams()
        .create(Client::node(), &name("wakes"), create_json(), WriteOptions::default())
        .await
        .unwrap();
    let config = Config {
        lease_ttl_ms: SECONDS * 1000,
        ..pull(&format!("in/{id}/*"))
    };
    node.subscriptions()
        .create(Client::node(), None, id, config, BASE_URL)
        .await
        .unwrap();
    write(node, &format!("in/{id}/a")).await;
    node.subscriptions()
        .claim(Client::node(), None, None, id, "first".to_owned())
        .await
        .unwrap();
}

/// Two nodes are down for longer than the durations, which begin before the third one is back.
async fn restart_a_majority_behind_a_partition(leader: usize) {
    let mut cluster = Cluster::replicated().await;
    cluster.lead(leader).await;
    assert!(cluster.has(2, "first").await);
    cluster.partition.isolate(&cluster.places[2].address);
    cluster.close(&[0, 1]).await;
    cluster.clock.pass_seconds(SECONDS + 10);
    cluster.open(&[0, 1]).await;
    assert!(cluster.has(0, "first").await);
    cluster.begin_durations().await;
    cluster.partition.heal();
    assert!(cluster.has(2, "first").await);
    cluster.assert_lasting(0).await;
    cluster.assert_lasting(2).await;
    cluster.clock.pass_seconds(SECONDS - 4 + 2);
    cluster.assert_ended().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_early_expiry_when_follower_outlives_majority() {
    restart_a_majority_behind_a_partition(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_early_expiry_when_leader_outlives_majority() {
    restart_a_majority_behind_a_partition(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolling_restart_loses_no_time() {
    let mut cluster = Cluster::replicated().await;
    cluster.begin_durations().await;
    for at in 0..3 {
        // The clock jumps, so no entry may be on its way meanwhile.
        for other in 0..3 {
            assert!(cluster.has(other, "ttl").await);
        }
        cluster.close(&[at]).await;
        cluster.clock.pass_seconds(8);
        // The node starts without the others, from the last time in its log.
        cluster.partition.isolate(&cluster.places[at].address);
        cluster.open(&[at]).await;
        cluster.partition.heal();
        assert!(cluster.has(at, "ttl").await);
        cluster.lead(at).await;
    }
    cluster.assert_lasting(0).await;
    cluster.clock.pass_seconds(SECONDS - 3 * 8 - 2 + 2);
    cluster.assert_ended().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_work_with_clocks_one_hour_apart() {
    let mut cluster = Cluster::new(|options| (options.groups, options.replication_factor) = (3, 1)).await;
    // Each node has one group, and each group gets one of these streams.
    let state = Arc::clone(&cluster.node(0).admin().control.states().borrow());
    let in_group = |group: u64, prefix: &str| {
        let mut names = (0..).map(|number| format!("{prefix}{number}"));
        names.find(|name| state.group_of(name).unwrap().0 == group).unwrap()
    };
    for group in 1..=3 {
        write(cluster.node(0), &in_group(group, "source/")).await;
    }
    cluster.close(&[2]).await;
    cluster.clock.pass_seconds(3600);
    // The node's group resumes from its log, and takes a stream before the others are heard.
    cluster.partition.isolate(&cluster.places[2].address);
    cluster.open(&[2]).await;
    let own = cluster.node(2).admin().local.report().replicas[1].group;
    let ttl = in_group(own, "ttl/");
    cluster
        .node(2)
        .streams()
        .create(Client::node(), &name(&ttl), with_ttl(), WriteOptions::default())
        .await
        .unwrap();
    // Otherwise a ping from the partition could fail only later, and make a node refuse requests for a moment.
    cluster.until_all_respond(false).await;
    cluster.partition.heal();
    cluster.until_all_respond(true).await;
    for at in 0..3 {
        until_led(cluster.node(at)).await;
        for group in 1..=3 {
            assert!(cluster.has(at, &in_group(group, "source/")).await);
        }
        assert!(cluster.has(at, &ttl).await);
    }
    for (from, to) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
        for at in 0..3 {
            let (node, fork) = (cluster.node(at), in_group(to, &format!("fork/{from}/{at}/")));
            let request = ForkRequest {
                source: name(&in_group(from, "source/")),
                offset: None,
                sub_offset: 0,
            };
            let create = Create {
                fork: Some(request),
                ..create_text()
            };
            node.streams()
                .create(Client::node(), &name(&fork), create, WriteOptions::default())
                .await
                .unwrap();
            assert_eq!(read_all(node, &fork, Consistency::Linearizable).await, "first");
        }
    }
    for group in 1..=3 {
        let id = in_group(group, "__ds/s").replace("__ds/", "");
        begin_lease(cluster.node(0), &id).await;
        for at in 0..3 {
            let subscriptions = cluster.node(at).subscriptions();
            let wake = subscriptions
                .get(Client::node(), &id)
                .await
                .unwrap()
                .value
                .wake
                .unwrap();
            let until = subscriptions.time_of_day(&id, wake.lease_until.unwrap()).unwrap();
            let left = until.as_millis().saturating_sub(cluster.clock.now().as_millis());
            // The nodes allow for the delay of a message when they compare their wall clocks.
            assert!(Duration::from_millis(left).as_secs().abs_diff(SECONDS) < 5, "{left} ms");
        }
    }
    cluster.clock.pass_seconds(SECONDS);
    assert!(!cluster.has(0, &ttl).await);
}

//! Processes that are killed or paused at random moments, under load.

use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;
use reqwest::blocking::RequestBuilder;
use weir_test_kit::cluster::{Cluster, NODES};
use weir_test_kit::{announce, seeded};

use super::load::Load;

/// Longer than an election with the default timers.
const PAUSE: Duration = Duration::from_secs(5);

/// In this many rounds, every kind of fault occurs.
const ROUNDS: usize = 12;

/// The fault of a round.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// SIGKILL of any node.
    KillOne,
    /// SIGKILL of the node that leads a group.
    KillLeader,
    /// SIGKILL of all nodes at the same time.
    KillAll,
    /// SIGSTOP of a group's leader for longer than an election, then SIGCONT.
    PauseLeader,
}

const FAULTS: [Fault; 4] = [Fault::KillLeader, Fault::PauseLeader, Fault::KillAll, Fault::KillOne];

#[test]
fn killed_and_paused_nodes_lose_nothing() {
    let mut rng = seeded();
    let mut cluster = Cluster::start(&["--groups", "4", "--long-poll-timeout", "1s"]);
    let urls = cluster.urls();
    let mut load = Load::create(&urls[0]);
    let started = Instant::now();
    for round in 0..ROUNDS {
        let fault = FAULTS[round % FAULTS.len()];
        println!("{:?}: round {round}, {fault:?}", started.elapsed());
        load.during(&urls, &mut rng, |rng| inflict(&mut cluster, fault, rng));
        load.check(&urls[rng.usize(..NODES)], &format!("round {round}, after {fault:?}"));
    }
    cluster.wait_until_settled();
    for url in &urls {
        load.check(url, "at the end");
    }
    load.finish(&urls, &mut rng);
    cluster.assert_replicas_equal();
    let (acknowledged, unanswered, slowest) = (load.acknowledged(), load.unanswered, load.slowest);
    announce(&format!(
        "cluster-faults: {ROUNDS} faults, {acknowledged} acknowledged writes kept, {unanswered} requests unanswered, \
         longest wait of a producer {slowest:?}"
    ));
    assert!(
        acknowledged > 100 * ROUNDS,
        "only {acknowledged} writes: the load did not run"
    );
}

/// Maximum wait of a write for the next leader. A single attempt with one leader takes 5 s, so a write that waits for a
/// silent one never has its answer earlier. But a busy machine may delay the answer to one that does not.
const TAKEOVER: Duration = Duration::from_secs(4);
const TAKEOVERS: usize = 6;

#[test]
fn paused_leader_is_not_awaited_once_replaced() {
    let timers = ["--heartbeat-interval", "100ms", "--election-timeout", "500ms"];
    let cluster = Cluster::start(&[&["--groups", "1"], &timers[..]].concat());
    let client = super::load::client();
    let urls = cluster.urls();
    let group = cluster.groups()[0];
    let stream = |node: usize| format!("{}/v1/stream/still", urls[node]);
    let created = client.put(stream(0)).header("content-type", "text/plain").send();
    assert_eq!(created.unwrap().status(), 201);
    let takeover = || {
        cluster.wait_until_settled();
        let leader = cluster.leader_of(group);
        cluster.pause(leader);
        let started = Instant::now();
        let append = client.post(stream((leader + 1) % NODES));
        let answer = append.header("content-type", "text/plain").body("one more").send();
        let took = started.elapsed();
        cluster.resume(leader);
        println!("{took:?}: {answer:?}");
        answer.unwrap().status() == 204 && took < TAKEOVER
    };
    assert!((0..TAKEOVERS).any(|_| takeover()), "every write waited for the leader");
}

/// Followers wait for a silent leader for one and a half to two election timeouts. If its process has ended, they need not
/// wait, because its machine refuses connections.
#[test]
fn killed_leader_is_replaced_before_election_timeout() {
    const ELECTION: Duration = Duration::from_secs(40);
    let timers = ["--heartbeat-interval", "200ms", "--election-timeout", "40s"];
    let mut cluster = Cluster::start(&[&["--groups", "3"], &timers[..]].concat());
    let client = super::load::client();
    let urls = cluster.urls();
    // With this many streams, almost certainly every group has one.
    let streams: Vec<String> = (0..12).map(|stream| format!("/v1/stream/s{stream}")).collect();
    let text = |request: RequestBuilder| request.header("content-type", "text/plain").body("x").send().unwrap();
    for stream in &streams {
        assert_eq!(text(client.put(format!("{}{stream}", urls[0]))).status(), 201);
    }
    let leader = cluster.leader_of(cluster.groups()[0]);
    cluster.kill(leader);
    let started = Instant::now();
    for stream in &streams {
        let answer = text(client.post(format!("{}{stream}", urls[(leader + 1) % NODES])));
        assert_eq!(answer.status(), 204, "after {:?}", started.elapsed());
    }
    let took = started.elapsed();
    assert!(took < ELECTION, "the writes were answered after {took:?}");
}

/// Injects a fault during the load, and undoes it.
fn inflict(cluster: &mut Cluster, fault: Fault, rng: &mut Rng) {
    let pause = |rng: &mut Rng, range: std::ops::Range<u64>| thread::sleep(Duration::from_millis(rng.u64(range)));
    pause(rng, 100..1500);
    let groups = cluster.groups();
    let leader = |cluster: &Cluster, rng: &mut Rng| cluster.leader_of(groups[rng.usize(..groups.len())]);
    match fault {
        Fault::KillOne => {
            let node = rng.usize(..NODES);
            cluster.kill(node);
            pause(rng, 0..3000);
        }
        Fault::KillLeader => {
            let node = leader(cluster, rng);
            cluster.kill(node);
            pause(rng, 0..3000);
        }
        Fault::KillAll => {
            cluster.kill_all();
            pause(rng, 0..500);
        }
        Fault::PauseLeader => {
            let node = leader(cluster, rng);
            cluster.pause(node);
            thread::sleep(PAUSE);
            cluster.resume(node);
        }
    }
    cluster.start_all();
    pause(rng, 200..1500);
}

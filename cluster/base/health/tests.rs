//! The table of cases. Node 1 is judged.

use std::time::Duration;

use super::diagnosis::Service;
use super::facts::{Facts, PeerFacts};
use super::failures::RecentFailures;
use super::judge::judge;
use super::{Delays, HealthState, LocalFacts, PeerReport, Ping, ReplicaState, Status};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn healthy(nodes: u64) -> Facts {
    let peer = |node| PeerFacts {
        node,
        is_steady: true,
        is_back: true,
        report: Some(PeerReport {
            unsteady: Some([].into()),
            service: Service::Complete,
            ..PeerReport::default()
        }),
        ..PeerFacts::default()
    };
    Facts {
        local: LocalFacts {
            node: 1,
            replicas: ReplicaState::Current,
            placements: vec![(1..=nodes).collect()],
            has_followers: true,
            ..LocalFacts::default()
        },
        peers: (2..=nodes).map(peer).collect(),
        ..Facts::default()
    }
}

impl Facts {
    fn peer(&mut self, node: u64) -> &mut PeerFacts {
        self.peers.iter_mut().find(|peer| peer.node == node).unwrap()
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn slow(mut self, nodes: &[u64], change: impl Fn(&mut Delays)) -> Self {
        for node in nodes {
            match node {
                1 => change(&mut self.delays),
                _ => change(&mut self.peer(*node).report.as_mut().unwrap().delays),
            }
        }
        if !self.delays.lag.is_zero() {
            self.local.replicas = ReplicaState::Lagging(self.delays.lag);
        }
        self
    }

    /// The calls from one node to another fail.
    fn one_way(mut self, from: u64, to: u64) -> Self {
        if from == 1 {
            *self.peer(to) = PeerFacts {
                node: to,
                is_silent: true,
                ..PeerFacts::default()
            };
        } else if let Some(report) = &mut self.peer(from).report {
            report.silent.insert(to);
            report.unsteady.as_mut().unwrap().insert(to);
        }
        self
    }

    fn cut(self, node: u64, others: &[u64]) -> Self {
        let cut = |facts: Self, other: &u64| facts.one_way(node, *other).one_way(*other, node);
        others.iter().fold(self, cut)
    }

    fn after(self, earlier: Self) -> Self {
        self.with(|facts| facts.previous = Some(judge(&earlier)))
    }

    /// All nodes have just been paused.
    fn unsteady(mut self) -> Self {
        for peer in &mut self.peers {
            peer.is_steady = false;
            peer.is_back = false;
            if let Some(report) = &mut peer.report {
                report.unsteady = Some((1..=5).collect());
            }
        }
        self
    }

    fn without_leader(self) -> Self {
        self.with(|facts| facts.local.without_leader_for = ms(5000))
    }

    fn seen_failing(mut self, by: &[u64], count: u32, since_last: Duration) -> Self {
        for node in by {
            self.peer(*node).report.as_mut().unwrap().outages = RecentFailures { count, since_last };
        }
        self
    }
}

/// The cause, and what the node may do.
#[track_caller]
fn assert_diagnosis(facts: Facts, expected: &str) {
    let diagnosis = judge(&facts);
    let cause = diagnosis.cause().map_or("healthy", |cause| cause.name());
    let leads = if diagnosis.may_lead() { " leads" } else { "" };
    let serves = if diagnosis.why_not_ready().is_none() {
        " serves"
    } else {
        ""
    };
    assert_eq!(format!("{cause}{leads}{serves}"), expected, "{facts:#?}");
}

const HEALTHY: &str = "healthy leads serves";

type Slowness = fn(&mut Delays);

const SLOWNESS: [(Slowness, &str); 7] = [
    (|delays| delays.scheduling = ms(300), "cpu-starved"),
    (|delays| delays.sync = ms(3000), "disk-stalled"),
    (|delays| delays.sync = ms(400), "disk-slow serves"),
    (|delays| delays.round_trip = ms(500), "network-slow serves"),
    (|delays| delays.apply = ms(4000), "apply-stalled"),
    (|delays| delays.commit = ms(2000), "commits-slow serves"),
    (|delays| delays.lag = ms(10_000), "lagging leads"),
];

#[test]
fn slow_minority_steps_back() {
    for (slowness, expected) in SLOWNESS {
        assert_diagnosis(healthy(3).slow(&[1], slowness), expected);
        assert_diagnosis(healthy(5).slow(&[1, 2], slowness), expected);
        assert_diagnosis(healthy(4).cut(4, &[1, 2, 3]).slow(&[1], slowness), expected);
        assert_diagnosis(healthy(3).slow(&[2], slowness), HEALTHY);
    }
}

#[test]
fn slow_node_stays_without_a_faster_majority() {
    for (slowness, _) in SLOWNESS {
        assert_diagnosis(healthy(1).slow(&[1], slowness), HEALTHY);
        assert_diagnosis(healthy(2).slow(&[1], slowness), HEALTHY);
        assert_diagnosis(healthy(3).slow(&[1, 2], slowness), HEALTHY);
        assert_diagnosis(healthy(3).slow(&[1, 2, 3], slowness), HEALTHY);
        assert_diagnosis(healthy(3).cut(3, &[1, 2]).slow(&[1], slowness), HEALTHY);
    }
}

#[test]
fn hung_storage_needs_no_comparison() {
    let hung_store: Slowness = |delays| delays.apply = ms(10_000);
    let hung_journal: Slowness = |delays| delays.sync = ms(10_000);
    for (nodes, hung) in [(1, &[1][..]), (2, &[1]), (3, &[1, 2, 3])] {
        assert_diagnosis(healthy(nodes).slow(hung, hung_store), "storage-hung leads");
        assert_diagnosis(healthy(nodes).slow(hung, hung_journal), "storage-hung leads serves");
    }
    assert_diagnosis(healthy(3).slow(&[1], hung_store), "apply-stalled");
    assert_diagnosis(healthy(3).slow(&[1], hung_journal), "disk-stalled");
}

#[test]
fn small_or_explained_delays_do_not_count() {
    assert_diagnosis(healthy(3).slow(&[1], |delays| delays.sync = ms(200)), HEALTHY);
    let slow_disks = || healthy(3).slow(&[2, 3], |delays| delays.sync = ms(1000));
    assert_diagnosis(slow_disks().slow(&[1], |delays| delays.sync = ms(3000)), HEALTHY);
    assert_diagnosis(slow_disks().slow(&[1], |delays| delays.commit = ms(2000)), HEALTHY);
    assert_diagnosis(slow_disks().slow(&[1], |delays| delays.sync = ms(4000)), "disk-stalled");
}

#[test]
fn stall_ends_only_once_syncs_are_much_shorter() {
    let stalled = || healthy(3).after(healthy(3).slow(&[1], |delays| delays.sync = ms(3000)));
    assert_diagnosis(stalled().slow(&[1], |delays| delays.sync = ms(2000)), "disk-stalled");
    assert_diagnosis(stalled().slow(&[1], |delays| delays.sync = ms(900)), "disk-slow serves");
}

#[test]
fn both_ends_of_a_broken_link_step_back() {
    for nodes in [3, 5] {
        assert_diagnosis(healthy(nodes).cut(1, &[2]), "link-broken serves");
        assert_diagnosis(healthy(nodes).one_way(1, 2), "link-broken serves");
        assert_diagnosis(healthy(nodes).one_way(2, 1), "link-broken serves");
        assert_diagnosis(healthy(nodes).cut(2, &[3]), HEALTHY);
        assert_diagnosis(healthy(nodes).cut(1, &[2]).without_leader(), "leader-unreachable");
    }
}

#[test]
fn node_with_more_broken_links_steps_back_alone() {
    assert_diagnosis(healthy(5).cut(1, &[2, 3]), "link-broken serves");
    assert_diagnosis(healthy(5).cut(2, &[1, 3]), HEALTHY);
    assert_diagnosis(healthy(3).one_way(2, 1).one_way(2, 3), HEALTHY);
    assert_diagnosis(healthy(3).one_way(1, 2).one_way(3, 2), HEALTHY);
    let blocked = || healthy(3).one_way(2, 1).one_way(3, 1);
    assert_diagnosis(blocked(), "port-blocked");
    let leading = blocked().with(|facts| facts.local.has_followers = false);
    assert_diagnosis(leading, "port-blocked serves");
}

#[test]
fn dead_or_returning_peer_is_no_broken_link() {
    assert_diagnosis(healthy(3).cut(2, &[1, 3]).without_leader(), HEALTHY);
    let returning = healthy(3).one_way(2, 1).with(|facts| facts.peer(2).is_steady = false);
    assert_diagnosis(returning, HEALTHY);
}

#[test]
fn minority_is_not_ready() {
    let alone = || healthy(3).cut(1, &[2, 3]);
    // Overloaded nodes miss pings, and still reach their leaders.
    assert_diagnosis(alone(), HEALTHY);
    assert_diagnosis(alone().without_leader(), "no-majority");
    assert_diagnosis(healthy(2).cut(1, &[2]).without_leader(), HEALTHY);
    let pair = healthy(5).cut(1, &[3, 4, 5]).cut(2, &[3, 4, 5]);
    assert_diagnosis(pair.without_leader(), "no-majority");
}

#[test]
fn only_replicas_count_for_a_majority() {
    let halves = |placements: &[[u64; 3]]| {
        let facts = healthy(4).cut(1, &[3, 4]).cut(2, &[3, 4]).without_leader();
        facts.with(|facts| facts.local.placements = placements.iter().map(Vec::from).collect())
    };
    assert_diagnosis(halves(&[[1, 3, 4]]), "no-majority");
    assert_diagnosis(halves(&[[1, 2, 3], [2, 3, 4]]), HEALTHY);
    assert_diagnosis(halves(&[[1, 2, 3], [2, 3, 4], [1, 3, 4]]), HEALTHY);

    let placed = |facts: Facts, placements| facts.without_leader().with(|facts| facts.local.placements = placements);
    let two_replicas = vec![vec![1, 2], vec![2, 3], vec![1, 3]];
    assert_diagnosis(placed(healthy(3).cut(1, &[2, 3]), two_replicas), "no-majority");
    let one_replica = vec![vec![3], vec![3], vec![2]];
    assert_diagnosis(placed(healthy(3).cut(3, &[1, 2]), one_replica), HEALTHY);

    let shrunk = || {
        let drained = &[4, 5, 6, 7];
        let facts = healthy(7).cut(1, drained).cut(2, drained).cut(3, drained);
        facts.with(|facts| facts.local.placements = vec![vec![1, 2, 3]])
    };
    let alone = || shrunk().cut(1, &[2, 3]).without_leader();
    assert_diagnosis(alone(), "no-majority");
    assert_diagnosis(shrunk().after(alone()), HEALTHY);
}

#[test]
fn link_finding_lasts_until_it_is_disproved() {
    let broken = || healthy(3).cut(1, &[2]);
    assert_diagnosis(broken().unsteady(), HEALTHY);
    assert_diagnosis(broken().unsteady().after(broken()), "link-broken serves");
    assert_diagnosis(broken().cut(2, &[3]).after(broken()), HEALTHY);
    assert_diagnosis(healthy(3).unsteady().after(broken()), HEALTHY);
    let blocked = || healthy(3).one_way(2, 1).one_way(3, 1);
    assert_diagnosis(blocked().unsteady().after(blocked()), "port-blocked");
    let returning = || healthy(3).unsteady().after(healthy(3).cut(1, &[2, 3]).without_leader());
    assert_diagnosis(returning(), "no-majority");
    assert_diagnosis(returning().with(|facts| facts.peer(2).is_back = true), HEALTHY);
}

#[test]
fn repeated_outages_cost_a_probation() {
    let on_probation = "recent-failures serves";
    assert_diagnosis(healthy(3).seen_failing(&[2, 3], 1, ms(0)), HEALTHY);
    assert_diagnosis(healthy(3).cut(2, &[1, 3]).seen_failing(&[3], 2, ms(0)), HEALTHY);
    assert_diagnosis(healthy(3).seen_failing(&[2, 3], 2, ms(29_000)), on_probation);
    assert_diagnosis(healthy(3).seen_failing(&[2, 3], 2, ms(30_000)), HEALTHY);
    assert_diagnosis(healthy(3).seen_failing(&[2, 3], 3, ms(30_000)), on_probation);
    assert_diagnosis(healthy(3).seen_failing(&[2], 9, ms(0)), HEALTHY);
    assert_diagnosis(healthy(5).seen_failing(&[2, 3], 9, ms(0)), HEALTHY);
}

#[test]
fn local_causes_need_no_comparison() {
    let sole = |change: fn(&mut LocalFacts)| healthy(1).with(|facts| change(&mut facts.local));
    assert_diagnosis(sole(|local| local.is_cordoned = true), "cordoned serves");
    assert_diagnosis(sole(|local| local.is_clock_wrong = true), "clock-wrong serves");
    assert_diagnosis(sole(|local| local.is_disk_full = true), "disk-full serves");
    assert_diagnosis(sole(|local| local.replicas = ReplicaState::OutOfSpace), "disk-full");
    assert_diagnosis(
        sole(|local| local.replicas = ReplicaState::Rebuilding),
        "rebuilding leads",
    );
    assert_diagnosis(sole(|local| local.refusal = Some("rolled back")), "isolated");
    assert_diagnosis(sole(|local| local.is_removed = true), "removed");
}

#[tokio::test(start_paused = true)]
async fn status_passes_through_named_transitions() {
    let health = HealthState::default();
    let mut status = health.diagnosis().status();
    for (seconds, sync_ms, transition, expected) in [
        (0, 0, "catch-up", Status::Healthy),
        (1, 3000, "fail", Status::Stalled),
        (1, 0, "recover", Status::Probation),
        (10, 0, "prove", Status::Healthy),
        (1, 400, "fail", Status::Impaired),
        (29, 0, "recover", Status::Probation),
        (1, 0, "prove", Status::Healthy),
    ] {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        let facts = healthy(3).slow(&[1], |delays| delays.sync = ms(sync_ms));
        let pings = facts.peers.into_iter().map(|peer| Ping {
            node: peer.node,
            sent_at: tokio::time::Instant::now(),
            response: peer.report.map(|report| (ms(1), report)),
            has_ended: false,
            uptime: Duration::ZERO,
        });
        health.note_round(facts.delays, pings.collect());
        let next = health.update(facts.local).status();
        assert_eq!((status.transition_to(next), next), (transition, expected));
        status = next;
    }
}

impl Facts {
    /// This node's replicas are in this state, and nodes 2 and 3 can serve so well.
    fn among(mut self, replicas: ReplicaState, has_started: bool, others: [Service; 2]) -> Self {
        self.local.replicas = replicas;
        self.has_started = has_started;
        for (node, service) in (2..).zip(others) {
            self.peer(node).report.as_mut().unwrap().service = service;
        }
        self
    }
}

#[test]
fn one_node_stands_in_while_none_has_all_its_replicas() {
    use ReplicaState::{Awaited, Behind, CatchingUp, Diverged, Rebuilding};
    use Service::{Complete, Forwarding, None, Starting};
    for (replicas, has_started, others, expected) in [
        (Rebuilding, true, [Complete, Forwarding], "rebuilding leads"),
        (Rebuilding, true, [Forwarding, Forwarding], "rebuilding leads serves"),
        (Rebuilding, true, [None, None], "rebuilding leads serves"),
        (Awaited, false, [Complete, Complete], "opening leads"),
        (Awaited, false, [Starting, Starting], "opening leads serves"),
        // A node that was just restarted holds up the restart of the next one, if any other can serve.
        (Behind, false, [Forwarding, None], "catching-up leads"),
        (Behind, false, [None, Starting], "catching-up leads serves"),
        (CatchingUp, false, [None, None], "catching-up leads"),
        (Diverged, true, [None, None], "diverged leads"),
    ] {
        assert_diagnosis(healthy(3).among(replicas, has_started, others), expected);
    }
    let equal = || healthy(3).among(Rebuilding, true, [Forwarding, Forwarding]);
    assert_diagnosis(equal().with(|facts| facts.local.node = 4), "rebuilding leads");
    assert_diagnosis(equal().slow(&[1], |delays| delays.scheduling = ms(300)), "cpu-starved");
}

#[tokio::test(start_paused = true)]
async fn new_replica_of_running_node_has_a_moment_to_catch_up() {
    let health = HealthState::default();
    for (seconds, replicas, is_ready) in [
        (0, ReplicaState::Missing, false),
        (1, ReplicaState::Current, true),
        (1, ReplicaState::Missing, true),
        (8, ReplicaState::CatchingUp, true),
        (1, ReplicaState::Behind, false),
        (1, ReplicaState::Current, true),
        (1, ReplicaState::Rebuilding, false),
        (1, ReplicaState::CatchingUp, false),
    ] {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        let local = LocalFacts {
            replicas,
            ..healthy(1).local
        };
        assert_eq!(health.update(local).why_not_ready().is_none(), is_ready, "{replicas:?}");
    }
}

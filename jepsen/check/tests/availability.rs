//! Planted histories for the checker `availability`. In each, n1 is sick for 16 s, and there is a sample every second.

use super::build::Build;
use super::{Planted, all_are_found, judge, said};
use crate::check::Verdict;
use crate::history::{Body, Case, Leader, Observation, Sample, Service};
use crate::sick::Sickness;

/// What happens, by node and second. The stream's tail is the second.
struct Story {
    sickness: Sickness,
    seconds: u64,
    is_ready: fn(u32, u64) -> bool,
    serves: fn(u32, u64, Service) -> bool,
    /// How far live readers have got.
    delivered: fn(u64) -> u64,
    /// The leader's term at the end. It begins as 1.
    term: u64,
}

const UNNOTICED: Story = Story {
    sickness: Sickness::HungDisk,
    seconds: 16,
    is_ready: |_, _| true,
    serves: |_, _, _| true,
    delivered: |second| second,
    term: 1,
};

/// The victim serves nothing, and says so from the fourth second on.
const WITHDRAWN: Story = Story {
    is_ready: |node, second| node != 1 || second < 4,
    serves: |node, _, _| node != 1,
    ..UNNOTICED
};

const ALL_SLOW: Story = Story {
    sickness: Sickness::AllSlow,
    ..UNNOTICED
};

fn see(b: &mut Build, second: u64, node: u32, sample: Sample) {
    let body = Body::Observation(Observation::Probe(sample));
    b.other(second * 1000, Some(node), "observation", body);
}

fn request(service: Service, took_ms: u64, tail: Option<u64>) -> Sample {
    Sample::Request {
        service,
        stream: 0,
        took_ms,
        outcome: tail.map(Some).ok_or_else(|| "503".to_owned()),
    }
}

fn leaders(term: u64) -> Vec<Leader> {
    let (group, node, term) = (1, 1, Some(term));
    vec![Leader { group, node, term }]
}

fn tell(b: &mut Build, story: Story) {
    let case = Case {
        sickness: story.sickness,
        group: 1,
        victim: 1,
        follower: 2,
        is_outbound: true,
        fixed_leaders: (story.sickness == Sickness::AllSlow).then(|| leaders(1)),
    };
    see(b, 0, 1, Sample::Begin { case, streams: 1 });
    for second in 1..=story.seconds {
        for node in 1..=3 {
            let is_ready = (story.is_ready)(node, second);
            see(b, second, node, Sample::Readiness { is_ready });
            for service in [Service::Append, Service::Read] {
                let tail = (story.serves)(node, second, service).then_some(second);
                see(b, second, node, request(service, 10, tail));
            }
            // An open response is no service yet.
            see(b, second, node, request(Service::Live, 10, Some(0)));
            if (story.serves)(node, second, Service::Live) {
                let next = (story.delivered)(second);
                see(b, second, node, Sample::Delivery { stream: 0, next });
            }
        }
    }
    let leaders = leaders(story.term);
    see(b, story.seconds, 1, Sample::End { leaders });
}

fn serve(b: &mut Build, serves: fn(u32, u64, Service) -> bool) {
    tell(b, Story { serves, ..UNNOTICED });
}

fn say(b: &mut Build, story: Story, is_ready: fn(u32, u64) -> bool) {
    tell(b, Story { is_ready, ..story });
}

fn withdraw_and_see(b: &mut Build, second: u64, sample: Sample) {
    tell(b, WITHDRAWN);
    see(b, second, 1, sample);
}

const CHECKER: &str = "availability";
const PAUSE: &str = "ready-without-service";

pub(super) const PLANTED: &[Planted] = &[
    ("appends resume after 11 s", CHECKER, PAUSE, |b| {
        serve(b, |_, second, service| service != Service::Append || second >= 11);
    }),
    ("reads on one node stop later", CHECKER, PAUSE, |b| {
        serve(b, |node, second, service| {
            (node, service) != (3, Service::Read) || second < 5
        });
    }),
    ("a live reader gets nothing", CHECKER, PAUSE, |b| {
        serve(b, |node, _, service| (node, service) != (2, Service::Live));
    }),
    ("live readers get only old messages", CHECKER, PAUSE, |b| {
        let delivered = |second| second / 8;
        tell(b, Story { delivered, ..UNNOTICED });
    }),
    ("the victim is unready only for a while", CHECKER, PAUSE, |b| {
        say(b, WITHDRAWN, |node, second| node != 1 || !(4..12).contains(&second));
    }),
    ("all nodes withdraw", CHECKER, "all-unready", |b| {
        say(b, UNNOTICED, |_, second| second < 4);
    }),
    ("only the victim is ready", CHECKER, "all-unready", |b| {
        say(b, UNNOTICED, |node, _| node == 1);
    }),
    ("a new request hangs", CHECKER, "hanging-request", |b| {
        withdraw_and_see(b, 12, request(Service::Read, 5000, None));
    }),
    ("an old request hangs", CHECKER, "request-left-in-flight", |b| {
        withdraw_and_see(b, 8, request(Service::Append, 5000, None));
    }),
    ("a heartbeat hides a message", CHECKER, "false-heartbeat", |b| {
        withdraw_and_see(b, 6, Sample::Heartbeat { stream: 0, next: 0 });
    }),
    ("equal slowness causes an election", CHECKER, "needless-move", |b| {
        tell(b, Story { term: 2, ..ALL_SLOW });
    }),
    ("one of equals withdraws", CHECKER, "needlessly-unready", |b| {
        say(b, ALL_SLOW, |node, second| (node, second) != (2, 7));
    }),
];

#[test]
fn broken_promises_are_found() {
    all_are_found(PLANTED);
}

#[track_caller]
fn assert_verdict(verdict: Verdict, plan: fn(&mut Build)) {
    let (_, judgement) = judge(plan);
    let check = judgement.checks.iter().find(|check| check.name == CHECKER).unwrap();
    assert_eq!(check.verdict, verdict, "{}", said(&judgement));
}

#[test]
fn pause_of_ten_seconds_is_valid() {
    assert_verdict(Verdict::Valid, |b| serve(b, |_, second, _| second >= 10));
}

#[test]
fn node_that_returns_has_time_for_its_first_success() {
    assert_verdict(Verdict::Valid, |b| {
        say(b, WITHDRAWN, |node, second| node != 1 || second >= 15)
    });
}

#[test]
fn request_may_wait_while_its_node_is_ready() {
    assert_verdict(Verdict::Valid, |b| {
        withdraw_and_see(b, 5, request(Service::Append, 5000, None))
    });
}

#[test]
fn heartbeat_may_overtake_a_recent_message() {
    assert_verdict(Verdict::Valid, |b| {
        withdraw_and_see(b, 5, Sample::Heartbeat { stream: 0, next: 0 })
    });
}

#[test]
fn equal_slowness_without_a_reaction_is_valid() {
    assert_verdict(Verdict::Valid, |b| tell(b, ALL_SLOW));
}

#[test]
fn short_sickness_gets_no_verdict() {
    assert_verdict(Verdict::Unknown, |b| {
        tell(
            b,
            Story {
                seconds: 9,
                ..UNNOTICED
            },
        )
    });
}

//! While a majority of a group's replicas is healthy and connected, appends, reads and live readers resume within 10 s on
//! every node that says it is ready. A node that cannot serve says so, and fails requests quickly.
//!
//! | file | what it holds |
//! |---|---|
//! | `episode` | The probe's samples of one sickness |
//!
//! Only what happens during the fault counts. `liveness` judges the time after healing.

mod episode;

use self::episode::{Episode, Seen, Span};
use super::verdict::{Check, Findings};
use super::view::View;
use crate::history::{Sample, Service};
use crate::sick::Sickness;

/// The longest pause of a service on a node that is ready.
const PAUSE_LIMIT_MS: u64 = 10_000;

/// A live reader is behind if it lacks a message that was acknowledged this long ago.
const LAG_LIMIT_MS: u64 = 5_000;

/// How long a request may stay open while its node is not ready.
const HANG_LIMIT_MS: u64 = 3_000;

/// How long a node's readiness must have lasted to count. The probe's clients need that to try again, and a load balancer to
/// react.
const GRACE_MS: u64 = 2_000;

/// The services, with the figures for their longest pauses on any node while it was ready.
const SERVICES: [(Service, &str); 3] = [
    (Service::Append, "append-pause-ms"),
    (Service::Read, "read-pause-ms"),
    (Service::Live, "live-pause-ms"),
];

pub(crate) fn check(view: &View<'_>) -> Check {
    let mut findings = Findings::new("availability");
    for episode in &Episode::all(view.history) {
        findings.checked("sicknesses", 1);
        if episode.end.at_ms - episode.begin.at_ms < PAUSE_LIMIT_MS + GRACE_MS {
            findings.undecided("a sickness was too short to be judged");
        }
        for node in 1..=episode.nodes {
            if episode.ready(node).is_empty() && episode.unready(node).is_empty() {
                findings.undecided(format!("n{node} was not asked whether it is ready"));
            }
            for stream in 0..episode.streams {
                pauses(episode, node, stream, &mut findings);
            }
            hanging_requests(episode, node, &mut findings);
        }
        heartbeats(episode, &mut findings);
        healthy_nodes(episode, &mut findings);
        false_alarms(episode, &mut findings);
    }
    findings.finish()
}

/// No node says that it is ready when a service has paused for longer than the limit.
fn pauses(episode: &Episode<'_>, node: u32, stream: usize, findings: &mut Findings) {
    let ready = episode.ready(node);
    for (service, figure) in SERVICES {
        let mut last = &episode.begin;
        let successes = episode
            .on(node)
            .filter(|seen| served(episode, seen) == Some((service, stream)));
        for next in successes.chain([&episode.end]) {
            let pause_ms = last_ready_ms(&ready, next.at_ms).saturating_sub(last.at_ms);
            findings.largest(figure, pause_ms);
            if pause_ms > PAUSE_LIMIT_MS {
                findings.error("ready-without-service", &[last.index, next.index], || {
                    let moment = episode.moment(last.at_ms);
                    format!(
                        "n{node} was ready after {pause_ms} ms without a {service:?} of stream {stream}, from {moment}"
                    )
                });
            }
            last = next;
        }
    }
}

/// The last time up to `until_ms` at which a node had been ready for the grace period, or 0.
fn last_ready_ms(ready: &[Span], until_ms: u64) -> u64 {
    let ends = ready.iter().filter_map(|span| {
        let end_ms = span.to_ms.min(until_ms);
        (end_ms >= span.from_ms + GRACE_MS).then_some(end_ms)
    });
    ends.max().unwrap_or(0)
}

/// The service and the stream of which a sample is a success. A live reader that stays behind has not resumed.
fn served(episode: &Episode<'_>, seen: &Seen<'_>) -> Option<(Service, usize)> {
    match *seen.sample {
        Sample::Request {
            service,
            stream,
            outcome: Ok(_),
            ..
        } if service != Service::Live => Some((service, stream)),
        Sample::Delivery { stream, next } => {
            let missing = episode.first_missing(stream, next);
            let is_behind = missing.is_some_and(|missing| missing.at_ms + LAG_LIMIT_MS <= seen.at_ms);
            (!is_behind).then_some((Service::Live, stream))
        }
        _ => None,
    }
}

/// A node that is not ready ends its requests quickly, unless it gets no time to run.
fn hanging_requests(episode: &Episode<'_>, node: u32, findings: &mut Findings) {
    if episode.case.sickness == Sickness::StarvedCpu && node == episode.case.victim {
        return;
    }
    for span in episode.unready(node) {
        for seen in episode.on(node) {
            let Sample::Request { service, took_ms, .. } = seen.sample else {
                continue;
            };
            let began_ms = seen.at_ms.saturating_sub(*took_ms);
            let open_ms = seen.at_ms.min(span.to_ms).saturating_sub(began_ms.max(span.from_ms));
            findings.largest("open-while-unready-ms", open_ms);
            if open_ms > HANG_LIMIT_MS {
                let kind = match began_ms < span.from_ms {
                    true => "request-left-in-flight",
                    false => "hanging-request",
                };
                findings.error(kind, &[span.index, seen.index], || {
                    let moment = episode.moment(began_ms);
                    format!("n{node} was not ready, and for {open_ms} ms did not end the {service:?} from {moment}")
                });
            }
        }
    }
}

/// A heartbeat means that nothing was missed, whether or not its node is ready.
fn heartbeats(episode: &Episode<'_>, findings: &mut Findings) {
    for seen in &episode.samples {
        let Sample::Heartbeat { stream, next } = *seen.sample else {
            continue;
        };
        findings.figure("heartbeats", 1);
        let Some(missing) = episode.first_missing(stream, next) else {
            continue;
        };
        let lag_ms = seen.at_ms.saturating_sub(missing.at_ms);
        findings.largest("heartbeat-lag-ms", lag_ms);
        if lag_ms >= LAG_LIMIT_MS {
            findings.error("false-heartbeat", &[missing.index, seen.index], || {
                let (node, moment) = (seen.node, episode.moment(seen.at_ms));
                format!(
                    "n{node} sent a heartbeat instead of a message that was acknowledged {lag_ms} ms before, {moment}"
                )
            });
        }
    }
}

/// Some healthy node stays ready. Otherwise a cluster could keep the promise by serving nobody.
fn healthy_nodes(episode: &Episode<'_>, findings: &mut Findings) {
    let healthy = (1..=episode.nodes).filter(|node| episode.case.is_healthy(*node));
    let unready: Vec<Vec<Span>> = healthy.map(|node| episode.unready(node)).collect();
    let last_to_turn = unready.iter().flatten().find(|last| {
        let covers = |span: &Span| span.from_ms <= last.from_ms && span.to_ms >= last.from_ms + GRACE_MS;
        unready.iter().all(|spans| spans.iter().any(covers))
    });
    if let Some(span) = last_to_turn {
        findings.error("all-unready", &[span.index], || {
            format!("no healthy node was ready {}", episode.moment(span.from_ms))
        });
    }
}

/// If all nodes are equally slow, no leader moves, and no node turns unready.
fn false_alarms(episode: &Episode<'_>, findings: &mut Findings) {
    let Some(before) = &episode.case.fixed_leaders else {
        return;
    };
    findings.figure("fixed-leaders", before.len() as u64);
    let after = episode.last_leaders;
    if before.as_slice() != after {
        findings.error("needless-move", &[episode.begin.index, episode.end.index], || {
            format!("all nodes were equally slow, and {before:?} became {after:?}")
        });
    }
    for node in 1..=episode.nodes {
        if let Some(span) = episode.unready(node).first() {
            findings.error("needlessly-unready", &[span.index], || {
                format!("n{node} turned unready {}", episode.moment(span.from_ms))
            });
        }
    }
}

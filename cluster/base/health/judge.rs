//! Decides whether a node may lead and serve. It reads no clock, and changes nothing.

use std::cmp::Reverse;
use std::time::Duration;

use weir_mutant::Mutant;
use weir_proto::control as pb;

use super::delays::{Delays, Stage};
use super::diagnosis::{Cause, Diagnosis, Finding, Service};
use super::facts::{Facts, PeerFacts, ReplicaState};
use super::failures::RecentFailures;

/// A delay counts only if it is this many times as long as those of a majority.
const SLOWER_BY: u32 = 4;

/// Shorter delays never count.
const SLOW_SCHEDULING: Duration = Duration::from_millis(150);
pub(super) const SLOW_SYNC: Duration = Duration::from_millis(250);
/// Long enough for idle nodes to learn of the sync, and to try their own disks.
pub(super) const STALLED_SYNC: Duration = Duration::from_secs(3);
/// A disk near that limit must not turn its node ready and unready all the time.
const STILL_STALLED_SYNC: Duration = Duration::from_secs(1);
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(300);
const STALLED_APPLY: Duration = Duration::from_secs(4);
const SLOW_COMMIT: Duration = Duration::from_secs(2);

/// Storage that has done nothing for this long counts without a comparison, as requests time out by then.
const HUNG_STORAGE: Duration = Duration::from_secs(10);

/// Longer than an election, or than a handover after a link has broken.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);

pub(super) fn judge(facts: &Facts) -> Diagnosis {
    let mut findings = Findings::default();
    judge_standing(facts, &mut findings);
    if !weir_mutant::is(Mutant::IgnoreProgress) {
        judge_progress(facts, &mut findings);
        judge_hang(facts, &mut findings);
    }
    let broken = Vec::from_iter(facts.peers.iter().filter(|peer| is_link_broken(facts, peer)));
    judge_links(facts, &broken, &mut findings);
    judge_past(facts, &mut findings);
    let service = judge_replicas(facts, &mut findings);
    Diagnosis::new(findings.0, broken.iter().map(|peer| peer.node).collect(), service)
}

#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(&mut self, cause: Cause, detail: impl Into<String>, may_serve: bool) {
        self.0.push(Finding {
            cause,
            detail: detail.into(),
            may_serve,
        });
    }

    fn still_ready(&mut self, cause: Cause, detail: impl Into<String>) {
        self.add(cause, detail, true);
    }

    fn not_ready(&mut self, cause: Cause, detail: impl Into<String>) {
        self.add(cause, detail, false);
    }
}

fn judge_standing(facts: &Facts, findings: &mut Findings) {
    let local = &facts.local;
    if facts.is_stopping {
        // The server has turned its clients away before it closes the node.
        findings.still_ready(Cause::Stopping, "it is shutting down");
    }
    match local.refusal {
        Some(reason) if local.lacks_auth => findings.not_ready(Cause::NoAuth, reason),
        Some(reason) => findings.not_ready(Cause::Isolated, reason),
        None => {}
    }
    if local.is_removed {
        let detail = "this node was removed from the cluster; with an empty data directory it can join as a new node";
        findings.not_ready(Cause::Removed, detail);
    }
    if local.is_clock_wrong {
        findings.still_ready(Cause::ClockWrong, "its clock differs from the other nodes'");
    }
    if local.is_disk_full {
        let detail = match local.is_in_memory {
            true => "its streams have filled their share of memory_bytes",
            false => "its disk is full",
        };
        findings.still_ready(Cause::DiskFull, detail);
    }
    if local.is_cordoned {
        findings.still_ready(Cause::Cordoned, "an operator has cordoned it");
    }
}

/// A node whose replicas are not all up to date is not ready, as that is what stops a rolling restart. But if no node is better
/// off, one of them stands in, so that a load balancer has somewhere to go. Must follow all other judgements.
fn judge_replicas(facts: &Facts, findings: &mut Findings) -> Service {
    let may_serve = !facts.is_stopping && findings.0.iter().all(|finding| finding.may_serve);
    let Some((cause, detail)) = replica_cause(facts) else {
        return if may_serve { Service::Complete } else { Service::None };
    };
    let service = if !may_serve || !can_forward(facts) {
        Service::None
    } else if facts.has_started {
        Service::Forwarding
    } else {
        Service::Starting
    };
    findings.add(cause, detail, stands_in(facts, service));
    service
}

fn replica_cause(facts: &Facts) -> Option<(Cause, &'static str)> {
    Some(match facts.local.replicas {
        ReplicaState::Lagging(lag) if is_outlier(facts, Stage::Lag, lag) => {
            (Cause::Lagging, "a local replica has fallen far behind its group")
        }
        ReplicaState::Current | ReplicaState::Lagging(_) => return None,
        // A split gives all of a group's nodes a new replica at once, which needs a moment to open and to elect a leader.
        ReplicaState::Missing | ReplicaState::CatchingUp | ReplicaState::Behind if facts.was_just_complete => {
            return None;
        }
        ReplicaState::CatchingUp | ReplicaState::Behind if facts.local.is_version_refused => (
            Cause::OtherVersion,
            "other nodes reject this node's version of Weir; see its log",
        ),
        ReplicaState::CatchingUp | ReplicaState::Behind => (
            Cause::CatchingUp,
            "starting: a local replica has not caught up with its group yet, or the group has no leader",
        ),
        ReplicaState::Rebuilding => (
            Cause::Rebuilding,
            "a local replica is being rebuilt; `weir cluster status` says why",
        ),
        ReplicaState::OutOfSpace => (
            Cause::DiskFull,
            "a local replica is behind because the disk is full: delete streams, or enlarge the disk",
        ),
        ReplicaState::Diverged => (
            Cause::Diverged,
            "a local replica has diverged from its group; `weir cluster status` shows the details",
        ),
        ReplicaState::Stopped => (
            Cause::ReplicaStopped,
            "a local replica has stopped because of a bug in Weir; `weir cluster status` names the invariant",
        ),
        ReplicaState::Awaited => (
            Cause::Opening,
            "starting: groups are still getting the replicas that they lack; `weir cluster status` shows the copies",
        ),
        ReplicaState::Missing => (Cause::Opening, "starting: this node has not opened all its replicas"),
    })
}

/// Whether other nodes are likely to serve the groups whose local replicas cannot.
fn can_forward(facts: &Facts) -> bool {
    match facts.local.replicas {
        ReplicaState::Diverged | ReplicaState::Stopped => false,
        // At a start, the whole cluster may be without leaders.
        ReplicaState::CatchingUp | ReplicaState::Missing => facts.has_started,
        _ => true,
    }
}

/// Whether this node can serve, and comes before all others that respond. Among equals, the lowest id does.
fn stands_in(facts: &Facts, service: Service) -> bool {
    let own = (service, Reverse(facts.local.node));
    let rank = |peer: &PeerFacts| Some((peer.report.as_ref()?.service, Reverse(peer.node)));
    let best_other = facts.peers.iter().filter_map(rank).max();
    service != Service::None && best_other.is_some_and(|other| other < own)
}

/// Whether a majority of the responding nodes, this one included, is much faster than `delay`.
fn is_outlier(facts: &Facts, stage: Stage, delay: Duration) -> bool {
    let others = facts.peer_delays().map(|delays| delays.up_to(stage));
    let faster = others.filter(|theirs| *theirs <= delay / SLOWER_BY);
    faster.count() * 2 > facts.reports().count() + 1
}

fn judge_progress(facts: &Facts, findings: &mut Findings) {
    let own = &facts.delays;
    let is_slow = |stage, delay, limit| delay >= limit && is_outlier(facts, stage, delay);
    if is_slow(Stage::Scheduling, own.scheduling, SLOW_SCHEDULING) {
        let detail = format!(
            "it lacks CPU time: its tasks run {} ms late",
            own.scheduling.as_millis()
        );
        findings.not_ready(Cause::CpuStarved, detail);
    }
    let stall_limit = if facts.had(Cause::DiskStalled) {
        STILL_STALLED_SYNC
    } else {
        STALLED_SYNC
    };
    if is_slow(Stage::Sync, own.sync, stall_limit) {
        let detail = format!("its disk has stalled: a sync has taken {} s", own.sync.as_secs());
        findings.not_ready(Cause::DiskStalled, detail);
    } else if is_slow(Stage::Sync, own.sync, SLOW_SYNC) {
        let detail = format!(
            "its disk is slow: writes wait {} ms for their sync",
            own.sync.as_millis()
        );
        findings.still_ready(Cause::DiskSlow, detail);
    }
    if is_slow(Stage::RoundTrip, own.round_trip, SLOW_ROUND_TRIP) {
        let detail = format!(
            "its network is slow: round trips take {} ms",
            own.round_trip.as_millis()
        );
        findings.still_ready(Cause::NetworkSlow, detail);
    }
    if is_slow(Stage::Apply, own.apply, STALLED_APPLY) {
        let detail = format!("one of its stores has applied nothing for {} s", own.apply.as_secs());
        findings.not_ready(Cause::ApplyStalled, detail);
    }
    if is_slow(Stage::Commit, own.commit, SLOW_COMMIT) {
        let detail = format!("its writes take over {} s to reach a majority", own.commit.as_secs());
        findings.still_ready(Cause::CommitsSlow, detail);
    }
}

/// The sync for which a node has waited too long. A node that no majority can replace keeps its status at first, so this
/// goes by the measurement.
pub(crate) fn hung_sync(report: &pb::HealthReport) -> Option<Duration> {
    let sync = Delays::from_pb(report.progress.as_ref()?.delays.as_ref()?).sync;
    (sync >= STALLED_SYNC).then_some(sync)
}

fn judge_hang(facts: &Facts, findings: &mut Findings) {
    let own = &facts.delays;
    if own.apply >= HUNG_STORAGE {
        let detail = format!("one of its stores has applied nothing for {} s", own.apply.as_secs());
        findings.not_ready(Cause::StorageHung, detail);
    } else if own.sync >= HUNG_STORAGE {
        // Reads need no sync.
        let detail = format!("it cannot write: a sync has taken {} s", own.sync.as_secs());
        findings.still_ready(Cause::StorageHung, detail);
    }
}

fn judge_links(facts: &Facts, broken: &[&PeerFacts], findings: &mut Findings) {
    let local = &facts.local;
    let one_way = facts.peers.iter().filter(|peer| cannot_call_back(facts, peer)).count();
    if one_way > 0 && one_way == facts.reports().count() {
        // No leader on another node can send it entries. But while it leads, no other node can serve its groups.
        let detail = "the other nodes cannot connect to its peer port: check firewalls and peer_advertise";
        findings.add(Cause::PortBlocked, detail, !local.has_followers);
        return;
    }
    let has_lost_a_leader = local.without_leader_for >= CUT_OFF_AFTER;
    let broken = own_broken_links(facts, broken);
    if !broken.is_empty() {
        let nodes = Vec::from_iter(broken.iter().map(|node| format!("node {node}"))).join(" and ");
        let detail = format!("its network link to {nodes} is broken");
        if has_lost_a_leader || local.lacks_a_majority {
            let detail = format!("it cannot reach the leader of at least one group: {detail}");
            findings.not_ready(Cause::LeaderUnreachable, detail);
        }
        findings.still_ready(Cause::LinkBroken, detail);
    }
    if is_in_minority(facts, has_lost_a_leader) {
        findings.not_ready(
            Cause::NoMajority,
            "it cannot reach a majority of the replicas of any group",
        );
    }
}

/// Whether this node can serve no group, while the nodes that it cannot reach could. They may be doing so, even if connections to them
/// are refused: firewalls do that too. A node that can serve any group stays ready, as the others may have died.
fn is_in_minority(facts: &Facts, has_lost_a_leader: bool) -> bool {
    let is_unreachable = |peer: &&PeerFacts| {
        if facts.had(Cause::NoMajority) {
            !peer.is_back
        } else {
            peer.is_silent && has_lost_a_leader
        }
    };
    let unreachable = Vec::from_iter(facts.peers.iter().filter(is_unreachable).map(|peer| peer.node));
    let has_a_group = |is_reachable: bool| {
        let is_on_side = |node: &&u64| unreachable.contains(node) != is_reachable;
        let mut placements = facts.local.placements.iter();
        placements.any(|nodes| nodes.iter().filter(is_on_side).count() * 2 > nodes.len())
    };
    !has_a_group(true) && has_a_group(false)
}

/// Whether this node reaches `peer`, but not the other way round. Raft does not notice that, as a leader replicates over
/// connections that it has opened itself.
fn cannot_call_back(facts: &Facts, peer: &PeerFacts) -> bool {
    let own = facts.local.node;
    let had_time = peer.is_steady || facts.was_broken(peer.node);
    had_time && peer.report.as_ref().is_some_and(|report| report.silent.contains(&own))
}

/// Whether calls between this node and a running one fail. The other one runs if a third node reaches it.
fn is_link_broken(facts: &Facts, peer: &PeerFacts) -> bool {
    if peer.report.is_some() {
        return cannot_call_back(facts, peer);
    }
    if facts.was_broken(peer.node) {
        let is_silent_for_all = facts.reports().all(|report| report.silent.contains(&peer.node));
        return !is_silent_for_all || facts.reports().count() == 0;
    }
    peer.is_silent && facts.reports().any(|report| report.reaches_steadily(peer.node))
}

/// The other ends of this node's broken links, unless they have more broken links than it has. So both ends of a single broken link
/// step back, but a node that has lost many does not take its peers with it.
fn own_broken_links(facts: &Facts, broken: &[&PeerFacts]) -> Vec<u64> {
    let count_broken_links = |peer: &PeerFacts| {
        let is_cut_from_it = |other: &&PeerFacts| {
            let Some(report) = &other.report else { return false };
            let cannot_call = peer.report.as_ref().is_some_and(|its| its.silent.contains(&other.node));
            cannot_call || report.silent.contains(&peer.node)
        };
        1 + facts.peers.iter().filter(is_cut_from_it).count()
    };
    let own = broken.iter().filter(|peer| count_broken_links(peer) <= broken.len());
    own.map(|peer| peer.node).collect()
}

fn judge_past(facts: &Facts, findings: &mut Findings) {
    // A node that was cut off has seen all others fail, so most must agree. One crash is no pattern.
    let mut seen = Vec::from_iter(facts.reports().map(|report| report.outages));
    if seen.len() < facts.peers.len() {
        // Or else a single witness would count the failures of its own link.
        seen.push(RecentFailures::default());
    }
    seen.sort_by_key(|outages| outages.count);
    let outages = match seen.get(seen.len().saturating_sub(1) / 2) {
        Some(outages) if outages.count > 1 => *outages,
        _ => RecentFailures::default(),
    };
    let left = outages.probation_left().max(facts.sicknesses.probation_left());
    if !left.is_zero() {
        let detail = format!("it has failed recently, and may lead again in {} s", left.as_secs() + 1);
        findings.still_ready(Cause::RecentFailures, detail);
    }
}

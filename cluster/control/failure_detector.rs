//! Detects which nodes respond, and which local replicas have a leader. Logs and metrics use this, and so do requests that
//! would otherwise wait until they time out.
//!
//! A follower does not notice that its leader is gone: it keeps naming that leader until another replica asks for its vote.
//! So a leader counts only while it responds, along with a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;
use weir_consensus::peer::{CallError, Health, Method, Peers};
use weir_consensus::raft::Replica;
use weir_meta::{MetaState, NodeInfo};
use weir_proto::control as pb;
use weir_protocol::Timestamp;

use super::handover::is_majority;
use crate::base::health::{Cause, HealthState, PeerReport, Ping, Status};
use crate::base::limits::SURVEY_TIMEOUT;
use crate::base::time::ClusterTime;

/// The node that leads a replica's group. `None` if it does not respond, or a majority does not.
pub(crate) fn leading_node(replica: &Replica, peers: &Peers) -> Option<u64> {
    if peers.is_isolated() {
        return None;
    }
    let (leader, node) = replica.observer.leader().leader?;
    if leader == replica.id() {
        return replica.observer.is_acknowledged().then_some(node);
    }
    let responds = |node| peers.reachability().responds(node);
    (responds(node) && is_majority(replica, &responds)).then_some(node)
}

/// The state that was logged last.
#[derive(Debug, Default)]
pub(super) struct Logged {
    silent: BTreeSet<u64>,
    /// By group: the leader's node, or the number of rounds without a leader.
    groups: BTreeMap<u64, Result<u64, u32>>,
}

/// Changes since the last round. Each kind is logged once for all nodes or groups.
#[derive(Debug, Default, PartialEq, Eq)]
struct Changes {
    gone: Vec<u64>,
    back: Vec<u64>,
    leaderless: Vec<u64>,
    /// By node: groups that it leads now.
    led: BTreeMap<u64, Vec<u64>>,
}

/// Number of rounds without a leader before this is logged. An election may take one round.
const LEADERLESS_ROUNDS: u32 = 2;

impl Logged {
    pub(super) fn log_changes(&mut self, peers: &Peers, state: &MetaState, replicas: &[Arc<Replica>]) {
        // A group's new replica knows no leader until it is a member.
        let members = replicas
            .iter()
            .filter(|replica| replica.group() == 0 || replica.observer.is_voter());
        let leaders = members.map(|replica| (replica.group(), leading_node(replica, peers)));
        let in_use = state.nodes().iter().filter(|(_, info)| info.state.in_use());
        let silent = in_use
            .map(|(id, _)| id.0)
            .filter(|id| peers.reachability().is_silent(*id));
        self.update(silent.collect(), leaders.collect()).log();
    }

    /// Records which nodes are silent and which nodes lead, and returns the changes.
    fn update(&mut self, silent: BTreeSet<u64>, leaders: BTreeMap<u64, Option<u64>>) -> Changes {
        let mut changes = Changes {
            gone: silent.difference(&self.silent).copied().collect(),
            back: self.silent.difference(&silent).copied().collect(),
            ..Changes::default()
        };
        self.silent = silent;
        self.groups.retain(|group, _| leaders.contains_key(group));
        for (group, leader) in leaders {
            let before = self.groups.get(&group).copied();
            let leaderless_rounds = before.and_then(Result::err).unwrap_or_default();
            let now = leader.ok_or(leaderless_rounds.saturating_add(1));
            match (before, now) {
                (_, Err(LEADERLESS_ROUNDS)) => changes.leaderless.push(group),
                // The first leader after a start or a move is not logged as a change.
                (None, Ok(_)) => {}
                (Some(before), Ok(node)) if before != now => changes.led.entry(node).or_default().push(group),
                _ => {}
            }
            self.groups.insert(group, now);
        }
        changes
    }
}

impl Changes {
    fn log(&self) {
        let list = |ids: &[u64]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        if !self.gone.is_empty() {
            tracing::warn!(nodes = list(&self.gone), "nodes stopped responding");
        }
        if !self.back.is_empty() {
            tracing::info!(nodes = list(&self.back), "nodes are responding again");
        }
        if !self.leaderless.is_empty() {
            tracing::warn!(
                groups = list(&self.leaderless),
                "groups have no leader: they accept no writes until a majority of their replicas has elected a leader"
            );
        }
        for (node, groups) in &self.led {
            tracing::info!(groups = list(groups), node, "groups have a new leader");
        }
    }
}

/// About so many tasks of this node must run, one after the other, to send a ping and to receive its response.
const TASKS_PER_PING: u32 = 6;

/// Pings the other nodes.
#[derive(Clone)]
pub(crate) struct FailureDetector {
    pub(crate) peers: Arc<Peers>,
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) health: Arc<HealthState>,
    pub(crate) node: u64,
}

/// The result of a round of pings.
#[derive(Default)]
pub(super) struct Responses {
    pub(super) by_node: BTreeMap<u64, pb::HelloReply>,
    /// The nodes whose leaders need successors: they mute them, or their process has ended, even if a new one is running.
    pub(super) gone: BTreeSet<u64>,
}

impl FailureDetector {
    pub(super) async fn ping_all(&self, state: &MetaState) -> Responses {
        let delays = self.health.typical_delays();
        // A node that is short of CPU time must not blame the others for its own delays.
        let timeout = SURVEY_TIMEOUT + delays.scheduling * TASKS_PER_PING;
        let others = state
            .nodes()
            .iter()
            .filter(|(id, info)| id.0 != self.node && info.state.in_use());
        let calls = others.map(|(id, info)| self.ping(id.0, info, state.history(), timeout));
        let mut responses = Responses::default();
        let mut pings = Vec::new();
        for (ping, hello) in futures_util::future::join_all(calls).await {
            if ping.has_ended || hello.as_ref().is_some_and(mutes_leaders) {
                responses.gone.insert(ping.node);
            }
            if let Some(hello) = hello {
                responses.by_node.insert(ping.node, hello);
            }
            pings.push(ping);
        }
        self.health.note_round(delays, pings);
        responses
    }

    async fn ping(
        &self,
        node: u64,
        info: &NodeInfo,
        history: u64,
        timeout: Duration,
    ) -> (Ping, Option<pb::HelloReply>) {
        let sent_at = Instant::now();
        let address = info.addresses.peer.to_string();
        let call = self.peers.call_at(&address, Method::Hello, Bytes::new(), timeout);
        let (health, hello) = match call.await.map(pb::HelloReply::decode) {
            Ok(Ok(hello)) if hello.is_isolated || hello.history.is_some_and(|theirs| theirs != history) => {
                (Health::Down, None)
            }
            // The address may belong to another node by now, so its identity must match.
            Ok(Ok(hello)) if hello.uuid == info.uuid.to_string() => (Health::Up, Some(hello)),
            Err(CallError::Absent(_)) => (Health::Down, None),
            _ => (Health::Unknown, None),
        };
        let reachability = self.peers.reachability();
        reachability.note(node, sent_at, health);
        let mut ping = Ping {
            node,
            sent_at,
            response: None,
            has_ended: health == Health::Down,
            uptime: Duration::ZERO,
        };
        if let Some(hello) = &hello {
            // A restarted node's steady clock is behind. The later it steps forward, the more leases that cuts short.
            if hello.steady != 0 {
                self.time.advance_steady(Timestamp::from_millis(hello.steady));
            }
            reachability.note_stalled(node, is_stalled(hello));
            ping.has_ended = reachability.is_restarted(node, hello.process);
            ping.uptime = Duration::from_millis(hello.running_ms);
            ping.response = Some((sent_at.elapsed(), PeerReport::new(hello, self.node)));
        }
        self.health.note_ping(&ping);
        (ping, hello)
    }
}

fn mutes_leaders(hello: &pb::HelloReply) -> bool {
    let cause = hello.health.as_ref().and_then(|health| health.cause.as_deref());
    is_stalled(hello) || cause == Some(Cause::CommitsSlow.name())
}

fn is_stalled(hello: &pb::HelloReply) -> bool {
    hello
        .health
        .as_ref()
        .is_some_and(|health| health.status == Status::Stalled.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_logged_once_for_all_groups() {
        let mut logged = Logged::default();
        let mut update = |silent: &[u64], leaders: [Option<u64>; 3]| {
            logged.update(silent.iter().copied().collect(), (1..).zip(leaders).collect())
        };
        assert_eq!(update(&[], [Some(1), Some(1), Some(2)]), Changes::default());
        assert_eq!(update(&[], [None, None, Some(2)]), Changes::default());
        let lost = update(&[1], [None, None, Some(2)]);
        assert_eq!(
            (lost.gone, lost.leaderless, lost.led),
            (vec![1], vec![1, 2], BTreeMap::new())
        );
        assert_eq!(update(&[1], [None, None, Some(2)]), Changes::default());
        let found = update(&[1], [Some(3), Some(3), Some(2)]);
        assert_eq!(found.led, BTreeMap::from([(3, vec![1, 2])]));
        let back = update(&[], [Some(3), Some(1), Some(2)]);
        assert_eq!((back.back, back.led), (vec![1], BTreeMap::from([(1, vec![2])])));
    }

    #[test]
    fn group_without_first_leader_is_logged() {
        let mut logged = Logged::default();
        let none = || BTreeMap::from([(0, None)]);
        assert_eq!(logged.update(BTreeSet::new(), none()), Changes::default());
        assert_eq!(logged.update(BTreeSet::new(), none()).leaderless, [0]);
    }
}

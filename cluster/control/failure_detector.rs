//! Detects which nodes respond, and which local replicas have a leader. Logs and metrics use this, and so do requests that
//! would otherwise wait until they time out.
//!
//! A follower does not notice that its leader is gone: it keeps naming that leader until another replica asks for its vote.
//! So a leader counts only while it responds, along with a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;
use weir_consensus::limits::RECONNECT_PAUSE;
use weir_consensus::peer::{CallError, Health, Method, Peers};
use weir_consensus::raft::{Replica, next_round};
use weir_meta::MetaState;
use weir_proto::control as pb;
use weir_protocol::Timestamp;

use super::fitness::{Fitness, is_majority};
use super::succession::elect_successor;
use super::{Commands, MetaGroupState};
use crate::limits::{PING_INTERVAL, SURVEY_TIMEOUT};
use crate::replicas::ReplicaManager;
use crate::time::ClusterTime;

/// The node that leads a replica's group. `None` if it does not respond, or a majority does not.
pub(crate) fn leading_node(replica: &Replica, peers: &Peers) -> Option<u64> {
    if peers.is_isolated() {
        return None;
    }
    let (leader, node) = replica.leader().leader?;
    if leader == replica.id() {
        return replica.is_acknowledged().then_some(node);
    }
    let responds = |node| peers.reachability().responds(node);
    (responds(node) && is_majority(replica, &responds)).then_some(node)
}

/// The state that was logged last.
#[derive(Debug, Default)]
struct Logged {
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
                "groups have no leader: they accept no writes until a majority of their replicas has elected one"
            );
        }
        for (node, groups) in &self.led {
            tracing::info!(groups = list(groups), node, "groups have a new leader");
        }
    }
}

/// Pings the other nodes. Returns the nodes whose process has ended since the last ping, even if a new one is running.
async fn ping(peers: &Peers, time: &ClusterTime, fitness: &Fitness, node: u64, state: &MetaState) -> BTreeSet<u64> {
    let others = state
        .nodes()
        .iter()
        .filter(|(id, info)| id.0 != node && info.state.in_use());
    let pings = others.map(|(id, info)| async move {
        let began = Instant::now();
        let address = info.addresses.peer.to_string();
        let call = peers.call_at(&address, Method::Hello, Bytes::new(), SURVEY_TIMEOUT);
        let mut cannot_connect = None;
        let (health, has_ended) = match call.await.map(pb::HelloReply::decode) {
            Ok(Ok(hello)) if hello.is_isolated || hello.history.is_some_and(|history| history != state.history()) => {
                (Health::Down, true)
            }
            // The address may belong to another node by now, so its identity must match.
            Ok(Ok(hello)) if hello.uuid == info.uuid.to_string() => {
                // A restarted node's steady clock is behind. The later it steps forward, the more leases that cuts short.
                if hello.steady != 0 {
                    time.advance_steady(Timestamp::from_millis(hello.steady));
                }
                cannot_connect = Some(hello.asker_is_silent);
                (Health::Up, peers.reachability().is_restarted(id.0, hello.process))
            }
            Err(CallError::Absent(_)) => (Health::Down, true),
            _ => (Health::Unknown, false),
        };
        peers.reachability().note(id.0, began, health);
        (has_ended.then_some(id.0), cannot_connect)
    });
    let results = futures_util::future::join_all(pings).await;
    let (ended, cannot_connect): (Vec<_>, Vec<_>) = results.into_iter().unzip();
    let is_blocked = cannot_connect.contains(&Some(true)) && !cannot_connect.contains(&Some(false));
    fitness.note_blocked(is_blocked);
    ended.into_iter().flatten().collect()
}

/// Pings the other nodes periodically. Holds only weak references, so that it does not keep a closed node alive.
#[derive(Clone)]
pub(crate) struct FailureDetector {
    pub(crate) commands: Weak<Commands>,
    pub(crate) machine: Weak<MetaGroupState>,
    pub(crate) manager: Weak<ReplicaManager>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) fitness: Arc<Fitness>,
    pub(crate) node: u64,
}

impl FailureDetector {
    /// Runs until the node is closed.
    pub(crate) async fn run(self) {
        let mut logged = Logged::default();
        let mut due = next_round(PING_INTERVAL);
        let broken = self.peers.reachability().broken();
        loop {
            let is_round = tokio::select! {
                () = tokio::time::sleep_until(due) => true,
                // The process at the other end may have ended. The link reports this only after its reconnect pause.
                () = broken.notified() => {
                    tokio::time::sleep(RECONNECT_PAUSE * 3 / 2).await;
                    false
                }
            };
            let Some(state) = self.state() else {
                return;
            };
            let ended = ping(&self.peers, &self.time, &self.fitness, self.node, &state).await;
            let Some(replicas) = self.replicas() else {
                return;
            };
            self.replace_leaders(&replicas, &ended);
            if !is_round {
                continue;
            }
            due = next_round(PING_INTERVAL);
            let leader = |replica: &Arc<Replica>| (replica.group(), leading_node(replica, &self.peers));
            let leaders = replicas.iter().map(leader).collect();
            drop(replicas);
            let in_use = state.nodes().iter().filter(|(_, info)| info.state.in_use());
            let silent = in_use
                .map(|(id, _)| id.0)
                .filter(|id| self.peers.reachability().is_silent(*id));
            logged.update(silent.collect(), leaders).log();
        }
    }

    /// The meta group's state. `None` once the node is closed.
    fn state(&self) -> Option<Arc<MetaState>> {
        let machine = self.machine.upgrade()?;
        Some(Arc::clone(&machine.states().borrow()))
    }

    /// The local replicas, including the meta group's.
    fn replicas(&self) -> Option<Vec<Arc<Replica>>> {
        let commands = self.commands.upgrade()?;
        let manager = self.manager.upgrade()?;
        let local = manager.groups().into_iter().filter_map(|group| group.serving());
        let replicas = local.map(|local| Arc::clone(&local.replica));
        Some(replicas.chain([Arc::clone(commands.replica())]).collect())
    }

    /// Starts elections in groups whose leader was on one of these nodes.
    fn replace_leaders(&self, replicas: &[Arc<Replica>], ended: &BTreeSet<u64>) {
        if self.peers.reachability().is_ending() {
            return;
        }
        for replica in replicas {
            let leader = replica.leader().leader;
            if leader.is_some_and(|(_, node)| ended.contains(&node)) {
                tokio::spawn(elect_successor(Arc::downgrade(replica), Arc::clone(&self.peers)));
            }
        }
    }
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

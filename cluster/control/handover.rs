//! Moves leadership from this node to fitter ones.
//!
//! A transfer is quickest, but it needs the leader's Raft task, and a successor with the whole log. Where that fails, the replica is
//! muted, and the others elect a leader as if it had died.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use weir_consensus::raft::Replica;
use weir_meta::{GroupId, MetaState, NodeId, NodeState};
use weir_proto::control as pb;
use weir_protocol::Timestamp;

use crate::base::health::{Cause, Diagnosis, Fitness, PeerReport, Status};
use crate::base::limits::PING_INTERVAL;

/// A sick leader is muted after so many rounds in which a transfer has not worked.
const TRANSFER_ROUNDS: u32 = 3;

/// What a round of pings has shown. With older responses, nodes that fail together would hand their groups back and forth.
pub(super) struct Round<'a> {
    pub(super) node: u64,
    pub(super) now: Timestamp,
    pub(super) diagnosis: &'a Diagnosis,
    pub(super) state: &'a MetaState,
    pub(super) responses: &'a BTreeMap<u64, pb::HelloReply>,
}

impl Round<'_> {
    fn should_give_up(&self, replica: &Replica) -> bool {
        let is_pinned = || self.state.pinned_leader(GroupId(replica.group()), self.now) == Some(NodeId(self.node));
        match self.diagnosis.fitness() {
            Fitness::Fit => false,
            Fitness::Unproven => replica.observer.is_leader() && !is_pinned(),
            Fitness::Unwanted | Fitness::Impaired => replica.observer.is_leader(),
            // A shutdown makes its own transfers, and a stalled node is muted at once.
            Fitness::Unable => false,
        }
    }

    /// The fitness of `node`, if it would be a better leader for the replica's group.
    fn as_successor(&self, replica: &Replica, node: u64) -> Option<Fitness> {
        let hello = self.responses.get(&node)?;
        let mut fitness = Fitness::of(hello);
        if self.is_leaving(replica.group(), NodeId(node)) {
            // The reconciler would hand the group back.
            fitness = fitness.max(Fitness::Unwanted);
        }
        let is_intact = hello.problems.iter().all(|problem| problem.group != replica.group());
        let mut silent = PeerReport::new(hello, self.node).silent;
        if self.diagnosis.has(Cause::DiskSlow) {
            // A vote must be synced, so this node's may come too late for every election.
            silent.insert(self.node);
        }
        let reaches_majority = is_majority(replica, &|voter| !silent.contains(&voter));
        (fitness < self.diagnosis.fitness() && is_intact && reaches_majority).then_some(fitness)
    }

    /// Whether another node responds, and has not stalled.
    fn can_write(&self, node: u64) -> bool {
        self.responses
            .get(&node)
            .is_some_and(|hello| Fitness::of(hello) < Fitness::Unable)
    }

    fn is_leaving(&self, group: u64, node: NodeId) -> bool {
        let is_draining = self.state.node(node).is_none_or(|info| info.state != NodeState::Active);
        let wanted = self.state.group(GroupId(group)).map(|info| info.wanted());
        is_draining || wanted.is_some_and(|wanted| wanted.iter().all(|replica| replica.node != node))
    }
}

/// By group: the rounds for which this node has been sick, and has led although the others could do without it.
#[derive(Default)]
pub(super) struct Handover(BTreeMap<u64, u32>);

impl Handover {
    pub(super) fn step(&mut self, round: &Round<'_>, replicas: &[Arc<Replica>]) {
        let before = std::mem::take(&mut self.0);
        for replica in replicas {
            let mut is_muted =
                round.diagnosis.status() == Status::Stalled && is_majority(replica, &|node| round.can_write(node));
            if round.should_give_up(replica) {
                let as_successor = |node| round.as_successor(replica, node);
                if round.diagnosis.is_sick() && is_majority(replica, &|node| as_successor(node).is_some()) {
                    let rounds = before.get(&replica.group()).copied().unwrap_or_default();
                    self.0.insert(replica.group(), rounds.saturating_add(1));
                    // With slow commits, no successor has the whole log.
                    is_muted = rounds >= TRANSFER_ROUNDS || round.diagnosis.has(Cause::CommitsSlow);
                }
                if let Some(successor) = choose_successor(replica, &as_successor) {
                    tokio::spawn(transfer(Arc::clone(replica), successor));
                }
            }
            replica.elections.set_muted(is_muted);
        }
    }
}

async fn transfer(replica: Arc<Replica>, successor: u64) {
    let transferred = tokio::time::timeout(PING_INTERVAL, replica.elections.transfer_leadership(successor)).await;
    tracing::debug!(
        group = replica.group(),
        successor,
        ?transferred,
        "handing over leadership"
    );
}

/// Whether the nodes for which `counts` is true have a majority of the group's voters.
pub(crate) fn is_majority(replica: &Replica, counts: &dyn Fn(u64) -> bool) -> bool {
    let status = replica.observer.status();
    let is_counted = |id: &&u64| status.members.get(*id).is_some_and(|node| counts(*node));
    status
        .voters
        .iter()
        .all(|voters| voters.iter().filter(is_counted).count() * 2 > voters.len())
}

/// Among the voters on the fittest nodes, the one that can take over soonest. A node without a fitness is no candidate.
pub(crate) fn choose_successor(replica: &Replica, fitness_of: &dyn Fn(u64) -> Option<Fitness>) -> Option<u64> {
    let status = replica.observer.status();
    let ready = status
        .voters
        .iter()
        .flatten()
        .filter(|id| replica.elections.can_take_over(**id));
    let ranked = ready.filter_map(|id| {
        let fitness = fitness_of(*status.members.get(id)?)?;
        Some((Reverse(fitness), status.matched.get(id), *id))
    });
    ranked.max().map(|(_, _, id)| id)
}

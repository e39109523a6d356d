//! The loop that watches this node and the others. Each round measures, pings, judges, and then moves leadership if it must.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use weir_consensus::limits::PAST_RECONNECT_PAUSE;
use weir_consensus::raft::{Replica, next_round};
use weir_meta::MetaState;

use super::assess::assess;
use super::failure_detector::{FailureDetector, Logged, Responses};
use super::handover::{Handover, Round};
use super::progress::ReplicaMeters;
use super::succession::elect_successor;
use super::{Commands, MetaGroupState};
use crate::base::limits::PING_INTERVAL;
use crate::replication::replicas::ReplicaManager;

/// Holds only weak references, so that it does not keep a closed node alive.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) commands: Weak<Commands>,
    pub(crate) machine: Weak<MetaGroupState>,
    pub(crate) manager: Weak<ReplicaManager>,
    pub(crate) detector: FailureDetector,
}

impl Monitor {
    /// Runs until the node is closed.
    pub(crate) async fn run(self) {
        self.run_rounds().await;
    }

    async fn run_rounds(&self) -> Option<()> {
        let mut meters = ReplicaMeters::default();
        let mut handover = Handover::default();
        let mut logged = Logged::default();
        let mut due = next_round(PING_INTERVAL);
        let broken = self.detector.peers.reachability().broken();
        loop {
            let is_round = tokio::select! {
                biased;
                () = tokio::time::sleep_until(due) => true,
                // The process at the other end may have ended. The link reports this only after its reconnect pause.
                () = broken.notified() => {
                    tokio::time::sleep(PAST_RECONNECT_PAUSE).await;
                    false
                }
            };
            if is_round {
                due = next_round(PING_INTERVAL);
                meters.sample(&self.replicas()?, &self.detector.health);
            }
            let state = self.state()?;
            let responses = self.detector.ping_all(&state).await;
            let replicas = self.replicas()?;
            self.replace_leaders(&replicas, &responses.gone);
            if is_round {
                self.judge_and_hand_over(&mut handover, &replicas, &responses)?;
                logged.log_changes(&self.detector.peers, &state, &replicas);
            }
        }
    }

    fn judge_and_hand_over(
        &self,
        handover: &mut Handover,
        replicas: &[Arc<Replica>],
        responses: &Responses,
    ) -> Option<()> {
        let state = self.state()?;
        let manager = self.manager.upgrade()?;
        let round = Round {
            node: self.detector.node,
            now: self.detector.time.wall(),
            diagnosis: &assess(&state, &manager),
            state: &state,
            responses: &responses.by_node,
        };
        handover.step(&round, replicas);
        Some(())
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
        let local = manager.groups().into_iter().filter_map(|group| group.host.local());
        let replicas = local.map(|local| Arc::clone(&local.replica));
        Some(replicas.chain([Arc::clone(commands.replica())]).collect())
    }

    /// Starts elections in groups whose leader was on one of these nodes.
    fn replace_leaders(&self, replicas: &[Arc<Replica>], gone: &BTreeSet<u64>) {
        let peers = &self.detector.peers;
        if peers.reachability().is_ending() {
            return;
        }
        for replica in replicas {
            let leader = replica.observer.leader().leader;
            if leader.is_some_and(|(_, node)| gone.contains(&node)) {
                tokio::spawn(elect_successor(Arc::downgrade(replica), Arc::clone(peers)));
            }
        }
    }
}

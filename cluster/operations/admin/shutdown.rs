//! Transfers leadership at shutdown, so that this node's groups stay available.

use std::sync::Arc;

use super::local::LocalNode;
use crate::base::health::Fitness;
use crate::base::limits::SHUTDOWN_WRITE_TIMEOUT;
use crate::control::{choose_successor, in_use};

impl LocalNode {
    /// Refuses leadership from now on, and bounds how long writes wait for another leader.
    pub(crate) fn begin_shutdown(&self) {
        self.manager.context().health.stop();
        self.peers.reachability().end();
        let deadline = tokio::time::Instant::now() + SHUTDOWN_WRITE_TIMEOUT;
        for group in &self.manager.groups() {
            group.writer.end_by(deadline);
        }
    }

    /// Tells the other nodes that this one leaves on purpose, so that rolling restarts do not count as flapping.
    pub(crate) async fn announce_shutdown(&self) {
        self.survey.round(in_use(&self.control.state())).await;
    }

    /// Transfers the leadership of this node's groups to other nodes. Returns when it leads none, or no other node can lead.
    pub(crate) async fn transfer_all_leadership(&self) {
        loop {
            let local = self.manager.groups().into_iter().filter_map(|group| group.host.local());
            let replicas = local.map(|local| Arc::clone(&local.replica));
            let led: Vec<_> = replicas
                .chain([Arc::clone(self.commands.replica())])
                .filter(|replica| replica.observer.is_leader())
                .collect();
            if led.is_empty() {
                return;
            }
            let responses = self.survey.round(in_use(&self.control.state())).await;
            let fitness_of = |node: u64| {
                let fitness = responses.get(&node)?.fitness;
                (fitness < Fitness::Unable).then_some(fitness)
            };
            let transfers = led.iter().filter_map(|replica| {
                let successor = choose_successor(replica, &fitness_of)?;
                Some(replica.elections.transfer_leadership(successor))
            });
            let transfers = Vec::from_iter(transfers);
            if futures_util::future::join_all(transfers).await.is_empty() {
                return;
            }
            tokio::time::sleep(crate::base::limits::LEADER_PAUSE * 2).await;
        }
    }
}

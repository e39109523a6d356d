//! Transfers leadership at shutdown, so that this node's groups stay available.

use std::sync::Arc;

use super::Admin;
use crate::control::{ENDING, in_use, transfer_target};
use crate::limits::SHUTDOWN_WRITE_TIMEOUT;

impl Admin {
    /// Refuses leadership from now on, and bounds how long writes wait for another leader.
    pub(crate) fn begin_shutdown(&self) {
        self.upgrader.fitness.end();
        self.peers.reachability().end();
        let deadline = tokio::time::Instant::now() + SHUTDOWN_WRITE_TIMEOUT;
        for group in &self.manager.groups() {
            group.end_by(deadline);
        }
    }

    /// Transfers the leadership of this node's groups to other nodes. Returns when it leads none, or no other node can lead.
    pub(crate) async fn transfer_all_leadership(&self) {
        loop {
            let local = self.manager.groups().into_iter().filter_map(|group| group.local());
            let replicas = local.map(|local| Arc::clone(&local.replica));
            let led: Vec<_> = replicas
                .chain([Arc::clone(self.commands.replica())])
                .filter(|replica| replica.is_leader())
                .collect();
            if led.is_empty() {
                return;
            }
            let responses = self.upgrader.survey.round(in_use(&self.state())).await;
            let keeps_running = |node: u64| {
                responses
                    .get(&node)
                    .is_some_and(|response| response.unfit_reason != ENDING)
            };
            let mut has_target = false;
            for replica in led {
                if let Some(target) = transfer_target(&replica, &keeps_running) {
                    has_target = true;
                    let _ = replica.transfer_leadership(target).await;
                }
            }
            if !has_target {
                return;
            }
            tokio::time::sleep(crate::limits::LEADER_PAUSE * 2).await;
        }
    }
}

//! What a node does before it ends, so that its groups go on elsewhere.

use std::sync::Arc;

use super::Admin;
use crate::control::{ENDING, in_use, transfer_target};
use crate::limits::SHUTDOWN_WRITE_TIMEOUT;

impl Admin {
    /// Refuses leadership from now on, and bounds how long writes wait for another leader.
    pub(crate) fn begin_shutdown(&self) {
        self.upgrader.fitness.end();
        self.peers.reachability().end();
        let end_by = tokio::time::Instant::now() + SHUTDOWN_WRITE_TIMEOUT;
        self.manager.groups().iter().for_each(|group| group.end_by(end_by));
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
            let stays = |node: u64| {
                responses
                    .get(&node)
                    .is_some_and(|response| response.unfit_reason != ENDING)
            };
            let mut is_any = false;
            for replica in led {
                if let Some(target) = transfer_target(&replica, &stays) {
                    is_any = true;
                    let _ = replica.transfer_leadership(target).await;
                }
            }
            if !is_any {
                return;
            }
            tokio::time::sleep(crate::limits::LEADER_PAUSE * 2).await;
        }
    }
}

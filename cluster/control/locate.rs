//! Finds nodes that moved to addresses that the meta group does not know yet.
//!
//! A node reports its new address to the meta group (`node/announce`). That takes a leader, and so a majority whose members
//! can reach each other. So while a node has no leader, it asks at every known address which node is there.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use weir_consensus::peer::Peers;

use super::commands::Commands;
use super::discovery::{Discovery, HelloResult};
use super::reminder::Reminder;
use crate::replicas::calls::group_status;

/// How often a node without a leader checks for one and searches for the other nodes.
const PAUSE: Duration = Duration::from_secs(1);

/// How often a node with a leader checks.
const CALM_PAUSE: Duration = Duration::from_secs(5);

/// Searches for the other members of the meta group.
#[derive(Clone)]
pub(crate) struct Locator {
    pub(crate) commands: Arc<Commands>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) discovery: Arc<Discovery>,
}

impl Locator {
    /// Checks for a leader periodically.
    pub(crate) async fn run(self) {
        let mut missed: Option<Reminder> = None;
        let mut pause = PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            if self.hears_leader().await {
                if missed.take().is_some_and(|missed| missed.was_logged()) {
                    tracing::info!("the meta group has a leader again");
                }
                pause = CALM_PAUSE;
                continue;
            }
            pause = PAUSE;
            let missed = missed.get_or_insert_with(Reminder::new);
            let heard = self.discovery.ask_around().await;
            self.take_over(&heard);
            if missed.is_due() {
                tracing::warn!(
                    asked = ?self.discovery.describe(&heard),
                    "this node knows no leader of the meta group, which needs a majority of its members; if \
                     nodes have new addresses, list them in nodes or join"
                );
            }
        }
    }

    /// Whether this node's leader confirms that it leads. If this node's replica leads, whether a majority follows it.
    async fn hears_leader(&self) -> bool {
        let replica = self.commands.replica();
        if replica.is_leader() {
            return replica.is_acknowledged();
        }
        let Some((leader, node)) = replica.leader().leader else {
            return false;
        };
        let status = group_status(&self.peers, 0, leader, node).await;
        status.is_some_and(|status| status.is_leader)
    }

    fn take_over(&self, heard: &BTreeMap<String, HelloResult>) {
        for (node, address) in self.discovery.members(heard) {
            if self.discovery.addresses.find(node.0, address) {
                tracing::info!(%node, address, "a node responds at a new address");
            }
        }
    }
}

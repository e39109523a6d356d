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
use crate::replication::replicas::calls::group_status;

/// How often a node without a leader checks for one and searches for the other nodes.
const PAUSE_WITHOUT_LEADER: Duration = Duration::from_secs(1);

/// How often a node with a leader checks.
const PAUSE_WITH_LEADER: Duration = Duration::from_secs(5);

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
        let mut leaderless: Option<Reminder> = None;
        let mut pause = PAUSE_WITHOUT_LEADER;
        loop {
            tokio::time::sleep(pause).await;
            if self.has_confirmed_leader().await {
                if let Some(reminder) = leaderless.take()
                    && reminder.was_logged()
                {
                    tracing::info!("the meta group has a leader again");
                }
                pause = PAUSE_WITH_LEADER;
                // A node that has moved is about to announce that. But the address may be that of a copy, which has ended since.
                if self.discovery.addresses.has_unrecorded() {
                    self.record_addresses(&self.discovery.call_all().await);
                    pause = PAUSE_WITHOUT_LEADER;
                }
                continue;
            }
            pause = PAUSE_WITHOUT_LEADER;
            let reminder = leaderless.get_or_insert_with(Reminder::new);
            let responses = self.discovery.call_all().await;
            self.record_addresses(&responses);
            if reminder.is_due() {
                tracing::warn!(
                    asked = ?self.discovery.describe(&responses),
                    "this node knows no leader of the meta group, which needs a majority of its members; if nodes \
                     have new addresses, list them in the setting `nodes` or `join`"
                );
            }
        }
    }

    /// Whether this node's leader confirms that it leads. If this node's replica leads, whether a majority follows it.
    async fn has_confirmed_leader(&self) -> bool {
        let replica = self.commands.replica();
        if replica.observer.is_leader() {
            return replica.observer.is_acknowledged();
        }
        let Some((leader, node)) = replica.observer.leader().leader else {
            return false;
        };
        let status = group_status(&self.peers, 0, leader, node).await;
        status.is_some_and(|status| status.is_leader)
    }

    fn record_addresses(&self, responses: &BTreeMap<String, HelloResult>) {
        for (node, address) in self.discovery.members(responses) {
            if self.discovery.addresses.find(node.0, address) {
                tracing::info!(%node, address, "a node responds at a new address");
            }
        }
    }
}

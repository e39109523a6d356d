//! Who leads a group, and whether this node reaches it.
//!
//! | file | contents |
//! |---|---|
//! | `hint` | the leader hint in a refusal |
//! | `contact` | when this node last confirmed that it follows the leader |
//! | `confirm` | confirming that live readers miss nothing |
//! | `outage` | when requests fail at once |
//! | `read_index` | the leader's read index, and its time |

pub(super) mod confirm;
pub(super) mod contact;
pub(super) mod hint;
mod outage;
pub(super) mod read_index;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_consensus::peer::{Address, CallError};
use weir_consensus::raft::LeaderHint;

use self::contact::Confirmations;
use crate::base::limits::LEADER_PAUSE;
use crate::replication::group::host::Host;

/// Tracks who leads a group, and whether this node is in contact with it.
pub(crate) struct LeaderTracker {
    host: Arc<Host>,
    /// Last known leader, from another node's redirect hint. Used when no local replica knows the leader.
    hint: RwLock<LeaderHint>,
    pub(super) confirmations: Confirmations,
}

impl LeaderTracker {
    pub(super) fn new(host: &Arc<Host>) -> Self {
        Self {
            host: Arc::clone(host),
            hint: RwLock::default(),
            confirmations: Confirmations::new(),
        }
    }

    /// The leader, as far as this node knows: its replica id and node.
    ///
    /// Ignores a replica without a vote. It may have been removed from the group, and then never learns of a new
    /// leader.
    pub(super) fn current(&self) -> Option<(u64, u64)> {
        let known_to_replica = self
            .host
            .voting()
            .and_then(|local| local.replica.observer.leader().leader);
        known_to_replica.or_else(|| {
            // A node that is silent or stalled never says that it has been replaced.
            let hinted = self.hint.read().leader;
            hinted.filter(|(_, node)| !self.host.avoids(*node))
        })
    }

    /// Records the leader. A hint without a leader makes the next attempt ask another replica.
    pub(super) fn note(&self, hint: LeaderHint) {
        *self.hint.write() = hint;
    }

    /// Clears the hint if it names `replica`, which does not lead any more.
    pub(super) fn forget(&self, replica: u64) {
        let mut hint = self.hint.write();
        if hint.leader.is_some_and(|(leader, _)| leader == replica) {
            *hint = LeaderHint::default();
        }
    }

    /// The response of replica `asked`, which is thought to lead. Stops waiting when another replica leads: the old
    /// leader may be partitioned, and would only time out long after the new one could have responded.
    pub(super) async fn response_of(
        &self,
        asked: Address,
        call: impl Future<Output = Result<Bytes, CallError>>,
    ) -> Result<Bytes, CallError> {
        let mut call = std::pin::pin!(call);
        loop {
            match tokio::time::timeout(LEADER_CHECK_INTERVAL, &mut call).await {
                Ok(response) => return response,
                Err(_) if self.is_replaced(asked) => return Err(CallError::Timeout),
                Err(_) => {}
            }
        }
    }

    fn is_replaced(&self, asked: Address) -> bool {
        match self.current() {
            Some((leader, _)) => leader != asked.to,
            None => self.host.avoids(asked.node),
        }
    }

    /// Pauses before the next attempt. The pause is short if a leader is already known.
    pub(super) async fn wait_for_leader(&self) {
        match self.host.serving() {
            Some(local) if self.current().is_none() => local.replica.observer.leader_changed(LEADER_PAUSE * 10).await,
            Some(_) => tokio::time::sleep(LEADER_PAUSE).await,
            None => {
                self.guess();
                tokio::time::sleep(LEADER_PAUSE).await;
            }
        }
    }

    /// Without a local replica that knows the leader, tries the replicas in turn.
    fn guess(&self) {
        if self.current().is_some() {
            return;
        }
        let table = self.host.context.routing.now();
        let mut replicas = table.replicas(self.host.id).to_vec();
        replicas.retain(|(_, node)| !self.host.avoids(*node));
        if replicas.is_empty() {
            return;
        }
        let turn = usize::try_from(self.host.context.time.wall().as_millis() / 50).unwrap_or_default();
        self.note(LeaderHint {
            leader: Some(replicas[turn % replicas.len()]),
        });
    }
}

//! Nodes that restart by themselves, to rejoin or to take a copy's new id. They do not respond for a moment, but are not lost.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use weir_meta::NodeUuid;
use weir_meta::plan::RecoveryPlan;
use weir_proto::control as pb;

use super::{Recoverer, RecoveryError};

/// A node that is not back after this time counts as lost.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// When this node has allowed others to rejoin, by their new UUIDs.
#[derive(Default)]
pub(crate) struct Rejoins(Mutex<BTreeMap<NodeUuid, Instant>>);

impl Rejoins {
    pub(crate) fn note(&self, successor: NodeUuid) {
        self.0.lock().insert(successor, Instant::now());
    }

    /// The UUIDs of the nodes that a recovery has to wait for.
    pub(super) fn recent(&self) -> Vec<String> {
        let mut allowed = self.0.lock();
        allowed.retain(|_, at| at.elapsed() < RESTART_TIMEOUT);
        allowed.keys().map(ToString::to_string).collect()
    }
}

impl Recoverer {
    /// Fails if the plan leaves out a node that is restarting.
    pub(super) fn check_restarts(&self, survivors: &[pb::Survivor], plan: &RecoveryPlan) -> Result<(), RecoveryError> {
        let continuing = Vec::from_iter(plan.state.active_nodes().map(|(_, info)| info.uuid.to_string()));
        let mut rejoining = survivors.iter().flat_map(|survivor| &survivor.rejoining);
        let reason = if rejoining.any(|uuid| !continuing.contains(uuid)) {
            "a node is restarting to rejoin"
        } else if !plan.lost_nodes.is_empty() && self.is_changing_id() {
            "the nodes are restarting with the copy's new id"
        } else {
            return Ok(());
        };
        Err(RecoveryError::NotNow(format!(
            "{reason}: repeat the command. A node that is not back within {} s counts as lost",
            RESTART_TIMEOUT.as_secs()
        )))
    }

    /// Whether this node is about to restart with a copy's new id, or has just done so. The others do that at the same time.
    fn is_changing_id(&self) -> bool {
        let state = self.state();
        let Some(original) = state.copied_from() else {
            return false;
        };
        let has_old_id = original.to_string() == self.discovery.cluster;
        let has_just_started = self.discovery.process.since.elapsed() < RESTART_TIMEOUT;
        state.recovery_step().is_some() && (has_old_id || has_just_started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rejoin_is_awaited_only_until_timeout() {
        let rejoins = Rejoins::default();
        rejoins.note(NodeUuid(1));
        tokio::time::advance(RESTART_TIMEOUT / 2).await;
        rejoins.note(NodeUuid(2));
        assert_eq!(rejoins.recent().len(), 2);
        tokio::time::advance(RESTART_TIMEOUT / 2).await;
        assert_eq!(rejoins.recent(), [NodeUuid(2).to_string()]);
    }
}

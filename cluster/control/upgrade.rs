//! Raises the cluster version: at once for data that this program does not serve, and otherwise when all nodes have supported a
//! newer one for a while, or when an operator asks for it.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::Instant;
use weir_consensus::version::Compatibility;
use weir_meta::{Command, MetaState};
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::commands::{CommandError, Commands};
use super::meta_group_state::MetaGroupState;
use super::survey::{Survey, in_use};
use crate::base::limits::{LEADER_PAUSE, SURVEY_INTERVAL};

/// Why the cluster version was not raised.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum UpgradeError {
    /// The node does not respond. It may have an older program.
    #[error("node {0} does not respond: every node in use must confirm that it supports the new version")]
    Silent(u64),
    /// The node has an older program.
    #[error("node {node} supports cluster versions up to {newest}: upgrade its binary first")]
    Old {
        /// The node.
        node: u64,
        /// The newest version that it supports.
        newest: u32,
    },
    /// The command failed.
    #[error(transparent)]
    Command(#[from] CommandError),
}

/// Raises the cluster version.
pub(crate) struct Upgrader {
    pub(crate) commands: Arc<Commands>,
    pub(crate) machine: Arc<MetaGroupState>,
    pub(crate) survey: Arc<Survey>,
    pub(crate) versions: Arc<Compatibility>,
    /// How long all nodes must have supported a newer version before it is raised automatically. Zero: never.
    pub(crate) after: Duration,
}

impl Upgrader {
    /// Returns once the cluster has a version that this program serves. Older data switches as soon as the meta group has a
    /// majority. No other node is asked: one that is down must not hold up the start, and one whose program lacks the version is
    /// refused anyway. Only the leader proposes the switch, so a cluster that the last release leads keeps to its own setting.
    pub(crate) async fn until_served(&self) {
        let mut states = self.machine.states();
        let from = states.borrow().cluster_version();
        if from >= OLDEST_SERVED_VERSION {
            return;
        }
        let to = OLDEST_SERVED_VERSION;
        tracing::warn!(
            from,
            to,
            "the data has an older cluster version, so this node does not serve yet. It switches as soon as a node of this \
             release leads the meta group. If older nodes still run, or upgrade_after is \"0s\", run `weir cluster upgrade`"
        );
        let propose = async {
            loop {
                if !self.after.is_zero() && self.commands.replica().observer.is_leader() {
                    // The next round tries again.
                    let _ = self.commands.run_here(Command::Upgrade { to }).await;
                }
                tokio::time::sleep(LEADER_PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            _ = states.wait_for(|state| state.cluster_version() >= to) => {}
            () = propose => {}
        }
        self.versions.note_running(to);
        tracing::info!(
            from,
            to,
            "raised the cluster version: older binaries can no longer join"
        );
    }

    /// The newest version that all nodes in use support, by their current responses.
    async fn common_version(&self, state: &MetaState) -> Result<u32, UpgradeError> {
        let current = state.cluster_version();
        let mut common = self.versions.known().newest;
        if common <= current {
            return Ok(current);
        }
        let responses = self.survey.round(in_use(state)).await;
        for (node, info) in state.nodes() {
            if !info.state.in_use() || node.0 == self.survey.node() {
                continue;
            }
            let response = responses.get(&node.0);
            // A node with another disk may respond at this address.
            let response = response.filter(|response| response.uuid == info.uuid.to_string());
            let newest = response.ok_or(UpgradeError::Silent(node.0))?.versions.newest;
            if newest <= current {
                return Err(UpgradeError::Old { node: node.0, newest });
            }
            common = common.min(newest);
        }
        Ok(common)
    }

    /// Raises the version to the newest one that all nodes in use support, and returns it.
    pub(crate) async fn upgrade(&self) -> Result<u32, UpgradeError> {
        let state = Arc::clone(&self.machine.states().borrow());
        let from = state.cluster_version();
        let to = self.common_version(&state).await?;
        if to > from {
            self.commands.run(Command::Upgrade { to }).await?;
            // The caller may use the new version's features at once.
            self.versions.note_running(to);
            tracing::info!(
                from,
                to,
                "raising the cluster version: older binaries can no longer join"
            );
        }
        Ok(to)
    }

    /// On the meta group's leader, raises the version once all nodes have supported a newer one for long enough.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut supported_since: Option<Instant> = None;
        loop {
            tokio::time::sleep(SURVEY_INTERVAL.min(self.after.max(LEADER_PAUSE))).await;
            let state = Arc::clone(&self.machine.states().borrow());
            let may_rise = (OLDEST_SERVED_VERSION..self.versions.known().newest).contains(&state.cluster_version());
            if self.after.is_zero() || !may_rise || !self.commands.replica().observer.is_leader() {
                supported_since = None;
                continue;
            }
            supported_since = match self.common_version(&state).await {
                Ok(_) => supported_since.or_else(|| Some(Instant::now())),
                Err(_) => None,
            };
            if supported_since.is_some_and(|since| since.elapsed() >= self.after)
                && let Err(error) = self.upgrade().await
            {
                tracing::warn!(%error, "the cluster version cannot be raised yet");
            }
        }
    }
}

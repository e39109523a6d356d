//! The reconciler's part in splits: it starts the next one while the cluster is healthy.

use std::time::Duration;

use tokio::time::Instant;
use weir_meta::plan::next_split;
use weir_meta::{GroupId, MetaState, NodeState, SplitCommand};

use super::reconcile::Reconciler;
use super::survey::in_use;
use crate::background::Backoff;

/// A store of this size takes about two minutes to move.
const DEFAULT_MAX_GROUP_BYTES: u64 = 8 << 30;

/// The pause before an aborted split is tried again doubles from the first to the second.
const MIN_RETRY_PAUSE: Duration = Duration::from_secs(2);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(600);

/// How many groups a new cluster has, and when groups are split without a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitOptions {
    /// Whether a new cluster begins with one group per node. [`crate::NodeOptions::groups`] then counts only if one of its
    /// first nodes is too old for splits.
    pub chooses_groups: bool,
    /// Whether groups are split without a command. `None`: if the cluster has chosen its first groups itself.
    pub automatic: Option<bool>,
    /// The size of a local store from which its group is split.
    pub max_group_bytes: u64,
}

impl Default for SplitOptions {
    fn default() -> Self {
        Self {
            chooses_groups: false,
            automatic: None,
            max_group_bytes: DEFAULT_MAX_GROUP_BYTES,
        }
    }
}

impl SplitOptions {
    pub(crate) fn is_automatic(&self, state: &MetaState) -> bool {
        self.automatic.unwrap_or(state.splits().is_automatic)
    }
}

/// When this leader of the meta group may start a split after an aborted one, and the further pauses.
#[derive(Default)]
pub(super) struct Retries(Option<(Option<Instant>, Backoff)>);

impl Reconciler {
    /// Starts a split, if one is wanted and can begin. Returns whether optional moves should wait.
    pub(super) async fn plan_split(&self, state: &MetaState, retries: &mut Retries) -> bool {
        if state.splits().current.is_some() {
            return true;
        }
        let Some(group) = next_split(state, self.splits.is_automatic(state)) else {
            return false;
        };
        if state.splits().failure.is_empty() {
            retries.0 = None;
        } else {
            let (at, pauses) =
                (retries.0).get_or_insert_with(|| (None, Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE)));
            if at
                .get_or_insert_with(|| Instant::now() + pauses.next_delay())
                .elapsed()
                .is_zero()
            {
                return false;
            }
        }
        if state.moves() > 0 {
            return true;
        }
        if self.obstacle(state, group).await.is_some() {
            return false;
        }
        retries.0.iter_mut().for_each(|(at, _)| *at = None);
        let started = self
            .commands
            .run_split(SplitCommand::Start(group, state.version()))
            .await;
        tracing::info!(%group, ?started, "starting a split");
        true
    }

    /// Why a split of a group cannot begin now. It needs all nodes, as its child is balanced among them afterwards.
    pub(crate) async fn obstacle(&self, state: &MetaState, group: GroupId) -> Option<String> {
        let mut replicas = state.group(group)?.replicas.iter();
        let is_leaving = |node| state.node(node).is_none_or(|info| info.state != NodeState::Active);
        if let Some(replica) = replicas.find(|replica| is_leaving(replica.node)) {
            return Some(format!(
                "node {} is being emptied, and has a replica of group {group}",
                replica.node
            ));
        }
        let responses = self.survey.round(in_use(state)).await;
        let own = self.survey.node();
        in_use(state).find_map(|(node, _)| {
            let (is_fit, is_healthy, newest) = match responses.get(&node) {
                _ if node == own => (
                    self.fitness.is_fit_to_lead(),
                    self.health.problems().is_empty(),
                    self.versions.known().newest,
                ),
                Some(other) => (other.is_fit_to_lead(), other.problems.is_empty(), other.versions.newest),
                None => return Some(format!("node {node} does not respond")),
            };
            if newest != state.cluster_version() {
                Some(format!(
                    "an upgrade is in progress: node {node} supports cluster version {newest}"
                ))
            } else if !is_fit || !is_healthy {
                Some(format!(
                    "node {node} is starting or not healthy: see `weir cluster status`"
                ))
            } else {
                None
            }
        })
    }
}

//! The reconciler's part in splits: it starts the next one while the cluster is healthy.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use weir_meta::plan::next_splits;
use weir_meta::{Command, GroupId, MetaState, NodeState};
use weir_proto::control::TierReport;

use super::reconcile::Reconciler;
use super::survey::{Surveyed, in_use, newest_tiers};
use crate::base::background::Backoff;
use crate::replication::lease::Waiter;

/// A store of this size takes about two minutes to move.
const DEFAULT_MAX_GROUP_BYTES: u64 = 8 << 30;

/// The pause before an aborted split is tried again doubles from the minimum to the maximum.
const MIN_RETRY_PAUSE: Duration = Duration::from_secs(2);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(600);

/// How many groups a new cluster has, and when groups are split without a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

/// Why a split cannot begin now.
#[derive(Debug, Clone)]
pub(crate) struct Obstacle {
    pub(crate) text: String,
    severity: Severity,
}

/// The most severe first, which is the one to report: a node may be unable to start because another is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    /// It needs an operator.
    Lasting,
    /// A node has missed a survey. It may be down, or may only just have joined.
    Uncertain,
    /// It goes away soon.
    Brief,
}

impl Obstacle {
    /// Whether it is known to go away soon, without an operator.
    pub(crate) fn is_brief(&self) -> bool {
        self.severity == Severity::Brief
    }
}

fn lasting(text: String) -> Option<Obstacle> {
    Some(Obstacle {
        text,
        severity: Severity::Lasting,
    })
}

/// The backoff after aborted splits, on this leader of the meta group.
#[derive(Default)]
pub(super) struct Retries {
    /// When the next attempt may start. `None` until an abort is seen.
    retry_at: Option<Instant>,
    pauses: Option<Backoff>,
}

impl Retries {
    /// Whether the pause after an abort has passed. The first call after an attempt starts that pause.
    fn is_due(&mut self) -> bool {
        let pauses = self
            .pauses
            .get_or_insert_with(|| Backoff::new(MIN_RETRY_PAUSE, MAX_RETRY_PAUSE));
        let retry_at = self
            .retry_at
            .get_or_insert_with(|| Instant::now() + pauses.next_delay());
        !retry_at.elapsed().is_zero()
    }
}

impl Reconciler {
    /// Starts a split, if one is wanted and can begin. Returns whether it is next, so that optional moves should not begin.
    pub(super) async fn plan_split(&self, state: &MetaState, retries: &mut Retries, waiter: &Waiter) -> bool {
        if state.splits().setting != self.splits.automatic {
            // All nodes then agree on whether a split is wanted, whatever each is set to.
            let _ = self.commands.run(Command::ConfigureSplits(self.splits.automatic)).await;
            return true;
        }
        if !self.wants_split(state, retries) {
            waiter.clear();
            return false;
        }
        if waiter.check_all(state).is_err() {
            // During a split, moves wait for its lease anyway.
            return state.splits().current.is_none();
        }
        let responses = self.survey.round(in_use(state)).await;
        let Some((group, None)) = self.next_split(state, &responses) else {
            return false;
        };
        retries.retry_at = None;
        let version = state.version();
        match self.commands.run(Command::StartSplit { group, version }).await {
            Ok(_) => tracing::info!(%group, "starting a split"),
            Err(error) => tracing::debug!(%group, %error, "a split has not started"),
        }
        true
    }

    /// Whether a split would start if the leases were free.
    fn wants_split(&self, state: &MetaState, retries: &mut Retries) -> bool {
        let splits = state.splits();
        if let Some(current) = &splits.current {
            // Which others are needed is only known once this one has ended.
            return splits.requested.iter().any(|group| *group != current.parent);
        }
        // Checks the last survey, so that a split that has to wait does not cause a survey twice a second.
        if !self.is_split_near(state) {
            return false;
        }
        if splits.failure.is_empty() {
            *retries = Retries::default();
            return true;
        }
        retries.is_due()
    }

    /// Whether a split is wanted, and needs no operator to begin.
    pub(crate) fn is_split_near(&self, state: &MetaState) -> bool {
        let next = self.next_split(state, &self.survey.latest());
        next.is_some_and(|(_, obstacle)| obstacle.is_none_or(|obstacle| obstacle.severity != Severity::Lasting))
    }

    /// The first wanted split that can begin, or else the first one and its obstacle.
    pub(crate) fn next_split(
        &self,
        state: &MetaState,
        responses: &BTreeMap<u64, Surveyed>,
    ) -> Option<(GroupId, Option<Obstacle>)> {
        let mut first = None;
        for group in next_splits(state) {
            let obstacle = self.obstacle(state, group, responses);
            if obstacle.is_none() {
                return Some((group, None));
            }
            if first.is_none() {
                first = Some((group, obstacle));
            }
        }
        first
    }

    /// Why a split of a group cannot begin now. It needs all nodes, as its child is balanced among them afterwards.
    pub(crate) fn obstacle(
        &self,
        state: &MetaState,
        group: GroupId,
        responses: &BTreeMap<u64, Surveyed>,
    ) -> Option<Obstacle> {
        for replica in &state.group(group)?.replicas {
            let node = replica.node;
            if state.node(node).is_none_or(|info| info.state != NodeState::Active) {
                return lasting(format!(
                    "node {node} is leaving the cluster, and still has a replica of group {group}"
                ));
            }
        }
        let own_report = self.replicas.tier();
        let reports = responses.values().filter_map(|response| response.tier.as_ref());
        let tier = tier_obstacle(group, &Vec::from_iter(reports.chain(&own_report))).and_then(lasting);
        let nodes = in_use(state).filter_map(|(node, _)| self.node_obstacle(state, node, responses.get(&node)));
        nodes.chain(tier).min_by_key(|obstacle| obstacle.severity)
    }

    fn node_obstacle(&self, state: &MetaState, node: u64, response: Option<&Surveyed>) -> Option<Obstacle> {
        let (is_starting, is_healthy, newest) = match response {
            _ if node == self.survey.node() => (
                self.health.is_starting(),
                self.health.diagnosis().trouble().is_none() && self.replicas.problems().is_empty(),
                self.versions.known().newest,
            ),
            Some(other) => (
                other.is_starting || other.is_isolated,
                other.trouble.is_empty() && other.problems.is_empty(),
                other.versions.newest,
            ),
            None => {
                let severity = if self.peers.reachability().is_silent(node) {
                    Severity::Lasting
                } else {
                    Severity::Uncertain
                };
                let text = format!("node {node} does not respond");
                return Some(Obstacle { text, severity });
            }
        };
        if newest != state.cluster_version() {
            lasting(format!(
                "an upgrade is in progress: node {node} supports cluster version {newest}"
            ))
        } else if !is_healthy {
            lasting(format!("node {node} is not healthy: see `weir cluster status`"))
        } else {
            let text = format!("node {node} is starting");
            is_starting.then_some(Obstacle {
                text,
                severity: Severity::Brief,
            })
        }
    }
}

fn tier_obstacle(group: GroupId, reports: &[&TierReport]) -> Option<String> {
    let groups = newest_tiers(reports.iter().copied());
    if groups.values().any(|group| group.is_shared) {
        return Some(
            "the bucket is shared with the cluster from before the recovery: see `weir cluster tier prune`".to_owned(),
        );
    }
    let tier = groups.get(&group.0).filter(|tier| tier.objects > 0)?;
    if tier.losses.is_some() {
        return Some(format!(
            "group {group} has lost tiered data: see `weir cluster tier lost`"
        ));
    }
    let leads = |report: &&&TierReport| report.groups.iter().any(|tier| tier.group == group.0 && tier.leads);
    let problem = &reports.iter().find(leads)?.problem;
    (!problem.is_empty()).then(|| format!("the objects of group {group} cannot be copied: {problem}"))
}

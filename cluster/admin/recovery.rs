//! Recoveries, for operators.

use serde::Serialize;
use weir_meta::{MetaState, recoveries};
use weir_proto::meta::recovered_group::Step;
use weir_protocol::reason::FaultReason;

use super::{Admin, AdminError};
use crate::recovery::{RecoveryError, RecoveryReport, RecoveryRequest};
use crate::text;

/// How long dropped groups are a warning. The status lists them for good.
const DROPPED_WARNING_SECONDS: u64 = 7 * 24 * 3600;

/// The cluster's last recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RecoveryStatus {
    /// How many recoveries the cluster has had.
    pub count: u64,
    /// Its time, in seconds since 1970.
    pub at: u64,
    /// Whether all groups have taken its steps. The cluster serves no client until then.
    pub is_finished: bool,
    /// The groups that have yet to take the current step.
    pub waiting_groups: Vec<u64>,
    /// The nodes that it has removed.
    pub lost_nodes: Vec<u64>,
    /// The groups that have lost whole streams, in it or in an earlier one.
    pub dropped_groups: Vec<DroppedGroup>,
    /// The cluster that this one was a copy of.
    pub copied_from: Option<String>,
}

/// A group that has lost whole streams in a recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DroppedGroup {
    /// Its id.
    pub group: u64,
    /// When, in seconds since 1970.
    pub at: u64,
}

impl RecoveryStatus {
    pub(super) fn of(state: &MetaState) -> Option<Self> {
        let recovery = state.recovery()?;
        let step = state.recovery_step();
        let waiting = recovery.groups.iter().filter(|group| Some(group.step()) == step);
        let dropped = recovery.dropped.iter().map(|dropped| DroppedGroup {
            group: dropped.group,
            at: dropped.at,
        });
        Some(Self {
            count: recoveries(recovery.history),
            at: recovery.at,
            is_finished: step.is_none(),
            waiting_groups: waiting.map(|group| group.group).collect(),
            lost_nodes: recovery.lost_nodes.clone(),
            dropped_groups: dropped.collect(),
            copied_from: state.copied_from().map(|cluster| cluster.to_string()),
        })
    }
}

impl Admin {
    /// Continues the cluster with the nodes that respond, or only plans that. Needs no majority. When it returns, the groups have
    /// yet to take their steps: see [`Self::recovery_status`].
    ///
    /// # Errors
    /// [`AdminError`]. Repeating the call is safe.
    pub async fn recover(&self, request: RecoveryRequest) -> Result<RecoveryReport, AdminError> {
        self.recoverer.recover(request).await.map_err(|error| match error {
            RecoveryError::NotNow(reason) => AdminError::Unavailable(reason),
            other => AdminError::Impossible(other.to_string()),
        })
    }

    /// The last recovery by this node's state, if there was one. Sends no requests.
    #[must_use]
    pub fn recovery_status(&self) -> Option<RecoveryStatus> {
        RecoveryStatus::of(&self.state())
    }

    /// Why this node serves no client, if it does not: it takes no part in the cluster, a recovery has not finished, or it lacks
    /// the cluster's authentication.
    #[must_use]
    pub fn refusal(&self) -> Option<&'static str> {
        self.manager.context().standing.refusal().map(FaultReason::text)
    }

    pub(super) fn recovery_warnings(&self, state: &MetaState) -> Vec<String> {
        let mut warnings = self.manager.context().standing.neighbour_warnings();
        let own = (self.node.0, self.manager.kept.paths());
        let others = self.upgrader.survey.latest().into_iter();
        for (node, paths) in others
            .map(|(node, surveyed)| (node, surveyed.kept_replicas))
            .chain([own])
        {
            if !paths.is_empty() {
                warnings.push(format!(
                    "node {node} keeps the files of replicas that may have writes which their groups lack. Delete \
                     these files when you no longer need them: {}",
                    paths.join(", ")
                ));
            }
        }
        let Some(status) = RecoveryStatus::of(state) else {
            return warnings;
        };
        if let Some(step) = state.recovery_step() {
            let subject = match step {
                Step::Slots => "slots and objects",
                Step::Forks => "forks",
                Step::Subscriptions | Step::Done => "subscriptions",
            };
            warnings.push(format!(
                "the recovery is still reconciling the {subject} of {}, and no client is served until it finishes. If \
                 a surviving node has failed, repeat `weir cluster recover`",
                text::list("group", status.waiting_groups)
            ));
        }
        let now = self.manager.context().time.wall().as_millis() / 1000;
        let mut recent = status.dropped_groups;
        recent.retain(|dropped| now < dropped.at + DROPPED_WARNING_SECONDS);
        if !recent.is_empty() {
            let groups = text::list("group", recent.iter().map(|dropped| dropped.group));
            warnings.push(format!(
                "a recovery has dropped the streams and subscriptions of {groups}, because no replica survived"
            ));
        }
        warnings
    }
}

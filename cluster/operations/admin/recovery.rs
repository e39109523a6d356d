//! Recoveries, for operators.

use std::sync::Arc;

use serde_json::json;
use weir_admin_api::recovery::{DroppedGroup, GroupPlan, Recovery, RecoveryPlan, RecoveryRequest, SurvivingReplica};
use weir_meta::{MetaState, NodeId, plan, recoveries};
use weir_proto::meta::recovered_group::Step;
use weir_protocol::reason::FaultReason;

use super::{AdminError, AdminInputs, Control};
use crate::base::text;
use crate::control::Survey;
use crate::operations::recovery::{Recoverer, RecoveryError, RecoveryReport};
use crate::replication::replicas::ReplicaManager;

/// How long dropped groups are a warning. The status lists them for good.
const DROPPED_WARNING_SECONDS: u64 = 7 * 24 * 3600;

pub(super) fn last_recovery(state: &MetaState) -> Option<Recovery> {
    let recovery = state.recovery()?;
    let step = state.recovery_step();
    let waiting = recovery.groups.iter().filter(|group| Some(group.step()) == step);
    let dropped = recovery.dropped.iter().map(|dropped| DroppedGroup {
        group: dropped.group,
        at: dropped.at,
    });
    Some(Recovery {
        count: recoveries(recovery.history),
        at: recovery.at,
        is_finished: step.is_none(),
        waiting_groups: waiting.map(|group| group.group).collect(),
        lost_nodes: recovery.lost_nodes.clone(),
        dropped_groups: dropped.collect(),
        copied_from: state.copied_from().map(|cluster| cluster.to_string()),
    })
}

/// Leaves out the meta group's new state.
impl From<RecoveryReport> for RecoveryPlan {
    fn from(report: RecoveryReport) -> Self {
        Self {
            is_applied: report.is_applied,
            count: report.count,
            groups: report.plan.groups.iter().map(describe_group).collect(),
            survivors: report.plan.survivors,
            lost_nodes: report.plan.lost_nodes,
            rolled_back_nodes: report.plan.rolled_back_nodes,
            switches_to_version: report.plan.switches_to_version,
            drops: report.plan.drops,
            peer_addresses: report.peer_addresses,
            dropped_groups: report.dropped_groups,
            notes: report.notes,
        }
    }
}

pub(super) fn describe_group(planned: &plan::GroupPlan) -> GroupPlan {
    let describe = |replica: &plan::ReplicaSummary| SurvivingReplica {
        node: replica.node,
        last_index: replica.last_index,
        written_at_ms: replica.written_at_ms,
    };
    GroupPlan {
        group: planned.group,
        loss: json!(planned.loss).as_str().unwrap_or_default().to_owned(),
        continues: planned.continues.as_ref().map(describe),
        from_parent: planned.from_parent,
        set_aside: planned.set_aside.iter().map(describe).collect(),
    }
}

/// Continuing with the surviving nodes.
pub struct Recoveries {
    control: Arc<Control>,
    survey: Arc<Survey>,
    manager: Arc<ReplicaManager>,
    pub(crate) recoverer: Arc<Recoverer>,
    node: NodeId,
}

impl Recoveries {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
            recoverer: Arc::clone(&inputs.recoverer),
            node: NodeId(inputs.manager.context().node),
        })
    }

    /// Continues the cluster with the nodes that respond, or only plans that. Needs no majority. When it returns, the groups have
    /// yet to take their steps: see [`Self::last`].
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
    pub fn last(&self) -> Option<Recovery> {
        last_recovery(&self.control.state())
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
        let others = self.survey.latest().into_iter();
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
        let Some(status) = last_recovery(state) else {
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

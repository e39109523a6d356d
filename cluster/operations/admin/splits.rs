//! Splits, for operators.

use std::sync::Arc;

use weir_admin_api::groups::{CurrentSplit, Splits};
use weir_meta::limits::MAX_GROUPS;
use weir_meta::plan::next_splits;
use weir_meta::{Command, GroupId, MetaState, SplitStage, Unsplittable};
use weir_proto::control as pb;

use super::{AdminError, AdminInputs, Control};
use crate::base::limits::HOUSEKEEPING_INTERVAL;
use crate::control::{Commands, Reconciler, Survey, in_use};
use crate::operations::split::{Splitter, failure};
use crate::replication::lease::{Work, first_blocker};
use crate::replication::replicas::ReplicaManager;

fn refused(cause: Unsplittable) -> AdminError {
    match cause {
        Unsplittable::Unknown(_) => AdminError::Unknown(cause.to_string()),
        _ => AdminError::Impossible(cause.to_string()),
    }
}

/// Splits of groups.
pub struct Splitting {
    control: Arc<Control>,
    commands: Arc<Commands>,
    survey: Arc<Survey>,
    reconciler: Reconciler,
    manager: Arc<ReplicaManager>,
    splitter: Arc<Splitter>,
}

impl Splitting {
    pub(super) fn new(inputs: &AdminInputs, control: &Arc<Control>) -> Arc<Self> {
        Arc::new(Self {
            control: Arc::clone(control),
            commands: Arc::clone(&inputs.reconciler.commands),
            survey: Arc::clone(&inputs.reconciler.survey),
            reconciler: inputs.reconciler.clone(),
            manager: Arc::clone(&inputs.manager),
            splitter: Arc::clone(&inputs.splitter),
        })
    }

    /// Requests a split of a group, and returns the version of the state that has the request.
    ///
    /// # Errors
    /// If the split could not begin now. Nothing has changed then.
    pub async fn split(&self, group: u64) -> Result<u64, AdminError> {
        let state = self.control.state();
        let group = GroupId(group);
        self.check_split(&state, group).await?;
        let slots = state.slots_of(group).len() as u64;
        Ok(self.commands.run(Command::RequestSplit { group, slots }).await?.version)
    }

    /// Requests splits of the largest groups, until there are `groups` groups.
    ///
    /// # Errors
    /// As [`Self::split`], and if the cluster already has more groups.
    pub async fn split_to(&self, groups: u64) -> Result<u64, AdminError> {
        let state = self.control.state();
        let command = Command::SetSplitGoal(groups);
        let present = state.groups().len() as u64;
        if groups > MAX_GROUPS {
            return Err(refused(Unsplittable::TooMany));
        }
        if groups < present {
            return Err(AdminError::Impossible(format!(
                "the cluster has {present} groups, and groups cannot be merged"
            )));
        }
        let mut planned = MetaState::clone(&state);
        planned
            .apply(command.clone())
            .map_err(|_| refused(Unsplittable::Version))?;
        let next = self.reconciler.next_split(&planned, &self.survey.latest());
        if groups > present
            && let Some((group, _)) = next
        {
            self.check_split(&state, group).await?;
        }
        Ok(self.commands.run(command).await?.version)
    }

    /// Withdraws all requests, and aborts the split in progress unless its new group serves already.
    ///
    /// # Errors
    /// Without a leader of the meta group.
    pub async fn cancel_splits(&self) -> Result<u64, AdminError> {
        Ok(self.commands.run(Command::CancelSplits).await?.version)
    }

    async fn check_split(&self, state: &MetaState, group: GroupId) -> Result<(), AdminError> {
        if group.0 == 0 {
            return Err(AdminError::Impossible(
                "group 0 is the meta group, which has no streams".to_owned(),
            ));
        }
        state.check_splittable(group).map_err(refused)?;
        if self.manager.options().kind != crate::replication::replicas::StorageKind::Redb {
            return Err(AdminError::Impossible(
                "only groups with the storage redb can be split".to_owned(),
            ));
        }
        let cannot_split =
            |cause: String| AdminError::Impossible(format!("group {group} cannot be split now: {cause}"));
        if self.survey_obstacle(state, group).await.is_some() {
            // A report may predate the command that has removed the obstacle.
            tokio::time::sleep(HOUSEKEEPING_INTERVAL * 3 / 2).await;
            if let Some(cause) = self.survey_obstacle(state, group).await {
                return Err(cannot_split(cause));
            }
        }
        let request = pb::SplitRequest {
            id: 0,
            check_group: group.0,
        };
        let replies = self.splitter.query_replicas(group, request).await;
        match failure(&replies) {
            Some(cause) => Err(cannot_split(cause)),
            None => Ok(()),
        }
    }

    /// Surveys the nodes, and returns why `group` cannot be split. Ignores a brief obstacle.
    async fn survey_obstacle(&self, state: &MetaState, group: GroupId) -> Option<String> {
        let responses = self.survey.round(in_use(state)).await;
        let obstacle = self.reconciler.obstacle(state, group, &responses)?;
        (!obstacle.is_brief()).then_some(obstacle.text)
    }

    /// Whether a split is in progress or wanted.
    #[must_use]
    pub fn is_splitting(&self, state: &MetaState) -> bool {
        state.splits().current.is_some() || !next_splits(state).is_empty()
    }

    /// Whether a split is in progress or about to begin.
    pub(super) fn awaits_split(&self, state: &MetaState) -> bool {
        state.splits().current.is_some() || (state.splits().failure.is_empty() && self.reconciler.is_split_near(state))
    }

    /// Why the last split was aborted, while it is still wanted.
    pub(super) fn split_warning(&self, state: &MetaState) -> Option<String> {
        let failure = &state.splits().failure;
        (!failure.is_empty() && self.is_splitting(state))
            .then(|| format!("a split was aborted, and will be retried: {failure}"))
    }

    /// The split in progress, and what comes next.
    pub async fn status(&self) -> Splits {
        let state = self.control.state();
        let splits = state.splits();
        let mut current = None;
        let mut has_majority = true;
        if let Some(split) = &splits.current {
            let request = pb::SplitRequest {
                id: split.id,
                check_group: 0,
            };
            let replies = self.splitter.query_replicas(split.parent, request).await;
            has_majority = replies.len() * 2 > state.group(split.parent).map_or(0, |info| info.replicas.len());
            let objects_left = replies.values().map(|reply| reply.objects_left).sum();
            let slowest = replies
                .into_values()
                .min_by_key(|reply| reply.copied_bytes)
                .unwrap_or_default();
            current = Some(CurrentSplit {
                group: split.parent.0,
                child: split.child.0,
                stage: match split.stage {
                    SplitStage::Planned(_) => "copying",
                    SplitStage::Active(_) => "cleaning",
                    SplitStage::Aborted => "aborting",
                }
                .to_owned(),
                copied_bytes: slowest.copied_bytes,
                total_bytes: slowest.total_bytes.max(slowest.copied_bytes),
                objects_left,
            });
        }
        let (next, obstacle) = self.reconciler.next_split(&state, &self.survey.latest()).unzip();
        let is_next = has_majority && current.is_none() && matches!(obstacle, Some(None));
        let waits_for_moves = is_next && first_blocker(&state, Work::Split).is_some();
        let waiting_for = if !has_majority {
            Some("most of the group's replicas do not respond".to_owned())
        } else if waits_for_moves {
            Some("replicas are moving".to_owned())
        } else if current.is_some() {
            None
        } else {
            obstacle.flatten().map(|obstacle| obstacle.text)
        };
        let groups = state.groups().len();
        Splits {
            version: state.version(),
            groups,
            automatic: splits.are_automatic(),
            requested: splits.requested.iter().map(|group| group.0).collect(),
            goal: (splits.goal > groups as u64).then_some(splits.goal),
            current,
            next: next.map(|group| group.0),
            waiting_for,
            waits_for_moves,
            failure: (!splits.failure.is_empty()).then(|| splits.failure.clone()),
        }
    }
}

//! The steps that each group takes before a recovered cluster serves. Groups may have gone back to different moments, so what
//! joins them is mended: slots first, then forks, then subscriptions.
//!
//! The node of the replica that continues takes a group's steps, and records each in the meta group. All can be repeated.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use weir_consensus::raft::Replica;
use weir_meta::{ClusterId, Command, MetaState};
use weir_proto::meta::{self as pb, recovered_group::Step};
use weir_protocol::Fault;
use weir_subscription::{Code, SubscriptionFailure};

use crate::control::{CommandError, Commands, Reminder};
use crate::features::subscription::Service;
use crate::features::tier::{self, Tier, TierError};
use crate::operations::split::{BuildError, Splitter};
use crate::replication::group::Group;
use crate::replication::replicas::ReplicaManager;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const ELECTION_PAUSE: Duration = Duration::from_millis(300);

/// How long a step may fail on damage before its replica is taken offline. A repair may still bring it back.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3);

/// Takes the steps that fall to this node.
#[derive(Clone)]
pub(crate) struct Finisher {
    pub(crate) states: watch::Receiver<Arc<MetaState>>,
    /// The cluster that this process was started in. A copy restarts with its new id first.
    pub(crate) cluster: ClusterId,
    pub(crate) commands: Arc<Commands>,
    pub(crate) manager: Arc<ReplicaManager>,
    pub(crate) splitter: Arc<Splitter>,
    pub(crate) subscriptions: Arc<Service>,
    pub(crate) tier: Arc<Tier>,
}

impl Finisher {
    pub(crate) async fn run(self) {
        let mut states = self.states.clone();
        loop {
            let is_due = |state: &Arc<MetaState>| {
                state.recovery_step().is_some() && state.cluster().is_some_and(|cluster| cluster.id == self.cluster)
            };
            let Ok(state) = states.wait_for(is_due).await.map(|state| Arc::clone(&state)) else {
                return;
            };
            let stage = (state.history(), state.recovery_step());
            let work = async {
                let steps = Vec::from_iter(self.own_groups(&state).map(|record| self.finish(&state, record)));
                tokio::join!(self.elect(&state), join_all(steps));
            };
            tokio::select! {
                biased;
                _ = states.wait_for(|state| (state.history(), state.recovery_step()) != stage) => {}
                () = work => {}
            }
        }
    }

    /// The groups whose steps fall to this node.
    fn own_groups<'a>(&self, state: &'a MetaState) -> impl Iterator<Item = &'a pb::RecoveredGroup> + use<'a> {
        let node = self.manager.context().node;
        let records = state.recovery().into_iter().flat_map(|recovery| &recovery.groups);
        records.filter(move |record| record.replica.is_some_and(|replica| replica.node == node))
    }

    /// Spares the groups their election timeouts. Never ends.
    async fn elect(&self, state: &MetaState) {
        let meta = self.commands.replica();
        let is_first_voter = state.meta_voters().first().is_some_and(|first| first.0 == meta.id());
        loop {
            let groups = self
                .own_groups(state)
                .filter_map(|record| self.manager.group(record.group));
            let mut replicas: Vec<Arc<Replica>> = Vec::new();
            replicas.extend(groups.filter_map(|group| Some(Arc::clone(&group.host.local()?.replica))));
            replicas.extend(is_first_voter.then(|| Arc::clone(meta)));
            for replica in replicas {
                if self.has_entered(state) && replica.observer.leader().leader.is_none() {
                    // It is tried again.
                    let _ = replica.elections.elect().await;
                }
            }
            sleep(ELECTION_PAUSE).await;
        }
    }

    /// Whether this node's replicas follow the state's history.
    fn has_entered(&self, state: &MetaState) -> bool {
        self.manager.context().standing.history() == Some(state.history())
    }

    /// Takes a group through the current step, unless it is beyond that.
    async fn finish(&self, state: &MetaState, record: &pb::RecoveredGroup) {
        let mut reminder = Reminder::new();
        let mut damaged_since = None;
        while Some(record.step()) == state.recovery_step() {
            let Err(cause) = self.try_finish(state, record).await else {
                return;
            };
            // No client is served until the step ends. The next plan leaves out a replica that is offline.
            if cause.is_damage()
                && damaged_since.get_or_insert_with(Instant::now).elapsed() >= REPAIR_TIMEOUT
                && let Some(group) = self.manager.group(record.group)
            {
                group.host.stop_if_damaged();
            }
            if reminder.is_due() {
                tracing::warn!(group = record.group, %cause, "a step of the recovery has not succeeded yet");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_finish(&self, state: &MetaState, record: &pb::RecoveredGroup) -> Result<(), StepError> {
        let group = self.manager.group(record.group);
        let group = group.filter(|group| self.has_entered(state) && group.host.serving().is_some());
        let group = group.ok_or(StepError::NotOpen)?;
        let finished = pb::FinishStep {
            history: state.history(),
            group: record.group,
            step: record.step,
            has_lost_slots: self.take_step(state, &group, record.step()).await?,
        };
        self.commands.run(Command::FinishRecoveryStep(finished)).await?;
        Ok(())
    }

    /// Returns whether the streams of some slots turn out to be lost.
    async fn take_step(&self, state: &MetaState, group: &Arc<Group>, step: Step) -> Result<bool, StepError> {
        let original = state.copied_from();
        match step {
            Step::Slots => {
                let knows_all_objects = match original {
                    Some(original) => self.tier.copy_from(original, group).await?,
                    None => false,
                };
                let has_lost_slots = self.splitter.realign(state, group).await?;
                tier::begin_lineage(group, state.epoch(), knows_all_objects).await?;
                self.tier.await_report(group).await;
                return Ok(has_lost_slots);
            }
            Step::Forks => {
                // All groups have their objects by now.
                if let Some(original) = original
                    && group.id() == 1
                    && let Err(error) = self.tier.release_folder(original).await
                {
                    tracing::warn!(
                        %error,
                        "releasing the original cluster's folder in the bucket failed; you may need to run \
                         `weir cluster tier claim` on the original cluster"
                    );
                }
                let has_conflicts = state.recovery().is_some_and(|recovery| recovery.has_conflicts);
                self.subscriptions
                    .streams
                    .forks
                    .relink_all(group, has_conflicts)
                    .await?;
            }
            Step::Subscriptions => {
                let restored = self.subscriptions.restore_all(group).await;
                restored.map_err(StepError::Subscriptions)?;
            }
            Step::Done => {}
        }
        Ok(false)
    }
}

/// Why a step has failed. It is retried in any case.
#[derive(Debug, Error)]
enum StepError {
    #[error("its replica is not open")]
    NotOpen,
    #[error(transparent)]
    Group(#[from] Fault),
    #[error(transparent)]
    Slots(#[from] BuildError),
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error("{}", .0)]
    Subscriptions(SubscriptionFailure),
    #[error(transparent)]
    Meta(#[from] CommandError),
}

impl StepError {
    /// Whether the group's own store may be damaged.
    fn is_damage(&self) -> bool {
        match self {
            Self::Group(fault)
            | Self::Tier(TierError::Group(fault))
            | Self::Slots(BuildError::Group(fault) | BuildError::Tier(TierError::Group(fault))) => {
                matches!(fault, Fault::Damaged { .. })
            }
            Self::Slots(BuildError::Store(error)) => error.damage().is_some(),
            Self::Subscriptions(refusal) => refusal.code() == Code::Internal,
            Self::NotOpen | Self::Slots(_) | Self::Tier(_) | Self::Meta(_) => false,
        }
    }
}

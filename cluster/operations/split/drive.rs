//! The parent's leader takes a split through its phases. It decides each step from the meta group's state and the parent's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use weir_meta::{Command, MetaState, Split, SplitStage};
use weir_proto::control as pb;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault};
use weir_storage::features::split as rules;
use weir_storage::features::split::{Built, Phase, Step};
use weir_storage::features::tier::{self, ObjectId};

use super::{Splitter, propose, slot_set};
use crate::base::limits::{HOUSEKEEPING_INTERVAL, MAINTENANCE_PAUSE};
use crate::control::CommandError;
use crate::features::tier::TierError;
use crate::replication::group::Group;
use crate::replication::replicas::NO_GROUP;

/// How many streams or entries one command converts or drops.
pub(crate) const PER_COMMAND: u32 = 512;

/// How many commands drop streams between two checkpoints. Without that limit, they would fill the memtable faster than the disk
/// takes it, and appends would wait for its flush.
const DROPS_PER_CHECKPOINT: u32 = 32;

/// How often the replicas are polled before the fence, and after it.
const COPY_POLL_INTERVAL: Duration = Duration::from_millis(100);
const FENCE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long the slots stay fenced while no majority is close to finishing the child's store.
const UNREADY_FENCE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the slots stay fenced at most.
const FENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the parent keeps its data for a replica that has not opened the child, once the child has a majority.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long uploads may be stopped, and how long a split may fail to copy objects.
const SEAL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Error)]
enum DriveError {
    #[error(transparent)]
    Group(#[from] Fault),
    #[error(transparent)]
    Meta(#[from] CommandError),
    #[error(transparent)]
    Tier(#[from] TierError),
}

/// One leader's in-memory state of a split. A new leader starts with an empty one.
struct Driver<'a> {
    splitter: &'a Splitter,
    group: Arc<Group>,
    id: u64,
    /// The stage and the phase of the last step, and when they last changed.
    position: Option<(SplitStage, Option<Phase>)>,
    since: Instant,
    /// The child's objects that are stored and verified.
    copied: BTreeSet<ObjectId>,
    /// How many commands have dropped streams.
    drops: u32,
}

impl Splitter {
    /// Drives the current split until it has ended, or this node no longer leads. Returns the pause before the next call.
    pub(super) async fn drive(self: Arc<Self>, group: Arc<Group>) -> Duration {
        let Some(id) = self.state().splits().current.as_ref().map(|split| split.id) else {
            return HOUSEKEEPING_INTERVAL;
        };
        let mut driver = Driver {
            splitter: &self,
            group,
            id,
            position: None,
            since: Instant::now(),
            copied: BTreeSet::new(),
            drops: 0,
        };
        loop {
            let state = self.state();
            let Some(split) = &state.splits().current else {
                return Duration::ZERO;
            };
            if split.id != id || split.parent.0 != driver.group.id() || !driver.group.host.leads() {
                return Duration::ZERO;
            }
            let pause = driver.step(&state, split).await.unwrap_or_else(|error| {
                tracing::debug!(group = %split.parent, %error, "a step of a split failed");
                COPY_POLL_INTERVAL
            });
            sleep(pause).await;
        }
    }
}

impl Driver<'_> {
    /// Takes one step. Returns the pause before the next one.
    async fn step(&mut self, state: &MetaState, split: &Split) -> Result<Duration, DriveError> {
        let ownership = self.group.reader.ownership(Consistency::Linearizable).await?;
        // The meta group has ended all earlier splits. But a recovery can overtake a command that then begins one of them again.
        if ownership.last_split < self.id
            && let Some(step) = ownership.ending_step(PER_COMMAND)
        {
            propose(&self.group, ownership.last_split, step).await?;
            return Ok(MAINTENANCE_PAUSE);
        }
        let stored_split = if ownership.last_split == self.id {
            ownership.split
        } else {
            None
        };
        let phase = stored_split.as_ref().map(rules::Split::phase);
        let position = Some((split.stage.clone(), phase));
        if self.position != position {
            self.position = position;
            self.since = Instant::now();
        }
        let is_begun = ownership.last_split >= self.id;
        match (&split.stage, phase) {
            (SplitStage::Planned(_), None) if !is_begun => {
                let owned = state.slots_of(split.parent);
                let leaving = state.half_of(split.parent);
                let plan = rules::Plan::new((split.parent.0, split.child.0), slot_set(&owned), slot_set(&leaving));
                self.propose(Step::Prepare(plan)).await?;
                return Ok(self.since.elapsed().min(HOUSEKEEPING_INTERVAL));
            }
            (SplitStage::Planned(_), Some(Phase::Converting)) => {
                match self.propose(Step::Continue(PER_COMMAND)).await {
                    Err(damage @ Fault::Damaged { .. }) => self.abort(damage.to_string()).await?,
                    result => result?,
                }
                return Ok(MAINTENANCE_PAUSE);
            }
            (_, Some(Phase::Dropping)) => {
                self.propose(Step::Continue(PER_COMMAND)).await?;
                self.drops += 1;
                if self.drops.is_multiple_of(DROPS_PER_CHECKPOINT) {
                    self.group.host.checkpoint().await;
                }
                return Ok(MAINTENANCE_PAUSE);
            }
            (SplitStage::Planned(replicas), Some(Phase::Copying)) => return self.seal(split, replicas.len()).await,
            (SplitStage::Planned(_), Some(Phase::Sealed)) => self.fence(split).await?,
            (SplitStage::Planned(replicas), Some(Phase::Fenced)) => {
                let is_built = stored_split.is_some_and(|stored| stored.built.is_some());
                self.activate(split, replicas.len(), is_built).await?;
                return Ok(FENCE_POLL_INTERVAL);
            }
            (SplitStage::Active(version), Some(Phase::Fenced)) => self.hand_over(split, *version).await?,
            (SplitStage::Aborted, Some(Phase::Aborted)) => self.propose(Step::Forget(())).await?,
            (SplitStage::Active(_) | SplitStage::Aborted, None) if is_begun => {
                self.run(Command::FinishSplit { id: self.id }).await?;
                return Ok(FENCE_POLL_INTERVAL);
            }
            (SplitStage::Aborted, _) => self.propose(Step::Abort(())).await?,
            // This node's copy of the meta group's state is behind.
            _ => return Ok(COPY_POLL_INTERVAL),
        }
        Ok(Duration::ZERO)
    }

    async fn propose(&self, step: Step) -> Result<(), Fault> {
        propose(&self.group, self.id, step).await
    }

    async fn run(&self, command: Command) -> Result<(), CommandError> {
        self.splitter.commands.run(command).await.map(drop)
    }

    async fn abort(&self, reason: String) -> Result<(), DriveError> {
        tracing::warn!(group = self.group.id(), reason, "aborting a split");
        Ok(self.run(Command::AbortSplit { id: self.id, reason }).await?)
    }

    async fn replies(&self, split: &Split) -> BTreeMap<u64, pb::SplitReply> {
        let request = pb::SplitRequest {
            id: self.id,
            check_group: 0,
        };
        self.splitter.query_replicas(split.parent, request).await
    }

    /// Copies objects, and stops the tier once a majority and all other replicas that respond have nearly all rows.
    async fn seal(&mut self, split: &Split, replicas: usize) -> Result<Duration, DriveError> {
        let replies = self.replies(split).await;
        if let Some(reason) = failure(&replies) {
            self.abort(reason).await?;
        } else if replies.len() * 2 > replicas && replies.values().all(|reply| reply.is_ready || reply.is_built) {
            match self.copy_objects(split).await {
                Ok(()) => self.propose(Step::Seal(())).await?,
                Err(TierError::Group(fault)) => return Err(fault.into()),
                Err(error) => self.abort(format!("its objects cannot be copied: {error}")).await?,
            }
            return Ok(FENCE_POLL_INTERVAL);
        }
        Ok(COPY_POLL_INTERVAL)
    }

    async fn copy_objects(&mut self, split: &Split) -> Result<(), TierError> {
        if self.group.host.read_store(tier::state).await?.objects == 0 {
            return Ok(());
        }
        let tier = self.splitter.tier.of(Arc::clone(&self.group));
        let tier = tier.ok_or_else(|| TierError::Location("the group's leader has no tier_url".to_owned()))?;
        let splitter = self.splitter;
        let id = self.id;
        let is_planned = |split: &Split| split.id == id && matches!(split.stage, SplitStage::Planned(_));
        let ended = async {
            while self.group.host.leads() && splitter.state().splits().current.as_ref().is_some_and(is_planned) {
                sleep(COPY_POLL_INTERVAL).await;
            }
        };
        let on_progress = |left: usize| splitter.progress.lock().objects_left = left as u64;
        let result = tokio::select! {
            biased;
            () = ended => Err(FaultReason::SplitEnded.fault().into()),
            result = tier.copy_to_child(id, split.child.0, &mut self.copied, &on_progress) => result,
        };
        on_progress(0);
        result
    }

    async fn fence(&mut self, split: &Split) -> Result<(), DriveError> {
        let left = SEAL_TIMEOUT.saturating_sub(self.since.elapsed());
        match tokio::time::timeout(left, self.copy_objects(split)).await {
            Ok(Ok(())) => {}
            Ok(Err(TierError::Group(fault))) => return Err(fault.into()),
            Ok(Err(error)) => return self.abort(format!("its objects cannot be copied: {error}")).await,
            Err(_) => return self.abort("the bucket is too slow".to_owned()).await,
        }
        // Only the meta group can end the fence, so check that it has a leader. The command is a no-op: no split has the id 0.
        self.run(Command::FinishSplit { id: 0 }).await?;
        Ok(self.propose(Step::Fence(())).await?)
    }

    /// Activates the child once a majority has built it.
    async fn activate(&self, split: &Split, replicas: usize, is_built: bool) -> Result<(), DriveError> {
        if !is_built {
            let replies = self.replies(split).await;
            let is_majority =
                |test: fn(&pb::SplitReply) -> bool| replies.values().filter(|reply| test(reply)).count() * 2 > replicas;
            let totals = replies
                .values()
                .find_map(|reply| Built::decode(reply.built.clone()?).ok());
            let timeout = if is_majority(|reply| reply.error.is_empty() && reply.is_ready) {
                FENCE_TIMEOUT
            } else {
                UNREADY_FENCE_TIMEOUT
            };
            let is_built_by_majority = is_majority(|reply| reply.is_built);
            match totals {
                Some(totals) if is_built_by_majority => self.propose(Step::Built(totals)).await?,
                _ if self.since.elapsed() < timeout => return Ok(()),
                _ => {
                    let reason =
                        failure(&replies).unwrap_or_else(|| "no majority has built the new group in time".to_owned());
                    return self.abort(reason).await;
                }
            }
        }
        Ok(self.run(Command::ActivateSplit { id: self.id }).await?)
    }

    /// Drops the leaving slots once the child has committed an entry. Until then, the frozen data can rebuild it.
    async fn hand_over(&self, split: &Split, version: u64) -> Result<(), DriveError> {
        let child = loop {
            match self.splitter.manager.group(split.child.0) {
                Some(child) => break child,
                None if self.since.elapsed() < OPEN_TIMEOUT => sleep(FENCE_POLL_INTERVAL).await,
                None => return Err(NO_GROUP.into()),
            }
        };
        // This commits an entry that changes nothing, as no split has the id 0.
        propose(&child, 0, Step::Forget(())).await?;
        let committed = Instant::now();
        while committed.elapsed() < OPEN_TIMEOUT && !self.replies(split).await.values().all(|reply| reply.is_open) {
            sleep(FENCE_POLL_INTERVAL).await;
        }
        tracing::info!(group = %split.parent, child = %split.child, "split a group");
        Ok(self.propose(Step::Drop(version)).await?)
    }
}

/// Why the first node that has failed cannot build the child.
pub(crate) fn failure(replies: &BTreeMap<u64, pb::SplitReply>) -> Option<String> {
    let (node, reply) = replies.iter().find(|(_, reply)| !reply.error.is_empty())?;
    Some(format!("node {node} cannot build the new group: {}", reply.error))
}

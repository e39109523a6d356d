//! Plans a recovery: from what the surviving nodes report, the state with which the cluster continues.
//!
//! Every group continues from its best replica, in a new term, whether or not it has a majority. The survivors are frozen
//! meanwhile, so with a majority that replica has every acknowledged entry.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thiserror::Error;
use weir_proto::control::{SurvivingReplica, Survivor};
use weir_proto::meta::{self as pb, recovered_group::Source};
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::survivors::{Candidate, choose};
use super::{drops, meta_voters};
use crate::check::StateError;
use crate::command::{Command, NewNode};
use crate::encode::DecodeError;
use crate::history::{note_dropped, recoveries};
use crate::ids::{ClusterId, GroupId, NodeId, ReplicaId};
use crate::leadership::Leadership;
use crate::slots::Slot;
use crate::split::SplitStage;
use crate::state::{GroupInfo, MetaState, NodeState, Replica};

/// Terms, log indexes and the state's version continue this far beyond those of the survivors. A survivor that misses the plan
/// may go on for a moment.
const MARGIN: u64 = 1000;

/// The operator's choices, and the values that a plan cannot draw itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecoveryOptions {
    /// The node whose history counts where replicas conflict.
    pub prefer: Option<NodeId>,
    /// The new id of a copy that becomes a cluster of its own.
    pub new_cluster: Option<ClusterId>,
    /// Whether the setting `force_new_cluster` asks for the recovery.
    pub is_forced: bool,
    /// A random number, which becomes the [epoch](MetaState::epoch), but for [one bit](crate::EPOCH_OF_COPY).
    pub epoch: u64,
    /// Seconds since 1970.
    pub at: u64,
}

/// How a cluster continues.
#[derive(Debug, Clone, Serialize)]
pub struct RecoveryPlan {
    /// The nodes that continue.
    pub survivors: Vec<u64>,
    /// The nodes that are removed.
    pub lost_nodes: Vec<u64>,
    /// The survivors that went back in time.
    pub rolled_back_nodes: Vec<u64>,
    /// The cluster version that the recovery switches to, if it is not in force.
    pub switches_to_version: Option<u32>,
    /// The meta group, and then the groups of streams.
    pub groups: Vec<GroupPlan>,
    /// Everything that the cluster loses, in words.
    pub drops: Vec<String>,
    /// The meta group's new state.
    #[serde(skip)]
    pub state: MetaState,
    /// The term at which that state stands in the meta group's log.
    #[serde(skip)]
    pub term: u64,
    /// Its index there.
    #[serde(skip)]
    pub index: u64,
}

/// How one group continues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupPlan {
    /// The group; 0 is the meta group.
    pub group: u64,
    /// What it loses.
    pub loss: Loss,
    /// The replica that continues. For a group that is split from its parent again, the parent's.
    pub continues: Option<ReplicaSummary>,
    /// That parent.
    pub from_parent: Option<u64>,
    /// The replicas that have something which the group loses. Their files are kept, except in the meta group.
    pub set_aside: Vec<ReplicaSummary>,
}

/// What a group loses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Loss {
    /// A majority has survived.
    Nothing,
    /// The writes that the continuing replica has not received, if there are any.
    RecentWrites,
    /// Also the streams that a split has moved to a group which no survivor knows.
    SomeStreams,
    /// No replica has survived.
    AllStreams,
}

/// How recent a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ReplicaSummary {
    /// Its node.
    pub node: u64,
    /// The index of its last entry.
    pub last_index: u64,
    /// The time of its last write in milliseconds since 1970, if its log still has one.
    pub written_at_ms: Option<u64>,
}

/// Why there is no plan.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PlanError {
    /// No survivor has a state of the meta group.
    #[error("no node that responds has the cluster's state")]
    NoState,
    /// A survivor's program is too old.
    #[error("node {0} runs a release of Weir that does not support recovery: upgrade it first")]
    OldProgram(NodeId),
    /// The preferred node is no survivor.
    #[error("node {0} cannot be preferred, as it is not among the survivors")]
    NoSurvivor(NodeId),
    /// A survivor's report is malformed.
    #[error("a node's report cannot be read: {0}")]
    Report(#[from] DecodeError),
    /// The reports contradict each other.
    #[error("the surviving nodes cannot be combined, because their histories conflict: {0}")]
    State(#[from] StateError),
}

impl RecoveryPlan {
    /// The groups that lose whole streams, which needs the operator's consent.
    #[must_use]
    pub fn dropped_groups(&self) -> Vec<u64> {
        let dropped = self.groups.iter().filter(|group| group.loss >= Loss::SomeStreams);
        dropped.map(|group| group.group).collect()
    }
}

fn summary(survivor: &Survivor, report: &SurvivingReplica) -> ReplicaSummary {
    let last = report.log.as_ref().and_then(|log| log.last);
    ReplicaSummary {
        node: survivor.node,
        last_index: last.map_or(0, |last| last.index),
        written_at_ms: (report.written_at != 0).then_some(report.written_at),
    }
}

/// A surviving replica, with its node.
type Found<'a> = (&'a Survivor, &'a SurvivingReplica);

fn candidates<'a>(found: &[Found<'a>]) -> Vec<Candidate<'a>> {
    let with_logs = found
        .iter()
        .filter_map(|(survivor, report)| Candidate::of(survivor, report));
    with_logs.collect()
}

fn replica_of((survivor, report): &Found<'_>) -> Replica {
    Replica {
        id: ReplicaId(report.replica),
        node: NodeId(survivor.node),
    }
}

/// The plan of a group that continues from one of its replicas.
fn plan_of(chosen: &Candidate<'_>, candidates: &[Candidate<'_>]) -> GroupPlan {
    let conflicting = candidates.iter().filter(|other| !chosen.can_lead(other));
    GroupPlan {
        group: chosen.report.group,
        loss: if chosen.has_majority(candidates) {
            Loss::Nothing
        } else {
            Loss::RecentWrites
        },
        continues: Some(summary(chosen.survivor, chosen.report)),
        from_parent: None,
        set_aside: conflicting.map(|other| summary(other.survivor, other.report)).collect(),
    }
}

/// Whether a split has removed any of these slots from a replica.
fn has_dropped(report: &SurvivingReplica, slots: &[Slot]) -> bool {
    slots.iter().any(|slot| {
        let byte = report.dropped_slots.get(usize::from(slot.number() / 8));
        byte.is_some_and(|byte| (byte >> (slot.number() % 8)) & 1 == 1)
    })
}

/// Whether a node may have taken part in another history than the others.
fn may_conflict(survivor: &Survivor) -> bool {
    let mut logs = survivor.replicas.iter().flat_map(|report| &report.log);
    survivor.is_rolled_back || logs.any(|log| !log.divergence.is_empty())
}

/// Plans how the cluster continues with these nodes alone.
///
/// # Errors
/// [`PlanError`].
pub fn recovery(survivors: &[Survivor], options: RecoveryOptions) -> Result<RecoveryPlan, PlanError> {
    let mut found: BTreeMap<u64, Vec<Found<'_>>> = BTreeMap::new();
    for survivor in survivors {
        for report in &survivor.replicas {
            found.entry(report.group).or_default().push((survivor, report));
        }
    }
    let mut meta = candidates(&found.remove(&0).unwrap_or_default());
    let last_index = meta.iter().map(|candidate| candidate.last.index).max();
    meta.retain(|candidate| !candidate.survivor.state.is_empty());
    let chosen = choose(&meta, options.prefer).ok_or(PlanError::NoState)?;
    let logs = survivors
        .iter()
        .flat_map(|survivor| &survivor.replicas)
        .flat_map(|report| &report.log);
    let before = MetaState::decode(&chosen.survivor.state)?;
    let mut planner = Planner {
        state: before.clone(),
        options,
        term: logs.map(|log| log.term).max().unwrap_or_default() + MARGIN,
        found,
        recovery: pb::Recovery::default(),
        plans: vec![plan_of(&chosen, &meta)],
        origins: BTreeMap::new(),
        rebuilt: None,
    };
    let version = planner.state.cluster_version();
    planner.begin(survivors)?;
    let (continuing, lost_nodes) = planner.settle_nodes(survivors)?;
    let split = planner.end_split();
    for group in Vec::from_iter(planner.state.groups.keys().copied()) {
        planner.settle_group(group, split);
    }
    planner.set_aside_unknown_groups();
    let Planner {
        mut state,
        mut recovery,
        plans,
        term,
        ..
    } = planner;
    recovery.has_conflicts |= plans.iter().any(|plan| !plan.set_aside.is_empty()) || survivors.iter().any(may_conflict);
    recovery.meta_last = Some(chosen.last);
    state.recovery = Some(recovery);
    state.meta_voters = meta_voters(&state, &BTreeSet::new());
    state.check()?;
    let rolled_back = survivors.iter().filter(|survivor| survivor.is_rolled_back);
    Ok(RecoveryPlan {
        survivors: continuing,
        lost_nodes,
        rolled_back_nodes: rolled_back.map(|survivor| survivor.node).collect(),
        switches_to_version: (state.cluster_version() != version).then(|| state.cluster_version()),
        drops: drops::describe(&before, &state, &plans),
        groups: plans,
        state,
        term,
        index: last_index.unwrap_or_default() + MARGIN,
    })
}

struct Planner<'a> {
    /// Changes step by step from the best survivor's into the new one.
    state: MetaState,
    options: RecoveryOptions,
    /// The first term of the new history, in all groups.
    term: u64,
    /// By group.
    found: BTreeMap<u64, Vec<Found<'a>>>,
    recovery: pb::Recovery,
    plans: Vec<GroupPlan>,
    /// By group: the replica that its data comes from, which may be an ancestor's.
    origins: BTreeMap<GroupId, Found<'a>>,
    /// The child of a split whose built store may be outdated.
    rebuilt: Option<GroupId>,
}

impl<'a> Planner<'a> {
    /// Begins the new history, with ids and versions beyond all that the survivors know.
    fn begin(&mut self, survivors: &[Survivor]) -> Result<(), PlanError> {
        let state = &mut self.state;
        let mut count = recoveries(state.history());
        for survivor in survivors {
            count = count.max(recoveries(survivor.superseded_by));
            if survivor.is_interrupted {
                // A node that is lost may have the plan of that attempt. This one must supersede it.
                count = count.max(recoveries(survivor.history.unwrap_or_default()) + 1);
            }
            if !survivor.state.is_empty() {
                let theirs = MetaState::decode(&survivor.state)?;
                state.version = state.version.max(theirs.version);
                state.last_node_id = state.last_node_id.max(theirs.last_node_id);
                state.last_replica_id = state.last_replica_id.max(theirs.last_replica_id);
            }
            let logs = survivor.replicas.iter().flat_map(|report| &report.log);
            for member in logs
                .flat_map(|log| &log.membership)
                .flat_map(|membership| &membership.members)
            {
                state.last_node_id = state.last_node_id.max(member.node);
                state.last_replica_id = state.last_replica_id.max(member.replica);
            }
        }
        let previous = state.recovery.clone().unwrap_or_default();
        self.recovery = pb::Recovery {
            history: ((count + 1) << u32::BITS) | (self.options.epoch & u64::from(u32::MAX)),
            at: self.options.at,
            is_forced: self.options.is_forced,
            kept_replicas: previous.kept_replicas,
            dropped: previous.dropped,
            ..pb::Recovery::default()
        };
        // An interrupted copy still needs the original's objects, and forks may not have been settled.
        if state.recovery_step().is_some() {
            self.recovery.has_conflicts = previous.has_conflicts;
            self.recovery.copied_from = previous.copied_from;
        }
        state.version += MARGIN;
        // Cordoned nodes may be all that is left, and the plan chooses the leaders.
        state.leadership = Leadership::default();
        let origin = match self.options.new_cluster {
            Some(_) => crate::EPOCH_OF_COPY,
            None => state.epoch & crate::EPOCH_OF_COPY,
        };
        state.epoch = origin | (self.options.epoch & !crate::EPOCH_OF_COPY);
        state.markers.set_claim(pb::Claim::Marked);
        let cluster = state.cluster.as_mut().ok_or(PlanError::NoState)?;
        cluster.version = cluster.version.max(OLDEST_SERVED_VERSION);
        if let Some(id) = self.options.new_cluster
            && self.recovery.copied_from.is_empty()
        {
            self.recovery.copied_from = cluster.id.0.to_be_bytes().to_vec().into();
            let original = std::mem::replace(&mut cluster.id, id);
            state.mark_copy(original.to_string());
            state.markers = pb::Markers::default();
            state.backed_up_at = 0;
        }
        if !self.recovery.copied_from.is_empty() {
            // The original may have replaced all objects that the copy knows.
            state.markers.set_claim(pb::Claim::Any);
        }
        Ok(())
    }

    /// Removes the nodes that have not reported. Returns the ids of the others, and of those.
    fn settle_nodes(&mut self, survivors: &[Survivor]) -> Result<(Vec<u64>, Vec<u64>), PlanError> {
        let mut described = BTreeMap::new();
        for survivor in survivors {
            if survivor.newest_version < OLDEST_SERVED_VERSION {
                return Err(PlanError::OldProgram(NodeId(survivor.node)));
            }
            let description = NewNode::try_from(survivor.description.clone().unwrap_or_default())?;
            described.insert(description.uuid, description);
        }
        // An empty node may have asked a leader without a majority. It must be able to ask again.
        let last_admitted = survivors.iter().map(|survivor| survivor.last_admitted).max();
        let nodes = &mut self.state.nodes;
        nodes.retain(|id, info| Some(id.0) <= last_admitted || described.contains_key(&info.uuid));
        let mut continuing = Vec::new();
        let mut lost = Vec::new();
        for (id, info) in self
            .state
            .nodes
            .iter_mut()
            .filter(|(_, info)| info.state != NodeState::Removed)
        {
            info.replaced_by = None;
            let Some(description) = described.remove(&info.uuid) else {
                info.state = NodeState::Removed;
                lost.push(id.0);
                continue;
            };
            info.addresses = description.addresses;
            info.zone = description.zone;
            // Nodes that were about to leave may be all that is left.
            info.state = NodeState::Active;
            continuing.push(id.0);
        }
        if let Some(node) = self.options.prefer.filter(|node| !continuing.contains(&node.0)) {
            return Err(PlanError::NoSurvivor(node));
        }
        for found in self.found.values_mut() {
            found.retain(|(survivor, _)| continuing.contains(&survivor.node));
        }
        self.recovery.lost_nodes.clone_from(&lost);
        Ok((continuing, lost))
    }

    fn found(&self, group: GroupId) -> Vec<Found<'a>> {
        self.found.get(&group.0).cloned().unwrap_or_default()
    }

    /// Ends the split in progress. Returns its child and its id if the child exists from now on.
    ///
    /// The meta group may have activated a child that is still planned here. So a built child is kept unless the parent can be
    /// shown to have its streams, and if it turns out to have them after all, it is split again.
    fn end_split(&mut self) -> Option<(GroupId, u64)> {
        let split = self.state.splits.current.clone()?;
        if matches!(split.stage, SplitStage::Planned(_)) {
            let parent = choose(&candidates(&self.found(split.parent)), self.options.prefer);
            let leaving = self.state.half_of(split.parent);
            let is_needed = |(survivor, _): &Found<'_>| {
                parent
                    .is_none_or(|parent| parent.survivor.node == survivor.node || has_dropped(parent.report, &leaving))
            };
            let command = if self.found(split.child).iter().any(is_needed) {
                Command::ActivateSplit { id: split.id }
            } else {
                Command::AbortSplit {
                    id: split.id,
                    reason: String::new(),
                }
            };
            // Neither fails in a state that has a split.
            let _ = self.state.apply(command);
            if self.state.group(split.child).is_some()
                && parent.is_some_and(|parent| !has_dropped(parent.report, &leaving))
            {
                // The split may as well have been aborted. Then only the parent has the later writes.
                self.distrust_built(split.child, parent.map(|parent| parent.survivor.node));
            }
        }
        self.state.splits.current = None;
        self.state.group(split.child).map(|_| (split.child, split.id))
    }

    /// Leaves only the built store on `node`, as a fallback for a new build there.
    fn distrust_built(&mut self, child: GroupId, node: Option<u64>) {
        if let Some(found) = self.found.get_mut(&child.0) {
            found.retain(|(survivor, _)| Some(survivor.node) == node);
        }
        self.rebuilt = Some(child);
    }

    fn settle_group(&mut self, group: GroupId, split: Option<(GroupId, u64)>) {
        let found = self.found(group);
        let candidates = candidates(&found);
        let mut record = pb::RecoveredGroup {
            group: group.0,
            term: self.term,
            split: split.filter(|(child, _)| *child == group).map_or(0, |(_, id)| id),
            ..pb::RecoveredGroup::default()
        };
        let (mut plan, mut replicas) = match choose(&candidates, self.options.prefer) {
            Some(chosen) => {
                self.origins.insert(group, (chosen.survivor, chosen.report));
                record.last = Some(chosen.last);
                let replicas = self.members(&chosen, &found, &mut record.voters);
                (plan_of(&chosen, &candidates), replicas)
            }
            None => {
                let (plan, replica) = self.replace(group, &found, &mut record);
                record.voters.push(replica.id.0);
                (plan, vec![replica])
            }
        };
        record.replica = replicas.first().map(pb::Replica::from);
        let origin = self.origins.get(&group);
        if origin.is_some_and(|(_, report)| has_dropped(report, &self.state.slots_of(group))) {
            plan.loss = Loss::SomeStreams;
        }
        if plan.loss >= Loss::SomeStreams {
            note_dropped(&mut self.recovery, group.0);
        }
        let is_set_aside = |(survivor, _): &&Found<'_>| plan.set_aside.iter().any(|aside| aside.node == survivor.node);
        let kept = found.iter().filter(is_set_aside).map(|(_, report)| report.replica);
        self.recovery.kept_replicas.extend(kept);
        replicas.sort_unstable();
        self.state.groups.insert(group, GroupInfo { replicas, change: None });
        self.recovery.groups.push(record);
        self.plans.push(plan);
    }

    /// Keeps the replicas of the groups that a split has made in another history.
    fn set_aside_unknown_groups(&mut self) {
        for (group, found) in &self.found {
            let opened = Vec::from_iter(found.iter().filter(|(_, report)| !report.is_built));
            if self.state.group(GroupId(*group)).is_some() || opened.is_empty() {
                continue;
            }
            self.recovery
                .kept_replicas
                .extend(opened.iter().map(|(_, report)| report.replica));
            self.plans.push(GroupPlan {
                group: *group,
                loss: Loss::RecentWrites,
                continues: None,
                from_parent: None,
                set_aside: opened
                    .iter()
                    .map(|(survivor, report)| summary(survivor, report))
                    .collect(),
            });
        }
    }

    /// The replicas of a group that continues from `chosen`, which comes first. Those that need nothing but its log become
    /// `voters` at once. The reconciler promotes the others when they have caught up.
    fn members(&self, chosen: &Candidate<'a>, found: &[Found<'a>], voters: &mut Vec<u64>) -> Vec<Replica> {
        let mut current = vec![chosen.replica()];
        let mut behind = Vec::new();
        for other in found
            .iter()
            .filter(|(_, report)| report.replica != chosen.report.replica)
        {
            match Candidate::of(other.0, other.1) {
                Some(follower) if !chosen.can_lead(&follower) || follower.is_alone() => {}
                Some(follower) if follower.report.is_healthy && is_within_log(&follower, chosen) => {
                    current.push(follower.replica());
                }
                _ => behind.push(replica_of(other)),
            }
        }
        let factor = self
            .state
            .cluster()
            .map_or(1, |cluster| cluster.replication_factor as usize);
        current.truncate(factor);
        voters.extend(current.iter().map(|replica| replica.id.0));
        current.extend(behind);
        current.truncate(factor);
        current
    }

    /// Plans the only replica of a group of which no log has survived.
    fn replace(
        &mut self,
        group: GroupId,
        found: &[Found<'a>],
        record: &mut pb::RecoveredGroup,
    ) -> (GroupPlan, Replica) {
        let built = found.iter().find(|(_, report)| report.is_built);
        let damaged = found
            .iter()
            .filter(|(_, report)| !report.is_built && !report.is_healthy);
        let mut plan = GroupPlan {
            group: group.0,
            loss: Loss::RecentWrites,
            continues: None,
            from_parent: None,
            set_aside: damaged.map(|(survivor, report)| summary(survivor, report)).collect(),
        };
        if let Some(built) = built
            && self.rebuilt != Some(group)
        {
            record.set_source(Source::Built);
            plan.continues = Some(summary(built.0, built.1));
            self.origins.insert(group, *built);
            return (plan, replica_of(built));
        }
        let parent = self.state.splits.parents.get(&group).copied();
        let origin = parent.and_then(|parent| self.origins.get(&parent)).copied();
        let slots = self.state.slots_of(group);
        let node = match origin.filter(|(_, report)| !has_dropped(report, &slots)) {
            Some(origin @ (survivor, report)) => {
                record.set_source(Source::Parent);
                plan.continues = Some(summary(survivor, report));
                plan.from_parent = parent.map(|parent| parent.0);
                self.origins.insert(group, origin);
                if let Some(built) = built {
                    return (plan, replica_of(built));
                }
                NodeId(survivor.node)
            }
            None => {
                record.set_source(Source::None);
                plan.loss = Loss::AllStreams;
                let nodes = Vec::from_iter(self.state.active_nodes().map(|(node, _)| node));
                nodes
                    .get(group.0 as usize % nodes.len().max(1))
                    .copied()
                    .unwrap_or(NodeId(0))
            }
        };
        self.state.last_replica_id += 1;
        let id = ReplicaId(self.state.last_replica_id);
        (plan, Replica { id, node })
    }
}

/// Whether the leader's log still has all entries that a follower may lack.
fn is_within_log(follower: &Candidate<'_>, leader: &Candidate<'_>) -> bool {
    follower.log.committed.map_or(0, |id| id.index) >= leader.log.purged
}

//! Splits of groups. The meta group decides whether a child is created, and its parent does the work.

use weir_protocol::Feature;

use crate::command::{Detail, MetaError};
use crate::ids::GroupId;
use crate::limits::MAX_GROUPS;
use crate::slots::SlotTable;
use crate::split::{Split, SplitCommand, SplitStage};
use crate::state::{GroupInfo, MetaState, Replica};

/// The longest reason for an abort, in characters.
const MAX_FAILURE_CHARS: usize = 500;

impl MetaState {
    /// A command that is stale, or whose effect is already there, changes nothing and succeeds. Callers read the state.
    pub(super) fn split(&mut self, command: SplitCommand) -> Result<Detail, MetaError> {
        self.require(Feature::Splits)?;
        let current = self.splits.current.clone();
        match command {
            SplitCommand::Request(group, slots) => {
                if self.check_splittable(group).is_ok() && self.slots_of(group).len() as u64 == slots {
                    self.splits.requested.insert(group);
                }
            }
            SplitCommand::SetGoal(goal) => self.splits.goal = goal.min(MAX_GROUPS),
            SplitCommand::Configure(setting) => self.splits.setting = setting,
            SplitCommand::Cancel => {
                self.abort_split(None, "");
                self.splits.requested.clear();
                self.splits.goal = 0;
                self.splits.failure = String::new();
            }
            SplitCommand::Start(group, version) if version == self.version && current.is_none() => {
                self.start_split(group)?;
            }
            SplitCommand::Start(..) => {}
            SplitCommand::Activate(id) => {
                if let Some(split) = current
                    && split.id == id
                {
                    self.activate(split);
                }
            }
            SplitCommand::Abort(id, reason) => {
                let is_current = current.is_some_and(|split| split.id == id);
                if is_current {
                    self.abort_split(None, &reason);
                }
            }
            SplitCommand::Finish(id) => {
                if let Some(split) = current
                    && split.id == id
                    && !matches!(split.stage, SplitStage::Planned(_))
                {
                    self.splits.current = None;
                }
            }
            SplitCommand::SetSlots(slots) => self.set_slots(slots)?,
        }
        Ok(Detail::Done)
    }

    fn start_split(&mut self, parent: GroupId) -> Result<(), MetaError> {
        let info = self.group(parent).ok_or(MetaError::UnknownGroup(parent))?.clone();
        self.check_splittable(parent).map_err(|_| MetaError::Full(parent))?;
        if info.change.is_some() {
            return Err(MetaError::MoveUnderWay(parent));
        }
        let mut replicas = Vec::new();
        for Replica { node, .. } in info.replicas {
            self.require_active(node)?;
            let id = self.new_replica_id()?;
            replicas.push(Replica { id, node });
        }
        self.splits.current = Some(Split {
            id: self.next_version(),
            parent,
            child: GroupId(self.groups.len() as u64 + 1),
            stage: SplitStage::Planned(replicas),
        });
        Ok(())
    }

    fn activate(&mut self, split: Split) {
        let leaving = self.half_of(split.parent);
        let version = self.next_version();
        let (SplitStage::Planned(replicas), Some(cluster)) = (&split.stage, &mut self.cluster) else {
            return;
        };
        let halved = cluster.slots.with(&leaving, split.child);
        cluster.slots = weir_mutant::instead_of(weir_mutant::Mutant::ReassignSlots, halved, |halved| {
            crate::placement::assign_slots(split.child.0).unwrap_or(halved)
        });
        let replicas = replicas.clone();
        if !weir_mutant::Breach::ForgetChild.is_active() {
            self.groups.insert(split.child, GroupInfo { replicas, change: None });
        }
        self.splits.parents.insert(split.child, split.parent);
        self.splits.requested.remove(&split.parent);
        self.splits.failure.clear();
        let stage = SplitStage::Active(version);
        self.splits.current = Some(Split { stage, ..split });
    }

    /// Aborts the planned split, if there is one. With `parent`, only a split of that group is aborted.
    pub(super) fn abort_split(&mut self, parent: Option<GroupId>, reason: &str) {
        let records_child = self.has(Feature::BucketOwner);
        if let Some(split) = &mut self.splits.current
            && matches!(split.stage, SplitStage::Planned(_))
            && parent.is_none_or(|parent| parent == split.parent)
        {
            split.stage = SplitStage::Aborted;
            if records_child {
                self.splits.aborted_child = split.child.0;
            }
            self.splits.failure = reason.chars().take(MAX_FAILURE_CHARS).collect();
        }
    }

    fn set_slots(&mut self, slots: SlotTable) -> Result<(), MetaError> {
        if let Some(unknown) = slots.groups().find(|group| self.group(*group).is_none()) {
            return Err(MetaError::UnknownGroup(unknown));
        }
        let has_split = self.splits.current.is_some() || !self.splits.parents.is_empty();
        if !has_split && let Some(cluster) = &mut self.cluster {
            cluster.slots = slots;
        }
        Ok(())
    }
}

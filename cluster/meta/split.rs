//! Splits in the meta group's state. The parent's leader carries a split out.

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;
use weir_protocol::Feature;

use crate::ids::GroupId;
use crate::limits::MAX_GROUPS;
use crate::slots::Slot;
use crate::state::{MetaState, Replica};

/// The control path whose group orders the changes of policies. No split moves its slot, so that all nodes ask the same
/// group, however old their routing tables are.
pub const POLICIES_PATH: &str = "policies";

/// A group with fewer slots is not split.
const MIN_SPLIT_SLOTS: usize = 2;

/// The splits of a cluster: past, present and wanted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Splits {
    /// The parent of each group that a split has made.
    pub parents: BTreeMap<GroupId, GroupId>,
    /// The split in progress. There is one at a time.
    pub current: Option<Split>,
    /// The groups that are to be split once. A group leaves the set when its child is activated.
    pub requested: BTreeSet<GroupId>,
    /// The largest groups are split until there are this many.
    pub goal: u64,
    /// Whether the cluster chose its first number of groups itself, and so splits them unless a setting forbids it.
    pub is_automatic: bool,
    /// The setting of the meta group's leader, if it has one. It overrides [`Self::is_automatic`].
    pub setting: Option<bool>,
    /// Why the last split was aborted. Empty once one has succeeded.
    pub failure: String,
    /// The child of the last split that was aborted, whose objects may be left in the bucket. 0 before cluster version 7.
    pub aborted_child: u64,
}

impl Splits {
    /// Whether groups are split without a command.
    #[must_use]
    pub fn are_automatic(&self) -> bool {
        self.setting.unwrap_or(self.is_automatic)
    }
}

/// A split in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    /// The state's version when it began.
    pub id: u64,
    /// The group that gives up half of its slots.
    pub parent: GroupId,
    /// The group that gets them.
    pub child: GroupId,
    /// The stage that the split has reached.
    pub stage: SplitStage,
}

/// The stages of a split.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SplitStage {
    /// The child is being built for these replicas, on the nodes of its parent.
    Planned(Vec<Replica>),
    /// The child has had its slots since this version of the state. The parent removes their data.
    Active(u64),
    /// The child will never exist. The parent undoes what it has prepared.
    Aborted,
}

/// Why a group cannot be split, whatever the health of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unsplittable {
    /// The cluster version has no splits yet.
    #[error("splits need cluster version {}: see `weir cluster upgrade`", Feature::Splits.version())]
    Version,
    /// No such group.
    #[error("there is no group {0} that holds streams")]
    Unknown(GroupId),
    /// The group has one slot.
    #[error("group {0} has only one slot")]
    OneSlot(GroupId),
    /// The cluster has [`MAX_GROUPS`].
    #[error("a cluster can have at most {MAX_GROUPS} groups")]
    TooMany,
}

impl MetaState {
    /// The splits of the cluster.
    pub fn splits(&self) -> &Splits {
        &self.splits
    }

    /// The slots of a group, in order.
    pub fn slots_of(&self, group: GroupId) -> Vec<Slot> {
        let owners = self.cluster.iter().flat_map(|cluster| cluster.slots.groups());
        let owned = Slot::all().zip(owners).filter(|(_, owner)| *owner == group);
        owned.map(|(slot, _)| slot).collect()
    }

    /// How many slots each group has.
    pub fn slot_counts(&self) -> BTreeMap<GroupId, usize> {
        self.cluster
            .as_ref()
            .map_or_else(BTreeMap::new, |cluster| cluster.slots.counts().clone())
    }

    /// The slots that a split of this group gives to its child: the upper half, or the lower one if the upper has
    /// [`POLICIES_PATH`].
    pub fn half_of(&self, group: GroupId) -> Vec<Slot> {
        let mut lower = self.slots_of(group);
        let upper = lower.split_off(lower.len().div_ceil(2));
        let policies_slot = weir_protocol::slot::of_control_path(POLICIES_PATH);
        if upper.iter().any(|slot| slot.number() == policies_slot) {
            lower
        } else {
            upper
        }
    }

    /// Fails if the group cannot be split.
    pub fn check_splittable(&self, group: GroupId) -> Result<(), Unsplittable> {
        if !self.has(Feature::Splits) {
            Err(Unsplittable::Version)
        } else if self.group(group).is_none() {
            Err(Unsplittable::Unknown(group))
        } else if self.slots_of(group).len() < MIN_SPLIT_SLOTS {
            Err(Unsplittable::OneSlot(group))
        } else if self.groups.len() as u64 >= MAX_GROUPS {
            Err(Unsplittable::TooMany)
        } else {
            Ok(())
        }
    }

    /// The replicas that are reserved for a child, and its id.
    pub fn reserved(&self) -> impl Iterator<Item = (GroupId, Replica)> {
        self.splits.current.iter().flat_map(|split| {
            let replicas = match &split.stage {
                SplitStage::Planned(replicas) => replicas.as_slice(),
                SplitStage::Active(_) | SplitStage::Aborted => &[],
            };
            replicas.iter().map(|replica| (split.child, *replica))
        })
    }

    /// The number of groups at the bootstrap.
    pub fn first_groups(&self) -> u64 {
        self.groups.len().saturating_sub(self.splits.parents.len()) as u64
    }

    /// The weight of each group when load is balanced: its slots, or 1 while all groups are equal.
    pub(crate) fn weights(&self) -> BTreeMap<GroupId, usize> {
        let mut weights = self.slot_counts();
        let least = weights.values().min();
        let most = weights.values().max();
        if least.zip(most).is_some_and(|(least, most)| most - least <= 1) {
            for weight in weights.values_mut() {
                *weight = 1;
            }
        }
        weights
    }

    /// The sum of the [`Self::weights`] of each node's replicas, after all current moves.
    pub(crate) fn weighted_loads(&self) -> BTreeMap<crate::NodeId, usize> {
        let mut loads = BTreeMap::new();
        for (group, weight) in self.weights() {
            for replica in self.group(group).map(crate::GroupInfo::wanted).unwrap_or_default() {
                *loads.entry(replica.node).or_default() += weight;
            }
        }
        loads
    }
}

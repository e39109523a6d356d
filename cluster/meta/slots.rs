//! Slots. Each stream name hashes to one slot, and each slot belongs to one group.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::ids::GroupId;
use crate::limits::{MAX_GROUPS, SLOTS};

/// One of the [`SLOTS`] slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(u16);

impl Slot {
    /// The slot with this number. `None` if the number is too large.
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOTS { Some(Self(number)) } else { None }
    }

    /// The slot's number, from 0 to `SLOTS - 1`.
    pub const fn number(self) -> u16 {
        self.0
    }

    /// All slots, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..SLOTS).map(Self)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The slot of a stream name, which is given percent-decoded and without a leading slash. Never changes.
pub fn slot_of(name: &str) -> Slot {
    Slot(weir_protocol::slot::of_name(name))
}

/// The group of each slot. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct SlotTable(Arc<[GroupId]>, Arc<BTreeMap<GroupId, usize>>);

impl SlotTable {
    /// Assigns slot `n` to `groups[n]`. Returns `None` unless there are [`SLOTS`] entries, all from 1 to [`MAX_GROUPS`].
    pub fn new(groups: Vec<GroupId>) -> Option<Self> {
        let valid = groups.len() == usize::from(SLOTS)
            && groups
                .iter()
                .all(|group| *group != GroupId::META && group.0 <= MAX_GROUPS);
        valid.then(|| Self::with_counts(groups))
    }

    fn with_counts(groups: Vec<GroupId>) -> Self {
        let mut counts = BTreeMap::new();
        for group in &groups {
            *counts.entry(*group).or_default() += 1;
        }
        Self(groups.into(), Arc::new(counts))
    }

    /// How many slots each group has.
    pub(crate) fn counts(&self) -> &BTreeMap<GroupId, usize> {
        &self.1
    }

    /// The group of a slot.
    pub fn group(&self, slot: Slot) -> GroupId {
        self.0[usize::from(slot.0)]
    }

    /// This table, with `slots` given to `group`.
    pub(crate) fn with(&self, slots: &[Slot], group: GroupId) -> Self {
        let mut groups = self.0.to_vec();
        for slot in slots {
            groups[usize::from(slot.0)] = group;
        }
        Self::with_counts(groups)
    }

    /// The group of each slot, in the order of the slots.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = GroupId> {
        self.0.iter().copied()
    }
}

impl fmt::Debug for SlotTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Leaves out the 4096 entries.
        f.debug_struct("SlotTable").finish_non_exhaustive()
    }
}

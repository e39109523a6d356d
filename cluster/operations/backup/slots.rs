//! Which of a backup's groups owns each slot. A store that has taken part in a split records its slots. Any other store owns the
//! slots that it was assigned at the bootstrap.

use std::collections::BTreeMap;

use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, Slot, SlotTable};
use weir_protocol::slot::SLOTS;
use weir_storage::features::split::{Ownership, Phase};

/// The error message for groups that do not form a slot table.
pub(super) const INCONSISTENT: &str =
    "its groups do not have every slot exactly once, because a group was split during the backup";

/// Whether a group is handing slots over to a child, which makes its copy unusable. A fenced split may still be aborted, and a
/// parent that is dropping slots has rows which its child may have deleted.
pub(super) fn is_handing_over(group: &Ownership) -> bool {
    matches!(group.phase(), Some(Phase::Fenced | Phase::Dropping))
}

/// The table of groups 1, 2, ... with these ownerships. `None` unless they have every slot exactly once.
pub(super) fn table(groups: &[Ownership]) -> Option<SlotTable> {
    if groups.iter().any(is_handing_over) {
        return None;
    }
    let initial_groups = groups.iter().filter(|group| group.parent == 0).count();
    let initial_table = assign_slots(initial_groups as u64)?;
    let owner = |slot: Slot| {
        let mut owners = (1..).map(GroupId).zip(groups).filter(|(id, group)| {
            if group.foreign.is_empty() {
                initial_table.group(slot) == *id
            } else {
                !group.foreign.contains(slot.number())
            }
        });
        let (id, _) = owners.next()?;
        owners.next().is_none().then_some(id)
    };
    SlotTable::new(Slot::all().map(owner).collect::<Option<_>>()?)
}

/// The slots of the groups that a backup has copied so far.
#[derive(Debug, Default)]
pub(super) struct Ownerships(BTreeMap<u64, Ownership>);

impl Ownerships {
    pub(super) fn insert(&mut self, group: u64, ownership: Ownership) {
        self.0.insert(group, ownership);
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// See [`super::Target::is_whole`].
    pub(super) fn is_whole(&self) -> bool {
        table(&Vec::from_iter(self.0.values().cloned())).is_some()
    }

    /// See [`super::Target::is_outdated`].
    pub(super) fn is_outdated(&self, group: u64, slots: usize, has_children: bool) -> bool {
        self.0.get(&group).is_none_or(|stored| {
            let count = (0..SLOTS).filter(|slot| !stored.foreign.contains(*slot)).count();
            let has_changed = if stored.foreign.is_empty() {
                has_children
            } else {
                count != slots
            };
            has_changed || is_handing_over(stored)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fenced_or_dropping_group_yields_no_table() {
        let is_whole = |phase: Phase| {
            let mut group = Ownership::default();
            group.split.get_or_insert_default().set_phase(phase);
            table(&[group]).is_some()
        };
        let phases = [Phase::Copying, Phase::Sealed, Phase::Fenced, Phase::Dropping];
        assert_eq!(phases.map(is_whole), [true, true, false, false]);
    }
}

//! Which of a backup's groups has each slot. Every store that has taken part in a split knows its slots, and the others have
//! those that the cluster began with.

use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, Slot, SlotTable};
use weir_storage::split::{Ownership, Phase};

/// Why there is no table.
pub(super) const TORN: &str = "its groups do not have every slot exactly once, as one was split while it was written";

/// A fenced split may still be aborted, and a parent that drops has rows which its child may have deleted.
pub(super) fn is_being_cut(group: &Ownership) -> bool {
    matches!(group.phase(), Some(Phase::Fenced | Phase::Dropping))
}

/// The table of groups 1, 2, ... with these ownerships. `None` unless they have every slot exactly once.
pub(super) fn table(groups: &[Ownership]) -> Option<SlotTable> {
    if groups.iter().any(is_being_cut) {
        return None;
    }
    let first = assign_slots(groups.iter().filter(|group| group.parent == 0).count() as u64)?;
    let owner = |slot: Slot| {
        let mut owners = (1..).map(GroupId).zip(groups).filter(|(id, group)| {
            if group.foreign.is_empty() {
                first.group(slot) == *id
            } else {
                !group.foreign.contains(slot.number())
            }
        });
        let (id, _) = owners.next()?;
        owners.next().is_none().then_some(id)
    };
    SlotTable::new(Slot::all().map(owner).collect::<Option<_>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_is_being_cut_does_not_complete_a_backup() {
        let is_whole = |phase: Phase| {
            let mut group = Ownership::default();
            group.split.get_or_insert_default().set_phase(phase);
            table(&[group]).is_some()
        };
        let phases = [Phase::Copying, Phase::Sealed, Phase::Fenced, Phase::Dropping];
        assert_eq!(phases.map(is_whole), [true, true, false, false]);
    }
}

//! Which of a backup's groups owns each slot. A store that has taken part in a split records its slots. Any other store owns the
//! slots that it was assigned at the bootstrap.

use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, Slot, SlotTable};
use weir_storage::split::{Ownership, Phase};

/// The error message for groups that do not form a slot table.
pub(super) const INCONSISTENT: &str =
    "its groups do not have every slot exactly once, as one was split while it was written";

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

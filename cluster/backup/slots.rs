//! Which of a backup's groups has each slot. Every store that has taken part in a split knows its slots, and the others have
//! those that the cluster began with.

use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, Slot, SlotTable};
use weir_storage::split::{Ownership, Phase};

/// Why there is no table.
pub(super) const TORN: &str = "its groups do not have every slot exactly once, as one was split while it was written";

/// The table of groups 1, 2, ... with these ownerships. `None` unless they have every slot exactly once.
pub(super) fn table(groups: &[Ownership]) -> Option<SlotTable> {
    // A fenced split may still be aborted.
    if groups.iter().any(|group| group.phase() == Some(Phase::Fenced)) {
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

//! Who holds a group's lease, and which work waits for whom.

use weir_meta::{GroupId, MetaState};
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::features::split::{Ownership, Phase};
use weir_storage::features::tier;

/// Work that may have to wait for a group's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// The start of a split.
    Split,
    /// A move that only balances the nodes. Any other move aborts a split whose child does not serve yet.
    Move,
    /// The export of a group's store.
    Backup,
    /// An erasure of stores or objects.
    Erasure,
    /// An erasure's deletion of dead objects.
    ErasureDelete,
    /// Bringing payload back from the bucket.
    Recall,
    /// The leader's deletion of dead objects.
    Delete,
}

impl Work {
    /// Its name in the status.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Move => "move",
            Self::Backup => "backup",
            Self::Erasure | Self::ErasureDelete => "erasure",
            Self::Recall => "recall",
            Self::Delete => "delete",
        }
    }
}

/// Work that holds a group's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The split with this id.
    Split(u64),
    Move,
    Backup,
}

impl Holder {
    /// Its name in the status.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Split(_) => "split",
            Self::Move => "move",
            Self::Backup => "backup",
        }
    }
}

/// The error of work that cannot wait for a split.
pub(crate) const BEING_SPLIT: Fault = FaultReason::WrongGroup.fault();

impl From<Holder> for Fault {
    fn from(holder: Holder) -> Self {
        match holder {
            Holder::Split(_) => BEING_SPLIT,
            Holder::Move => FaultReason::ReplicasMoving.fault(),
            Holder::Backup => FaultReason::BackupRunning.fault(),
        }
    }
}

/// The holders of one group's lease, as one of the two logs has them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lease {
    split_id: Option<u64>,
    split_phase: Option<Phase>,
    has_move: bool,
    has_backup: bool,
}

impl Lease {
    /// The holders in the meta group's log: a split from its plan to its end, and a move.
    pub(crate) fn in_meta(state: &MetaState, group: GroupId) -> Self {
        let split = state.splits().current.as_ref().filter(|split| split.parent == group);
        Self {
            split_id: split.map(|split| split.id),
            has_move: state.group(group).is_some_and(|info| info.change.is_some()),
            ..Self::default()
        }
    }

    /// The holders in the group's own log: a split with its phase, and a backup until it stops renewing its hold.
    pub(crate) fn in_store(ownership: &Ownership, tier: &tier::State, now_ms: u64) -> Self {
        Self {
            split_id: ownership.split.is_some().then_some(ownership.last_split),
            split_phase: ownership.phase(),
            has_move: false,
            has_backup: tier.held_until > now_ms,
        }
    }

    /// The holder that `work` has to wait for.
    pub(crate) fn blocker(&self, work: Work) -> Option<Holder> {
        let split = self.split_id.map(Holder::Split);
        match (work, self.split_phase) {
            // A child's replicas are built on the nodes of its parent's, so those must not change.
            (Work::Split, _) if self.has_move => Some(Holder::Move),
            (Work::Split | Work::Move, _) => split,
            // A split copies stores and whole objects, with the deleted data in them.
            (Work::Erasure, _) => split,
            // The log refuses changes of the tier, and it is open which group has the leaving slots.
            (Work::Backup | Work::Recall, Some(Phase::Sealed | Phase::Fenced)) => split,
            // The parent still has rows that the child may have deleted.
            (Work::Backup, Some(Phase::Dropping)) => split,
            (Work::Backup | Work::Recall, _) => None,
            // A backup downloads the objects that were live when it began.
            (Work::Delete | Work::ErasureDelete, _) => self.has_backup.then_some(Holder::Backup),
        }
    }
}

/// The first group whose lease keeps `work` waiting, by the meta group's log. For work that concerns all groups.
pub(crate) fn first_blocker(state: &MetaState, work: Work) -> Option<(GroupId, Holder)> {
    state.groups().keys().find_map(|group| {
        let holder = Lease::in_meta(state, *group).blocker(work)?;
        Some((*group, holder))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Work; 7] = [
        Work::Split,
        Work::Move,
        Work::Backup,
        Work::Erasure,
        Work::ErasureDelete,
        Work::Recall,
        Work::Delete,
    ];

    fn waiting(lease: Lease) -> Vec<Work> {
        ALL.into_iter().filter(|work| lease.blocker(*work).is_some()).collect()
    }

    #[test]
    fn split_blocks_by_phase() {
        use Work::{Backup, Erasure, Move, Recall, Split};
        let cases: [(Option<Phase>, &[Work]); 7] = [
            (None, &[Split, Move, Erasure]),
            (Some(Phase::Converting), &[Split, Move, Erasure]),
            (Some(Phase::Copying), &[Split, Move, Erasure]),
            (Some(Phase::Sealed), &[Split, Move, Backup, Erasure, Recall]),
            (Some(Phase::Fenced), &[Split, Move, Backup, Erasure, Recall]),
            (Some(Phase::Dropping), &[Split, Move, Backup, Erasure]),
            (Some(Phase::Aborted), &[Split, Move, Erasure]),
        ];
        for (split_phase, expected) in cases {
            let lease = Lease {
                split_id: Some(7),
                split_phase,
                ..Lease::default()
            };
            assert_eq!(waiting(lease), expected, "{split_phase:?}");
        }
    }

    #[test]
    fn move_blocks_only_splits() {
        let lease = Lease {
            has_move: true,
            ..Lease::default()
        };
        assert_eq!(waiting(lease), [Work::Split]);
    }

    #[test]
    fn backup_blocks_deletes_until_its_hold_ends() {
        let tier = tier::State {
            held_until: 100,
            ..tier::State::default()
        };
        let lease_at = |now_ms| Lease::in_store(&Ownership::default(), &tier, now_ms);
        assert_eq!(waiting(lease_at(99)), [Work::ErasureDelete, Work::Delete]);
        assert_eq!(waiting(lease_at(100)), []);
    }
}

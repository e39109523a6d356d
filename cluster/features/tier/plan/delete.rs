//! Whether an object may be deleted. Every deletion of an object follows a decision of this file.
//!
//! An object that may be deleted never becomes needed again by the index, a backup or a split. So a decision may be carried out
//! late, as by a leader that was deposed without knowing it. Only [`Reason::LastCopy`] is a best effort: it covers the losses
//! that are known at the time.
//!
//! Some facts take a listing of the bucket, and can only turn a deletion into [`Reason::LastCopy`]. Callers decide without them
//! first, and gather them only if anything would be deleted.

use std::collections::BTreeSet;

use weir_mutant::Mutant;
use weir_storage::features::tier::{BucketState, Object, ObjectId, State};

use crate::replication::lease::{Lease, Work};

/// What becomes of an object that may no longer be needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposition {
    Delete,
    /// Remove it from the index, but leave it in the bucket until an operator prunes it.
    Forget,
    /// Its upload may be in flight. End its epoch through the log, and decide again.
    Fence,
    Keep(Reason),
}

/// Why an object stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The index has extents in it.
    Live,
    /// Reads in flight, replicas that lag, and a backup that has only just begun may still refer to it.
    Grace,
    /// A backup in progress may have yet to download it.
    Backup,
    /// It may be a copy that a split has made for its child.
    Split,
    /// It may have the last copy of blocks whose present object is missing or damaged.
    LastCopy,
    /// This cluster's history cannot have left it. It is from before a recovery, or from a copy of the cluster.
    Foreign,
}

/// What a group's store says at one moment, and what a listing of its folder has shown.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupFacts {
    /// The group's steady clock.
    pub(crate) now_ms: u64,
    pub(crate) state: State,
    pub(crate) bucket: BucketState,
    pub(crate) lease: Lease,
    /// Whether a split has made the group.
    pub(crate) is_child: bool,
    /// The live objects that the listing lacks, unless their loss is recorded.
    pub(crate) missing: BTreeSet<ObjectId>,
}

impl GroupFacts {
    /// Whether this group's history can have put an object into its folder.
    fn can_have_left(&self, id: ObjectId) -> bool {
        let is_split_copy = self.is_child && id.epoch == u64::from(id.lineage()) << u32::BITS;
        let is_recorded = self.bucket.has_begun(id) || id.epoch < self.bucket.unrecorded_before;
        id.lineage() == self.state.lineage() && (is_recorded || is_split_copy)
    }

    /// Whether a live object cannot be read, and nobody has searched for its blocks yet. Recorded losses do not count: callers
    /// restore their blocks from the objects that they are about to delete.
    pub(crate) fn has_unverified_loss(&self) -> bool {
        !self.missing.is_empty() || !self.bucket.suspects.is_empty()
    }
}

/// Decides about an object that the index has. Its `successors` are the objects that its blocks have moved to.
pub(crate) fn indexed(object: &Object, successors: &[ObjectId], grace_ms: u64, facts: &GroupFacts) -> Disposition {
    let Some(dead_at) = object.dead_at else {
        return weir_mutant::instead(Mutant::DeleteWhileReferenced, Disposition::Keep(Reason::Live), || {
            Disposition::Delete
        });
    };
    let is_unreadable = |id: &ObjectId| facts.missing.contains(id) || facts.bucket.doubts(*id);
    if facts.now_ms <= dead_at.saturating_add(grace_ms) {
        Disposition::Keep(Reason::Grace)
    } else if facts.lease.blocker(Work::Delete).is_some() {
        Disposition::Keep(Reason::Backup)
    } else if successors.iter().any(is_unreadable) {
        Disposition::Keep(Reason::LastCopy)
    } else if facts.bucket.is_shared && object.id.lineage() != facts.state.lineage() {
        Disposition::Forget
    } else {
        Disposition::Delete
    }
}

/// Decides about an object in the group's folder that the index lacks. The caller reads `facts.state` first, and then looks the
/// object up in the same store. In the other order, it could be published and its epoch end in between.
pub(crate) fn unindexed(id: ObjectId, facts: &GroupFacts) -> Disposition {
    if !facts.can_have_left(id) {
        weir_mutant::instead(Mutant::ForcedClusterSweeps, Disposition::Keep(Reason::Foreign), || {
            Disposition::Delete
        })
    } else if id.epoch >= facts.state.epoch {
        Disposition::Fence
    } else if facts.has_unverified_loss() {
        // It may be an old object that somebody has put back.
        Disposition::Keep(Reason::LastCopy)
    } else {
        Disposition::Delete
    }
}

/// What the meta group says after a listing of all folders. A split that begins later gives its copies other ids.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterFacts {
    pub(crate) lineage: u32,
    /// The groups are numbered from 1 to this, and so are their folders.
    pub(crate) groups: u64,
    /// Whether a split has been planned, and is neither active nor aborted.
    pub(crate) has_planned_split: bool,
    /// The child of the last aborted split, or 0.
    pub(crate) aborted_child: u64,
    /// Whether every group has confirmed that none of its objects is lost, missing or suspect.
    pub(crate) are_groups_intact: bool,
}

/// Decides about an object in a folder that belonged to no group when it was listed.
pub(crate) fn unowned(folder: u64, id: ObjectId, facts: &ClusterFacts) -> Disposition {
    if id.lineage() != facts.lineage {
        Disposition::Keep(Reason::Foreign)
    } else if facts.has_planned_split || folder <= facts.groups {
        Disposition::Keep(Reason::Split)
    } else if facts.aborted_child != folder {
        Disposition::Keep(Reason::Foreign)
    } else if !facts.are_groups_intact {
        // It may be a copy from any group.
        Disposition::Keep(Reason::LastCopy)
    } else {
        Disposition::Delete
    }
}

/// Which of the [foreign](Reason::Foreign) objects are deleted by `weir cluster tier prune`: all, as the operator says with it that
/// the other cluster is gone. `lost_bytes` is what the group still lacks after a search of these objects.
pub(crate) fn prunable(foreign: &[ObjectId], lost_bytes: u64) -> Result<Vec<ObjectId>, Reason> {
    if lost_bytes > 0 {
        return Err(Reason::LastCopy);
    }
    Ok(foreign.to_vec())
}

#[cfg(test)]
mod tests {
    use weir_storage::features::split::Ownership;

    use super::Disposition::{Delete, Fence, Forget, Keep};
    use super::Reason::{Backup, Foreign, Grace, LastCopy, Live, Split};
    use super::*;

    const NOW_MS: u64 = 1000;
    const GRACE_MS: u64 = 100;
    const LINEAGE: u32 = 2;
    const EPOCH: u32 = 5;
    const SUCCESSOR: ObjectId = id(LINEAGE, 3);
    const UNRELATED: ObjectId = id(LINEAGE, 4);

    const fn id(lineage: u32, epoch: u32) -> ObjectId {
        ObjectId {
            epoch: (lineage as u64) << u32::BITS | epoch as u64,
            random: 0,
        }
    }

    type Change = fn(&mut GroupFacts);

    fn facts(change: Change) -> GroupFacts {
        let mut facts = GroupFacts {
            now_ms: NOW_MS,
            ..GroupFacts::default()
        };
        facts.state.epoch = id(LINEAGE, EPOCH).epoch;
        change(&mut facts);
        facts
    }

    fn healthy(_: &mut GroupFacts) {}

    fn backup(facts: &mut GroupFacts) {
        facts.state.held_until = NOW_MS + 1;
        facts.lease = Lease::in_store(&Ownership::default(), &facts.state, NOW_MS);
    }

    fn shared(facts: &mut GroupFacts) {
        facts.bucket.is_shared = true;
    }

    fn successor_missing(facts: &mut GroupFacts) {
        facts.missing.insert(SUCCESSOR);
    }

    fn successor_suspect(facts: &mut GroupFacts) {
        facts.bucket.suspects.push(SUCCESSOR);
    }

    fn unrelated_missing(facts: &mut GroupFacts) {
        facts.missing.insert(UNRELATED);
    }

    fn too_many_suspects(facts: &mut GroupFacts) {
        facts.bucket.suspects = vec![UNRELATED; 256];
    }

    #[test]
    fn indexed_object() {
        let cases: [(&str, u32, Option<u64>, Change, Disposition); 11] = [
            ("live", LINEAGE, None, healthy, Keep(Live)),
            ("within the grace period", LINEAGE, Some(900), healthy, Keep(Grace)),
            ("after the grace period", LINEAGE, Some(899), healthy, Delete),
            ("during a backup", LINEAGE, Some(0), backup, Keep(Backup)),
            (
                "successor is missing",
                LINEAGE,
                Some(0),
                successor_missing,
                Keep(LastCopy),
            ),
            (
                "successor is suspect",
                LINEAGE,
                Some(0),
                successor_suspect,
                Keep(LastCopy),
            ),
            (
                "any object may be suspect",
                LINEAGE,
                Some(0),
                too_many_suspects,
                Keep(LastCopy),
            ),
            ("another object is missing", LINEAGE, Some(0), unrelated_missing, Delete),
            ("inherited, before a prune", 1, Some(0), shared, Forget),
            ("inherited, after a prune", 1, Some(0), healthy, Delete),
            ("own, in a shared folder", LINEAGE, Some(0), shared, Delete),
        ];
        for (case, lineage, dead_at, change, expected) in cases {
            let object = Object {
                id: id(lineage, 1),
                dead_at,
                ..Object::default()
            };
            assert_eq!(
                indexed(&object, &[SUCCESSOR], GRACE_MS, &facts(change)),
                expected,
                "{case}"
            );
        }
    }

    #[test]
    fn unindexed_object() {
        let past = id(LINEAGE, EPOCH - 1);
        let cases: [(&str, ObjectId, Change, Disposition); 8] = [
            ("earlier epoch", past, healthy, Delete),
            ("present epoch", id(LINEAGE, EPOCH), healthy, Fence),
            ("later epoch", id(LINEAGE, EPOCH + 1), healthy, Fence),
            ("smaller lineage", id(1, 1), healthy, Keep(Foreign)),
            ("greater lineage", id(3, 1), healthy, Keep(Foreign)),
            ("an object is missing", past, unrelated_missing, Keep(LastCopy)),
            ("an object is suspect", past, successor_suspect, Keep(LastCopy)),
            ("during a backup", past, backup, Delete),
        ];
        for (case, id, change, expected) in cases {
            let mut facts = facts(change);
            // No upload needs a record. Those that do have a test of their own.
            facts.bucket.unrecorded_before = u64::MAX;
            assert_eq!(unindexed(id, &facts), expected, "{case}");
        }
    }

    #[test]
    fn unowned_object() {
        for (case, lineage, groups, has_planned_split, are_groups_intact, expected) in [
            ("copy of an aborted split", LINEAGE, 3, false, true, Delete),
            ("during a split", LINEAGE, 3, true, true, Keep(Split)),
            ("the child has become active", LINEAGE, 4, false, true, Keep(Split)),
            ("a group lacks something", LINEAGE, 3, false, false, Keep(LastCopy)),
            ("group of an old cluster", 1, 3, false, true, Keep(Foreign)),
        ] {
            let facts = ClusterFacts {
                lineage: LINEAGE,
                groups,
                has_planned_split,
                aborted_child: 4,
                are_groups_intact,
            };
            assert_eq!(unowned(4, id(lineage, 0), &facts), expected, "{case}");
            if expected == Delete {
                assert_eq!(unowned(5, id(lineage, 0), &facts), Keep(Foreign), "a split of a copy");
            }
        }
    }

    #[test]
    fn unindexed_object_is_deleted_only_if_own_history_can_have_left_it() {
        const UPLOAD: u64 = 7 << weir_storage::features::tier::UPLOAD_BITS | 3;
        let mut facts = facts(|facts| {
            facts.bucket.uploads.push(UPLOAD);
            facts.bucket.unrecorded_before = id(LINEAGE, 2).epoch;
        });
        for (case, epoch, random, expected) in [
            ("the last upload", 3, UPLOAD, Delete),
            ("an earlier one of its process", 3, UPLOAD - 1, Delete),
            ("the original has gone on", 3, UPLOAD + 1, Keep(Foreign)),
            ("a process of a copy", 3, UPLOAD * 2, Keep(Foreign)),
            ("from before uploads were recorded", 1, UPLOAD * 2, Delete),
        ] {
            let id = ObjectId {
                random,
                ..id(LINEAGE, epoch)
            };
            assert_eq!(unindexed(id, &facts), expected, "{case}");
        }
        facts.bucket.unrecorded_before = 0;
        assert_eq!(unindexed(id(LINEAGE, 0), &facts), Keep(Foreign));
        facts.is_child = true;
        assert_eq!(unindexed(id(LINEAGE, 0), &facts), Delete);
    }

    #[test]
    fn prune_takes_foreign_objects_unless_data_is_lost() {
        let objects = [id(1, 9), id(3, 0)];
        assert_eq!(prunable(&objects, 0), Ok(objects.to_vec()));
        assert_eq!(prunable(&objects, 1), Err(LastCopy));
        assert_eq!(prunable(&[], 1), Err(LastCopy));
    }
}

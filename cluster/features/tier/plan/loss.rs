//! Whether an object that cannot be read is recorded as lost.
//!
//! A failed read proves little: the replica may lag behind a repack, the bucket may fail as a whole, and this node may have the
//! wrong one. A reader that is told of a loss skips the data for good, so all of that is ruled out first.

use std::collections::BTreeSet;

use weir_bucket::BucketError;
use weir_storage::features::tier::{Extent, Object, ObjectId};

/// A group's live objects, and a listing of its folder that was taken afterwards.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) live: Vec<ObjectId>,
    /// The objects that have extents which are recorded as lost.
    pub(crate) with_losses: BTreeSet<ObjectId>,
    pub(crate) listed: BTreeSet<ObjectId>,
}

impl Inventory {
    /// The live objects that are not listed, and have no recorded loss.
    pub(crate) fn missing(&self) -> BTreeSet<ObjectId> {
        let is_missing = |id: &ObjectId| !self.listed.contains(id) && !self.with_losses.contains(id);
        self.live.iter().copied().filter(is_missing).collect()
    }

    /// The live objects that are listed although they have a recorded loss. They may have been put back.
    pub(crate) fn returned(&self) -> BTreeSet<ObjectId> {
        let has_returned = |id: &ObjectId| self.listed.contains(id) && self.with_losses.contains(id);
        self.live.iter().copied().filter(has_returned).collect()
    }
}

/// The result of one read of a suspect.
#[derive(Debug, Clone)]
pub(crate) enum Read {
    Intact,
    /// It is missing, or differs from what was stored. These of [`Suspect::unreadable`] have failed again.
    Damaged(Vec<Extent>),
    /// The bucket has refused the request, which proves no loss.
    Refused(BucketError),
}

/// A live object that may be missing or damaged, and what the reads so far have shown.
#[derive(Debug, Clone)]
pub(crate) struct Suspect {
    pub(crate) object: Object,
    /// Its extents that the index records as lost.
    recorded: Vec<Extent>,
    /// Its extents that no read has returned intact.
    pub(crate) unreadable: Vec<Extent>,
    /// Whether no read has returned all of it intact.
    is_damaged: bool,
    /// Why a read was refused, unless another one was intact.
    pub(crate) refusal: Option<BucketError>,
    /// Whether the bucket has responded to any read.
    pub(crate) was_read: bool,
}

impl Suspect {
    /// Before the first read. `recorded` are those of its `extents` that the index records as lost.
    pub(crate) fn new(object: Object, extents: Vec<Extent>, recorded: Vec<Extent>) -> Self {
        Self {
            object,
            recorded,
            unreadable: extents,
            is_damaged: true,
            refusal: None,
            was_read: false,
        }
    }

    /// Adds a read. Damage counts only if every read has shown it.
    pub(crate) fn observe(&mut self, read: Read) {
        match read {
            Read::Intact => {
                self.is_damaged = false;
                self.unreadable.clear();
                self.refusal = None;
                self.was_read = true;
            }
            Read::Damaged(unreadable) => {
                self.unreadable = unreadable;
                self.was_read = true;
            }
            Read::Refused(error) if self.is_damaged => self.refusal = Some(error),
            Read::Refused(_) => {}
        }
    }

    /// Whether it has damage that is not recorded yet.
    pub(crate) fn has_new_damage(&self) -> bool {
        (self.is_damaged && self.recorded.is_empty()) || !self.newly_lost().is_empty()
    }

    fn newly_lost(&self) -> Vec<Extent> {
        difference(&self.unreadable, &self.recorded)
    }

    fn found_again(&self) -> Vec<Extent> {
        difference(&self.recorded, &self.unreadable)
    }
}

fn difference(extents: &[Extent], excluded: &[Extent]) -> Vec<Extent> {
    let place = |extent: &Extent| (extent.offset, extent.stream_id, extent.end);
    let excluded = BTreeSet::from_iter(excluded.iter().map(place));
    let is_kept = |extent: &Extent| !excluded.contains(&place(extent));
    extents.iter().copied().filter(is_kept).collect()
}

/// What is done about a suspected loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LossAction {
    /// The reads are conclusive: make the index agree with them.
    Record,
    /// Only report it, as the bucket has refused a read.
    Refused,
    /// Only report it, until every other node has shown that it uses the same bucket. One that does not may have it intact.
    Unconfirmed,
}

/// `is_bucket_confirmed` says whether all other nodes have just shown that they read this node's bucket.
pub(crate) fn action(suspect: &Suspect, is_bucket_confirmed: bool) -> LossAction {
    if suspect.refusal.is_some() {
        LossAction::Refused
    } else if suspect.has_new_damage() && !is_bucket_confirmed {
        LossAction::Unconfirmed
    } else {
        LossAction::Record
    }
}

/// The changes that make the index agree with conclusive reads.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Corrections {
    pub(crate) lost: Vec<Extent>,
    pub(crate) found: Vec<Extent>,
    /// The objects whose intact blocks must move to a new one.
    pub(crate) damaged: Vec<ObjectId>,
}

pub(crate) fn corrections(suspects: &[Suspect]) -> Corrections {
    let mut corrections = Corrections::default();
    for suspect in suspects {
        corrections.lost.extend(suspect.newly_lost());
        corrections.found.extend(suspect.found_again());
        if suspect.has_new_damage() {
            corrections.damaged.push(suspect.object.id);
        }
    }
    corrections
}

/// Changes to the group's replicated list of suspects. That list keeps every node from deleting their possible last copies.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SuspectChanges {
    pub(crate) cleared: Vec<ObjectId>,
    pub(crate) added: Vec<ObjectId>,
}

/// `listed` is the present list. All `verified` objects have a conclusive result, except those that are also `undecided`. A refused
/// read neither adds a suspect nor clears one.
pub(crate) fn suspect_changes(listed: &[ObjectId], verified: &[ObjectId], undecided: &[Suspect]) -> SuspectChanges {
    let mut changes = SuspectChanges::default();
    changes.cleared.extend(verified.iter().filter(|id| listed.contains(id)));
    for suspect in undecided.iter().filter(|suspect| suspect.has_new_damage()) {
        let id = suspect.object.id;
        changes.cleared.retain(|cleared| *cleared != id);
        if suspect.refusal.is_none() && !listed.contains(&id) {
            changes.added.push(id);
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ObjectId = id(1);

    const fn id(random: u64) -> ObjectId {
        ObjectId { epoch: 0, random }
    }

    /// The object has the blocks 0 and 1.
    fn blocks(numbers: &[u64]) -> Vec<Extent> {
        let extent = |number: &u64| Extent {
            object: ID,
            offset: number * 100,
            bytes: 100,
            ..Extent::default()
        };
        numbers.iter().map(extent).collect()
    }

    fn damaged(numbers: &[u64]) -> Read {
        Read::Damaged(blocks(numbers))
    }

    fn refused() -> Read {
        Read::Refused(BucketError::Failed("403".to_owned()))
    }

    fn suspect(recorded: &[u64], reads: Vec<Read>) -> Suspect {
        let object = Object {
            id: ID,
            ..Object::default()
        };
        let mut suspect = Suspect::new(object, blocks(&[0, 1]), blocks(recorded));
        for read in reads {
            suspect.observe(read);
        }
        suspect
    }

    #[test]
    fn inventory_finds_missing_and_returned_objects() {
        let inventory = Inventory {
            live: [1, 2, 3, 4].map(id).to_vec(),
            with_losses: [3, 4].map(id).into(),
            listed: [1, 3, 5].map(id).into(),
        };
        assert_eq!(inventory.missing(), [id(2)].into());
        assert_eq!(inventory.returned(), [id(3)].into());
    }

    #[test]
    fn action_by_reads_and_cluster() {
        use LossAction::{Record, Refused, Unconfirmed};
        let none: &[u64] = &[];
        for (case, recorded, reads, is_bucket_confirmed, expected) in [
            ("confirmed damage", none, vec![damaged(&[0])], true, Record),
            ("a node is silent", none, vec![damaged(&[0])], false, Unconfirmed),
            ("refused", none, vec![refused()], true, Refused),
            ("refused once", none, vec![refused(), damaged(&[0])], true, Refused),
            ("intact at last", none, vec![refused(), Read::Intact], false, Record),
            ("known damage", &[0], vec![damaged(&[0])], false, Record),
            ("more damage", &[0], vec![damaged(&[0, 1])], false, Unconfirmed),
        ] {
            let action = action(&suspect(recorded, reads), is_bucket_confirmed);
            assert_eq!(action, expected, "{case}");
        }
    }

    #[test]
    fn corrections_by_reads() {
        let none: &[u64] = &[];
        let both: &[u64] = &[0, 1];
        for (case, recorded, reads, lost, found, is_damaged) in [
            ("intact", none, vec![Read::Intact], none, none, false),
            ("missing", none, vec![damaged(both)], both, none, true),
            ("one bad block", none, vec![damaged(&[1])], &[1], none, true),
            ("bad outside the blocks", none, vec![damaged(none)], none, none, true),
            (
                "intact on a later read",
                none,
                vec![damaged(both), Read::Intact],
                none,
                none,
                false,
            ),
            ("known damage", &[1], vec![damaged(&[1])], none, none, false),
            ("put back", both, vec![Read::Intact], none, both, false),
            (
                "put back with other damage",
                &[0],
                vec![damaged(&[1])],
                &[1],
                &[0],
                true,
            ),
        ] {
            let expected = Corrections {
                lost: blocks(lost),
                found: blocks(found),
                damaged: if is_damaged { vec![ID] } else { Vec::new() },
            };
            assert_eq!(corrections(&[suspect(recorded, reads)]), expected, "{case}");
        }
    }

    #[test]
    fn suspect_stays_listed_until_decided() {
        for (case, is_listed, undecided, is_cleared, is_added) in [
            ("new damage", false, Some(damaged(&[0])), false, true),
            ("still undecided", true, Some(damaged(&[0])), false, false),
            ("decided", true, None, true, false),
            ("never listed", false, None, false, false),
            ("refused, not listed", false, Some(refused()), false, false),
            ("refused, listed", true, Some(refused()), false, false),
        ] {
            let ids = |has: bool| if has { vec![ID] } else { Vec::new() };
            let undecided = Vec::from_iter(undecided.map(|read| suspect(&[], vec![read])));
            let expected = SuspectChanges {
                cleared: ids(is_cleared),
                added: ids(is_added),
            };
            assert_eq!(suspect_changes(&ids(is_listed), &[ID], &undecided), expected, "{case}");
        }
    }
}

//! Which objects move into a new one. The index queues those that are small, or sparse: more than half dead.

use weir_storage::features::tier::{Object, Pack};

/// How many objects one new object absorbs at most.
pub(crate) const MAX_OBJECTS: usize = 64;

/// How often a repack is tried without progress. A fence of an erasure or a sweep makes an attempt fail.
const MAX_ATTEMPTS: u32 = 5;

/// The queued objects in the order in which they are offered to a new one. The sparse ones free space, so they come first.
pub(crate) fn order(mut queued: Vec<Object>) -> Vec<Object> {
    queued.sort_by_key(|object| !object.is_sparse());
    queued
}

/// Whether a new object is worth its upload. Small objects only join an upload that happens anyway. So a group with little
/// traffic has one of them, and an idle group sends nothing.
pub(crate) fn is_worth_uploading(has_new_payload: bool, sources: &[Object]) -> bool {
    has_new_payload || sources.iter().any(Object::is_sparse)
}

/// An amount of blocks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) extents: usize,
    /// Without compression.
    pub(crate) bytes: u64,
}

/// Whether the blocks of one more object fit into `pack`, after those already `taken` for it. The first always do, as a full
/// object can exceed the limit by a row.
pub(crate) fn fits(pack: &Pack, taken: Size, next: Size) -> bool {
    let is_first = pack.is_empty() && taken.extents == 0;
    is_first || pack.has_room(taken.extents + next.extents, taken.bytes + next.bytes)
}

/// Notices a repack that makes no progress.
#[derive(Default)]
pub(crate) struct Attempts {
    /// The work that was left before the last attempt.
    left: usize,
    /// How many attempts have begun with that much work.
    count: u32,
}

impl Attempts {
    /// Counts an attempt that would begin with this much work, and returns whether it is worth making.
    pub(crate) fn begin(&mut self, left: usize) -> bool {
        if left != self.left {
            self.left = left;
            self.count = 0;
        }
        self.count += 1;
        self.count <= MAX_ATTEMPTS
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::features::tier::{OBJECT_BYTES, OBJECT_EXTENTS, ObjectId};

    use super::*;

    fn object(live_bytes: u64) -> Object {
        Object {
            bytes: 1000,
            live_bytes,
            ..Object::default()
        }
    }

    #[test]
    fn sparse_objects_come_first() {
        let ordered = order([900, 100, 800, 200].map(object).to_vec());
        assert_eq!(ordered, [100, 200, 900, 800].map(object));
    }

    #[test]
    fn small_objects_only_join_other_uploads() {
        let small = object(900);
        let sparse = object(100);
        for (case, has_new_payload, sources, expected) in [
            ("nothing", false, vec![], false),
            ("only small objects", false, vec![small, small], false),
            ("a sparse object", false, vec![small, sparse], true),
            ("new payload", true, vec![small], true),
        ] {
            assert_eq!(is_worth_uploading(has_new_payload, &sources), expected, "{case}");
        }
    }

    #[test]
    fn blocks_fit_within_both_limits() {
        let pack = Pack::with_index(ObjectId::default(), 0);
        let size = |extents, bytes| Size { extents, bytes };
        let half = OBJECT_BYTES / 2;
        for (case, taken, next, expected) in [
            ("oversized first object", size(0, 0), size(1, OBJECT_BYTES + 1), true),
            ("room left", size(1, half), size(1, half - 1000), true),
            ("too many bytes", size(1, half), size(1, half + 1), false),
            ("all extents", size(OBJECT_EXTENTS - 1, 1), size(1, 1), true),
            ("too many extents", size(OBJECT_EXTENTS, 1), size(1, 1), false),
        ] {
            assert_eq!(fits(&pack, taken, next), expected, "{case}");
        }
    }

    #[test]
    fn attempts_end_without_progress() {
        let mut attempts = Attempts::default();
        let allowed = [9, 9, 9, 9, 9, 8, 8, 8, 8, 8, 8].map(|left| attempts.begin(left));
        assert_eq!(allowed[..10], [true; 10]);
        assert!(!allowed[10]);
    }
}

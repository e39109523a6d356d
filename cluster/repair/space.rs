//! Decides whether a rebuild fits on the disk, and whether it helps a full follower.
//!
//! A full follower cannot apply deletes, as they lie behind appends in the log. A copy of the current state skips both.

use crate::disk::Room;

/// Free space that a copy leaves for the checkpoints of other stores.
pub(super) const SPARED_BYTES: u64 = 8 << 20;

/// The store of a full follower.
#[derive(Debug, Clone, Copy)]
pub(super) struct FullStore {
    pub(super) file_bytes: u64,
    /// The estimated size of a copy of this store.
    pub(super) copy_bytes: u64,
}

/// Where a copy goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// Beside the old store.
    Beside,
    /// In the space of the old store, which is deleted first.
    Instead,
}

/// Decides where a copy goes. `None` if it does not fit, or would leave the disk as full as it is. `full` is absent for a store
/// that must be rebuilt in any case.
pub(super) fn place(room: Room, copy_bytes: u64, full: Option<FullStore>) -> Option<Placement> {
    let beside = (copy_bytes + SPARED_BYTES <= room.free_bytes).then_some(Placement::Beside);
    let Some(old) = full else {
        return beside;
    };
    let available_bytes = room.free_bytes + old.file_bytes;
    // redb rounds the space for a row up to a power of two.
    let worst_bytes = copy_bytes * 8 / 5;
    let is_smaller = copy_bytes < old.copy_bytes / 10 * 9 || worst_bytes + SPARED_BYTES < old.file_bytes;
    let helps = is_smaller || worst_bytes + room.reserved_bytes <= available_bytes;
    let instead = (worst_bytes + SPARED_BYTES <= available_bytes).then_some(Placement::Instead);
    if helps { beside.or(instead) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a full store is deleted to make room.
    #[test]
    fn full_store_is_replaced_only_if_copy_helps() {
        let room = |free: u64| Room {
            total_bytes: u64::MAX,
            free_bytes: free << 20,
            reserved_bytes: 256 << 20,
        };
        let full = |size: u64| {
            Some(FullStore {
                file_bytes: size << 20,
                copy_bytes: size << 20,
            })
        };
        assert_eq!(place(room(100), 50 << 20, None), Some(Placement::Beside));
        assert_eq!(place(room(100), 500 << 20, None), None);
        assert_eq!(place(room(100), 50 << 20, full(1000)), Some(Placement::Beside));
        assert_eq!(place(room(100), 500 << 20, full(1000)), Some(Placement::Instead));
        assert_eq!(place(room(100), 2000 << 20, full(1000)), None);
        // It would fit, but take more of the reserve.
        assert_eq!(place(room(100), 50 << 20, full(40)), None);
        assert_eq!(place(room(9000), 2000 << 20, full(1000)), Some(Placement::Beside));
    }
}

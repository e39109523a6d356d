//! Takes the place of Raft's snapshot for a state that followers [fetch themselves](super::ReplicatedState::is_pulled).
//!
//! When openraft wants to send a snapshot, the leader only tells the follower where its log begins, again and again. The
//! follower's node copies a store from any replica, and opens the follower on it. Once the follower reports a committed entry
//! that the log continues, the leader tells openraft that a snapshot at this entry is installed.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use weir_proto::raft as pb;

/// One replica's notices, as a leader and as a follower.
#[derive(Default)]
pub(super) struct CopyNotices {
    /// The followers that get notices.
    followers: Mutex<BTreeSet<u64>>,
    /// The entry that one of them has last reported. openraft continues behind the snapshot that it has asked for, so it must get
    /// one at that entry.
    reported: Mutex<Option<pb::LogId>>,
    /// The end of this replica's log when a notice found it too short. Any entry that arrives later disproves that.
    too_short_at: Mutex<Option<u64>>,
}

/// Marks a follower as one that gets notices, until it is dropped.
pub(super) struct Notified<'a> {
    notices: &'a CopyNotices,
    follower: u64,
}

impl Drop for Notified<'_> {
    fn drop(&mut self) {
        self.notices.followers.lock().remove(&self.follower);
    }
}

impl CopyNotices {
    pub(super) fn begin(&self, follower: u64) -> Notified<'_> {
        self.followers.lock().insert(follower);
        Notified {
            notices: self,
            follower,
        }
    }

    /// Whether the follower has no use for the log until it has a copy.
    pub(super) fn is_notified(&self, follower: u64) -> bool {
        self.followers.lock().contains(&follower)
    }

    pub(super) fn reported(&self) -> Option<pb::LogId> {
        *self.reported.lock()
    }

    pub(super) fn set_reported(&self, entry: pb::LogId) {
        *self.reported.lock() = Some(entry);
    }

    /// Records that this replica's log is too short when it ends at this index, or that it is not.
    pub(super) fn set_too_short(&self, log_end: Option<u64>) {
        *self.too_short_at.lock() = log_end;
    }

    pub(super) fn is_too_short(&self, log_end: impl FnOnce() -> u64) -> bool {
        let too_short_at = *self.too_short_at.lock();
        too_short_at.is_some_and(|end| end == log_end())
    }
}

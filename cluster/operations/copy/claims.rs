//! The copies that a node is receiving, and the space that they still need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How long a node goes by a quota that a copy has met. Only another copy can find out whether it was raised.
const QUOTA_MEMORY: Duration = Duration::from_secs(120);

/// The copies in progress.
#[derive(Default)]
pub(crate) struct Claims {
    by_group: Mutex<BTreeMap<u64, Claimed>>,
    /// The groups whose last attempt did not fit.
    without_room: Mutex<BTreeSet<u64>>,
    quota: Mutex<Option<Quota>>,
    /// Notified when a copy ends, so that the next one can begin.
    pub(crate) ended: Notify,
}

/// A disk that reported free space has refused a copy.
#[derive(Clone, Copy)]
struct Quota {
    met_at: Instant,
    /// What the copies had written by then.
    written_bytes: u64,
}

#[derive(Clone, Copy, Default)]
struct Claimed {
    source: Option<u64>,
    total_bytes: u64,
    written_bytes: u64,
}

/// One group's turn. It ends when this is dropped.
pub(crate) struct Claim<'a> {
    claims: &'a Claims,
    group: u64,
}

impl Claims {
    pub(crate) fn claim(&self, group: u64) -> Claim<'_> {
        self.by_group.lock().insert(group, Claimed::default());
        Claim { claims: self, group }
    }

    pub(crate) fn count(&self) -> usize {
        self.by_group.lock().len()
    }

    pub(super) fn written_bytes(&self, group: u64) -> u64 {
        self.by_group
            .lock()
            .get(&group)
            .map_or(0, |claimed| claimed.written_bytes)
    }

    /// The space that all copies still need.
    pub(super) fn claimed_bytes(&self) -> u64 {
        let by_group = self.by_group.lock();
        let left = |claimed: &Claimed| claimed.total_bytes.saturating_sub(claimed.written_bytes);
        by_group.values().map(left).sum()
    }

    /// Notes that the disk takes no more than the copies have written.
    pub(super) fn note_quota(&self) {
        let written_bytes = self.by_group.lock().values().map(|claimed| claimed.written_bytes).sum();
        let met_at = Instant::now();
        *self.quota.lock() = Some(Quota { met_at, written_bytes });
    }

    /// The most that copies can write, if they have met a quota lately.
    pub(super) fn quota_bytes(&self) -> Option<u64> {
        let quota = (*self.quota.lock())?;
        (quota.met_at.elapsed() < QUOTA_MEMORY).then_some(quota.written_bytes)
    }

    pub(super) fn has_source(&self, node: u64) -> bool {
        self.by_group
            .lock()
            .values()
            .any(|claimed| claimed.source == Some(node))
    }

    pub(crate) fn set_lacks_room(&self, group: u64, lacks_room: bool) {
        if lacks_room {
            self.without_room.lock().insert(group);
        } else {
            self.without_room.lock().remove(&group);
        }
    }

    /// Forgets the groups that no longer want a copy.
    pub(crate) fn retain_without_room(&self, wants_copy: impl Fn(&u64) -> bool) {
        self.without_room.lock().retain(wants_copy);
    }

    pub(super) fn groups_without_room(&self) -> Vec<u64> {
        self.without_room.lock().iter().copied().collect()
    }
}

impl Claim<'_> {
    /// Claims space for a copy from this node.
    pub(super) fn begin(&self, source: u64, total_bytes: u64) {
        self.claims.set_lacks_room(self.group, false);
        self.update(|claimed| {
            claimed.source = Some(source);
            claimed.total_bytes = total_bytes;
        });
    }

    pub(super) fn set_written(&self, bytes: u64) {
        self.update(|claimed| claimed.written_bytes = bytes);
    }

    /// Gives up the space, and keeps the turn.
    pub(super) fn reset(&self) {
        self.update(|claimed| *claimed = Claimed::default());
    }

    fn update(&self, change: impl FnOnce(&mut Claimed)) {
        change(self.claims.by_group.lock().entry(self.group).or_default());
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.claims.by_group.lock().remove(&self.group);
        self.claims.ended.notify_one();
    }
}

//! The decisions about copies. They read no state, and change nothing. `tests` has the tables of cases.

use std::time::Duration;

use weir_meta::placement::copy_bytes;

use crate::base::disk::DiskRoom;
use crate::base::limits::COPY_SESSION_TIMEOUT;

/// How many copies a node receives at once. A second one uses the disk while the first waits for its source.
const MAX_COPIES: usize = 2;

/// Free space that even a copy which uses the reserve leaves for the checkpoints of other stores.
const SPARED_BYTES: u64 = 8 << 20;

/// A copy waits at least this long for a source that it cannot reach.
const MIN_PATIENCE: Duration = Duration::from_secs(10);

/// Why a replica needs a new store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It is new, or lacks entries that the leader no longer has.
    Behind,
    Damaged,
    /// Its disk is full. It cannot apply deletes, as they lie behind appends in the log. A copy skips both.
    Full,
}

/// A copy that has not begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) group: u64,
    /// The group's voters, and how many of them are healthy and on other nodes.
    pub(crate) voters: usize,
    pub(crate) healthy_voters: usize,
    pub(crate) store_bytes: u64,
}

/// The groups whose copies begin now. The groups that are nearest to losing their majority come first. Among those, small ones
/// do, which puts the most groups out of danger soonest.
pub(crate) fn next_copies(wanted: &[Wanted], running: usize) -> Vec<u64> {
    let mut wanted = wanted.to_vec();
    wanted.sort_by_key(|copy| {
        let spare_voters = copy.healthy_voters as isize - (copy.voters / 2 + 1) as isize;
        (spare_voters, copy.store_bytes, copy.group)
    });
    let next = wanted.iter().take(MAX_COPIES.saturating_sub(running));
    next.map(|copy| copy.group).collect()
}

/// Another replica of the group, which has responded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Candidate {
    pub(super) node: u64,
    pub(super) store_bytes: u64,
    /// Its log has the entries after this index.
    pub(super) log_begin: u64,
    pub(super) applied: u64,
    pub(super) is_leader: bool,
    /// Whether its node reports no problem with it.
    pub(super) is_healthy: bool,
    /// Whether this node is copying another group from its node.
    pub(super) is_busy: bool,
    /// Whether it has just failed to send this copy.
    pub(super) has_failed: bool,
}

/// The replicas whose states every log continues, including the receiver's own. Any of them may lead when the copy ends.
fn recent(candidates: &[Candidate], own_log_begin: u64) -> impl Iterator<Item = &Candidate> {
    let begins = candidates.iter().map(|candidate| candidate.log_begin);
    let begin = begins.fold(own_log_begin, u64::max);
    let is_recent = move |candidate: &&Candidate| candidate.applied >= begin;
    candidates.iter().filter(is_recent)
}

/// The replica to copy from. Taking a view holds up a replica for a moment, which delays no write on a follower.
pub(super) fn choose_source(cause: Cause, candidates: &[Candidate], own_log_begin: u64) -> Option<Candidate> {
    // A source verifies all that it sends. So one with a problem is worth a try, unless the replica has a store to mend or to keep.
    let is_usable = |candidate: &&Candidate| !candidate.has_failed && (candidate.is_healthy || cause == Cause::Behind);
    let usable = recent(candidates, own_log_begin).filter(is_usable);
    let best = usable.min_by_key(|candidate| (!candidate.is_healthy, candidate.is_busy, candidate.is_leader));
    best.copied()
}

/// Whether the other replicas are a healthy majority. `others` counts them all, also those that do not respond.
pub(super) fn is_dispensable(candidates: &[Candidate], own_log_begin: u64, others: usize) -> bool {
    let healthy = recent(candidates, own_log_begin).filter(|candidate| candidate.is_healthy);
    healthy.count() * 2 > others + 1
}

/// What decides whether a copy fits.
#[derive(Debug, Clone, Copy)]
pub(super) struct SpaceFacts {
    pub(super) cause: Cause,
    /// The size of the source's store, and that of the receiver's, both without free pages.
    pub(super) source_bytes: u64,
    pub(super) own_bytes: u64,
    /// The disk space that deleting the receiver's store would free.
    pub(super) own_file_bytes: u64,
    /// Whether the replica votes already, so that its group counts on this disk.
    pub(super) is_voter: bool,
    /// See [`is_dispensable`].
    pub(super) is_dispensable: bool,
    /// `None` if the file system does not report its size.
    pub(super) room: Option<DiskRoom>,
    /// The space that the node's other copies still need.
    pub(super) claimed_bytes: u64,
}

/// Where a copy goes. It is given up when less than `min_free_bytes` are left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// Beside the old store.
    Beside { min_free_bytes: u64 },
    /// In the space of the old store, which is deleted first.
    Instead { min_free_bytes: u64 },
    /// Nowhere, until this much more is free.
    NoRoom { missing_bytes: u64 },
    /// Nowhere, as it would leave a full disk as full as it is.
    NoGain,
}

pub(super) fn place(space: SpaceFacts) -> Place {
    let copy_bytes = copy_bytes(space.source_bytes);
    let has_less_data = space.source_bytes < space.own_bytes / 10 * 9;
    let makes_room = has_less_data || copy_bytes + SPARED_BYTES < space.own_file_bytes;
    if space.cause == Cause::Full && !makes_room {
        return Place::NoGain;
    }
    let Some(room) = space.room else {
        return Place::Beside { min_free_bytes: 0 };
    };
    let may_discard = space.is_dispensable && space.cause != Cause::Damaged;
    let discarded_bytes = if may_discard { space.own_file_bytes } else { 0 };
    let needed_bytes = copy_bytes + space.claimed_bytes;
    let fit = |left_bytes: u64, min_free_bytes: u64| {
        if needed_bytes + left_bytes <= room.free_bytes {
            Some(Place::Beside { min_free_bytes })
        } else if needed_bytes + left_bytes <= room.free_bytes + discarded_bytes {
            Some(Place::Instead { min_free_bytes })
        } else {
            None
        }
    };
    // The difference between the two limits is for the writes that arrive during the copy.
    let ordinary = fit(room.plenty_bytes(), room.journal_limit_bytes());
    // The reserve is for writes that were accepted, and a voter's copy consists of those. Without it, the group may not even
    // have the majority to delete streams.
    let (last_resort, least_left_bytes) = if space.is_voter {
        (fit(SPARED_BYTES, SPARED_BYTES), SPARED_BYTES)
    } else {
        (None, room.plenty_bytes())
    };
    ordinary.or(last_resort).unwrap_or_else(|| Place::NoRoom {
        missing_bytes: needed_bytes + least_left_bytes - room.free_bytes - discarded_bytes,
    })
}

/// How long a copy waits for a source that it cannot reach: as long as starting over would take, if that is possible.
pub(super) fn patience(copied_for: Duration, has_other_source: bool) -> Duration {
    if has_other_source {
        copied_for.clamp(MIN_PATIENCE, COPY_SESSION_TIMEOUT)
    } else {
        COPY_SESSION_TIMEOUT
    }
}

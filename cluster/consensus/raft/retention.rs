//! Decides how much of a log stays, beyond its usual length, for replicas that still need it. It reads no state, and changes nothing.

use weir_mutant::Mutant;

/// Replaying a byte of the log costs about this many times as much as copying a byte of the store, as it is written to both.
const REPLAY_COST: u64 = 2;

/// For whom a node has the disk space and the memory to keep more of its logs than usual. Each level includes the earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogRoom {
    /// For nobody.
    #[default]
    None,
    /// For copies in progress, which would otherwise start over.
    ForCopies,
    /// Also for members that are away or behind, which would otherwise need a copy.
    ForMembers,
}

/// What a replica's node tells it about the cost of a long log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Allowance {
    /// For whom there is room.
    pub room: LogRoom,
    /// The size of the replica's store, once that is measured.
    pub store_bytes: Option<u64>,
}

/// Who needs which part of a log. Each index stands for the entries after it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Facts<'a> {
    /// The log has the entries after this index. Whoever needs earlier ones has no use for it.
    pub(super) begin: u64,
    pub(super) log_bytes: u64,
    pub(super) allowance: Allowance,
    pub(super) copies: &'a [u64],
    pub(super) members: &'a [u64],
}

/// The last index that may be purged. `None` if nobody limits that.
pub(super) fn last_purgeable(facts: Facts<'_>) -> Option<u64> {
    let mut needs = Vec::new();
    if facts.allowance.room >= LogRoom::ForCopies && !weir_mutant::is(Mutant::PurgeDuringCopy) {
        needs.extend(oldest_from(facts.copies, facts.begin));
    }
    if facts.allowance.room >= LogRoom::ForMembers {
        needs.extend(oldest_worthwhile_member(facts));
    }
    needs.into_iter().min()
}

/// The lowest of these indexes that is not below `begin`.
pub(super) fn oldest_from(needs: &[u64], begin: u64) -> Option<u64> {
    needs.iter().copied().filter(|need| *need >= begin).min()
}

fn oldest_worthwhile_member(facts: Facts<'_>) -> Option<u64> {
    let oldest = oldest_from(facts.members, facts.begin)?;
    let replay_bytes = facts.log_bytes.saturating_mul(REPLAY_COST);
    if facts.allowance.store_bytes.is_none_or(|bytes| replay_bytes <= bytes) {
        return Some(oldest);
    }
    // A copy is cheaper for that member. The next one is judged once the log is purged up to it.
    oldest_from(facts.members, oldest.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::LogRoom::{ForCopies, ForMembers};
    use super::*;

    /// The log has the entries after 10, and takes 100 bytes.
    #[track_caller]
    fn assert_limit(room: LogRoom, store_bytes: Option<u64>, copies: &[u64], members: &[u64], expected: Option<u64>) {
        let facts = Facts {
            begin: 10,
            log_bytes: 100,
            allowance: Allowance { room, store_bytes },
            copies,
            members,
        };
        assert_eq!(last_purgeable(facts), expected);
    }

    #[test]
    fn log_stays_for_a_member_while_it_is_cheaper_than_a_copy() {
        assert_limit(ForMembers, Some(200), &[], &[10, 90], Some(10));
        assert_limit(ForMembers, None, &[], &[10, 90], Some(10));
        assert_limit(ForMembers, Some(199), &[], &[10, 90], Some(90));
        assert_limit(ForMembers, Some(199), &[], &[10, 10], None);
        assert_limit(ForMembers, Some(199), &[], &[10, 40, 90], Some(40));
    }

    #[test]
    fn log_stays_for_a_copy_whatever_its_length() {
        assert_limit(ForMembers, Some(1), &[20], &[90, 95], Some(20));
        assert_limit(ForMembers, Some(200), &[20, 30], &[15], Some(15));
    }

    #[test]
    fn log_does_not_stay_for_whom_it_is_too_short() {
        assert_limit(ForMembers, Some(200), &[9], &[9, 90], Some(90));
    }

    #[test]
    fn members_give_way_before_copies() {
        assert_limit(ForCopies, Some(200), &[20], &[15], Some(20));
        assert_limit(ForCopies, Some(200), &[], &[15], None);
        assert_limit(LogRoom::None, Some(200), &[20], &[15], None);
    }
}

//! Decides when a replica makes a checkpoint.
//!
//! The journal has all entries already, so a checkpoint only bounds the replay after a crash, and frees disk space. It rewrites
//! pages for every stream that is growing. So a busy group waits for as long as it can: most replies then end before the next
//! checkpoint, and reach the file once.

/// Rounds of background work between two checkpoints of a group that has become quiet, or that cannot wait longer.
const SOON_ROUNDS: u64 = 4;

/// The same for a group without writes, or with few. Space may have become free, or a lagging replica may have caught up.
const IDLE_ROUNDS: u64 = 16;

/// The same for a busy group that has space.
const RARE_ROUNDS: u64 = 32;

/// The log's usual length, divided by these, is too much to wait for another round, or too little for a checkpoint's fixed cost.
const MANY_BYTES_DIVISOR: u64 = 4;
const FEW_BYTES_DIVISOR: u64 = 256;

/// How many streams a node's start should have to look up. Each may be a read of 1 ms on a cloud disk.
const REPLAYED_STREAMS: u64 = 8192;

/// When a replica last applied an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LastWrite {
    BeforeCheckpoint,
    BeforeThisRound,
    InThisRound,
}

/// How soon the applied entries have to be in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Haste {
    None,
    Soon,
    AtOnce,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Facts {
    /// Counts the rounds of background work.
    pub(super) round: u64,
    pub(super) last_write: LastWrite,
    pub(super) haste: Haste,
    pub(super) keep_log_bytes: u64,
    /// The streams that have changed since the last checkpoint.
    pub(super) changed_streams: u64,
    /// The node's memory for memtables, and how many stores share it.
    pub(super) memtable_budget_bytes: u64,
    pub(super) stores: u64,
}

/// From how many bytes of applied entries this round makes a checkpoint. `None` if it has nothing to do.
pub(super) fn plan(facts: &Facts) -> Option<u64> {
    let is_due = |rounds| facts.round.is_multiple_of(rounds);
    let is_replay_quick = facts.changed_streams < REPLAYED_STREAMS / facts.stores;
    let (longest_rounds, deferred_bytes) = match (facts.haste, facts.last_write) {
        (Haste::AtOnce, _) => return Some(0),
        (_, LastWrite::BeforeCheckpoint) => return is_due(IDLE_ROUNDS).then_some(0),
        (_, LastWrite::BeforeThisRound) => (SOON_ROUNDS, 0),
        (Haste::None, LastWrite::InThisRound) if is_replay_quick => (RARE_ROUNDS, replay_bytes(facts)),
        (_, LastWrite::InThisRound) => (IDLE_ROUNDS, facts.keep_log_bytes / FEW_BYTES_DIVISOR),
    };
    if is_due(longest_rounds) {
        Some(0)
    } else if is_due(SOON_ROUNDS) {
        Some(deferred_bytes)
    } else {
        Some(deferred_bytes.max(facts.keep_log_bytes / MANY_BYTES_DIVISOR))
    }
}

/// The most that a start should have to replay. It must fit in memory, as the disk may be full by then, and memtables may then
/// take twice their share.
fn replay_bytes(facts: &Facts) -> u64 {
    let share_bytes = facts.memtable_budget_bytes / facts.stores;
    share_bytes.min(facts.keep_log_bytes) / 2 * 3
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1024;

    const BUSY: Facts = Facts {
        round: 0,
        last_write: LastWrite::InThisRound,
        haste: Haste::None,
        keep_log_bytes: 65_536 * KIB,
        changed_streams: 2047,
        memtable_budget_bytes: 80_000 * KIB,
        stores: 4,
    };

    /// The KiB from which the rounds 1, 4, 16 and 32 make a checkpoint.
    fn plans(change: fn(&mut Facts)) -> [Option<u64>; 4] {
        [1, 4, 16, 32].map(|round| {
            let mut facts = Facts { round, ..BUSY };
            change(&mut facts);
            plan(&facts).map(|bytes| bytes / KIB)
        })
    }

    #[test]
    fn busy_group_waits_while_a_replay_fits_in_memory() {
        assert_eq!(plans(|_| {}), [30_000, 30_000, 30_000, 0].map(Some));
        assert_eq!(plans(|facts| facts.stores = 1), [98_304, 98_304, 98_304, 0].map(Some));
        let little_memory = plans(|facts| facts.memtable_budget_bytes = 8000 * KIB);
        assert_eq!(little_memory, [16_384, 3000, 3000, 0].map(Some));
    }

    #[test]
    fn lack_of_space_or_many_streams_end_the_wait() {
        let soon = [16_384, 256, 0, 0].map(Some);
        assert_eq!(plans(|facts| facts.haste = Haste::Soon), soon);
        assert_eq!(plans(|facts| facts.changed_streams = 2048), soon);
        assert_eq!(plans(|facts| facts.haste = Haste::AtOnce), [Some(0); 4]);
    }

    #[test]
    fn quiet_group_finishes_soon_and_then_rests() {
        let quiet = plans(|facts| facts.last_write = LastWrite::BeforeThisRound);
        assert_eq!(quiet, [16_384, 0, 0, 0].map(Some));
        let idle = plans(|facts| facts.last_write = LastWrite::BeforeCheckpoint);
        assert_eq!(idle, [None, None, Some(0), Some(0)]);
        let idle_and_full = plans(|facts| {
            facts.last_write = LastWrite::BeforeCheckpoint;
            facts.haste = Haste::AtOnce;
        });
        assert_eq!(idle_and_full, [Some(0); 4]);
    }
}

//! Chooses the rows that leave a full memtable before the next checkpoint.
//!
//! Each stream in a commit costs a disk operation for its rows, and another one when they are freed. Its record costs a third, as
//! names are scattered over their index. So records stay in memory, and so do the few bytes of a stream that is still growing.
//! Rows in the file that lie beyond their stream's record are harmless, as only a checkpoint makes them durable.

use std::cmp::Reverse;

use crate::types::limits::SMALL_ROW_BYTES;

/// The rows of one stream.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) id: u64,
    /// Their memory.
    pub(super) bytes: u64,
    pub(super) is_closed: bool,
}

/// The streams that gain nothing from waiting, and then the largest ones, until half of the rows' memory is free. `None` if most of
/// the memtable is not rows, so that all of it has to be written.
pub(super) fn choose(mut candidates: Vec<Candidate>, memtable_bytes: u64) -> Option<Vec<Candidate>> {
    let row_bytes: u64 = candidates.iter().map(|candidate| candidate.bytes).sum();
    if row_bytes <= memtable_bytes / 2 {
        return None;
    }
    let is_ripe = |candidate: &Candidate| candidate.is_closed || candidate.bytes >= SMALL_ROW_BYTES as u64;
    candidates.sort_by_key(|candidate| Reverse((is_ripe(candidate), candidate.bytes)));
    let mut chosen_bytes = 0;
    candidates.retain(|candidate| {
        let is_chosen = is_ripe(candidate) || chosen_bytes < row_bytes / 2;
        chosen_bytes += candidate.bytes;
        is_chosen
    });
    Some(candidates)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The KiB of each stream's rows, and whether it is closed. Its id is its index.
    fn chosen(streams: &[(u64, bool)], other_kib: u64) -> Option<Vec<u64>> {
        let candidates = (0..).zip(streams).map(|(id, (kib, is_closed))| Candidate {
            id,
            bytes: kib << 10,
            is_closed: *is_closed,
        });
        let memtable_kib = other_kib + streams.iter().map(|(kib, _)| kib).sum::<u64>();
        let chosen = choose(candidates.collect(), memtable_kib << 10)?;
        Some(chosen.iter().map(|candidate| candidate.id).collect())
    }

    #[test]
    fn growing_streams_stay_while_others_free_enough() {
        assert_eq!(chosen(&[(20, false), (24, true), (1, true)], 1), Some(vec![1, 2]));
        assert_eq!(chosen(&[(900, false), (20, false), (64, false)], 1), Some(vec![0, 2]));
    }

    #[test]
    fn largest_growing_streams_make_up_the_half() {
        let streams = [(8, false), (12, false), (2, true), (10, false), (6, false)];
        assert_eq!(chosen(&streams, 1), Some(vec![2, 1, 3]));
    }

    #[test]
    fn memtable_of_records_is_written_whole() {
        assert_eq!(chosen(&[(10, true)], 10), None);
        assert_eq!(chosen(&[], 0), None);
    }
}

//! Divides a sync into pieces.
//!
//! A cloud disk serves its requests in the order of their arrival. One sync of a checkpoint would queue hundreds of pages, and the
//! owner's log would wait behind all of them. So the pages are synced a few at a time. They go in the order of their offsets, which
//! lets the operating system join neighbours into one request.

use std::ops::Range;

/// How much work the disk gets at a time: this many bytes, in at most this many requests. Either takes a general-purpose cloud disk
/// about 4 ms, and is enough to keep it busy.
pub(super) const PIECE_BYTES: u64 = 512 << 10;
const PIECE_REQUESTS: usize = 12;

/// A sync of many bytes has larger pieces, so that a disk with a long latency still reaches its bandwidth.
const MAX_FULL_PIECES: u64 = 16;

/// The parts of a file that were written since its last sync.
#[derive(Debug, Default)]
pub(super) struct Unsynced {
    writes: Vec<Range<u64>>,
    bytes: u64,
}

impl Unsynced {
    pub(super) fn add(&mut self, write: Range<u64>) {
        self.bytes += write.end - write.start;
        self.writes.push(write);
    }

    /// What was written twice counts twice.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Ascending ranges of the file that cover all writes. The gaps within a range cost nothing.
    pub(super) fn into_pieces(self) -> Vec<Range<u64>> {
        let max_bytes = PIECE_BYTES.max((self.bytes / MAX_FULL_PIECES).next_multiple_of(PIECE_BYTES));
        let mut pieces: Vec<Range<u64>> = Vec::new();
        let mut free_bytes = 0;
        let mut free_requests = 0;
        for mut run in join(self.writes, 0) {
            while !run.is_empty() {
                if free_bytes == 0 || free_requests == 0 {
                    pieces.push(run.start..run.start);
                    free_bytes = max_bytes;
                    free_requests = PIECE_REQUESTS;
                }
                let taken_bytes = free_bytes.min(run.end - run.start);
                free_bytes -= taken_bytes;
                free_requests -= 1;
                run.start += taken_bytes;
                if let Some(piece) = pieces.last_mut() {
                    piece.end = run.start;
                }
            }
        }
        pieces
    }
}

/// Sorts ranges of a file, and joins those that are at most `max_gap_bytes` apart.
pub(super) fn join(mut ranges: Vec<Range<u64>>, max_gap_bytes: u64) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, run| {
        let is_near = next.start <= run.end.saturating_add(max_gap_bytes);
        if is_near {
            run.end = run.end.max(next.end);
        }
        is_near
    });
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1024;

    fn pieces(writes: impl IntoIterator<Item = (u64, u64)>) -> Vec<(u64, u64)> {
        let mut unsynced = Unsynced::default();
        for (start, end) in writes {
            unsynced.add(start * KIB..end * KIB);
        }
        let pieces = unsynced.into_pieces().into_iter();
        pieces.map(|piece| (piece.start / KIB, piece.end / KIB)).collect()
    }

    #[test]
    fn scattered_pages_are_limited_by_their_number() {
        let scattered = (0..25).rev().map(|page| (page * 1000, page * 1000 + 4));
        assert_eq!(pieces(scattered), [(0, 11_004), (12_000, 23_004), (24_000, 24_004)]);
    }

    #[test]
    fn neighbours_and_repeated_writes_are_one_request() {
        let neighbours = (0..100).rev().map(|page| (page * 4, page * 4 + 4));
        assert_eq!(pieces(neighbours.chain([(8, 40), (0, 4), (5000, 5004)])), [(0, 5004)]);
        assert_eq!(pieces([]), []);
    }

    #[test]
    fn join_bridges_only_small_gaps() {
        assert_eq!(join(vec![21..30, 0..4, 12..16, 2..8], 4), [0..16, 21..30]);
    }

    #[test]
    fn long_runs_are_limited_by_their_bytes() {
        assert_eq!(pieces([(0, 4), (100, 1200)]), [(0, 608), (608, 1120), (1120, 1200)]);
        let large = pieces([(0, 32 * KIB)]);
        assert_eq!((large.len(), large[15]), (16, (30 * KIB, 32 * KIB)));
    }
}

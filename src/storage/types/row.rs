//! Payload is stored in rows, each a run of consecutive bytes of one stream.
//!
//! A row keeps the lengths of its messages beside the bytes, so rows need not end where messages do. A message larger than
//! a row continues in the next one, and small messages share a row.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint};
use weir_protocol::Lengths;

use crate::types::limits::MAX_ROW_BYTES;
use crate::types::ranges;

/// Flag of a stored row that begins inside a message.
const CONTINUES: u8 = 1;

/// Consecutive bytes of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Position of its first byte.
    pub start: u64,
    /// Whether it begins inside a message.
    pub continues: bool,
    /// Lengths of the messages that end in this row, counting only their bytes in this row. Bytes after the last of these
    /// messages belong to one that continues in the next row. Unpacked, those of tiny messages would outweigh the payload.
    pub lengths: Lengths,
    /// The bytes; never empty.
    pub payload: Bytes,
}

impl Row {
    /// Position after its last byte.
    pub fn end(&self) -> u64 {
        self.start + self.payload.len() as u64
    }

    /// The memory of its payload and its lengths.
    pub(crate) fn memory_bytes(&self) -> u64 {
        (self.payload.len() + self.lengths.packed().len()) as u64
    }

    /// A copy with the bytes of `next`, if that begins a message right after this row.
    pub(crate) fn followed_by(&self, next: &Self) -> Option<Self> {
        if next.start != self.end() || next.continues {
            return None;
        }
        Some(Self {
            start: self.start,
            continues: self.continues,
            lengths: self.lengths.followed_by(&next.lengths),
            payload: [&self.payload[..], &next.payload[..]].concat().into(),
        })
    }

    /// Appends the part that is stored before the payload: flags (1), count (varint), count x length (varint).
    pub(crate) fn encode_head(&self, buffer: &mut Vec<u8>) {
        buffer.put_u8(if self.continues { CONTINUES } else { 0 });
        encode_varint(self.lengths.len() as u64, buffer);
        buffer.put_slice(self.lengths.packed());
    }

    /// A view of this row that shares its payload.
    pub fn as_ref(&self) -> RowRef<'_> {
        RowRef {
            start: self.start,
            continues: self.continues,
            lengths: self.lengths.to_vec(),
            payload: PayloadRef::Shared(&self.payload),
        }
    }
}

/// A row as a backend shows it, without copying the payload.
#[derive(Debug)]
pub struct RowRef<'a> {
    pub(crate) start: u64,
    pub(crate) continues: bool,
    pub(crate) lengths: Vec<u32>,
    pub(crate) payload: PayloadRef<'a>,
}

/// Bytes that a reader can share, or that it must copy.
#[derive(Debug, Clone)]
pub(crate) enum PayloadRef<'a> {
    Shared(&'a Bytes),
    /// From a page of the store.
    Borrowed(&'a [u8]),
    /// A reader that shared them would hold the whole row, and count only its own part.
    Decompressed {
        bytes: Bytes,
        frame_bytes: usize,
    },
}

impl PayloadRef<'_> {
    pub(crate) fn len(&self) -> usize {
        self.as_slice().len()
    }

    /// How much was read to get them.
    pub(crate) fn stored_bytes(&self) -> usize {
        match self {
            Self::Shared(_) | Self::Borrowed(_) => self.len(),
            Self::Decompressed { frame_bytes, .. } => *frame_bytes,
        }
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Shared(bytes) => bytes,
            Self::Borrowed(bytes) => bytes,
            Self::Decompressed { bytes, .. } => bytes,
        }
    }

    /// Takes a range of the bytes, shared or copied. `range` must lie within them.
    pub(crate) fn take(&self, range: Range<usize>) -> Bytes {
        match self {
            Self::Shared(bytes) => bytes.slice(range),
            Self::Borrowed(_) | Self::Decompressed { .. } => Bytes::copy_from_slice(&self.as_slice()[range]),
        }
    }

    /// Appends a range of the bytes to `buffer`. `range` must lie within them.
    pub(crate) fn put(&self, range: Range<usize>, buffer: &mut BytesMut) {
        buffer.put_slice(&self.as_slice()[range]);
    }
}

impl RowRef<'_> {
    pub(crate) fn to_row(&self) -> Row {
        self.slice(self.start..self.end())
    }

    /// The part at `positions`, with the same message boundaries.
    pub(crate) fn slice(&self, positions: Range<u64>) -> Row {
        let from = (positions.start - self.start) as u32;
        let until = (positions.end - self.start) as u32;
        let mut lengths = Vec::new();
        let mut continues = self.continues || from > 0;
        let mut end = 0;
        for length in &self.lengths {
            end += length;
            if end == from {
                continues = false;
            }
            if end > from && end <= until {
                lengths.push((end - from).min(*length));
            }
        }
        Row {
            start: positions.start,
            continues,
            lengths: lengths.into_iter().collect(),
            payload: self.payload.take(from as usize..until as usize),
        }
    }

    /// Whether any of its bytes are in one of `ranges`.
    pub(crate) fn overlaps(&self, ranges: &[Range<u64>]) -> bool {
        ranges
            .iter()
            .any(|range| range.start < self.end() && self.start < range.end)
    }

    /// The parts outside of the sorted `holes`.
    pub(crate) fn without(&self, holes: &[Range<u64>]) -> Vec<Row> {
        let parts = ranges::without(self.start..self.end(), holes);
        parts.into_iter().map(|part| self.slice(part)).collect()
    }

    pub(crate) fn end(&self) -> u64 {
        self.start + self.payload.len() as u64
    }
}

/// The part of a stored row before its payload.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RowHead {
    pub(crate) continues: bool,
    pub(crate) lengths: Vec<u32>,
    /// Length of the head; the payload follows.
    pub(crate) bytes: usize,
}

impl RowHead {
    /// Decodes what [`Row::encode_head`] wrote at the beginning of `stored`; `None` if this cannot be a row.
    pub(crate) fn decode(stored: &[u8]) -> Option<Self> {
        let (flags, mut rest) = stored.split_first()?;
        let count = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        // Every length takes at least one byte, so a damaged count cannot allocate more than was stored.
        if *flags > CONTINUES || count > rest.remaining() {
            return None;
        }
        let mut lengths = Vec::with_capacity(count);
        let mut ended = 0_u64;
        for _ in 0..count {
            let length = u32::try_from(decode_varint(&mut rest).ok()?).ok()?;
            ended += u64::from(length);
            lengths.push(length);
        }
        let is_row = !rest.is_empty() && ended <= rest.len() as u64;
        is_row.then(|| Self {
            continues: flags & CONTINUES != 0,
            lengths,
            bytes: stored.len() - rest.len(),
        })
    }
}

/// Packs appended bytes into rows.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    rows: Vec<Row>,
    /// Parts of the current row's payload.
    pieces: Vec<Bytes>,
    lengths: Vec<u32>,
    start: u64,
    continues: bool,
    /// How many bytes the current row has.
    bytes: usize,
    /// How many of them belong to messages that have ended.
    ended: usize,
}

/// Upper bound of a row's encoded size: payload, checksum, flags and count, and 5 bytes per length.
fn encoded_bytes(lengths: usize, payload: usize) -> usize {
    16 + lengths * 5 + payload
}

impl Packer {
    /// Adds bytes at position `start`. They share a row with the bytes added before if they continue them.
    ///
    /// `continues`, `lengths` and `payload` are as in [`Row`].
    pub(crate) fn add(&mut self, start: u64, continues: bool, lengths: impl IntoIterator<Item = u32>, payload: &Bytes) {
        if self.start + self.bytes as u64 != start {
            self.cut();
        }
        if self.bytes == 0 {
            self.start = start;
            self.continues = continues;
        }
        let mut piece = Piece {
            payload,
            from: 0,
            to: 0,
        };
        for length in lengths {
            let end = piece.to + length as usize;
            self.add_message(&mut piece, end);
            self.lengths
                .push(u32::try_from(self.bytes - self.ended).unwrap_or(u32::MAX));
            self.ended = self.bytes;
        }
        self.add_message(&mut piece, payload.len());
        self.pieces.extend(piece.take());
    }

    /// Adds the bytes of `piece` up to `end`, and begins new rows as they fill up.
    fn add_message(&mut self, piece: &mut Piece<'_>, end: usize) {
        loop {
            let rest = end - piece.to;
            let room = MAX_ROW_BYTES.saturating_sub(encoded_bytes(self.lengths.len() + 1, self.bytes));
            if rest <= room {
                piece.to = end;
                self.bytes += rest;
                return;
            }
            // A small message is not split. A large one is, because full rows waste the least space.
            if rest > MAX_ROW_BYTES / 4 || self.bytes == 0 {
                piece.to += room;
                self.bytes += room;
            }
            self.pieces.extend(piece.take());
            self.cut();
        }
    }

    fn cut(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let payload = if self.pieces.len() == 1 {
            self.pieces.swap_remove(0)
        } else {
            let mut joined = BytesMut::with_capacity(self.bytes);
            for piece in self.pieces.drain(..) {
                joined.put_slice(&piece);
            }
            joined.freeze()
        };
        let row = Row {
            start: self.start,
            continues: self.continues,
            lengths: self.lengths.drain(..).collect(),
            payload,
        };
        self.start = row.end();
        self.continues = self.bytes > self.ended;
        self.bytes = 0;
        self.ended = 0;
        self.rows.push(row);
    }

    /// Removes the rows that are complete so far.
    pub(crate) fn take_full(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.rows)
    }

    /// Removes all rows. The packer can then take the bytes of another stream.
    pub(crate) fn finish(&mut self) -> Vec<Row> {
        self.cut();
        self.take_full()
    }
}

/// Progress through one payload.
struct Piece<'a> {
    payload: &'a Bytes,
    /// Bytes before this are in finished rows or in the packer's `pieces`.
    from: usize,
    /// Bytes up to this belong to the current row.
    to: usize,
}

impl Piece<'_> {
    fn take(&mut self) -> Option<Bytes> {
        let range = self.from..self.to;
        self.from = self.to;
        (!range.is_empty()).then(|| self.payload.slice(range))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Message lengths: small, near a quarter of a row (where splitting begins), near a row, and several rows.
    fn lengths() -> impl Strategy<Value = Vec<u32>> {
        let row = u32::try_from(MAX_ROW_BYTES).unwrap();
        let near = move |bytes: u32| bytes - 24..bytes + 24;
        let length = prop_oneof![40 => 1_u32..200, 4 => near(row / 4), 2 => near(row), 1 => row..row * 3];
        vec(length, 1..30)
    }

    /// Consecutive writes, each as the lengths of its messages.
    fn writes() -> impl Strategy<Value = Vec<Vec<u32>>> {
        vec(lengths(), 1..4)
    }

    /// Bytes that depend on their position.
    fn bytes(start: u64, length: usize) -> Bytes {
        (start..).take(length).map(|at| (at % 251) as u8).collect()
    }

    fn sum(lengths: &[u32]) -> usize {
        lengths.iter().map(|length| *length as usize).sum()
    }

    fn packed(start: u64, writes: &[Vec<u32>]) -> Vec<Row> {
        let mut packer = Packer::default();
        let mut at = start;
        for lengths in writes {
            let payload = bytes(at, sum(lengths));
            packer.add(at, false, lengths.iter().copied(), &payload);
            at += payload.len() as u64;
        }
        packer.finish()
    }

    /// The message lengths in `rows`. Checks that the rows are valid and consecutive.
    fn unpacked(start: u64, rows: &[Row]) -> Vec<u32> {
        let mut at = start;
        let mut begun = 0;
        let mut messages = Vec::new();
        for row in rows {
            assert_eq!(row.start, at);
            assert_eq!(row.payload, bytes(at, row.payload.len()));
            assert_eq!(row.continues, begun > 0);
            assert!(!row.payload.is_empty() && !row.lengths.to_vec().contains(&0));
            let mut stored = Vec::new();
            row.encode_head(&mut stored);
            assert!(4 + stored.len() + row.payload.len() <= MAX_ROW_BYTES);
            for length in &row.lengths.to_vec() {
                messages.push(begun + length);
                begun = 0;
            }
            begun += u32::try_from(row.payload.len() - sum(&row.lengths.to_vec())).unwrap();
            at = row.end();
        }
        assert_eq!(begun, 0, "the last message ends");
        messages
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn pack_preserves_messages(start in 0_u64..1000, writes in writes()) {
            let rows = packed(start, &writes);
            prop_assert_eq!(unpacked(start, &rows), writes.concat());
        }

        #[test]
        fn pack_does_not_split_small_messages(lengths in lengths()) {
            let mut ends = std::collections::BTreeSet::new();
            let rows = packed(0, std::slice::from_ref(&lengths));
            ends.extend(rows.iter().map(Row::end));
            let mut at = 0;
            for length in lengths {
                let end = at + u64::from(length);
                if length as usize <= MAX_ROW_BYTES / 4 {
                    prop_assert!(ends.range(at + 1..end).next().is_none());
                }
                at = end;
            }
        }

        #[test]
        fn repack_preserves_messages(start in 0_u64..1000, writes in writes()) {
            let small: Vec<Row> = writes
                .iter()
                .scan(start, |at, lengths| {
                    let begin = *at;
                    *at += sum(lengths) as u64;
                    Some(packed(begin, std::slice::from_ref(lengths)))
                })
                .flatten()
                .collect();
            let mut packer = Packer::default();
            for row in &small {
                packer.add(row.start, row.continues, row.lengths.iter(), &row.payload);
            }
            let rows = packer.finish();
            prop_assert!(rows.len() <= small.len());
            prop_assert_eq!(unpacked(start, &rows), writes.concat());
        }

        #[test]
        fn pack_begins_new_row_after_gap(writes in writes(), gap in 1_u64..100) {
            let mut packer = Packer::default();
            let mut starts = Vec::new();
            let mut at = gap;
            for lengths in &writes {
                starts.push(at);
                packer.add(at, false, lengths.iter().copied(), &bytes(at, sum(lengths)));
                at += sum(lengths) as u64 + gap;
            }
            let rows = packer.finish();
            for (start, lengths) in starts.into_iter().zip(&writes) {
                let of_write: Vec<Row> = rows
                    .iter()
                    .filter(|row| (start..start + sum(lengths) as u64).contains(&row.start))
                    .cloned()
                    .collect();
                prop_assert_eq!(&unpacked(start, &of_write), lengths);
            }
        }

        #[test]
        fn row_head_round_trips(continues: bool, lengths in lengths(), rest in 1_usize..10) {
            let row = Row { start: 0, continues, payload: bytes(0, sum(&lengths) + rest), lengths: lengths.into_iter().collect() };
            let mut stored = Vec::new();
            row.encode_head(&mut stored);
            let bytes = stored.len();
            stored.extend_from_slice(&row.payload);
            let head = RowHead::decode(&stored);
            prop_assert_eq!(head, Some(RowHead { continues, lengths: row.lengths.to_vec(), bytes }));
            let without_payload = RowHead::decode(&stored[..bytes]);
            prop_assert_eq!(without_payload, None);
        }

        #[test]
        fn decode_of_random_bytes_stays_in_bounds(stored in vec(any::<u8>(), 0..100)) {
            if let Some(head) = RowHead::decode(&stored) {
                prop_assert!(head.bytes + sum(&head.lengths) <= stored.len());
                prop_assert!(head.bytes < stored.len());
            }
        }
    }
}

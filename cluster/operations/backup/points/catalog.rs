//! A group's state without its payload, as sorted records. It is kept in memory in the compressed frames that a pack has.

use std::cmp::Ordering;

use bytes::{Bytes, BytesMut};
use weir_storage::catalog::Record;
use xxhash_rust::xxh3::Xxh3;

use super::super::frames::{body_of, compressed_frame, frame_size};

const CHUNK_BYTES: usize = 1 << 20;

/// Records in the order of an export, in frames that are known to be valid.
#[derive(Debug, Clone, Default)]
pub(in super::super) struct Sorted(pub(super) Vec<Bytes>);

impl Sorted {
    /// `None` unless `bytes` are intact frames of records.
    pub(super) fn parse(mut bytes: Bytes) -> Option<Self> {
        let mut frames = Vec::new();
        while !bytes.is_empty() {
            let size = frame_size(&bytes)?;
            let mut chunk = body_of(bytes.get(..size)?)?;
            while Record::take(&mut chunk).ok()?.is_some() {}
            frames.push(bytes.split_to(size));
        }
        Some(Self(frames))
    }

    pub(in super::super) fn bytes(&self) -> u64 {
        self.0.iter().map(|frame| frame.len() as u64).sum()
    }

    pub(in super::super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let chunks = self.0.iter().filter_map(|frame| body_of(frame));
        chunks.flat_map(|mut chunk| std::iter::from_fn(move || Record::take(&mut chunk).ok()?))
    }
}

#[derive(Default)]
pub(in super::super) struct SortedBuilder {
    frames: Vec<Bytes>,
    chunk: BytesMut,
}

impl SortedBuilder {
    pub(in super::super) fn push(&mut self, record: &Record) {
        record.put(&mut self.chunk);
        if self.chunk.len() >= CHUNK_BYTES {
            self.end_frame();
        }
    }

    pub(in super::super) fn finish(mut self) -> Sorted {
        if !self.chunk.is_empty() {
            self.end_frame();
        }
        Sorted(self.frames)
    }

    fn end_frame(&mut self) {
        self.frames.push(compressed_frame(&self.chunk));
        self.chunk.clear();
    }
}

/// A whole catalog, and a difference from it.
#[derive(Debug, Clone, Default)]
pub(super) struct Catalog {
    pub(super) whole: Sorted,
    pub(super) difference: Sorted,
}

impl Catalog {
    /// The catalog `current`, as a difference from `whole`.
    pub(super) fn relative_to(whole: &Sorted, current: &Sorted) -> Self {
        let mut difference = SortedBuilder::default();
        for pair in aligned(whole.records(), current.records()) {
            match pair {
                (Some(old), None) => difference.push(&old.removal()),
                (old, Some(new)) if old.as_ref() != Some(&new) => difference.push(&new),
                _ => {}
            }
        }
        Self {
            whole: whole.clone(),
            difference: difference.finish(),
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let pairs = aligned(self.whole.records(), self.difference.records());
        pairs
            .filter_map(|(old, new)| new.or(old))
            .filter(|record| !record.is_removal())
    }

    pub(super) fn digest(&self) -> String {
        let mut digest = Digest::default();
        self.records().for_each(|record| digest.push(&record));
        digest.finish()
    }
}

/// Pairs the records of two sorted sequences that have the same key.
pub(super) fn aligned(
    left: impl Iterator<Item = Record>,
    right: impl Iterator<Item = Record>,
) -> impl Iterator<Item = (Option<Record>, Option<Record>)> {
    let mut left = left.peekable();
    let mut right = right.peekable();
    std::iter::from_fn(move || {
        let order = match (left.peek(), right.peek()) {
            (None, None) => return None,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(one), Some(other)) => one.sort_key().cmp(&other.sort_key()),
        };
        Some((left.next_if(|_| order.is_le()), right.next_if(|_| order.is_ge())))
    })
}

/// A hash of a catalog. It leaves out the log's position, so that an idle group keeps its hash.
#[derive(Default)]
pub(super) struct Digest {
    hasher: Box<Xxh3>,
    encoded: BytesMut,
}

impl Digest {
    pub(super) fn push(&mut self, record: &Record) {
        if !record.is_log_position() {
            self.encoded.clear();
            record.put(&mut self.encoded);
            self.hasher.update(&self.encoded);
        }
    }

    pub(super) fn finish(&self) -> String {
        format!("{:032x}", self.hasher.digest128())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(records: &[(u8, u8, u8)]) -> Sorted {
        let mut builder = SortedBuilder::default();
        for &(table, key, value) in records {
            let mut chunk = Bytes::from(vec![table, 1, 0, 0, 0, 1, 0, 0, 0, key, value]);
            builder.push(&Record::take(&mut chunk).unwrap().unwrap());
        }
        builder.finish()
    }

    #[test]
    fn difference_has_only_changes_and_yields_current_catalog() {
        let whole = sorted(&[(1, 1, 0), (1, 2, 0), (1, 9, 0), (3, 1, 0), (3, 2, 0)]);
        let current = sorted(&[(1, 0, 0), (1, 2, 7), (3, 1, 0), (4, 1, 0)]);
        let catalog = Catalog::relative_to(&whole, &current);
        assert_eq!(catalog.difference.records().count(), 6);
        assert!(catalog.records().eq(current.records()));
        assert!(Catalog::relative_to(&whole, &whole).difference.0.is_empty());
    }
}

//! Rebuilds lost blocks from whatever else has their bytes: other objects, and the rows in a backup. A block counts only if it
//! has the lost extent's checksum, so no source needs to be trusted. Only a part of a block has no checksum to match.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::object::row_starts;
use super::{Block, Extent, Indexed, ObjectId, Pack, origins, read_index};
use crate::contract::Storage;
use crate::types::error::StorageError;
use crate::types::row::{Row, RowRef};
use crate::types::tier::block::{Builder, checksum};

/// How many checksums are tried in an object without an index. Each may match by chance, with a probability of 2^-32.
const MAX_TRIALS: usize = 1 << 14;

/// A search for the blocks of some extents.
#[derive(Debug, Default)]
pub struct Salvage {
    /// By stream id and end, with the parts that were found so far.
    wanted: BTreeMap<(u64, u64), (Extent, Vec<Row>)>,
    found: Vec<(Extent, Block)>,
    /// The gaps for which their [`origins`] are wanted.
    gaps: Vec<Extent>,
    /// The useful extents of a backup's index, as objects of format 1 have none of their own.
    listed: BTreeMap<ObjectId, Vec<Extent>>,
    trusts_rows: bool,
}

impl Salvage {
    /// A search for these extents. It matches their positions in streams, not their offsets in objects.
    pub fn new(wanted: impl IntoIterator<Item = Extent>) -> Self {
        let entry = |extent: Extent| ((extent.stream_id, extent.end), (extent, Vec::new()));
        Self {
            wanted: wanted.into_iter().map(entry).collect(),
            ..Self::default()
        }
    }

    /// A search for parts of blocks, whose checksums are unknown. The caller vouches that the rows are of the same streams.
    pub fn of_parts(wanted: impl IntoIterator<Item = Extent>) -> Self {
        Self {
            trusts_rows: true,
            ..Self::new(wanted)
        }
    }

    /// A search for extents of a store, which may be gaps.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn for_store(storage: &dyn Storage, wanted: &[Extent]) -> Result<Self, StorageError> {
        Ok(Self {
            gaps: wanted.iter().copied().filter(Extent::is_gap).collect(),
            ..Self::new(origins(storage, wanted)?)
        })
    }

    pub(crate) fn offer_entry(&mut self, key: &str, value: &Bytes) {
        if let Ok(Some(Indexed::Extent(extent))) = Indexed::decode(key, value)
            && self.wants(&extent)
        {
            self.listed.entry(extent.object).or_default().push(extent);
        }
    }

    /// Whether all blocks were found.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Whether an extent has bytes that are still wanted.
    #[must_use]
    pub fn wants(&self, extent: &Extent) -> bool {
        !self.overlapping(extent.stream_id, extent.start..extent.end).is_empty()
    }

    /// Takes what is wanted from the block of an extent.
    pub fn offer_block(&mut self, extent: &Extent, block: Block) {
        let key = (extent.stream_id, extent.end);
        let is_same = |(wanted, _): &(Extent, _)| (wanted.start, wanted.checksum) == (extent.start, extent.checksum);
        if self.wanted.get(&key).is_some_and(is_same) {
            if let Some((wanted, _)) = self.wanted.remove(&key) {
                self.found.push((wanted, block));
            }
        } else {
            for row in &block.rows {
                self.offer_row(extent.stream_id, &row.as_ref());
            }
        }
    }

    /// Takes what is wanted from the intact blocks of an object. One of format 1 must follow the chunks that refer to it.
    pub fn offer_object(&mut self, id: ObjectId, data: &Bytes) {
        let listed = self.listed.remove(&id).unwrap_or_default();
        for extent in read_index(id, data).unwrap_or(listed) {
            if self.wants(&extent)
                && let Some(block) = Block::extract(&extent, data, 0)
            {
                self.offer_block(&extent, block);
            }
        }
    }

    /// Searches an object without a usable index for wanted blocks, by their sizes and checksums.
    pub fn offer_unindexed(&mut self, data: &Bytes) {
        let mut by_size: BTreeMap<u64, VecDeque<Extent>> = BTreeMap::new();
        for (extent, _) in self.wanted.values() {
            by_size.entry(extent.bytes).or_default().push_back(*extent);
        }
        let starts = row_starts(data);
        let mut trials_left = MAX_TRIALS;
        for (number, start) in starts.iter().enumerate() {
            for end in &starts[number + 1..] {
                let Some(candidates) = by_size.get_mut(&((end - start) as u64)) else {
                    continue;
                };
                let mut matched = None;
                for (at, extent) in candidates.iter().enumerate().take(trials_left) {
                    trials_left -= 1;
                    if let Some(block) = Block::decode(extent, data.slice(*start..*end)) {
                        matched = Some((at, block));
                        break;
                    }
                }
                if let Some((at, block)) = matched {
                    // Blocks are mostly in the order of their extents, so the next search begins behind this one.
                    candidates.rotate_left(at);
                    if let Some(extent) = candidates.pop_front() {
                        self.offer_block(&extent, block);
                    }
                    break;
                }
            }
        }
    }

    /// The size of the blocks that were found, and not packed yet, without compression.
    #[must_use]
    pub fn found_bytes(&self) -> u64 {
        self.found.iter().map(|(_, block)| block.encoded.len() as u64).sum()
    }

    /// Moves found blocks to an object until that is full. Publishing it moves their extents there.
    pub fn pack(&mut self, pack: &mut Pack) {
        let mut found = std::mem::take(&mut self.found).into_iter();
        while !pack.is_full()
            && let Some((extent, block)) = found.next()
        {
            let is_part =
                |gap: &&Extent| gap.stream_id == extent.stream_id && extent.start <= gap.start && gap.end <= extent.end;
            let mut gaps = self.gaps.iter().filter(is_part).peekable();
            if gaps.peek().is_none() {
                pack.add_block(&extent, &block);
            }
            for gap in gaps {
                pack.add_piece(gap, "", &block, gap.start..gap.end);
            }
        }
        self.found.extend(found);
    }

    fn overlapping(&self, stream_id: u64, positions: Range<u64>) -> Vec<(u64, u64)> {
        let later = self
            .wanted
            .range((stream_id, positions.start.saturating_add(1))..=(stream_id, u64::MAX));
        let overlapping = later.take_while(|(_, (extent, _))| extent.start < positions.end);
        overlapping.map(|(key, _)| *key).collect()
    }

    pub(crate) fn offer_row(&mut self, stream_id: u64, row: &RowRef<'_>) {
        for key in self.overlapping(stream_id, row.start..row.end()) {
            let Some((mut extent, mut parts)) = self.wanted.remove(&key) else {
                continue;
            };
            parts.push(row.slice(row.start.max(extent.start)..row.end().min(extent.end)));
            parts.sort_by_key(|part| part.start);
            let Some(encoded) = join(&extent, &parts) else {
                self.wanted.insert(key, (extent, parts));
                continue;
            };
            if self.trusts_rows {
                extent.checksum = checksum(stream_id, extent.start, &encoded);
            }
            if let Some(block) = Block::decode(&extent, encoded) {
                self.found.push((extent, block));
            } else {
                // The rows are from another history, or an earlier release cut the block. Another source may have it.
                self.wanted.insert(key, (extent, Vec::new()));
            }
        }
    }
}

/// The block of these sorted parts, which may overlap. `None` unless they cover the extent.
fn join(extent: &Extent, parts: &[Row]) -> Option<Bytes> {
    let mut covered_until = extent.start;
    for part in parts {
        if part.start > covered_until {
            return None;
        }
        covered_until = covered_until.max(part.end());
    }
    if covered_until < extent.end {
        return None;
    }
    let mut builder = Builder::default();
    let mut at = extent.start;
    let mut encoded = Vec::new();
    for part in parts {
        if part.end() > at {
            builder.push(&part.as_ref().slice(at..part.end()).as_ref());
            at = part.end();
        }
    }
    builder.encode(&mut encoded);
    Some(encoded.into())
}

//! Cuts the blocks of which a trim has freed only a part.
//!
//! A [`Part`] of a cut block names both its stream and the object that it comes from. The pieces of one block are neighbours.
//!
//! The survivor of a recovery may have missed a trim, and then finds only the pieces that the old cluster has kept.
//! The rest of the block becomes [gaps](Extent::is_gap).

use std::ops::Range;

use prost::Message as _;
use weir_protocol::StreamName;

use super::index::{Contents, get};
use super::{Extent, Index, Key, ObjectId, Part};
use crate::contract::Storage;
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::tier::GAP_BYTES;
use crate::types::view::View;
use crate::types::{entry, ranges};

/// How many records one page reads.
const PAGE_ENTRIES: usize = 1024;

/// An extent, and the parts of it that are not freed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    /// Its stream.
    pub name: StreamName,
    /// The extent.
    pub extent: Extent,
    /// The positions that the stream or its forks still need.
    pub kept: Vec<Range<u64>>,
}

/// Follows the fields of a gap in its entry.
#[derive(Clone, Copy, prost::Message)]
struct Origin {
    /// The extent that the gap was a part of. Only its checksum can verify a copy of the gap's bytes.
    #[prost(message, optional, tag = "8")]
    extent: Option<Extent>,
}

/// The extents, with each gap replaced by the one that it was a part of.
///
/// # Errors
/// If the store cannot be read.
pub fn origins(storage: &dyn Storage, extents: &[Extent]) -> Result<Vec<Extent>, StorageError> {
    let mut origins = extents.to_vec();
    for gap in origins.iter_mut().filter(|extent| extent.is_gap()) {
        let stream_id = gap.stream_id;
        let end = gap.end;
        let origin: Option<Origin> = get(storage, Key::Extent { stream_id, end })?;
        *gap = origin.and_then(|origin| origin.extent).unwrap_or(*gap);
    }
    Ok(origins)
}

/// A page of [`crate::features::tier::scan_cuts`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CutPage {
    /// In the order of the streams' names.
    pub cuts: Vec<Cut>,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

/// The extents of which a trim has freed only a part, or those `among`, for one page of the streams after `after`.
pub fn scan_cuts(
    view: &dyn View,
    after: Option<&StreamName>,
    among: Option<&[Extent]>,
) -> Result<CutPage, StorageError> {
    let mut page = CutPage::default();
    let mut tiered = Vec::new();
    let mut visited = 0;
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        page.next = (visited == PAGE_ENTRIES).then(|| name.clone());
        if record.retention.tiered_until > 0 {
            tiered.push((name, record.id, record.retention.freed()));
        }
        continue_if(page.next.is_none())
    })?;
    for (name, id, freed) in tiered {
        let extents = match among {
            Some(among) => Vec::from_iter(among.iter().filter(|extent| extent.stream_id == id).copied()),
            None => at_ends(view, id, &freed)?,
        };
        for extent in extents {
            let kept = ranges::without(extent.start..extent.end, &freed);
            if !kept.is_empty() {
                let name = name.clone();
                page.cuts.push(Cut { name, extent, kept });
            }
        }
    }
    Ok(page)
}

/// The extents at the ends of a stream's `freed` ranges. Only they can reach beyond one.
fn at_ends(view: &dyn View, stream_id: u64, freed: &[Range<u64>]) -> Result<Vec<Extent>, StorageError> {
    let mut extents = Vec::new();
    for position in freed.iter().flat_map(|range| [range.start, range.end - 1]) {
        let (from, until) = Key::extents(stream_id, position..u64::MAX);
        let next = entry::decode_all::<Extent>(&view.entries(&from, &until, 1)?)?.pop();
        if let Some(extent) = next
            && extent.start <= position
        {
            extents.push(extent);
        }
    }
    extents.dedup();
    Ok(extents)
}

impl Index<'_, '_> {
    /// Drops the extent whose pieces `parts` begins with, if it is still in `from`. Returns how many parts were
    /// consumed, and the extents that replace the dropped one.
    pub(super) fn cut(&mut self, from: ObjectId, parts: &[Part]) -> Result<(usize, Vec<Extent>), StorageError> {
        let Some(Part {
            extent: first, stream, ..
        }) = parts.first()
        else {
            return Ok((0, Vec::new()));
        };
        let (key, until) = Key::extents(first.stream_id, first.start..u64::MAX);
        let old = entry::decode_all::<Extent>(&self.overlay.entries(&key, &until, 1)?)?.pop();
        let old = old.filter(|old| old.object == from);
        let record = match StreamName::new(stream) {
            Ok(name) => self.overlay.load(&name)?,
            Err(_) => None,
        };
        let record = record.filter(|record| record.id == first.stream_id);
        let (Some(old), Some(record)) = (old, record) else {
            return Ok((1, Vec::new()));
        };
        let is_piece = |part: &&Part| {
            let is_same_stream = part.extent.stream_id == old.stream_id && part.stream == *stream;
            let is_within = old.start <= part.extent.start && part.extent.end <= old.end;
            part.from == Some(from) && is_same_stream && is_within
        };
        let mut pieces = Vec::from_iter(parts.iter().take_while(is_piece).map(|part| part.extent));
        if pieces.is_empty() {
            return Ok((1, pieces));
        }
        let count = pieces.len();
        let freed = record.retention.freed();
        let covered = pieces.iter().map(|piece| piece.start..piece.end).chain(freed.clone());
        let gaps = ranges::without(old.start..old.end, &ranges::normalized(covered.collect()));
        self.replace_with_gaps(&old, &gaps)?;
        // Nothing would collect a piece that a later trim has freed already.
        pieces.retain(|piece| !ranges::without(piece.start..piece.end, &freed).is_empty());
        self.state.payload_bytes += pieces.iter().map(|piece| piece.end - piece.start).sum::<u64>();
        Ok((count, pieces))
    }

    /// Drops an extent, except for the positions in `gaps`. Those keep referring to its object, and are recorded as lost.
    fn replace_with_gaps(&mut self, old: &Extent, gaps: &[Range<u64>]) -> Result<(), StorageError> {
        if gaps.is_empty() {
            return self.drop_extent(old);
        }
        let earlier: Option<Origin> = self.overlay.entry(&old.key())?;
        let origin = Origin {
            extent: earlier.and_then(|origin| origin.extent).or(Some(*old)),
        };
        // Count the gaps before dropping the extent: an object whose live bytes reach zero stays dead.
        let (mut object, condition) = self.object_of(old)?;
        object.live_bytes += gaps.len() as u64 * (GAP_BYTES + condition.entry_bytes);
        self.put_object(object, condition);
        self.drop_extent(old)?;

        let key = Key::Contents(old.object).encode();
        let mut contents: Contents = self.overlay.entry(&key)?.unwrap_or_default();
        contents.insert_before(old, gaps.iter().map(|gap| gap.end));
        self.overlay.put_entry(key, entry::encode(&contents));
        for &Range { start, end } in gaps {
            let gap = Extent {
                start,
                end,
                bytes: GAP_BYTES,
                checksum: 0,
                ..*old
            };
            let value = [gap.encode_to_vec(), origin.encode_to_vec()].concat();
            self.overlay.put_entry(gap.key(), Some(value.into()));
            self.state.payload_bytes += end - start;
            self.set_lost(&gap, true)?;
        }
        Ok(())
    }
}

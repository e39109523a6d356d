//! Cuts the blocks of which a trim has freed only a part.
//!
//! A [`Part`] of a cut block names both its stream and the object that it comes from. The pieces of one block are neighbours.

use std::ops::Range;

use weir_protocol::StreamName;

use super::{Extent, Index, Key, ObjectId, Part};
use crate::damage::continue_if;
use crate::entry;
use crate::error::StorageError;
use crate::retention::ranges;
use crate::rows::Rows;

/// How many records one page reads.
const PAGE_ENTRIES: usize = 1024;

/// An extent that has freed bytes, and others.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cut {
    /// Its stream.
    pub name: StreamName,
    /// The extent.
    pub extent: Extent,
    /// The positions that the stream or its forks still need.
    pub kept: Vec<Range<u64>>,
}

/// A page of [`crate::replica::ReplicaStore::scan_cuts`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutPage {
    /// In the order of the streams' names.
    pub cuts: Vec<Cut>,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

/// See [`crate::replica::ReplicaStore::scan_cuts`].
pub(crate) fn scan(view: &impl Rows, after: Option<&StreamName>) -> Result<CutPage, StorageError> {
    let (mut page, mut trimmed, mut visited) = (CutPage::default(), Vec::new(), 0);
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        page.next = (visited == PAGE_ENTRIES).then(|| name.clone());
        if record.history.tiered_until > 0 && record.history.freed_bytes > 0 {
            trimmed.push((name, record.id, record.history.freed()));
        }
        continue_if(page.next.is_none())
    })?;
    for (name, id, freed) in trimmed {
        // Only the extents at the ends of a freed range can reach beyond it.
        for position in freed.iter().flat_map(|range| [range.start, range.end - 1]) {
            let (from, until) = Key::extents(id, position..u64::MAX);
            let holder = entry::decode_all::<Extent>(&view.entries(&from, &until, 1)?)?.pop();
            let Some(extent) = holder.filter(|extent| extent.start <= position) else {
                continue;
            };
            let kept = ranges::without(extent.start..extent.end, &freed);
            if !kept.is_empty() && page.cuts.last().is_none_or(|last| last.extent != extent) {
                let name = name.clone();
                page.cuts.push(Cut { name, extent, kept });
            }
        }
    }
    Ok(page)
}

impl<R: Rows> Index<'_, '_, R> {
    /// Drops the extent whose pieces `parts` begins with, if it is still in `from`, and they have all that is needed of it.
    /// Returns how many pieces there are, and those that replace it.
    pub(super) fn cut(&mut self, from: ObjectId, parts: &[Part]) -> Result<(usize, Vec<Extent>), StorageError> {
        let Some(Part {
            extent: first, stream, ..
        }) = parts.first()
        else {
            return Ok((0, Vec::new()));
        };
        let (key, until) = Key::extents(first.stream_id, first.start..u64::MAX);
        let old = entry::decode_all::<Extent>(&self.overlay.entries(&key, &until, 1)?)?.pop();
        let record = StreamName::new(stream).ok().map(|name| self.overlay.load(&name));
        let record = record
            .transpose()?
            .flatten()
            .filter(|record| record.id == first.stream_id);
        let Some((old, record)) = old.filter(|old| old.object == from).zip(record) else {
            return Ok((1, Vec::new()));
        };
        let is_piece = |part: &&Part| {
            (part.from, part.extent.stream_id, &part.stream) == (Some(from), old.stream_id, stream)
                && old.start <= part.extent.start
                && part.extent.end <= old.end
        };
        let mut pieces = Vec::from_iter(parts.iter().take_while(is_piece).map(|part| part.extent));
        let (count, freed) = (pieces.len().max(1), record.history.freed());
        let covered = pieces.iter().map(|piece| piece.start..piece.end).chain(freed.clone());
        if !ranges::without(old.start..old.end, &ranges::normalized(covered.collect())).is_empty() {
            return Ok((count, Vec::new()));
        }
        self.drop_extent(&old)?;
        // Nothing would collect a piece that a later trim has freed already.
        pieces.retain(|piece| !ranges::without(piece.start..piece.end, &freed).is_empty());
        self.state.payload_bytes += pieces.iter().map(|piece| piece.end - piece.start).sum::<u64>();
        Ok((count, pieces))
    }
}

//! Extents that the bucket has lost. They stay in the index until their bytes are trimmed or deleted, as they may come back.

use std::ops::Range;

use weir_protocol::StreamName;

use super::index::{get, list};
use super::{Extent, Index, Key, ObjectId};
use crate::contract::Storage;
use crate::features::retention::pins;
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::record::{State, StreamRecord};
use crate::types::reference::ForkKey;
use crate::types::view::View;
use crate::types::{entry, ranges};

/// How many records one page of a scan reads, and how many extents it reads at a time.
const PAGE_ENTRIES: usize = 1024;

/// How many forks a [`LostStream`] lists at most.
const MAX_LISTED_FORKS: usize = 8;

/// A stream whose own tiered payload is partly lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostStream {
    /// Its name.
    pub name: StreamName,
    /// The lost positions that it or its forks still need.
    pub ranges: Vec<Range<u64>>,
    /// The tags of those positions.
    pub history: weir_protocol::History,
    /// Whether it is deleted, and only kept for its forks.
    pub is_deleted: bool,
    /// Some of the forks that have inherited lost bytes, or may have, if they are from before version 5. For a deleted
    /// stream any fork qualifies, as each one keeps the entire stream stored.
    pub forks: Vec<StreamName>,
}

/// A page of [`crate::features::tier::scan_lost`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LostPage {
    /// In the order of their names.
    pub streams: Vec<LostStream>,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

fn key(&Extent { stream_id, end, .. }: &Extent) -> Key {
    Key::Lost { stream_id, end }
}

impl Index<'_, '_> {
    /// Records whether an extent is lost, if the index has exactly this one.
    pub(super) fn set_lost(&mut self, extent: &Extent, is_lost: bool) -> Result<(), StorageError> {
        let was_lost = self.overlay.entry::<Extent>(&key(extent).encode())?.is_some();
        if was_lost == is_lost || self.overlay.entry(&extent.key())? != Some(*extent) {
            return Ok(());
        }
        let (object, mut condition) = self.object_of(extent)?;
        let stored_bytes = extent.bytes + condition.entry_bytes;
        let payload_bytes = extent.end - extent.start;
        if is_lost {
            condition.lost_bytes = condition.lost_bytes.saturating_add(stored_bytes);
            self.bucket.lost_bytes = self.bucket.lost_bytes.saturating_add(payload_bytes);
        } else {
            condition.lost_bytes = condition.lost_bytes.saturating_sub(stored_bytes);
            self.bucket.lost_bytes = self.bucket.lost_bytes.saturating_sub(payload_bytes);
        }
        condition.is_damaged = true;
        self.put_object(object, condition);
        let value = if is_lost { entry::encode(extent) } else { None };
        self.overlay.put_entry(key(extent).encode(), value);
        Ok(())
    }

    pub(super) fn set_damaged(&mut self, id: ObjectId) -> Result<(), StorageError> {
        if let Some((object, mut condition)) = self.object(id)? {
            condition.is_damaged = true;
            self.put_object(object, condition);
        }
        Ok(())
    }
}

/// Whether an extent is recorded as lost.
///
/// # Errors
/// If the store cannot be read.
pub fn is_lost(storage: &dyn Storage, extent: &Extent) -> Result<bool, StorageError> {
    Ok(get(storage, key(extent))? == Some(*extent))
}

/// Up to `limit` lost extents, ordered by stream id and end, after the one with this pair.
///
/// # Errors
/// If the store cannot be read.
pub fn lost_extents(storage: &dyn Storage, after: (u64, u64), limit: usize) -> Result<Vec<Extent>, StorageError> {
    list(storage, Key::lost_after(after.0, after.1), limit)
}

/// The lost positions of a stream from the extent that has `from` on, up to the first gap if `only_first`.
pub(super) fn lost_ranges(
    view: &dyn View,
    stream_id: u64,
    mut from: u64,
    only_first: bool,
) -> Result<Vec<Range<u64>>, StorageError> {
    let mut lost = Vec::new();
    let until = Key::lost_after(stream_id, u64::MAX).0;
    loop {
        let page = view.entries(&Key::lost_after(stream_id, from).0, &until, PAGE_ENTRIES)?;
        let page: Vec<Extent> = entry::decode_all(&page)?;
        lost.extend(page.iter().map(|extent| extent.start..extent.end));
        lost = ranges::normalized(lost);
        match page.get(PAGE_ENTRIES - 1) {
            Some(last) if !only_first || lost.len() == 1 => from = last.end,
            _ => return Ok(lost),
        }
    }
}

/// One page of the streams after `after` whose tiered payload is partly lost.
pub fn scan_lost(view: &dyn View, after: Option<&StreamName>) -> Result<LostPage, StorageError> {
    let mut page = LostPage::default();
    let mut tiered = Vec::new();
    let mut visited = 0;
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        page.next = (visited == PAGE_ENTRIES).then(|| name.clone());
        if record.retention.tiered_until > 0 {
            tiered.push((name, record));
        }
        continue_if(page.next.is_none())
    })?;
    for (name, record) in tiered {
        page.streams.extend(describe(view, name, &record)?);
    }
    Ok(page)
}

fn describe(view: &dyn View, name: StreamName, record: &StreamRecord) -> Result<Option<LostStream>, StorageError> {
    let lost = lost_ranges(view, record.id, 0, false)?;
    let freed = record.retention.freed();
    let ranges = Vec::from_iter(lost.into_iter().flat_map(|range| ranges::without(range, &freed)));
    if ranges.is_empty() {
        return Ok(None);
    }
    let mut candidates = Vec::new();
    let mut forks = Vec::new();
    view.forks(record.id, &mut |fork| {
        candidates.push(fork);
        continue_if(candidates.len() < PAGE_ENTRIES)
    })?;
    let has_lost_bytes = |pin: Range<u64>| ranges.iter().any(|lost| lost.start < pin.end && pin.start < lost.end);
    let is_deleted = record.state == State::Deleted;
    for fork in candidates {
        if forks.len() == MAX_LISTED_FORKS {
            break;
        }
        let is_affected = is_deleted || pins::inherited(view, record.id, &fork)?.is_none_or(has_lost_bytes);
        if is_affected {
            forks.push(match fork {
                ForkKey::Local(name) => name,
                ForkKey::Remote(reference) => reference.fork,
            });
        }
    }
    Ok(Some(LostStream {
        name,
        ranges,
        history: record.history.clone(),
        is_deleted,
        forks,
    }))
}

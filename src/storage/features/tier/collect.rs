//! Drops the extents of trimmed and removed streams, and forgets deleted objects.
//!
//! A stream may have a million extents. So a trim or a delete only queues a range, and the leader drains the queue in
//! bounded commands.

use std::ops::Range;

use weir_mutant::Mutant;
use weir_protocol::invariant::IS_THOROUGH;

use super::index::list;
use super::{Extent, Index, Key, Object, ObjectId};
use crate::contract::Storage;
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;

#[derive(prost::Message)]
struct DeadRange {
    #[prost(uint64, tag = "1")]
    stream_id: u64,
    #[prost(uint64, tag = "2")]
    start: u64,
    #[prost(uint64, tag = "3")]
    end: u64,
}

fn enqueue(overlay: &mut Overlay<'_>, stream_id: u64, Range { start, end }: Range<u64>) {
    let range = DeadRange { stream_id, start, end };
    overlay.put_entry(Key::DeadRange { stream_id, start }.encode(), entry::encode(&range));
}

/// Queues the ranges that a trim has freed, joined with their freed neighbours: an extent may span several trims.
pub(crate) fn freed(overlay: &mut Overlay<'_>, record: &StreamRecord, added: &[Range<u64>]) {
    let tiered = added.iter().filter(|range| range.start < record.retention.tiered_until);
    for added in tiered {
        let all_freed = record.retention.freed().into_iter();
        for range in all_freed.filter(|range| range.contains(&added.start)) {
            enqueue(overlay, record.id, range);
        }
    }
}

/// Queues all of a removed stream.
pub(crate) fn removed(overlay: &mut Overlay<'_>, record: &StreamRecord) {
    if record.retention.tiered_until > 0 {
        enqueue(overlay, record.id, 0..u64::MAX);
    }
}

impl Index<'_, '_> {
    pub(super) fn collect(&mut self, mut budget: usize) -> Result<(), StorageError> {
        if budget == 0 {
            return Ok(());
        }
        let (from, until) = Key::dead_ranges();
        for (key, value) in self.overlay.entries(&from, &until, budget)? {
            let DeadRange { stream_id, start, end } = entry::decode(&value)?;
            let (from, until) = Key::extents(stream_id, start..end);
            // The first extent may begin before the range, and is then kept.
            let extents: Vec<Extent> = entry::decode_all(&self.overlay.entries(&from, &until, budget + 1)?)?;
            for extent in extents.iter().filter(|extent| extent.start >= start) {
                self.drop_extent(extent)?;
            }
            if extents.len() > budget {
                break;
            }
            self.overlay.put_entry(key, None);
            budget -= extents.len();
        }
        Ok(())
    }

    pub(super) fn forget(&mut self, id: ObjectId) -> Result<(), StorageError> {
        let object: Option<Object> = self.overlay.entry(&Key::Object(id).encode())?;
        if let Some(object) = object
            && let Some(at) = object.dead_at
        {
            if IS_THOROUGH {
                self.check_unused(id)?;
            }
            for key in [Key::Object(id), Key::Contents(id), Key::Dead { at, id }] {
                self.overlay.put_entry(key.encode(), None);
            }
            self.state.objects -= 1;
            self.state.object_bytes -= object.bytes;
        }
        Ok(())
    }
}

/// Whether [`super::Command::collect`] has anything to do.
///
/// # Errors
/// [`StorageError`].
pub fn has_dead_ranges(storage: &dyn Storage) -> Result<bool, StorageError> {
    Ok(!list::<DeadRange>(storage, Key::dead_ranges(), 1)?.is_empty())
}

/// Up to `limit` objects that lost their last extent before `at_ms` on the steady clock.
///
/// # Errors
/// [`StorageError`].
pub fn dead_objects(storage: &dyn Storage, at_ms: u64, limit: usize) -> Result<Vec<ObjectId>, StorageError> {
    let keys = weir_mutant::instead(Mutant::DeleteWhileReferenced, Key::dead_before(at_ms), Key::repacks);
    list(storage, keys, limit)
}

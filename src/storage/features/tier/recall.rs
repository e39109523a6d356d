//! Turns extents into rows again, from the end of a stream's tiered prefix backwards. The blocks travel in the log, so
//! applying it needs no bucket.

use std::ops::Range;

use weir_protocol::StreamName;

use super::index::list;
use super::{Block, Extent, Index, Key, Recall};
use crate::contract::Storage;
use crate::types::error::StorageError;

impl Index<'_, '_> {
    pub(super) fn recall(&mut self, Recall { stream, end, block }: Recall) -> Result<(), StorageError> {
        if !self.state.recalls {
            return Ok(());
        }
        let Ok(name) = StreamName::new(&stream) else {
            return Ok(());
        };
        let Some(mut record) = self.overlay.load(&name)? else {
            return Ok(());
        };
        let stream_id = record.id;
        let extent: Option<Extent> = self.overlay.entry(&Key::Extent { stream_id, end }.encode())?;
        let Some(extent) = extent else {
            return Ok(());
        };
        let last_tiered = record.tiered().pop();
        let is_last = last_tiered.is_some_and(|last| extent.start < last.end && last.end <= end);
        if !is_last {
            return Ok(());
        }
        let Some(block) = Block::decode_recalled(&extent, block) else {
            return Ok(());
        };
        let freed = record.retention.freed();
        for row in block.rows.iter().flat_map(|row| row.as_ref().without(&freed)) {
            self.overlay.recall(stream_id, row);
        }
        record.retention.tiered_until = extent.start;
        self.overlay.put_stream(&name, record);
        self.drop_extent(&extent)
    }
}

/// The last extents of a range of tiered positions, last first: at least one, at most `limit`, and about `max_bytes`.
///
/// # Errors
/// [`StorageError`].
pub fn last_extents(
    storage: &dyn Storage,
    stream_id: u64,
    tiered: Range<u64>,
    (limit, mut max_bytes): (usize, u64),
) -> Result<Vec<Extent>, StorageError> {
    loop {
        // Entries can only be read forwards, so the window shrinks until all of it is listed.
        let from = tiered.start.max(tiered.end.saturating_sub(max_bytes.max(1)));
        let mut extents: Vec<Extent> = list(storage, Key::extents(stream_id, from..u64::MAX), limit + 1)?;
        extents.retain(|extent| extent.start < tiered.end);
        if extents.len() <= limit {
            extents.reverse();
            return Ok(extents);
        }
        max_bytes /= 2;
    }
}

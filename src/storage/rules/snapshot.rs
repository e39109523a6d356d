//! The pointer to a stream's snapshot: the append from which a reader can rebuild its state.

use weir_protocol::{Feature, Offset, StreamName};

use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;

/// Makes the append that began at `start` the snapshot. A duplicate or a refusal has stored nothing, and does not count.
pub(super) fn mark(overlay: &mut Overlay<'_>, name: &StreamName, start: Offset) -> Result<(), StorageError> {
    if let Some(mut record) = overlay.load(name)?
        && start < record.tail
    {
        record.retention.snapshot = Some(start.position());
        if overlay.rules().has(Feature::WholeBeginnings) {
            record.retention.snapshot_bytes = record.tail.position() - start.position();
        }
        overlay.put_stream(name, record);
    }
    Ok(())
}

/// Gives a new fork its source's snapshot, if it has inherited the beginning.
pub(super) fn inherit(fork: &mut StreamRecord, snapshot: u64) {
    let inherited = fork.retention.earliest..fork.base.position();
    fork.retention.snapshot = inherited.contains(&snapshot).then_some(snapshot);
}

/// The size of the snapshot that a fork at `base` inherits, or 0.
pub(super) fn inherited_bytes(source: &StreamRecord, base: Offset) -> u64 {
    match source.retention.snapshot {
        Some(start) if start < base.position() => source.retention.snapshot_bytes,
        _ => 0,
    }
}

/// Whether a position lies inside the stream's snapshot.
pub(super) fn is_cut_at(record: &StreamRecord, position: u64) -> bool {
    let bytes = record.retention.snapshot_bytes;
    let is_inside = |start| start < position && position < start + bytes;
    record.retention.snapshot.is_some_and(is_inside)
}

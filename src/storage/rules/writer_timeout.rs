//! Streams that close themselves when their writer is gone. Appends renew the timeout, and the sweep in `expire` enforces it.

use weir_protocol::{StreamName, TailEvent};

use crate::features::subscriptions::watch;
use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::StreamRecord;

/// Records an append or a keep-alive. Returns whether that changed the record, which the caller then stores.
pub(super) fn renew(overlay: &mut Overlay<'_>, name: &StreamName, record: &mut StreamRecord, at: Moment) -> bool {
    let is_first = record.writer.is_some_and(|writer| writer.start_seconds > 0);
    let is_renewed = record.touch_by_writer(at);
    // The sweep corrects only entries that are too early, and the end of a start timeout can make the entry too late.
    if is_first && is_renewed {
        overlay.index_deadline(name, record, at);
    }
    is_renewed
}

/// Closes the stream if its writer has been silent until `cutoff`. Returns whether it has; the caller then stores the record.
pub(super) fn close_if_due(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    cutoff: Moment,
) -> Result<bool, StorageError> {
    if record.writer_deadline().is_none_or(|deadline| cutoff.steady < deadline) {
        return Ok(false);
    }
    record.closed = true;
    if let Some(writer) = &mut record.writer {
        writer.has_fired = true;
    }
    let next_offset = record.tail;
    overlay.notify(
        name,
        TailEvent::Tail {
            next_offset,
            closed: true,
        },
    );
    watch::closed(overlay, name, record)?;
    Ok(true)
}

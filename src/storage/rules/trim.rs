//! Drops the beginning of a stream. That is maintenance, not use, so it does not renew a TTL.

use weir_protocol::reason::FaultReason;
use weir_protocol::{Offset, StreamName, TrimError};

use crate::features::retention::pins;
use crate::overlay::Overlay;
use crate::rules::{Stop, import, precondition, to_result};
use crate::types::command::{Refusal, Trim, WriteReply};
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    command: &Trim,
    at: Moment,
) -> Result<WriteReply<Offset, TrimError>, Stop<Refusal>> {
    let stored = import::load_for_writer(overlay, &command.name, at)?;
    let target = precondition::check(overlay, command.precondition, stored.as_deref(), None, at)?;
    let result = trim(overlay, &command.name, stored.as_deref(), command.before, at);
    Ok(target.reply(to_result(result)?))
}

fn trim(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    stored: Option<&StreamRecord>,
    before: Offset,
    at: Moment,
) -> Result<Offset, Stop<TrimError>> {
    let record = stored.filter(|record| !record.is_expired(at)).cloned();
    let mut record = record.ok_or(Stop::Refused(TrimError::NotFound))?;
    if record.state == State::Deleted {
        return Err(Stop::Refused(TrimError::Gone));
    }
    if record.import.is_some() {
        return Err(Stop::Refused(FaultReason::BeingImported.fault().into()));
    }
    if before > record.tail {
        return Err(Stop::Refused(TrimError::OffsetBeyondTail));
    }
    if !record.admits(before, overlay.rules()) {
        return Err(Stop::Refused(TrimError::OffsetInvalid));
    }
    if before <= record.earliest() {
        return Ok(record.earliest());
    }
    record.retention.trim(before.position());
    pins::free_unpinned(overlay, name, &mut record)?;
    let earliest = record.earliest();
    overlay.put_stream(name, record);
    Ok(earliest)
}

//! Imports: parts are stored like appends, but stay hidden until the last one.
//!
//! The parts are the stream's own rows, so snapshots, splits, backups, quotas and the cold tier need not know about imports.
//! Stored bytes never change, however. So parts can be discarded only together with their incarnation, which is possible if
//! that had no messages before. Any other import that is given up ends with the parts that it has.

use std::sync::Arc;

use weir_mutant::Mutant;
use weir_protocol::import::{Imported, Part};
use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{
    CreateError, Feature, History, Offset, Retention, StreamName, TailEvent, Unmet, Window, WriteError, Written,
};

use crate::features::retention;
use crate::overlay::Overlay;
use crate::rules::{Stop, create, delete, precondition, to_result, watch};
use crate::types::command::{Import, Refusal, Target, WriteReply};
use crate::types::error::StorageError;
use crate::types::limits::{IMPORT_IDLE_SECONDS, IMPORT_WRITER_WAIT_SECONDS};
use crate::types::moment::Moment;
use crate::types::record::{PendingImport, State, StreamRecord, WriterTimeout};

type Failure = Stop<WriteError<CreateError>>;

const CANNOT_DISCARD: CreateError = CreateError::ConfigMismatch(Mismatch::UnfinishedImport);

fn refuse<T>(error: CreateError) -> Result<T, Failure> {
    Err(Stop::Refused(error.into()))
}

fn unmet<T>(unmet: Unmet) -> Result<T, Failure> {
    Err(Stop::Refused(WriteError::Unmet(unmet)))
}

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    import: Import,
    at: Moment,
) -> Result<WriteReply<Imported, CreateError>, Stop<Refusal>> {
    match to_result(add_part(overlay, &import.name, import.part, at))? {
        Ok(written) => Ok(Target::Checked(written.incarnation).reply(Ok(written.result))),
        Err(WriteError::Failed(error)) => Ok(Target::Unchecked.reply(Err(error))),
        Err(WriteError::Unmet(unmet)) => Err(precondition::refusal(unmet)),
    }
}

fn add_part(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    part: Part,
    at: Moment,
) -> Result<Written<Imported>, Failure> {
    let Some(end) = part.offset.checked_add(part.payload.stored_bytes()) else {
        return refuse(CreateError::TooLong);
    };
    let stored = overlay.load(name)?;
    if let Err(fault) = overlay.check_room(name, part.payload.stored_bytes()) {
        return refuse(fault.into());
    }
    let mut record = match stored {
        Some(record) if is_importing(&record, &part, at) => {
            check_content_type(&record, &part)?;
            record
        }
        stored => begin(overlay, name, stored, &part, at)?,
    };
    let is_next = part.offset == record.tail;
    let is_finished = is_next && part.is_last;
    record.touch(at);
    if is_next {
        store_part(overlay, name, &mut record, part, end, at)?;
    }
    if let Some(import) = &mut record.import {
        import.discard_at = Some(at.steady.plus_seconds(IMPORT_IDLE_SECONDS).as_millis());
    }
    let written = Written {
        result: Imported::new(record.history.label(record.tail), is_finished),
        incarnation: Some(record.incarnation()),
    };
    overlay.put_with_deadline(name, record, at);
    Ok(written)
}

/// Whether the part belongs to the stream's unfinished import.
fn is_importing(record: &StreamRecord, part: &Part, at: Moment) -> bool {
    let Some(import) = &record.import else { return false };
    let has_expired = record.state == State::Live && record.is_expired(at);
    !has_expired && import.id == part.id && import.start == part.start.position()
}

fn check_content_type(record: &StreamRecord, part: &Part) -> Result<(), Failure> {
    if record.content_type.same_media_type(&part.content_type) {
        Ok(())
    } else {
        refuse(CreateError::ConfigMismatch(Mismatch::ContentType))
    }
}

/// Returns the record that takes the first part. It supersedes any other import that can be discarded.
fn begin(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    stored: Option<StreamRecord>,
    part: &Part,
    at: Moment,
) -> Result<StreamRecord, Failure> {
    let visible = stored.as_ref().filter(|record| record.is_visible(at));
    let incarnation = visible.map(StreamRecord::incarnation);
    if incarnation != part.incarnation || part.offset != part.start {
        return unmet(Unmet::Incarnation(incarnation));
    }
    let earlier_id = stored.as_ref().map(|record| record.id);
    let mut record = match stored {
        Some(record) if incarnation.is_some() => begin_in_existing(overlay, name, record, part, at)?,
        stored => begin_in_new(overlay, name, stored, part, at)?,
    };
    // The source's offsets stay valid, unless readers have got others for the bytes before the import.
    let continues = |source: &&History| earlier_id != Some(record.id) || source.admits(record.next_offset());
    if let Some(source) = part.history.as_ref().filter(continues)
        && overlay.rules().has(Feature::Histories)
    {
        record.history = source.clone();
    }
    record.import = Some(Box::new(PendingImport {
        id: part.id.clone(),
        start: part.start.position(),
        ..PendingImport::default()
    }));
    Ok(record)
}

fn begin_in_new(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    hidden: Option<StreamRecord>,
    part: &Part,
    at: Moment,
) -> Result<StreamRecord, Failure> {
    if let Some(hidden) = hidden {
        if !hidden.has_surely_expired(at) {
            return refuse(FaultReason::UnsettledEnd.fault().into());
        }
        if overlay.has_forks(hidden.id)? {
            return refuse(CreateError::NameHeld);
        }
        delete::delete_live(overlay, name, hidden)?;
    }
    let mut record = StreamRecord::new(overlay.allocate_id()?, part.content_type.clone(), part.lifetime, at);
    record.state = weir_mutant::instead(Mutant::PublishEachPart, State::Importing, || State::Live);
    // Nothing says with which messages its source was created, so it confirms no create that has any.
    record.created_with = overlay.rules().has(Feature::WholeBeginnings).then_some(0);
    record.writer = part.writer_timeout.map(|seconds| WriterTimeout::new(seconds, at));
    start_at(overlay, name, &mut record, part.retention, part.start, at)?;
    Ok(record)
}

fn begin_in_existing(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    mut record: StreamRecord,
    part: &Part,
    at: Moment,
) -> Result<StreamRecord, Failure> {
    check_content_type(&record, part)?;
    if record.closed {
        return refuse(CreateError::ConfigMismatch(Mismatch::ClosedState));
    }
    // A stream that the same command closes takes no resend.
    if overlay.rules().has(Feature::SafeCompletions) && !part.close && has_sequence_numbers(overlay, &record)? {
        return refuse(CreateError::ConfigMismatch(Mismatch::SequenceNumbers));
    }
    if reset(overlay, name, &mut record, part.start, at)? {
        Ok(record)
    } else if record.import.is_some() {
        refuse(CANNOT_DISCARD)
    } else {
        unmet(Unmet::Tail(record.next_offset()))
    }
}

fn has_sequence_numbers(overlay: &Overlay<'_>, record: &StreamRecord) -> Result<bool, StorageError> {
    Ok(record.last_stream_seq.is_some() || !overlay.producers(record.id, "", 1)?.is_empty())
}

/// Whether a new incarnation can take the stream's place without any loss.
fn is_replaceable(overlay: &Overlay<'_>, record: &StreamRecord) -> Result<bool, StorageError> {
    Ok(record.message_count == 0 && record.fork.is_none() && !overlay.has_forks(record.id)?)
}

/// Gives a new record its limits, and the state of a stream that is trimmed up to `start`.
fn start_at(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    retention: Retention,
    start: Offset,
    at: Moment,
) -> Result<(), StorageError> {
    let window = Window {
        earliest: Offset::ZERO,
        retention,
    };
    retention::created(overlay, name, record, window, at)?;
    record.branch(name, Offset::ZERO, overlay.rules(), at);
    record.tail = start;
    record.retention.skip(start.position());
    Ok(())
}

/// Makes a visible stream end at `tail`, without an import. Returns `false`, and changes nothing, if that would lose something.
fn reset(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    tail: Offset,
    at: Moment,
) -> Result<bool, StorageError> {
    if record.tail == tail && record.visible_tail() == tail {
        end_import(overlay, name, record, at);
        return Ok(true);
    }
    if !is_replaceable(overlay, record)? {
        return Ok(false);
    }
    let mut empty = StreamRecord::new(overlay.allocate_id()?, record.content_type.clone(), record.lifetime, at);
    empty.writer = record.writer.map(|writer| WriterTimeout::new(writer.seconds, at));
    let retention = record.retention.own_retention();
    let replaced = std::mem::replace(record, empty);
    delete::delete_live(overlay, name, replaced)?;
    start_at(overlay, name, record, retention, tail, at)?;
    create::announce(overlay, name, record)?;
    Ok(true)
}

/// Lets writers in again. Their timeout restarts, as they could not renew it. Their messages differ from any that followed in the source.
fn end_import(
    overlay: &Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    at: Moment,
) -> Option<Box<PendingImport>> {
    record.branch(name, record.tail, overlay.rules(), at);
    record.touch_by_writer(at);
    record.import.take()
}

fn store_part(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    part: Part,
    end: Offset,
    at: Moment,
) -> Result<(), StorageError> {
    let start = part.offset.position();
    if let Some(import) = &mut record.import {
        import.message_count += part.payload.lengths().len() as u64;
        if part.is_snapshot && end > part.offset {
            import.snapshot = Some(start);
        }
    }
    record.tail = end;
    overlay.append(record.id, start, part.payload);
    if part.is_last {
        publish(overlay, name, record, part.close, at)?;
    }
    retention::appended(overlay, name, record, start, at)
}

/// Shows all parts, as one create or one append.
fn publish(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    close: bool,
    at: Moment,
) -> Result<(), StorageError> {
    let import = end_import(overlay, name, record, at).unwrap_or_default();
    record.message_count = record.message_count.saturating_add(import.message_count);
    if import.snapshot.is_some() {
        record.retention.snapshot = import.snapshot;
        record.retention.snapshot_bytes = 0;
    }
    record.updated_at = at.wall;
    record.closed = close;
    if record.state == State::Importing {
        record.state = State::Live;
        return create::announce(overlay, name, record);
    }
    if import.message_count > 0 {
        watch::appended(overlay, name, record)?;
    } else if close {
        watch::closed(overlay, name, record)?;
    }
    let event = TailEvent::Tail {
        next_offset: record.tail,
        closed: close,
    };
    overlay.notify(name, event);
    Ok(())
}

/// See [`crate::command::CancelImport`].
pub(super) fn cancel(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    id: &str,
    at: Moment,
) -> Result<Result<(), CreateError>, StorageError> {
    let has_import = |record: &StreamRecord| record.import.as_ref().is_some_and(|import| import.id == id);
    let Some(mut record) = overlay.load(name)?.filter(has_import) else {
        return Ok(Ok(()));
    };
    if record.state == State::Importing {
        delete::delete_live(overlay, name, record)?;
    } else if record.is_visible(at) {
        let start = record.visible_tail();
        if !reset(overlay, name, &mut record, start, at)? {
            return Ok(Err(CANNOT_DISCARD));
        }
        overlay.put_with_deadline(name, record, at);
    }
    Ok(Ok(()))
}

/// Ends a visible stream's import if no part has come until `cutoff`. The caller stores the record.
/// A stream that only its import has created needs no such step: it counts as expired.
pub(super) fn end_if_idle(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    cutoff: Moment,
    at: Moment,
) -> Result<(), StorageError> {
    let Some(import) = &mut record.import else {
        return Ok(());
    };
    let idle = import.discard_at.take_if(|time| *time <= cutoff.steady.as_millis());
    if idle.is_some() && record.is_visible(at) {
        let start = record.visible_tail();
        let is_discarded = reset(overlay, name, record, start, at)?;
        if !is_discarded && overlay.rules().has(Feature::SafeCompletions) {
            publish(overlay, name, record, false, at)?;
        }
    }
    Ok(())
}

/// Loads the record for an append or a trim. It first ends a stalled import that cannot be discarded. No sweep finds one that
/// version 8 of the rules has given up.
pub(super) fn load_for_writer(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    at: Moment,
) -> Result<Option<Arc<StreamRecord>>, StorageError> {
    let stored = overlay.load_shared(name)?;
    if let Some(record) = stored.as_deref()
        && record.import.as_ref().is_some_and(|import| is_stalled(import, at))
        && record.is_visible(at)
        && overlay.rules().has(Feature::SafeCompletions)
        && !is_replaceable(overlay, record)?
    {
        let mut record = record.clone();
        publish(overlay, name, &mut record, false, at)?;
        overlay.put_with_deadline(name, record, at);
        return overlay.load_shared(name);
    }
    Ok(stored)
}

fn is_stalled(import: &PendingImport, at: Moment) -> bool {
    // Only its deadline tells when the last part came.
    let latest = at.steady.plus_seconds(IMPORT_IDLE_SECONDS - IMPORT_WRITER_WAIT_SECONDS);
    import.discard_at.is_none_or(|time| time <= latest.as_millis())
}

//! Appends, closes, or both (protocol sections 5.2 and 5.3).

use weir_mutant::Breach;
use weir_protocol::invariant::APPLIED_ONCE;
use weir_protocol::producer::{self, ProducerCheck, ProducerState};
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Append, AppendError, Appended, ContentType, Feature, ProducerAck, ProducerHeaders, StreamName, TailEvent,
};

use crate::features::retention;
use crate::overlay::Overlay;
use crate::rules::{Stop, import, precondition, producers, snapshot, to_result, unmarked, watch, writer_timeout};
use crate::types::command::{self, Refusal, WriteReply};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{ClosedBy, State, StreamRecord};

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    command: command::Append,
    at: Moment,
) -> Result<WriteReply<Appended, AppendError>, Stop<Refusal>> {
    let name = &command.name;
    let stored = import::load_for_writer(overlay, name, at)?;
    let stored = stored.as_deref();
    let target = precondition::check(overlay, command.precondition, stored, Some(&command.request), at)?;
    let result = to_result(append(overlay, name, stored, command.request, command.epoch, at))?;
    if command.is_snapshot
        && let Some(before) = stored
    {
        snapshot::mark(overlay, name, before.tail)?;
    }
    Ok(target.reply(result))
}

/// `record` is the stream's current record, which the caller has loaded.
fn append(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: Option<&StreamRecord>,
    append: Append,
    epoch: u32,
    at: Moment,
) -> Result<Appended, Stop<AppendError>> {
    let record = record.filter(|record| !record.is_expired(at));
    let mut record = record.ok_or(Stop::Refused(AppendError::NotFound))?.clone();
    if record.state == State::Deleted {
        return Err(Stop::Refused(AppendError::Gone));
    }
    if record.import.is_some() {
        // The stream must not expire while its writer waits.
        if record.touch(at) {
            overlay.put_stream(name, record);
        }
        return Err(Stop::Refused(FaultReason::BeingImported.fault().into()));
    }
    if record.closed && !Breach::AppendAfterClose.is_active() {
        let producer = repeated_close(&record, &append).map_err(Stop::Refused)?;
        return Ok(unchanged(overlay, name, record, producer, at));
    }
    if append.is_keep_alive() && overlay.rules().has(Feature::WriterTimeouts) {
        return Ok(unchanged(overlay, name, record, None, at));
    }
    if !append.payload.is_empty() {
        check_content_type(&record, append.content_type.as_ref()).map_err(Stop::Refused)?;
    }
    let mut previous = None;
    let accepted = match &append.producer {
        None => None,
        Some(headers) => {
            previous = overlay.producer(record.id, &headers.id)?.map(unmarked);
            match check_producer(previous, headers).map_err(Stop::Refused)? {
                ProducerDecision::Accepted(accepted) => Some(accepted),
                ProducerDecision::Repeated(_) if Breach::StoreDuplicate.is_active() => previous,
                ProducerDecision::Repeated(ack) => return Ok(unchanged(overlay, name, record, Some(ack), at)),
            }
        }
    };
    if let Some(seq) = &append.stream_seq {
        if record
            .last_stream_seq
            .as_deref()
            .is_some_and(|last| seq.as_str() <= last)
        {
            return Err(Stop::Refused(AppendError::StreamSeqRegression));
        }
        record.last_stream_seq = Some(seq.as_str().to_owned());
    }
    let room = overlay.check_room(name, append.payload.stored_bytes());
    room.map_err(|fault| Stop::Refused(fault.into()))?;
    if record.epoch != epoch && !append.payload.is_empty() && overlay.rules().has(Feature::Histories) {
        record.epoch = epoch;
        record.branch(name, record.tail, overlay.rules(), at);
    }
    let start = Breach::AppendAtBase.instead(record.tail, || record.base);
    record.tail = start
        .checked_add(append.payload.stored_bytes())
        .ok_or(Stop::Refused(AppendError::TooLong))?;
    record.message_count = record
        .message_count
        .saturating_add(append.payload.lengths().len() as u64);
    record.updated_at = if overlay.rules().has(Feature::SteadyClock) {
        at.wall
    } else {
        record.updated_at.max(at.wall)
    };
    writer_timeout::renew(overlay, name, &mut record, at);
    if append.close {
        record.closed = true;
        record.closed_by = append.producer.as_ref().map(closed_by);
    }
    let response = Appended {
        next_offset: record.next_offset(),
        closed: record.closed,
        producer: accepted.map(|state| ack(state, false)),
    };
    if let (Some(headers), Some(state)) = (&append.producer, accepted) {
        check_advances(name, previous, state)?;
        if previous.is_none() && overlay.rules().has(Feature::GrowthLimits) {
            producers::count(overlay, &mut record)?;
        }
        overlay.set_producer(record.id, &headers.id, Some(state));
    }
    if record.tail > start {
        watch::appended(overlay, name, &mut record)?;
        retention::appended(overlay, name, &mut record, start.position(), at)?;
    } else if append.close {
        watch::closed(overlay, name, &mut record)?;
    }
    overlay.append(record.id, start.position(), append.payload);
    overlay.notify(
        name,
        TailEvent::Tail {
            next_offset: record.tail,
            closed: record.closed,
        },
    );
    overlay.put_stream(name, record);
    Ok(response)
}

/// Whether an append stores nothing, whatever the stream's tail. That outcome takes precedence over an unexpected tail: a
/// producer's retry finds the tail that its first attempt moved.
pub(super) fn is_duplicate_or_refused(
    overlay: &mut Overlay<'_>,
    record: &StreamRecord,
    append: &Append,
) -> Result<bool, StorageError> {
    if record.import.is_some() {
        return Ok(true);
    }
    if record.closed {
        return Ok(repeated_close(record, append) != Ok(None));
    }
    if !append.payload.is_empty() && check_content_type(record, append.content_type.as_ref()).is_err() {
        return Ok(true);
    }
    let Some(headers) = &append.producer else {
        return Ok(false);
    };
    let state = overlay.producer(record.id, &headers.id)?.map(unmarked);
    Ok(!matches!(
        check_producer(state, headers),
        Ok(ProducerDecision::Accepted(_))
    ))
}

/// The outcome of a successful write that stores nothing. It renews a TTL and a writer timeout as well.
fn unchanged(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    mut record: StreamRecord,
    producer: Option<ProducerAck>,
    at: Moment,
) -> Appended {
    let response = Appended {
        next_offset: record.next_offset(),
        closed: record.closed,
        producer,
    };
    if writer_timeout::renew(overlay, name, &mut record, at) {
        overlay.put_stream(name, record);
    }
    response
}

/// On a closed stream, a repetition of the closing write succeeds, and so does a plain close. Producer id, epoch and
/// sequence number alone identify the repetition (protocol section 5.2.1).
fn repeated_close(record: &StreamRecord, append: &Append) -> Result<Option<ProducerAck>, AppendError> {
    let closed = AppendError::Closed {
        next_offset: record.next_offset(),
    };
    match &append.producer {
        None if append.close && append.payload.is_empty() => Ok(None),
        None => Err(closed),
        Some(headers) if record.closed_by.as_ref() == Some(&closed_by(headers)) => {
            let state = ProducerState {
                epoch: headers.epoch,
                last_seq: headers.seq,
            };
            Ok(Some(ack(state, true)))
        }
        Some(_) => Err(closed),
    }
}

fn check_content_type(record: &StreamRecord, given: Option<&ContentType>) -> Result<(), AppendError> {
    if given.is_some_and(|given| given.same_media_type(&record.content_type)) {
        Ok(())
    } else {
        Err(AppendError::ContentTypeMismatch(record.content_type.clone()))
    }
}

enum ProducerDecision {
    Accepted(ProducerState),
    Repeated(ProducerAck),
}

fn check_producer(state: Option<ProducerState>, headers: &ProducerHeaders) -> Result<ProducerDecision, AppendError> {
    match producer::check(state, headers.epoch, headers.seq) {
        ProducerCheck::Accept(state) => Ok(ProducerDecision::Accepted(state)),
        ProducerCheck::Duplicate(state) => Ok(ProducerDecision::Repeated(ack(state, true))),
        ProducerCheck::Fenced { current_epoch } => Err(AppendError::EpochFenced { current_epoch }),
        ProducerCheck::Gap { expected, received } => Err(AppendError::SequenceGap { expected, received }),
        ProducerCheck::EpochMustStartAtZero => Err(AppendError::EpochMustStartAtZero),
    }
}

fn check_advances(name: &StreamName, previous: Option<ProducerState>, next: ProducerState) -> Result<(), StorageError> {
    let advances = previous.is_none_or(|previous| (previous.epoch, previous.last_seq) < (next.epoch, next.last_seq));
    Ok(APPLIED_ONCE.check(advances, || {
        format!("a producer of {name} would go from {previous:?} to {next:?}")
    })?)
}

fn ack(state: ProducerState, duplicate: bool) -> ProducerAck {
    ProducerAck {
        epoch: state.epoch,
        highest_seq: state.last_seq,
        duplicate,
    }
}

fn closed_by(headers: &ProducerHeaders) -> ClosedBy {
    ClosedBy {
        producer: headers.id.to_string(),
        epoch: headers.epoch,
        seq: headers.seq,
    }
}

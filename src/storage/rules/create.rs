//! Creates a stream, or confirms that it exists as described (protocol section 5.1).

use weir_protocol::reason::{FaultReason, Mismatch};

use weir_protocol::{
    ContentType, Create, CreateError, CreateStreamResult, Created, Feature, History, Lifetime, Offset, Payload,
    Precondition, StreamName, TailEvent, Unmet, Window,
};

use crate::features::retention;
use crate::overlay::Overlay;
use crate::rules::fork::{self, Origin};
use crate::rules::{Stop, delete, precondition, remote, snapshot, to_result, watch};
use crate::types::command::{self, Refusal, Target, WriteReply};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord, WriterTimeout};
use crate::types::reference::{ForkKey, ResolvedOrigin};

/// Checks the command's options, runs the create, and gives a new stream its snapshot and its timeouts.
pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    command: command::Create,
    at: Moment,
) -> Result<WriteReply<Created, CreateError>, Stop<Refusal>> {
    let name = &command.name;
    let before = overlay.load_shared(name)?;
    let existing = before.as_deref().filter(|record| record.is_visible(at));
    if let Some(seconds) = command.writer_timeout
        && existing.is_some_and(|record| record.writer.is_none_or(|writer| writer.seconds != seconds))
    {
        return Ok(Target::Unchecked.reply(Err(CreateError::ConfigMismatch(Mismatch::WriterTimeout))));
    }
    let mut target = precondition::check(overlay, command.precondition, existing, None, at)?;
    if existing.is_none() && command.precondition.unwrap_or_default() != Precondition::default() {
        return Err(precondition::refusal(Unmet::Incarnation(None)));
    }
    let result = create(overlay, &command, at);
    let result = to_result(result)?;
    if result.is_ok()
        && let Some(mut record) = overlay.load(name)?
    {
        if command.precondition.is_some() && overlay.rules().has(Feature::Preconditions) {
            target = Target::Checked(Some(record.incarnation()));
        }
        let is_new = before.is_none_or(|before| before.id != record.id);
        if is_new && let Some(inherited) = command.inherited_snapshot {
            snapshot::inherit(&mut record, inherited.position());
            overlay.put_stream(name, record.clone());
        }
        if is_new && let Some(seconds) = command.writer_timeout {
            record.writer = Some(WriterTimeout {
                start_seconds: command.start_timeout.unwrap_or(0),
                ..WriterTimeout::new(seconds, at)
            });
            overlay.put_with_deadline(name, record, at);
        }
    }
    Ok(target.reply(result))
}

fn create(overlay: &mut Overlay<'_>, command: &command::Create, at: Moment) -> Result<Created, Stop<CreateError>> {
    let name = &command.name;
    let create = &command.request;
    let window = command.window;
    if let Some(mut record) = overlay.load(name)? {
        if record.state == State::Importing {
            return Err(Stop::Refused(FaultReason::BeingImported.fault().into()));
        }
        if is_retried_create(&record, name, command.origin.as_ref()) {
            return Ok(response(CreateStreamResult::Created, &record));
        }
        if !record.is_expired(at) {
            let confirmed = confirm(&record, create, window).map_err(Stop::Refused)?;
            if overlay.rules().has(Feature::RenewalByCreate) && record.touch(at) {
                overlay.put_stream(name, record);
            }
            return Ok(confirmed);
        }
        if overlay.rules().has(Feature::ConfirmedExpiry)
            && let Some(result) = protect_expired(&record, create, window, at)
        {
            return result.map_err(Stop::Refused);
        }
        if overlay.has_forks(record.id)? {
            return Err(Stop::Refused(CreateError::NameHeld));
        }
        overlay.notify(name, TailEvent::Gone);
        delete::remove(overlay, name, record)?;
    }
    let content_type = create.content_type.as_ref();
    let lifetime = create.lifetime;
    let origin = match (&create.fork, command.origin.clone()) {
        (Some(_), Some(ResolvedOrigin::Existing)) => return Err(Stop::Refused(CreateError::Elsewhere)),
        (Some(request), Some(ResolvedOrigin::Retained(retained))) => {
            remote::adopt(retained, window.earliest, request, at)?
        }
        (Some(request), Some(ResolvedOrigin::Boundary(boundary))) => {
            fork::resolve(overlay, request, content_type, lifetime, Some(boundary), at)?
        }
        (Some(request), None) => fork::resolve(overlay, request, content_type, lifetime, None, at)?,
        (None, _) => Origin {
            content_type: create.content_type.clone().unwrap_or_else(ContentType::octet_stream),
            lifetime: create.lifetime,
            base: Offset::ZERO,
            earliest: Offset::ZERO,
            fork: None,
            history: History::default(),
            snapshot_bytes: 0,
        },
    };
    let payload = create.payload.clone();
    let room = overlay.check_room(name, payload.stored_bytes());
    room.map_err(|fault| Stop::Refused(fault.into()))?;
    let too_long = Stop::Refused(CreateError::TooLong);
    let tail = origin.base.checked_add(payload.stored_bytes()).ok_or(too_long)?;
    let mut record = StreamRecord {
        base: origin.base,
        tail,
        message_count: payload.lengths().len() as u64,
        closed: create.closed,
        fork: origin.fork,
        ..StreamRecord::new(overlay.allocate_id()?, origin.content_type, origin.lifetime, at)
    };
    if overlay.rules().has(Feature::Histories) {
        record.history = origin.history;
        record.branch(name, origin.base, overlay.rules(), at);
    }
    if overlay.rules().has(Feature::WholeBeginnings) {
        record.created_with = Some(checksum(&payload));
        record.retention.snapshot_bytes = origin.snapshot_bytes;
    }
    let earliest = origin.earliest;
    retention::created(overlay, name, &mut record, Window { earliest, ..window }, at)?;
    record.indexed_deadline = record.deadline(overlay.rules(), at);
    overlay.set_deadline(name, None, record.indexed_deadline);
    if let Some(fork) = record.fork.as_ref().filter(|fork| fork.remote.is_none()) {
        overlay.set_fork(fork.source_id, ForkKey::Local(name.clone()), true);
        if let Some(snapshot) = overlay
            .load_shared(&fork.source)?
            .and_then(|source| source.retention.snapshot)
        {
            snapshot::inherit(&mut record, snapshot);
        }
    }
    crate::features::split::created(overlay, name, &mut record, at)?;
    overlay.append(record.id, record.base.position(), payload);
    announce(overlay, name, &record)?;
    let response = response(CreateStreamResult::Created, &record);
    overlay.put_stream(name, record);
    Ok(response)
}

/// Tells watchers and subscriptions of a new stream.
pub(super) fn announce(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &StreamRecord,
) -> Result<(), StorageError> {
    let event = TailEvent::Tail {
        next_offset: record.tail,
        closed: record.closed,
    };
    overlay.notify(name, event);
    watch::created(overlay, name, record)
}

/// Whether this same command, now retried, created `record`.
fn is_retried_create(record: &StreamRecord, name: &StreamName, resolved: Option<&ResolvedOrigin>) -> bool {
    match resolved {
        Some(ResolvedOrigin::Retained(retained)) => record.reference(name).as_ref() == Some(&retained.reference),
        _ => false,
    }
}

/// Returns a response if the expired `record` must not be replaced. The wall clock may be ahead: replacing the stream would
/// then leave it empty once the clock is corrected.
///
/// A request with the same `ExpiresAt` gets the same response as before the expiry. A new stream would be expired already, so
/// replacing this one gains nothing. Any other request is refused as unavailable while the expiry is not certain. After an
/// ordinary expiry it is certain, and the request replaces the stream at once.
fn protect_expired(
    record: &StreamRecord,
    create: &Create,
    window: Window,
    at: Moment,
) -> Option<Result<Created, CreateError>> {
    let is_instant = matches!(record.lifetime, Lifetime::ExpiresAt(_));
    if record.state == State::Live && is_instant && create.lifetime == record.lifetime {
        return Some(confirm(record, create, window));
    }
    if record.has_surely_expired(at) {
        return None;
    }
    Some(Err(CreateError::Fault(FaultReason::UnsettledEnd.fault())))
}

/// The name is taken: a matching request succeeds, any other is a conflict.
fn confirm(record: &StreamRecord, create: &Create, window: Window) -> Result<Created, CreateError> {
    if record.state != State::Live {
        return Err(CreateError::NameHeld);
    }
    let mismatch = if !same_content_type(record, create) {
        Some(Mismatch::ContentType)
    } else if !same_lifetime(record, create) {
        Some(Mismatch::Lifetime)
    } else if record.closed != create.closed {
        Some(Mismatch::ClosedState)
    } else if !same_fork(record, create) {
        Some(Mismatch::ForkOrigin)
    } else if window.retention.is_limited() && record.retention.own_limits != Some(window.retention.into()) {
        // A request without limits matches any: frameworks repeat the create without knowing them.
        Some(Mismatch::Retention)
    } else if !create.payload.is_empty() && record.created_with.is_some_and(|sum| sum != checksum(&create.payload)) {
        // A success would tell the client that its messages are stored.
        Some(Mismatch::Body)
    } else {
        None
    };
    match mismatch {
        Some(mismatch) => Err(CreateError::ConfigMismatch(mismatch)),
        None => Ok(response(CreateStreamResult::AlreadyExists, record)),
    }
}

/// 0, which takes one byte to store, if there are no messages.
fn checksum(payload: &Payload) -> u32 {
    crc32c::crc32c(payload.bytes())
}

fn same_content_type(record: &StreamRecord, create: &Create) -> bool {
    match &create.content_type {
        Some(given) => given.same_media_type(&record.content_type),
        // A fork has its source's type. Whether that matches depends on the origin.
        None if record.fork.is_some() || create.fork.is_some() => true,
        None => record.content_type.same_media_type(&ContentType::octet_stream()),
    }
}

fn same_lifetime(record: &StreamRecord, create: &Create) -> bool {
    let inherits = create.fork.is_some() && create.lifetime == weir_protocol::Lifetime::Forever;
    match &record.fork {
        Some(fork) if inherits => fork.inherited_lifetime,
        _ => record.lifetime == create.lifetime,
    }
}

/// A fork matches when the request names the same source and the same boundary: as first requested, or as resolved then. An
/// omitted offset matches any, as it is resolved only once.
fn same_fork(record: &StreamRecord, create: &Create) -> bool {
    match (&record.fork, &create.fork) {
        (None, None) => true,
        (Some(fork), Some(request)) => {
            let offset_matches = request.offset.is_none() || fork.requested_offset == request.offset;
            let as_requested = offset_matches && fork.sub_offset == request.sub_offset;
            let as_resolved = request.offset == Some(record.base) && request.sub_offset == 0;
            // A fork of earlier rules has no tags to compare.
            let has_history = |offset| record.created_with.is_none() || record.history.admits(offset);
            fork.source == request.source && request.offset.is_none_or(has_history) && (as_requested || as_resolved)
        }
        _ => false,
    }
}

fn response(status: CreateStreamResult, record: &StreamRecord) -> Created {
    Created {
        status,
        content_type: record.content_type.clone(),
        next_offset: record.next_offset(),
        closed: record.closed,
    }
}

//! The queue of streams that are due for a trim, by time, and the command that trims them.
//!
//! A size limit needs a message boundary, which may be in another group or in a damaged row. So the leader finds it by
//! reading, and applying the command only compares numbers.

use weir_protocol::{StreamName, Timestamp};
use weir_subscription::PRODUCER_PREFIX;

use super::key::Key;
use super::{Delete, Sweep, pins, policy};
use crate::contract::Storage;
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::limits::{LAZY_SWEEP_MS, URGENT_EXCESS_BYTES};
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};

/// Up to `limit` streams that were due before `now` on the steady clock, the most overdue first.
pub fn due(storage: &dyn Storage, now: Timestamp, limit: usize) -> Result<Vec<StreamName>, StorageError> {
    let (from, until) = Key::due(now.as_millis().max(1));
    let names: Vec<String> = entry::decode_all(&storage.entries(&from, &until, limit)?)?;
    let damaged = |error| StorageError::Damaged(format!("a name in the queue of sweeps: {error}"));
    names
        .iter()
        .map(|name| StreamName::new(name).map_err(damaged))
        .collect()
}

pub(super) fn sweep(overlay: &mut Overlay<'_>, sweep: &Sweep, at: Moment, delete: Delete) -> Result<(), StorageError> {
    let now = at.steady.as_millis();
    let Ok(name) = StreamName::new(&sweep.stream) else {
        return Ok(());
    };
    let Some(mut record) = overlay.load(&name)? else {
        return Ok(());
    };
    dequeue(overlay, &name, &mut record);
    if !overlay.ownership().owns(name.as_str()) {
        return Ok(());
    }
    policy::refresh(overlay, &name, &mut record, at)?;
    if record.import.is_some() {
        // Limits wait for the import, as they would count its hidden parts.
        pins::free_unpinned(overlay, &name, &mut record)?;
        enqueue(overlay, &name, &mut record, now.saturating_add(LAZY_SWEEP_MS));
        overlay.put_stream(&name, record);
        return Ok(());
    }
    if record.state == State::Live && record.retention.deletion_time(record.tail).is_some_and(|at| at < now) {
        if !is_wake_stream(overlay, &record)? {
            overlay.begin_command();
            return delete(overlay, &name, record);
        }
        record.retention.deletes_when_empty = false;
    }
    let limits = record.retention.limits();
    let size_target = limits.size_target(record.tail);
    let is_valid = sweep.stream_id == record.id && sweep.boundary <= size_target;
    let by_size = if is_valid { sweep.boundary } else { 0 };
    let by_age = record.retention.age_target(limits, record.tail, now);
    record.retention.trim(by_size.max(by_age));
    pins::free_unpinned(overlay, &name, &mut record)?;
    schedule_by_age(overlay, &name, &mut record);
    // With an unchanged target, the remaining excess is a part of one message, and waits for the next append.
    if is_valid && sweep.target != size_target {
        schedule(overlay, &name, &mut record, now);
    } else if !is_valid && excess_bytes(&record) > 0 {
        enqueue(overlay, &name, &mut record, now.saturating_add(LAZY_SWEEP_MS));
    }
    overlay.put_stream(&name, record);
    Ok(())
}

/// Queues a stream whose limits will drop something. A small excess waits, so that one trim covers many appends.
pub(super) fn schedule(overlay: &mut Overlay<'_>, name: &StreamName, record: &mut StreamRecord, now: u64) {
    schedule_by_age(overlay, name, record);
    let excess = excess_bytes(record);
    if excess > 0
        && let Some(limit) = record.retention.limits().bytes
    {
        let delay = if excess < limit.min(URGENT_EXCESS_BYTES) {
            LAZY_SWEEP_MS
        } else {
            0
        };
        enqueue(overlay, name, record, now.saturating_add(delay));
    }
}

/// Whether a subscription has appended wake events to the stream. Its later appends would fail if the stream were deleted.
fn is_wake_stream(overlay: &Overlay<'_>, record: &StreamRecord) -> Result<bool, StorageError> {
    /// More than one, as an application's producers may have ids with the same prefix.
    const CANDIDATES: usize = 16;
    let is_subscription = |number: &str| number.len() == 16 && u64::from_str_radix(number, 16).is_ok();
    let next = overlay.producers(record.id, PRODUCER_PREFIX, CANDIDATES)?;
    Ok(next
        .iter()
        .any(|(id, _)| id.strip_prefix(PRODUCER_PREFIX).is_some_and(is_subscription)))
}

fn schedule_by_age(overlay: &mut Overlay<'_>, name: &StreamName, record: &mut StreamRecord) {
    let Some(period) = record.retention.limits().period_ms() else {
        return;
    };
    let oldest = record.retention.marks(record.tail).next();
    if let Some((written_at, _)) = oldest {
        enqueue(overlay, name, record, written_at.saturating_add(period));
    } else if record.state == State::Live
        && let Some(at) = record.retention.deletion_time(record.tail)
    {
        enqueue(overlay, name, record, at);
    }
}

/// The bytes beyond the size limit. A tombstone has none, as the leader cannot read it.
fn excess_bytes(record: &StreamRecord) -> u64 {
    if record.state != State::Live {
        return 0;
    }
    record
        .retention
        .limits()
        .size_target(record.tail)
        .saturating_sub(record.retention.earliest)
}

/// Queues a stream for the time `at`, unless it is due earlier.
pub(super) fn enqueue(overlay: &mut Overlay<'_>, name: &StreamName, record: &mut StreamRecord, at: u64) {
    if record.retention.sweep_at.is_none_or(|queued| at < queued) {
        dequeue(overlay, name, record);
        record.retention.sweep_at = Some(at);
        let stream = name.as_str();
        overlay.put_entry(Key::Due { at, stream }.encode(), entry::encode(&name.to_string()));
    }
}

pub(crate) fn dequeue(overlay: &mut Overlay<'_>, name: &StreamName, record: &mut StreamRecord) {
    if let Some(at) = record.retention.sweep_at.take() {
        let stream = name.as_str();
        overlay.put_entry(Key::Due { at, stream }.encode(), None);
    }
}

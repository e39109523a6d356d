//! Deletes a stream, or turns it into a tombstone if it has forks (protocol sections 4.2 and 5.4).

use weir_protocol::{DeleteError, Feature, StreamName, TailEvent, Timestamp};

use crate::features::retention::{self, pins};
use crate::features::tier;
use crate::overlay::Overlay;
use crate::rules::{Stop, precondition, to_result, watch};
use crate::types::command::{Delete, Refusal, WriteReply};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};
use crate::types::reference::ForkKey;

pub(super) fn apply(
    overlay: &mut Overlay<'_>,
    command: &Delete,
    at: Moment,
) -> Result<WriteReply<(), DeleteError>, Stop<Refusal>> {
    let stored = overlay.load_shared(&command.name)?;
    let target = precondition::check(overlay, command.precondition, stored.as_deref(), None, at)?;
    Ok(target.reply(to_result(delete(overlay, &command.name, at))?))
}

fn delete(overlay: &mut Overlay<'_>, name: &StreamName, at: Moment) -> Result<(), Stop<DeleteError>> {
    let record = overlay.load(name)?.filter(|record| !record.is_expired(at));
    let record = record.ok_or(Stop::Refused(DeleteError::NotFound))?;
    if record.state == State::Deleted {
        return Err(Stop::Refused(DeleteError::Gone));
    }
    Ok(delete_live(overlay, name, record)?)
}

pub(crate) fn delete_live(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: StreamRecord,
) -> Result<(), StorageError> {
    overlay.notify(name, TailEvent::Gone);
    if overlay.has_forks(record.id)? {
        make_tombstone(overlay, name, record, State::Deleted)?;
    } else {
        remove(overlay, name, record)?;
    }
    Ok(())
}

/// Turns a stream into a tombstone: clients no longer see it, its forks still have what they have inherited.
pub(crate) fn make_tombstone(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    mut record: StreamRecord,
    state: State,
) -> Result<(), StorageError> {
    overlay.set_deadline(name, record.indexed_deadline, None);
    record.indexed_deadline = None;
    watch::gone(overlay, name, &mut record)?;
    record.state = state;
    record.import = None;
    if overlay.rules().has(Feature::TrimmedTombstones) {
        record.retention.trim(record.tail.position());
        pins::free_unpinned(overlay, name, &mut record)?;
    }
    overlay.put_stream(name, record);
    Ok(())
}

/// Removes a stream without forks, and then each tombstone that lost its last fork by this, up to the limit of one command.
/// A source in another group gets a release through the outbox.
pub(crate) fn remove(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    mut record: StreamRecord,
) -> Result<(), StorageError> {
    let mut name = name.clone();
    watch::gone(overlay, &name, &mut record)?;
    loop {
        retention::removed(overlay, &name, &mut record)?;
        tier::removed(overlay, &record);
        overlay.remove_stream(&name, &record);
        if let Some(reference) = record.reference(&name) {
            overlay.queue_release(reference);
            return Ok(());
        }
        let Some(fork) = record.fork else {
            return Ok(());
        };
        overlay.set_fork(fork.source_id, ForkKey::Local(name), false);
        let source = overlay.load(&fork.source)?.filter(|source| source.id == fork.source_id);
        match source {
            Some(mut source) if source.state != State::Live && !overlay.has_forks(source.id)? => {
                if !overlay.consume_cascade_budget() {
                    // This deadline is always due, so the next expiry sweep continues here.
                    let always_due = Some(Timestamp::default());
                    overlay.set_deadline(&fork.source, source.indexed_deadline, always_due);
                    source.indexed_deadline = always_due;
                    overlay.put_stream(&fork.source, source);
                    return Ok(());
                }
                name = fork.source;
                record = source;
            }
            _ => return Ok(()),
        }
    }
}

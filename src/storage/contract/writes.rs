//! Turns each write of [`Storage`] into a command.
//!
//! A program gets what a client of an upgraded node gets: its input is checked first, and the newest rules apply. A node also sweeps
//! expired streams and frees space by itself, so these functions do that where it matters.

use weir_protocol::validity::{InvalidWrite, framed, prior_failure};
use weir_protocol::{
    Append, AppendError, Appended, Create, CreateError, CreateStreamResult, Created, DeleteError, Fault, HeadError,
    Lifetime, StreamName, Timestamp, WriteResult,
};

use super::Storage;
use crate::types::command::{self, Batch, Command, Expired, Operation, Reply, unconditional};
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::version::RulesVersion;

/// How many streams one command of [`expire_in_steps`] examines.
const EXPIRED_PER_COMMAND: usize = 1000;

/// A read waits for the disk at most so often within its stream's TTL.
const DURABLE_RENEWALS_PER_TTL: u64 = 16;

pub(super) fn create(
    storage: &(impl Storage + ?Sized),
    name: &StreamName,
    mut create: Create,
    at: Moment,
) -> Result<Created, CreateError> {
    create.check().map_err(Fault::from)?;
    create.payload = framed(create.content_type.as_ref(), &create.payload).map_err(Fault::from)?;
    let is_past = matches!(create.lifetime, Lifetime::ExpiresAt(deadline) if deadline <= at.settled);
    let is_blocked = |result: &Result<Created, CreateError>| match result {
        // The rules confirm an expired stream with the same deadline, as they allow for a wrong clock.
        Ok(created) => is_past && created.status == CreateStreamResult::AlreadyExists,
        Err(CreateError::ConfigMismatch(_)) => is_past,
        Err(CreateError::NameHeld) => true,
        Err(CreateError::Fault(fault)) => is_full(fault),
        Err(_) => false,
    };
    let created = write_or_sweep(storage, command::Create::new(name.clone(), create), at, is_blocked)?;
    // It may have replaced an expired stream.
    free_space(storage);
    Ok(created)
}

/// Also returns the stored size of the messages.
pub(super) fn append(
    storage: &(impl Storage + ?Sized),
    name: &StreamName,
    mut append: Append,
    at: Moment,
) -> Result<(Appended, u64), AppendError> {
    if let Some(producer) = &append.producer {
        producer
            .check()
            .map_err(|error| Fault::from(InvalidWrite::Producer(error)))?;
    }
    let payload = append
        .check_content()
        .and_then(|()| framed(append.content_type.as_ref(), &append.payload));
    append.payload = payload.map_err(|invalid| preferred_error(storage, name, &append, invalid, at))?;
    let bytes = append.payload.stored_bytes();
    let is_blocked = |result: &_| matches!(result, Err(AppendError::Fault(fault)) if is_full(fault));
    let appended = write_or_sweep(storage, command::Append::new(name.clone(), append), at, is_blocked);
    Ok((appended?, bytes))
}

/// What is wrong with the stream comes before what is wrong with the messages.
fn preferred_error(
    storage: &(impl Storage + ?Sized),
    name: &StreamName,
    append: &Append,
    invalid: InvalidWrite,
    at: Moment,
) -> AppendError {
    let prior = match storage.head(name, at) {
        Ok(stream) => prior_failure(&stream, append.content_type.as_ref()),
        Err(HeadError::NotFound) => Some(AppendError::NotFound),
        Err(HeadError::Gone) => Some(AppendError::Gone),
        Err(HeadError::Fault(fault)) => Some(fault.into()),
    };
    prior.unwrap_or_else(|| Fault::from(invalid).into())
}

pub(super) fn delete(storage: &(impl Storage + ?Sized), name: &StreamName, at: Moment) -> Result<(), DeleteError> {
    write(storage, command::Delete::new(name.clone()), at)?;
    free_space(storage);
    Ok(())
}

/// Renews a TTL after a read, and returns the new deadline. A store that takes no writes can still be read.
pub(super) fn renew(storage: &(impl Storage + ?Sized), name: &StreamName, at: Moment) -> Option<Timestamp> {
    let stream = storage.head(name, at).ok()?;
    let (Lifetime::Ttl(seconds), Some(before)) = (stream.lifetime, stream.expires_at) else {
        return None;
    };
    let after = at.wall.plus_seconds(seconds).max(before);
    let step_ms = (seconds.saturating_mul(1000) / DURABLE_RENEWALS_PER_TTL).max(1);
    let mut batch = Batch::of([command::Touch::new(name.clone())], at);
    batch.durable = before.as_millis() / step_ms != after.as_millis() / step_ms;
    let renewed = storage.apply(batch);
    renewed
        .inspect_err(|error| tracing::warn!(%error, "a read cannot renew its stream's TTL"))
        .ok()?;
    Some(after)
}

pub(super) fn expire(storage: &(impl Storage + ?Sized), cutoff: Moment, at: Moment) -> Result<usize, StorageError> {
    let removed = expire_in_steps(|limit| match apply(storage, command::Expire::new(cutoff, limit), at)? {
        // One command removes only a part of a long chain of tombstones.
        Reply::Expire(expired) => Ok(Expired {
            more: expired.more || (expired.removed > 0 && storage.has_due(cutoff)?),
            ..expired
        }),
        // A split has paused expiry.
        _ => Ok(Expired::default()),
    })?;
    free_space(storage);
    Ok(removed)
}

/// Repeats a write after a sweep, if expired streams may have blocked it by keeping a name or space. No other write sweeps, as a
/// sweep at a wrong time removes other streams too.
fn write_or_sweep<T, E: From<Fault>>(
    storage: &(impl Storage + ?Sized),
    operation: impl Clone + Operation<Output = WriteResult<T, E>>,
    at: Moment,
    is_blocked: impl Fn(&Result<T, E>) -> bool,
) -> Result<T, E> {
    let result = write(storage, operation.clone(), at);
    if is_blocked(&result) && sweep_if_due(storage, at) == Ok(true) {
        write(storage, operation, at)
    } else {
        result
    }
}

/// Removes the streams that have expired by the settled time. Returns whether there were any.
fn sweep_if_due(storage: &(impl Storage + ?Sized), at: Moment) -> Result<bool, StorageError> {
    let cutoff = Moment { wall: at.settled, ..at };
    Ok(storage.has_due(cutoff)? && expire(storage, cutoff, at)? > 0)
}

/// The removal is durable already, so it must not be reported as failed. A store that has failed says so at its next write.
fn free_space(storage: &(impl Storage + ?Sized)) {
    while storage
        .maintain()
        .inspect_err(|error| tracing::warn!(%error, "space cannot be freed"))
        == Ok(true)
    {}
}

/// Repeats `step`, which examines up to so many streams, until none is left. Returns how many it has removed.
fn expire_in_steps(step: impl Fn(usize) -> Result<Expired, StorageError>) -> Result<usize, StorageError> {
    let mut removed = 0;
    loop {
        let expired = step(EXPIRED_PER_COMMAND)?;
        removed += expired.removed;
        if !expired.more {
            return Ok(removed);
        }
    }
}

fn is_full(fault: &Fault) -> bool {
    matches!(fault, Fault::QuotaExceeded { .. } | Fault::StorageFull)
}

fn write<T, E: From<Fault>, O>(storage: &(impl Storage + ?Sized), operation: O, at: Moment) -> Result<T, E>
where
    O: Operation<Output = WriteResult<T, E>>,
{
    let reply = apply(storage, operation, at).map_err(Fault::from);
    Ok(O::output(reply).map_err(unconditional)?.result)
}

fn apply(storage: &(impl Storage + ?Sized), operation: impl Operation, at: Moment) -> Result<Reply, StorageError> {
    // Earlier rules exist for replicas that must agree with earlier releases, and they have those releases' faults.
    let upgrade = Command::from(command::Upgrade::new(RulesVersion::NEWEST));
    let mut batch = Batch::of([upgrade, operation.into()], at);
    batch.durable = true;
    let reply = storage.apply(batch)?.replies.pop();
    reply.ok_or_else(|| StorageError::Failed("a command had no reply".to_owned()))
}

//! Retention and quotas in a store.
//!
//! | file | contents |
//! |---|---|
//! | `key` | the keys of entries |
//! | `pins` | the ranges that forks need, and freeing the others |
//! | `policy` | policies by prefix, and installing them |
//! | `quota` | running totals of the prefixes that have a quota |
//! | `sweep` | the queue of streams that are due, and trimming them by their limits |
//! | `split` | what the child of a split gets |
//! | `usage` | adds up streams, for operators |
//!
//! Invariants:
//! - A trim hides bytes. They are freed only while no fork needs them.
//! - A sweep checks the limits when it is applied, so a delayed one never drops what a later policy keeps.
//! - Ages count on the steady clock. The recorded time of a write is never earlier than the real one.
//! - A stream with something to drop or free is in the queue, or ahead of a scan. No other stream costs anything.

pub(crate) mod key;
pub(crate) mod pins;
pub(crate) mod policy;
pub(crate) mod quota;
pub(crate) mod split;
pub(crate) mod sweep;
pub(crate) mod usage;

use weir_protocol::{Feature, StreamName, Window};

pub use self::policy::{has_scans, policies, revision};
pub use self::quota::child_totals;
pub use self::sweep::due;
use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::StreamRecord;
pub use crate::types::retention::{
    Command, GroupPolicies, Policy, PolicySet, PolicyState, Sweep, Totals, parent_of_pattern, pattern_of, prefixes,
};
pub use crate::types::retention_state::Limits;
pub use crate::types::usage::{StreamUsage, Usage, UsageQuery};

/// The rule that deletes a live stream.
type Delete = fn(&mut Overlay<'_>, &StreamName, StreamRecord) -> Result<(), StorageError>;

/// Returns whether policies were installed.
pub(crate) fn apply(
    overlay: &mut Overlay<'_>,
    command: Command,
    at: Moment,
    delete: Delete,
) -> Result<bool, StorageError> {
    let installed = match command.install {
        Some(set) => policy::install(overlay, set.into())?,
        None => false,
    };
    policy::scan(overlay, command.scan as usize, at)?;
    for sweep in &command.sweeps {
        sweep::sweep(overlay, sweep, at, delete)?;
    }
    Ok(installed)
}

/// See [`crate::command::Install`].
pub(crate) fn install(
    overlay: &mut Overlay<'_>,
    policies: GroupPolicies,
    scan: u32,
    at: Moment,
) -> Result<bool, StorageError> {
    let installed = policy::install(overlay, policies)?;
    policy::scan(overlay, scan as usize, at)?;
    Ok(installed)
}

/// Gives a new stream its window, and adds it to the quotas.
pub(crate) fn created(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    window: Window,
    at: Moment,
) -> Result<(), StorageError> {
    if !overlay.rules().has(Feature::Retention) {
        return Ok(());
    }
    let now = at.steady.as_millis();
    record.retention.earliest = window.earliest.position();
    record.retention.own_limits = window.retention.is_limited().then(|| window.retention.into());
    record
        .retention
        .record_write(record.base.position()..record.tail.position(), now);
    if let Some(fork) = record.fork.as_ref().filter(|fork| fork.remote.is_none()) {
        pins::pin(overlay, &fork.source, pins::ForkId::Local(record.id), record.base)?;
    }
    policy::refresh(overlay, name, record, at)?;
    sweep::schedule(overlay, name, record, now);
    Ok(())
}

/// Records the time of an append that begins at position `start`, and adds its bytes to the quotas.
pub(crate) fn appended(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
    start: u64,
    at: Moment,
) -> Result<(), StorageError> {
    if !overlay.rules().has(Feature::Retention) {
        return Ok(());
    }
    let now = at.steady.as_millis();
    let tail = record.tail.position();
    record.retention.record_write(start..tail, now);
    sweep::schedule(overlay, name, record, now);
    quota::update(overlay, name, record, |used| used.bytes += tail - start)
}

/// Takes a removed stream out of the queue and the totals, and unpins its source.
pub(crate) fn removed(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
) -> Result<(), StorageError> {
    sweep::dequeue(overlay, name, record);
    if let Some(fork) = record.fork.as_ref().filter(|fork| fork.remote.is_none()) {
        pins::unpin(overlay, &fork.source, fork.source_id, pins::ForkId::Local(record.id))?;
    }
    quota::update(overlay, name, record, |used| used.remove_stream(record.stored_bytes()))
}

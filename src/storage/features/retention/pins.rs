//! The ranges of a source that its forks need, and freeing the trimmed bytes outside of them.
//!
//! A fork pins what could be read of its source when it was created, up to its boundary. Forks of that fork inherit no more
//! than that, and keep it as a tombstone, so they need no pins in the first source.

use std::ops::Range;

use weir_mutant::Mutant;
use weir_protocol::invariant::{FORKS_KEEP_BYTES, IS_THOROUGH};
use weir_protocol::{Feature, Offset, StreamName};

use super::key::Key;
use super::{quota, sweep};
use crate::features::tier;
use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::limits::EXAMINED_PINS;
use crate::types::record::StreamRecord;
use crate::types::reference::ForkKey;
use crate::types::view::View;
use crate::types::{entry, ranges};

#[derive(Debug, Clone, Copy)]
pub(crate) enum ForkId {
    /// The id of a stream in this store.
    Local(u64),
    /// The fork id of a reference.
    Remote(u64),
}

#[derive(prost::Message)]
struct Pin {
    #[prost(uint64, tag = "1")]
    from: u64,
    #[prost(uint64, tag = "2")]
    until: u64,
}

/// Pins a source up to a fork's boundary. Must precede adding the fork to the source's forks.
pub(crate) fn pin(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    fork: ForkId,
    boundary: Offset,
) -> Result<(), StorageError> {
    let Some(mut record) = overlay.load(name)? else {
        return Ok(());
    };
    if !overlay.rules().has(Feature::Retention) {
        return Ok(());
    }
    let source = record.id;
    let from = record.retention.earliest;
    let until = boundary.position();
    update_unpinned_until(overlay, &mut record)?;
    record.retention.pinned_until = record.retention.pinned_until.max(until);
    overlay.put_stream(name, record);
    overlay.put_entry(
        Key::Pin { source, from, fork }.encode(),
        entry::encode(&Pin { from, until }),
    );
    if from > 0 {
        overlay.put_entry(Key::PinStart { source, fork }.encode(), entry::encode(&from));
    }
    Ok(())
}

/// Removes a fork's pin. A sweep frees the bytes, so that deleting many forks examines the remaining pins once.
pub(crate) fn unpin(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    source: u64,
    fork: ForkId,
) -> Result<(), StorageError> {
    let Some(mut record) = overlay.load(name)? else {
        return Ok(());
    };
    if record.id != source || !overlay.rules().has(Feature::Retention) {
        return Ok(());
    }
    let mut from = 0;
    if record.retention.earliest > 0 {
        let start = Key::PinStart { source, fork }.encode();
        from = overlay.entry(&start)?.unwrap_or(0);
        overlay.put_entry(start, None);
        sweep::enqueue(overlay, name, &mut record, 0);
        overlay.put_stream(name, record);
    }
    overlay.put_entry(Key::Pin { source, from, fork }.encode(), None);
    Ok(())
}

/// Whether a fork has a pin in its source.
pub(crate) fn is_pinned(overlay: &Overlay<'_>, source: u64, fork: ForkId) -> Result<bool, StorageError> {
    let from: u64 = overlay.entry(&Key::PinStart { source, fork }.encode())?.unwrap_or(0);
    Ok(overlay
        .entry::<Pin>(&Key::Pin { source, from, fork }.encode())?
        .is_some())
}

/// Moves a fork's pin, if it has one, from the fork's old id to its new one.
pub(crate) fn transfer(overlay: &mut Overlay<'_>, source: u64, old: ForkId, new: ForkId) -> Result<(), StorageError> {
    let start = |fork| Key::PinStart { source, fork }.encode();
    let from: u64 = overlay.entry(&start(old))?.unwrap_or(0);
    let key = |fork| Key::Pin { source, from, fork }.encode();
    if let Some(pin) = overlay.entry::<Pin>(&key(old))? {
        overlay.put_entry(key(old), None);
        overlay.put_entry(key(new), entry::encode(&pin));
    }
    if from > 0 {
        overlay.put_entry(start(old), None);
        overlay.put_entry(start(new), entry::encode(&from));
    }
    Ok(())
}

/// The positions of a source that one of its forks has inherited. `None` for a fork of an earlier version, which has no pin.
pub(crate) fn inherited(view: &dyn View, source: u64, fork: &ForkKey) -> Result<Option<Range<u64>>, StorageError> {
    let fork = match fork {
        ForkKey::Local(name) => view.stream(name)?.map(|record| ForkId::Local(record.id)),
        ForkKey::Remote(reference) => Some(ForkId::Remote(reference.fork_id)),
    };
    let Some(fork) = fork else { return Ok(None) };
    let read = |key: Key| {
        let (from, until) = entry::only(key.encode());
        view.entries(&from, &until, 1)
    };
    let from: u64 = entry::decode_all(&read(Key::PinStart { source, fork })?)?
        .pop()
        .unwrap_or(0);
    let pin: Option<Pin> = entry::decode_all(&read(Key::Pin { source, from, fork })?)?.pop();
    Ok(pin.map(|pin| pin.from..pin.until))
}

/// Frees the stream's trimmed bytes that no fork needs.
pub(crate) fn free_unpinned(
    overlay: &mut Overlay<'_>,
    name: &StreamName,
    record: &mut StreamRecord,
) -> Result<(), StorageError> {
    let trimmed = record.base.position()..record.retention.earliest;
    if trimmed.is_empty() {
        return Ok(());
    }
    let mut skipped = weir_mutant::instead(Mutant::FreeForkPrefix, pinned(overlay, record)?, Vec::new);
    skipped.extend(record.retention.freed());
    let freed = ranges::without(trimmed, &ranges::normalized(skipped));
    if IS_THOROUGH {
        check_unpinned(overlay, record.id, &freed)?;
    }
    let bytes = ranges::size(&freed);
    record.retention.free(&freed);
    tier::freed(overlay, record, &freed);
    overlay.free(record, freed)?;
    quota::update(overlay, name, record, |used| {
        used.bytes = used.bytes.saturating_sub(bytes)
    })
}

/// Checks the ranges against every pin of the stream, however many there are.
fn check_unpinned(overlay: &Overlay<'_>, id: u64, freed: &[Range<u64>]) -> Result<(), StorageError> {
    let (first, last) = Key::pins(id);
    for Pin { from, until } in entry::decode_all::<Pin>(&overlay.entries(&first, &last, usize::MAX)?)? {
        let is_kept = freed.iter().all(|range| range.end.min(until) <= range.start.max(from));
        FORKS_KEEP_BYTES.check(is_kept, || {
            format!("stream {id} would free {freed:?}, but {from}..{until} is pinned")
        })?;
    }
    Ok(())
}

/// Ranges that cover everything that the stream's forks need.
fn pinned(overlay: &Overlay<'_>, record: &mut StreamRecord) -> Result<Vec<Range<u64>>, StorageError> {
    let (first, last) = Key::pins(record.id);
    let pins: Vec<Pin> = entry::decode_all(&overlay.entries(&first, &last, EXAMINED_PINS + 1)?)?;
    let unexamined = pins
        .get(EXAMINED_PINS)
        .map(|next| next.from..record.retention.pinned_until);
    let mut pinned: Vec<_> = pins.iter().map(|pin| pin.from..pin.until).chain(unexamined).collect();
    pinned.push(0..update_unpinned_until(overlay, record)?);
    Ok(pinned)
}

/// Stores and returns the position up to which forks of earlier versions may have inherited bytes. Their boundaries may be
/// recorded in other groups, but are never beyond the tail.
fn update_unpinned_until(overlay: &Overlay<'_>, record: &mut StreamRecord) -> Result<u64, StorageError> {
    let mut until = record.retention.unpinned_until.unwrap_or(record.tail.position());
    if until > 0 && !overlay.has_forks(record.id)? {
        until = 0;
    }
    record.retention.unpinned_until = Some(until);
    Ok(until)
}

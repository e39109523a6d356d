//! Forks between groups after a recovery, in which each group may have gone back to another moment.

use weir_protocol::Offset;

use crate::features::retention::pins::{self, ForkId};
use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::reference::{ForkKey, Inheritance, LOST_SOURCE, Reference};

/// In the source's group: keeps the source for a fork, whether or not it has done so before. Returns `false` if the source lacks
/// what the fork inherits.
pub(crate) fn attach(overlay: &mut Overlay<'_>, fork: Inheritance) -> Result<bool, StorageError> {
    let Inheritance {
        reference,
        range,
        must_be_known,
    } = fork;
    let source = overlay.load(&reference.source)?;
    let Some(source) = source.filter(|source| source.id == reference.source_id) else {
        return Ok(false);
    };
    let mut freed = source.retention.freed().into_iter();
    let is_freed = !range.is_empty() && freed.any(|freed| freed.start < range.end && range.start < freed.end);
    let Some(boundary) = Offset::new(range.end).filter(|boundary| *boundary <= source.visible_tail() && !is_freed)
    else {
        return Ok(false);
    };
    let fork = ForkId::Remote(reference.fork_id);
    let is_pinned = pins::is_pinned(overlay, source.id, fork)?;
    let name = reference.source.clone();
    let key = ForkKey::Remote(reference);
    // A fork of an earlier version has no pin.
    if must_be_known && !range.is_empty() && !is_pinned && !overlay.has_fork(source.id, &key)? {
        return Ok(false);
    }
    if source.earliest() < boundary && !is_pinned {
        pins::pin(overlay, &name, fork, boundary)?;
    }
    overlay.set_fork(source.id, key, true);
    Ok(true)
}

/// In the fork's group: trims the fork to its own bytes. Its source may get other bytes at the inherited positions, so the fork
/// no longer names it, not even for its own forks.
pub(crate) fn detach(overlay: &mut Overlay<'_>, reference: &Reference) -> Result<(), StorageError> {
    let name = &reference.fork;
    let record = overlay.load(name)?;
    let Some(mut record) = record.filter(|record| record.reference(name).as_ref() == Some(reference)) else {
        return Ok(());
    };
    if let Some(fork) = &mut record.fork {
        fork.source_id = LOST_SOURCE;
    }
    record.retention.trim(record.base.position());
    overlay.put_stream(name, record);
    Ok(())
}

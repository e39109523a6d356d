//! Forks whose source is in another group: the commands of both groups.

use weir_protocol::reason::FaultReason;
use weir_protocol::{CreateError, Feature, Lifetime, Offset};

use crate::features::retention::pins::{self, ForkId};
use crate::overlay::Overlay;
use crate::rules::fork::{self, Origin};
use crate::rules::{Stop, delete};
use crate::types::command::RetainSource;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{ForkRecord, RemoteFork, State};
use crate::types::reference::{ForkKey, Probed, Reference, Retained};

/// In the source's group: checks the fork as its create would, and keeps the source for it. Also returns the
/// earliest offset that the fork inherits.
pub(crate) fn retain(
    overlay: &mut Overlay<'_>,
    command: RetainSource,
    at: Moment,
) -> Result<(Retained, Offset), Stop<CreateError>> {
    let retain = command.retain;
    let retained_at = match command.fork_time {
        Some(fork_time) if overlay.rules().has(Feature::ClockPerGroup) => fork_time,
        Some(_) | None => at.steady,
    };
    let content_type = retain.content_type.as_ref();
    let boundary = retain.boundary;
    let origin = fork::resolve(overlay, &retain.request, content_type, retain.lifetime, boundary, at)?;
    let (source_id, depth) = origin.fork.as_ref().map_or((0, 0), |fork| (fork.source_id, fork.depth));
    let reference = Reference {
        fork_id: retain.fork_id,
        retained_at,
        source: retain.request.source,
        source_id,
        fork: retain.fork,
    };
    pins::pin(
        overlay,
        &reference.source,
        ForkId::Remote(reference.fork_id),
        origin.base,
    )?;
    overlay.set_fork(source_id, ForkKey::Remote(reference.clone()), true);
    let retained = Retained {
        reference,
        base: origin.base,
        content_type: origin.content_type,
        lifetime: origin.lifetime,
        inherited_lifetime: retain.lifetime == Lifetime::Forever,
        depth,
        history: origin.history,
        snapshot_bytes: origin.snapshot_bytes,
    };
    Ok((retained, origin.earliest))
}

/// In the source's group: drops a reference, and the tombstone that lost its last fork by this.
pub(crate) fn release(overlay: &mut Overlay<'_>, reference: Reference) -> Result<(), StorageError> {
    let name = reference.source.clone();
    let id = reference.source_id;
    pins::unpin(overlay, &name, id, ForkId::Remote(reference.fork_id))?;
    overlay.set_fork(id, ForkKey::Remote(reference), false);
    match overlay.load(&name)?.filter(|source| source.id == id) {
        Some(source) if source.state != State::Live && !overlay.has_forks(id)? => {
            delete::remove(overlay, &name, source)
        }
        _ => Ok(()),
    }
}

/// In the fork's group: checks whether the fork exists or can still be created. A tombstone counts, as it needs its source
/// like any other fork.
pub(crate) fn probe(overlay: &mut Overlay<'_>, reference: &Reference, at: Moment) -> Result<Probed, StorageError> {
    let record = overlay.load(&reference.fork)?;
    let mut stored_reference = record.and_then(|record| record.reference(&reference.fork));
    // Earlier rules date a fork anew each time that a split converts it.
    if let Some(stored) = &mut stored_reference
        && overlay.rules().has(Feature::Recovery)
    {
        stored.retained_at = reference.retained_at;
    }
    Ok(Probed {
        exists: stored_reference.as_ref() == Some(reference),
        decided: reference.is_decided(at.steady),
    })
}

/// In the fork's group: the new fork's origin. Fails once [`crate::RETAINED_FOR_MS`] have passed since the retain.
pub(crate) fn adopt(
    retained: Retained,
    earliest: Offset,
    request: &weir_protocol::ForkRequest,
    at: Moment,
) -> Result<Origin, Stop<CreateError>> {
    if retained.reference.is_decided(at.steady) {
        let late = FaultReason::LateFork.fault();
        return Err(Stop::Refused(CreateError::Fault(late)));
    }
    Ok(Origin {
        content_type: retained.content_type,
        lifetime: retained.lifetime,
        base: retained.base,
        history: retained.history,
        snapshot_bytes: retained.snapshot_bytes,
        earliest: earliest.min(retained.base),
        fork: Some(ForkRecord {
            source: retained.reference.source,
            source_id: retained.reference.source_id,
            requested_offset: request.offset,
            sub_offset: request.sub_offset,
            inherited_lifetime: retained.inherited_lifetime,
            remote: Some(RemoteFork {
                fork_id: retained.reference.fork_id,
                retained_at: retained.reference.retained_at.as_millis(),
            }),
            depth: retained.depth,
        }),
    })
}

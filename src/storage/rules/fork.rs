//! Resolves a fork's origin: where it leaves its source (protocol section 4.2).

use std::ops::ControlFlow;

use weir_protocol::{ContentType, CreateError, Feature, ForkRequest, History, Lifetime, Offset};

use crate::overlay::Overlay;
use crate::rules::{Stop, chain, snapshot};
use crate::types::error::StorageError;
use crate::types::limits::MAX_FORK_DEPTH;
use crate::types::moment::Moment;
use crate::types::record::{ForkRecord, State, StreamRecord};
use crate::types::reference::Boundary;
use crate::types::version::RulesVersion;
use crate::types::view::Lookup;

/// What a new stream gets from its origin.
pub(crate) struct Origin {
    pub(crate) content_type: ContentType,
    pub(crate) lifetime: Lifetime,
    /// Where its own bytes begin.
    pub(crate) base: Offset,
    /// Where its inherited bytes begin.
    pub(crate) earliest: Offset,
    pub(crate) fork: Option<ForkRecord>,
    /// That of its source.
    pub(crate) history: History,
    /// The size of the snapshot that it inherits, or 0.
    pub(crate) snapshot_bytes: u64,
}

/// Checks a fork's request against its source, and finds the boundary. `resolved` is the boundary if it was found by
/// reading from other groups or from the cold tier.
pub(crate) fn resolve(
    overlay: &mut Overlay<'_>,
    request: &ForkRequest,
    content_type: Option<&ContentType>,
    lifetime: Lifetime,
    resolved: Option<Boundary>,
    at: Moment,
) -> Result<Origin, Stop<CreateError>> {
    let refused = |error| Err(Stop::Refused(error));
    if !overlay.ownership().owns(request.source.as_str()) {
        return refused(crate::features::split::SOURCE_MOVED.into());
    }
    let Some(source) = overlay.load(&request.source)?.filter(|source| !source.is_expired(at)) else {
        return refused(CreateError::SourceNotFound);
    };
    let source = source.for_readers();
    if source.state == State::Deleted {
        return refused(CreateError::SourceGone);
    }
    if content_type.is_some_and(|given| !given.same_media_type(&source.content_type)) {
        return refused(CreateError::SourceTypeMismatch(source.content_type));
    }
    let depth = depth(&source, overlay.rules()).map_err(Stop::Refused)?;
    let anchor = request.offset.unwrap_or(source.tail);
    if anchor > source.tail {
        return refused(CreateError::ForkOffsetBeyondTail);
    }
    let earliest = source.earliest();
    if !source.admits(anchor, overlay.rules()) {
        return refused(CreateError::ForkOffsetInvalid);
    }
    if anchor < earliest {
        return refused(CreateError::ForkOffsetTrimmed(earliest));
    }
    let resolved = resolved.filter(|resolved| resolved.source_id == source.id && resolved.base <= source.tail);
    let base = match resolved {
        Some(resolved) => resolved.base,
        None => boundary(overlay, &source, anchor, request.sub_offset).map_err(|stop| match stop {
            // Applying never waits for the bucket, so the caller finds the boundary by reading.
            Stop::Storage(StorageError::Tiered) => Stop::Refused(CreateError::Elsewhere),
            stop => stop,
        })?,
    };
    if snapshot::is_cut_at(&source, base.position()) {
        return refused(CreateError::ForkOffsetInvalid);
    }
    Ok(Origin {
        snapshot_bytes: snapshot::inherited_bytes(&source, base),
        base,
        earliest,
        lifetime: source.lifetime_at(at.wall).inherited_by_fork(lifetime),
        history: source.history,
        fork: Some(ForkRecord {
            source: request.source.clone(),
            source_id: source.id,
            requested_offset: request.offset,
            sub_offset: request.sub_offset,
            inherited_lifetime: lifetime == Lifetime::Forever,
            remote: None,
            depth,
        }),
        content_type: source.content_type,
    })
}

/// How many forks the chain has with one more after `source`.
fn depth(source: &StreamRecord, rules: RulesVersion) -> Result<u32, CreateError> {
    if !rules.has(Feature::GrowthLimits) {
        return Ok(0);
    }
    let before = source.fork.as_ref().map_or(0, |fork| fork.depth);
    if before < MAX_FORK_DEPTH {
        Ok(before + 1)
    } else {
        Err(CreateError::ForkTooDeep)
    }
}

/// The boundary's offset: `sub_offset` messages after `anchor` in a JSON stream, or as many bytes in any other.
fn boundary(
    lookup: &dyn Lookup,
    source: &StreamRecord,
    anchor: Offset,
    sub_offset: u64,
) -> Result<Offset, Stop<CreateError>> {
    let overshoot = || Stop::Refused(CreateError::ForkSubOffsetOvershoot);
    let needs_bytes = sub_offset > 0 || (source.content_type.is_json() && anchor > Offset::ZERO);
    if needs_bytes && chain::remote_range(lookup, source, anchor.position())?.is_some() {
        return Err(Stop::Refused(CreateError::Elsewhere));
    }
    if source.content_type.is_json() {
        if !chain::is_boundary(lookup, source, anchor.position())? {
            return Err(Stop::Refused(CreateError::ForkOffsetInvalid));
        }
        let end = nth_end(lookup, source, anchor.position(), sub_offset)?;
        return end.and_then(Offset::new).ok_or_else(overshoot);
    }
    if sub_offset == 0 {
        return Ok(anchor);
    }
    let message_end = nth_end(lookup, source, anchor.position(), 1)?.ok_or_else(overshoot)?;
    match anchor.checked_add(sub_offset) {
        Some(boundary) if boundary.position() <= message_end => Ok(boundary),
        _ => Err(overshoot()),
    }
}

/// Where the `count`th message after `from` ends; `None` if there are fewer.
fn nth_end(lookup: &dyn Lookup, source: &StreamRecord, from: u64, count: u64) -> Result<Option<u64>, StorageError> {
    if count == 0 {
        return Ok(Some(from));
    }
    let mut left = count;
    let mut position = None;
    chain::visit(lookup, source, from, &mut |piece| {
        for end in piece.ends() {
            left -= 1;
            if left == 0 {
                position = Some(end);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(position)
}

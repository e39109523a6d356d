//! Checks a write's precondition, in the same command as the write.

use weir_protocol::{Append, Feature, Precondition, Unmet};

use crate::overlay::Overlay;
use crate::rules::{Stop, append};
use crate::types::command::{Refusal, Target};
use crate::types::moment::Moment;
use crate::types::record::StreamRecord;

/// Checks a write to the stream that is `stored`. An `append` passes at any tail if it would store nothing, so that a retry gets its
/// first result.
pub(super) fn check(
    overlay: &mut Overlay<'_>,
    precondition: Option<Precondition>,
    stored: Option<&StreamRecord>,
    append: Option<&Append>,
    at: Moment,
) -> Result<Target, Stop<Refusal>> {
    let Some(precondition) = precondition else {
        return Ok(Target::Unchecked);
    };
    if !overlay.rules().has(Feature::Preconditions) {
        precondition.require_none().map_err(refusal)?;
        return Ok(Target::Checked(None));
    }
    // The write reports a missing stream itself (RFC 9110 section 13.2.1).
    let Some(record) = stored.filter(|record| record.is_visible(at)) else {
        return Ok(Target::Checked(None));
    };
    let incarnation = record.incarnation();
    if precondition.incarnation.is_some_and(|expected| expected != incarnation) {
        return Err(refusal(Unmet::Incarnation(Some(incarnation))));
    }
    if precondition
        .tail
        .is_some_and(|tail| tail != record.visible_tail() || !record.admits(tail, overlay.rules()))
    {
        match append {
            Some(append) if append::is_duplicate_or_refused(overlay, record, append)? => {}
            Some(_) | None => return Err(refusal(Unmet::Tail(record.next_offset()))),
        }
    }
    Ok(Target::Checked(Some(incarnation)))
}

pub(super) fn refusal(unmet: Unmet) -> Stop<Refusal> {
    Stop::Refused(unmet.into())
}

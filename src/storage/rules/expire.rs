//! Removes expired streams (protocol section 5.1), closes those whose writer is gone, and ends idle imports.

use weir_mutant::Mutant;
use weir_protocol::{Feature, TailEvent};

use crate::overlay::Overlay;
use crate::rules::delete::{make_tombstone, remove};
use crate::rules::{import, writer_timeout};
use crate::types::command::Expired;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::State;

/// The index has the deadline from when the stream was created or last swept, so that a renewal costs no write to the
/// index. The sweep gives a stream that was renewed since then its new deadline.
///
/// The cutoff's wall clock has certainly passed, so it may be minutes behind that of the command. A stream whose `ExpiresAt`
/// lies between the two is removed if its lifetime has also elapsed on the steady clock.
pub(crate) fn expire(
    overlay: &mut Overlay<'_>,
    cutoff: Moment,
    limit: usize,
    at: Moment,
) -> Result<Expired, StorageError> {
    let cutoff = weir_mutant::instead(Mutant::ExpireByLocalClock, cutoff, Moment::now);
    let mut latest_cutoff = cutoff;
    if overlay.rules().has(Feature::ExpiryByLife) {
        latest_cutoff.wall = latest_cutoff.wall.max(at.wall);
    }
    let certain = Moment {
        settled: cutoff.wall,
        ..at
    };
    // Streams that are certainly due come first, so that those with an unconfirmed expiry cannot block them.
    let mut due = overlay.due(cutoff, limit)?;
    if latest_cutoff != cutoff && due.len() < limit {
        let mut later = overlay.due(latest_cutoff, limit)?;
        later.retain(|(deadline, _)| *deadline > cutoff.wall && *deadline <= latest_cutoff.wall);
        later.truncate(limit - due.len());
        due.extend(later);
    }
    let mut expired = Expired {
        removed: 0,
        more: limit > 0 && due.len() == limit,
    };
    let mut unconfirmed = 0;
    for (indexed, name) in due {
        // A stream that a split has moved expires in its new group.
        let is_owned = overlay.ownership().owns(name.as_str());
        let record = overlay
            .load(&name)?
            .filter(|record| is_owned && record.indexed_deadline == Some(indexed));
        let Some(mut record) = record else {
            overlay.set_deadline(&name, Some(indexed), None);
            continue;
        };
        if record.state != State::Live && !overlay.has_forks(record.id)? {
            // A delete's cascade stopped at this tombstone, or the import that created the stream is idle.
            expired.removed += 1;
            remove(overlay, &name, record)?;
            continue;
        }
        import::end_if_idle(overlay, &name, &mut record, cutoff, at)?;
        let is_abandoned = writer_timeout::close_if_due(overlay, &name, &mut record, cutoff)?;
        if is_abandoned || !record.is_expired(latest_cutoff) {
            overlay.put_with_deadline(&name, record, at);
            continue;
        }
        if !record.has_surely_expired(certain) {
            unconfirmed += 1;
            continue;
        }
        overlay.notify(&name, TailEvent::Gone);
        expired.removed += 1;
        if overlay.has_forks(record.id)? {
            make_tombstone(overlay, &name, record, State::Expired)?;
        } else {
            remove(overlay, &name, record)?;
        }
    }
    if unconfirmed >= limit {
        // The next command would find the same streams.
        expired.more = false;
    }
    Ok(expired)
}

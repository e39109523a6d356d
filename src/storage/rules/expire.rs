//! Removes expired streams (protocol section 5.1).

use weir_mutant::Mutant;
use weir_protocol::{Feature, TailEvent, Timestamp};

use crate::command::Expired;
use crate::error::StorageError;
use crate::moment::Moment;
use crate::overlay::Overlay;
use crate::record::State;
use crate::rows::Rows;
use crate::rules::delete::{bury, remove};

/// The index has the deadline from when the stream was created or last swept, so that a renewal costs no write to the
/// index. The sweep enters streams again that were renewed since.
///
/// The cutoff's wall clock has certainly passed, so it may be minutes behind that of the command. A stream whose instant lies
/// between the two is removed if it has also lived for as long as it was given.
pub(crate) fn expire<R: Rows>(
    overlay: &mut Overlay<'_, R>,
    cutoff: Moment,
    limit: usize,
    at: Moment,
) -> Result<Expired, StorageError> {
    let cutoff = weir_mutant::instead(Mutant::ExpireByLocalClock, cutoff, local_clock);
    let mut reach = cutoff;
    if overlay.rules().has(Feature::ExpiryByLife) {
        reach.wall = reach.wall.max(at.wall);
    }
    let certain = Moment {
        settled: cutoff.wall,
        ..at
    };
    // Streams in doubt must not hold up the others.
    let mut due = overlay.due(cutoff, limit)?;
    if reach != cutoff && due.len() < limit {
        let mut later = overlay.due(reach, limit)?;
        later.retain(|(deadline, _)| *deadline > cutoff.wall && *deadline <= reach.wall);
        later.truncate(limit - due.len());
        due.extend(later);
    }
    let mut expired = Expired {
        removed: 0,
        more: limit > 0 && due.len() == limit,
    };
    let mut doubtful = 0;
    for (indexed, name) in due {
        // A stream that has left in a split expires in its new group.
        let is_owned = overlay.ownership().owns(name.as_str());
        let record = overlay
            .load(&name)?
            .filter(|record| is_owned && record.indexed_deadline == Some(indexed));
        let Some(mut record) = record else {
            overlay.set_deadline(&name, Some(indexed), None);
            continue;
        };
        if record.state != State::Live && !overlay.has_forks(record.id)? {
            // A delete's cascade stopped at this tombstone.
            expired.removed += 1;
            remove(overlay, &name, record)?;
            continue;
        }
        if !record.is_expired(reach) {
            let deadline = record.deadline(overlay.rules());
            overlay.set_deadline(&name, Some(indexed), deadline);
            record.indexed_deadline = deadline;
            overlay.put_stream(&name, record);
            continue;
        }
        if !record.is_surely_over(certain) {
            doubtful += 1;
            continue;
        }
        overlay.notify(&name, TailEvent::Gone);
        expired.removed += 1;
        if overlay.has_forks(record.id)? {
            bury(overlay, &name, record, State::Expired);
        } else {
            remove(overlay, &name, record)?;
        }
    }
    // The next command would find the same ones.
    expired.more &= doubtful < limit;
    Ok(expired)
}

/// This machine's clock, which no rule may read. Only a planted bug does.
fn local_clock() -> Moment {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    Timestamp::from_millis(now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX))).into()
}

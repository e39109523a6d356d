//! Finds the streams that have something to upload or to recall. A queue would spare the scan, but every cluster would pay
//! for it with each new stream, also one without a bucket.

use std::ops::Range;
use std::time::Duration;

use weir_protocol::StreamName;

use crate::contract::Replication;
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::ranges;
use crate::types::record::StreamRecord;
use crate::types::view::View;

/// How many records one page reads.
const PAGE_STREAMS: usize = 1024;

/// A stream with payload that is due for the bucket, or is there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Its name. It may be a tombstone's.
    pub name: StreamName,
    /// Its id within the group.
    pub id: u64,
    /// The position before which its bytes are old enough.
    pub until: u64,
    /// How many of those are in rows.
    pub due_bytes: u64,
    /// Whether any of them are twice as old as required.
    pub is_overdue: bool,
    /// Its last range of tiered positions.
    pub last_tiered: Option<Range<u64>>,
}

/// A page of a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// In the order of their names.
    pub candidates: Vec<Candidate>,
    /// Whether any stream of the page has rows that are not due yet.
    pub has_younger: bool,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

/// One page of the streams after `after` that are tiered, or have rows of at least this `age`.
pub fn scan_tier(
    store: &dyn Replication,
    after: Option<&StreamName>,
    age: Duration,
    now: Moment,
) -> Result<ScanPage, StorageError> {
    let mut page = store.scan(|view| scan(view, after, age, now))?;
    let ownership = store.ownership();
    page.candidates.retain(|stream| ownership.owns(stream.name.as_str()));
    Ok(page)
}

fn scan(view: &dyn View, after: Option<&StreamName>, age: Duration, now: Moment) -> Result<ScanPage, StorageError> {
    let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    let mut page = ScanPage::default();
    let mut visited = 0;
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        page.next = (visited == PAGE_STREAMS).then(|| name.clone());
        let until = older_than(&record, age_ms, now);
        let due = record.local_before(until);
        page.has_younger |= until < record.tail.position();
        let candidate = Candidate {
            name,
            id: record.id,
            until,
            due_bytes: ranges::size(&due),
            is_overdue: due
                .first()
                .is_some_and(|due| due.start < older_than(&record, age_ms.saturating_mul(2), now)),
            last_tiered: record.tiered().pop(),
        };
        if candidate.due_bytes > 0 || candidate.last_tiered.is_some() {
            page.candidates.push(candidate);
        }
        continue_if(page.next.is_none())
    })?;
    Ok(page)
}

/// The position before which all bytes have at least this age.
fn older_than(record: &StreamRecord, age_ms: u64, now: Moment) -> u64 {
    let dated = record
        .retention
        .written_by(record.tail, now.steady.as_millis().saturating_sub(age_ms));
    // A stream that was last written before version 5 has only its time of day.
    dated.unwrap_or_else(|| {
        let is_old = record.updated_at.as_millis().saturating_add(age_ms) <= now.wall.as_millis();
        if is_old { record.tail.position() } else { 0 }
    })
}

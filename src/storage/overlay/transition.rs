//! The invariants of a change to a stream's record. They hold in every version of the rules.

use std::ops::Range;

use weir_protocol::StreamName;
use weir_protocol::invariant::{END_IS_FINAL, OFFSETS_GROW, OWNER_WRITES, PAYLOAD_IS_STORED, Violation};

use crate::types::ranges;
use crate::types::record::{State, StreamRecord};
use crate::types::split::Ownership;

/// Checks a record that is about to replace `before`. `appended` has the positions of the stream's last payload in the batch.
pub(crate) fn check(
    name: &StreamName,
    before: Option<&StreamRecord>,
    after: &StreamRecord,
    appended: Option<Range<u64>>,
    ownership: &Ownership,
) -> Result<(), Violation> {
    OFFSETS_GROW.check(after.is_within_tail(), || {
        format!("{name} would be {}", describe(after))
    })?;
    let Some(before) = before.filter(|before| before.id == after.id) else {
        return Ok(());
    };
    let seen = || format!("{name} is {}, and would be {}", describe(before), describe(after));
    let stays_trimmed = after.retention.earliest >= before.retention.earliest;
    OFFSETS_GROW.check(
        after.base == before.base && after.tail >= before.tail && stays_trimmed,
        seen,
    )?;
    END_IS_FINAL.check(after.closed || !before.closed, seen)?;
    END_IS_FINAL.check(is_tombstone(after) || !is_tombstone(before), seen)?;
    let added = before.tail.position()..after.tail.position();
    if !added.is_empty() {
        END_IS_FINAL.check(!before.closed && !is_tombstone(before), seen)?;
        PAYLOAD_IS_STORED.check(appended == Some(added), seen)?;
        OWNER_WRITES.check(ownership.owns(name.as_str()), seen)?;
    }
    Ok(())
}

/// Checks that the record needs no rows at the positions that are about to lose them.
pub(crate) fn check_freed(record: &StreamRecord, freed: &[Range<u64>]) -> Result<(), Violation> {
    let holes = record.retention.holes();
    freed.iter().try_for_each(|range| {
        let needed = ranges::without(range.clone(), &holes);
        PAYLOAD_IS_STORED.check(needed.is_empty(), || {
            format!("stream {} would lose the rows of {needed:?}", record.id)
        })
    })
}

fn is_tombstone(record: &StreamRecord) -> bool {
    matches!(record.state, State::Deleted | State::Expired)
}

fn describe(record: &StreamRecord) -> String {
    format!(
        "({:?}, closed {}, base {}, earliest {}, tail {})",
        record.state,
        record.closed,
        record.base.position(),
        record.retention.earliest,
        record.tail.position()
    )
}

#[cfg(test)]
mod tests {
    use weir_protocol::{ContentType, Lifetime, Offset, Timestamp};

    use super::*;

    type Edit = fn(&mut StreamRecord);

    /// A stream of 10 bytes, of which 2 are trimmed.
    fn record(edits: &[Edit]) -> StreamRecord {
        let at = Timestamp::default().into();
        let mut record = StreamRecord::new(1, ContentType::octet_stream(), Lifetime::Forever, at);
        record.tail = Offset::new(10).unwrap();
        record.retention.skip(2);
        edits.iter().for_each(|edit| edit(&mut record));
        record
    }

    #[test]
    fn each_wrong_change_names_its_invariant() {
        let close: Edit = |record| record.closed = true;
        let delete: Edit = |record| record.state = State::Deleted;
        let grow: Edit = |record| record.tail = Offset::new(12).unwrap();
        let shrink: Edit = |record| record.tail = Offset::new(9).unwrap();
        let name = StreamName::new("s").unwrap();
        let change = |before: &[Edit], after: &[Edit], appended| {
            check(
                &name,
                Some(&record(before)),
                &record(after),
                appended,
                &Ownership::default(),
            )
        };
        assert_eq!(change(&[], &[grow, close], Some(10..12)), Ok(()));
        assert_eq!(change(&[close], &[close, delete], None), Ok(()));
        assert_eq!(change(&[close], &[shrink, |record| record.id = 2], None), Ok(()));
        for (result, invariant) in [
            (change(&[], &[shrink], None), OFFSETS_GROW),
            (
                change(&[], &[|record| record.retention.earliest = 1], None),
                OFFSETS_GROW,
            ),
            (
                change(&[], &[|record| record.retention.earliest = 11], None),
                OFFSETS_GROW,
            ),
            (change(&[close], &[], None), END_IS_FINAL),
            (change(&[delete], &[], None), END_IS_FINAL),
            (change(&[close], &[close, grow], Some(10..12)), END_IS_FINAL),
            (change(&[], &[grow], None), PAYLOAD_IS_STORED),
            (change(&[], &[grow], Some(11..12)), PAYLOAD_IS_STORED),
            (check_freed(&record(&[]), &[0..1, 1..3]), PAYLOAD_IS_STORED),
        ] {
            let text = result.unwrap_err().to_string();
            assert!(text.starts_with(&invariant.violated(&"").to_string()), "{text}");
        }
    }
}

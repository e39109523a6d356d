//! Copies the rows of leaving streams, in the order of their ids.
//!
//! The bytes at a position never change, so the difference between two records of a stream says which rows to copy or to free.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use weir_protocol::StreamName;

use super::output::Output;
use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::ranges;
use crate::types::record::StreamRecord;
use crate::types::view::View;

/// The rows that the child's records promise, and that it does not have yet.
#[derive(Default)]
pub(super) struct ChildRows {
    /// By stream id.
    missing: BTreeMap<u64, Missing>,
    /// The streams before this id wait for the next round.
    next_id: u64,
    pub(super) copied_bytes: u64,
}

struct Missing {
    name: StreamName,
    /// Never empty.
    ranges: Vec<Range<u64>>,
    /// Whether the child may have freed some of them, before the parent recalled them from the cold tier.
    is_recalled: bool,
}

/// The positions of `ranges` that are not in `others`.
fn difference(ranges: &[Range<u64>], others: &[Range<u64>]) -> Vec<Range<u64>> {
    let parts = ranges.iter().flat_map(|range| ranges::without(range.clone(), others));
    parts.collect()
}

impl ChildRows {
    pub(super) fn begin_round(&mut self) {
        self.next_id = 0;
    }

    /// Notes that the child's record of a stream changes from `old`, which must have the same id, to `new`.
    pub(super) fn update(
        &mut self,
        name: &StreamName,
        old: Option<&StreamRecord>,
        new: &StreamRecord,
        output: &mut Output<'_>,
    ) {
        let promised = old.map(StreamRecord::local).unwrap_or_default();
        let wanted = new.local();
        let freed = difference(&promised, &wanted);
        let mut ranges = difference(&wanted, &promised);
        let old_tail = old.map_or(0, |old| old.tail.position());
        let mut is_recalled = ranges.iter().any(|range| range.start < old_tail);
        if let Some(earlier) = self.missing.remove(&new.id) {
            ranges.extend(difference(&earlier.ranges, &freed));
            is_recalled |= earlier.is_recalled;
        }
        for range in freed {
            output.add(0).freed.push((new.id, range));
        }
        let mut ranges = ranges::normalized(ranges);
        ranges.shrink_to_fit();
        if !ranges.is_empty() {
            let missing = Missing {
                name: name.clone(),
                ranges,
                is_recalled,
            };
            self.missing.insert(new.id, missing);
        }
    }

    /// Notes that the child no longer has the stream.
    pub(super) fn remove(&mut self, id: u64, output: &mut Output<'_>) {
        self.missing.remove(&id);
        output.add(0).discarded.push(id);
    }

    /// Copies the next missing rows. Returns `false` if this round has none left.
    pub(super) fn copy_next(&mut self, parent: &dyn View, output: &mut Output<'_>) -> Result<bool, StorageError> {
        let Some((&id, missing)) = self.missing.range_mut(self.next_id..).next() else {
            return Ok(false);
        };
        let Range { start, end } = missing.ranges.remove(0);
        let mut at = start;
        parent.rows(id, start, &mut |row| {
            let continues = row.start <= at;
            if continues {
                let part = row.slice(at..row.end().min(end));
                at = part.end();
                let changes = output.add(part.payload.len());
                if missing.is_recalled {
                    changes.recalled.insert(id, Arc::new(part));
                } else {
                    changes.rows.push((id, vec![part]));
                }
            }
            continue_if(continues && at < end && !output.is_full())
        })?;
        self.copied_bytes += at - start;
        if at < end {
            missing.ranges.insert(0, at..end);
        }
        if at < end && !output.is_full() {
            let current = parent.stream(&missing.name)?.filter(|record| record.id == id);
            if current.is_some_and(|record| record.local().iter().any(|range| range.contains(&at))) {
                return Err(StorageError::Damaged(format!("a stream has no bytes at position {at}")));
            }
            // The parent has freed them since the record was read, so the next round reads it again.
            self.next_id = id + 1;
            output.count_key();
        }
        if missing.ranges.is_empty() {
            self.missing.remove(&id);
        }
        Ok(true)
    }
}

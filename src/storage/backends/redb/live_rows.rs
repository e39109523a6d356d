//! Reads the rows of a whole store, without those of removed streams and most trimmed ones.
//!
//! Deleting or trimming a stream is how an operator gets rid of its damage. So a damaged page is passed over if no stream needs it.

use std::ops::{Bound, ControlFlow};

use ::redb::{ReadOnlyTable, ReadTransaction, ReadableTable as _};

use super::fault;
use super::freed::{Freed, last_start};
use super::internals::containment::contain;
use super::tables::{GARBAGE, ROWS, RowKey, STREAMS, decode_record, decode_row, row_key, row_start, row_stream};
use crate::types::error::StorageError;

type Rows = ReadOnlyTable<&'static RowKey, &'static [u8]>;

/// Called with each row's key and value until it breaks.
type Visit<'a> = &'a mut dyn FnMut(&RowKey, &[u8]) -> ControlFlow<()>;

/// Visits the rows after a key.
pub(super) fn visit(
    transaction: &ReadTransaction,
    after: Option<RowKey>,
    visit: Visit<'_>,
) -> Result<(), StorageError> {
    let rows = transaction.open_table(ROWS).map_err(fault)?;
    let mut from = after.map_or(Bound::Unbounded, Bound::Excluded);
    loop {
        let damage = match contain(|| visit_from(transaction, &rows, &mut from, visit)) {
            Ok(result) => return result,
            Err(damage) => damage,
        };
        let Some((id, position)) = first_needed(transaction, first_unvisited(&rows, from))? else {
            return Ok(());
        };
        let key = row_key(id, last_start(&rows, id, position)?);
        match from {
            Bound::Included(tried) | Bound::Excluded(tried) if key <= tried => return Err(damage),
            _ => from = Bound::Included(key),
        }
    }
}

/// Moves `from` past each row that it has visited or skipped.
fn visit_from(
    transaction: &ReadTransaction,
    rows: &Rows,
    from: &mut Bound<RowKey>,
    visit: Visit<'_>,
) -> Result<(), StorageError> {
    let garbage = transaction.open_table(GARBAGE).map_err(fault)?;
    let freed = Freed::open(transaction)?;
    'seek: loop {
        let first = *from;
        let after = match first {
            Bound::Included(key) | Bound::Excluded(key) => Some(key),
            Bound::Unbounded => None,
        };
        for entry in rows
            .range::<&RowKey>((first.as_ref(), Bound::Unbounded))
            .map_err(fault)?
        {
            let (key, value) = entry.map_err(fault)?;
            let key = key.value();
            let id = row_stream(key);
            let dead_until = match garbage.get(id).map_err(fault)? {
                Some(_) => Some(row_key(id, u64::MAX)),
                None => freed.dead_until(rows, key)?,
            };
            // A damaged key can be out of order, and must not move the search back.
            if let Some(until) = dead_until.filter(|until| Some(*until) > after) {
                *from = Bound::Excluded(until);
                continue 'seek;
            }
            if visit(key, value.value()).is_break() {
                break;
            }
            *from = Bound::Excluded(*key);
        }
        return Ok(());
    }
}

/// The stream id and the position from which on no payload was visited.
fn first_unvisited(rows: &Rows, from: Bound<RowKey>) -> (u64, u64) {
    match from {
        Bound::Unbounded => (0, 0),
        Bound::Included(key) => (row_stream(&key), row_start(&key)),
        Bound::Excluded(key) => {
            // After a skip, the key is that of no row, and may lead to the damaged page.
            let row_end = contain(|| {
                let value = rows.get(&key).ok()??;
                Some(decode_row(&key, value.value()).ok()?.end())
            });
            (row_stream(&key), row_end.ok().flatten().unwrap_or(row_start(&key)))
        }
    }
}

/// The first stream id and position from `from` on for which the store must have a row. Reads all records.
fn first_needed(transaction: &ReadTransaction, from: (u64, u64)) -> Result<Option<(u64, u64)>, StorageError> {
    let mut first = None;
    for entry in transaction.open_table(STREAMS).map_err(fault)?.iter().map_err(fault)? {
        let (name, value) = entry.map_err(fault)?;
        let record = decode_record(name.value(), value.value())?;
        let ranges = record.local().into_iter().filter(|range| (record.id, range.end) > from);
        let needed = ranges.map(|range| from.max((record.id, range.start)));
        first = needed.chain(first).min();
    }
    Ok(first)
}

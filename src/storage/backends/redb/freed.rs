//! Trimmed or tiered ranges whose rows are still in the file.
//!
//! Each replica removes them at its own pace, and cuts the rows at their ends. Until then, hashes and imports cut rows by the
//! stream's record, so replicas agree.

use std::ops::{Bound, Range};

use ::redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata as _, Table, TableError, WriteTransaction,
};

use super::fault;
use super::maintain::{Budget, Job};
use super::memtable::Memtable;
use super::row_writer::RowWriter;
use super::tables::{FREED, decode_row, row_key, row_start, row_stream};
use crate::types::error::StorageError;
use crate::types::ranges;
use crate::types::version::RulesVersion;

/// Cutting a row writes a new one before the old one's space is free. It counts as this many removals, which keeps a step
/// small enough for a nearly full disk.
const ROWS_PER_CUT: usize = 32;

/// A view of the ranges.
pub(super) struct Freed(Option<ReadOnlyTable<(u64, u64), u64>>);

impl Freed {
    pub(super) fn open(transaction: &ReadTransaction) -> Result<Self, StorageError> {
        match transaction.open_table(FREED) {
            Ok(table) => Ok(Self((!table.is_empty().map_err(fault)?).then_some(table))),
            Err(TableError::TableDoesNotExist(_)) => Ok(Self(None)),
            Err(error) => Err(fault(error)),
        }
    }

    /// The ranges of all streams.
    pub(super) fn jobs(&self) -> Result<impl Iterator<Item = Result<Job, StorageError>>, StorageError> {
        let entries = self.0.as_ref().map(ReadableTable::iter).transpose().map_err(fault)?;
        Ok(entries.into_iter().flatten().map(|entry| {
            let (key, start) = entry.map_err(fault)?;
            let (id, end) = key.value();
            let start = start.value();
            Ok(Job::Range { id, start, end })
        }))
    }

    /// The ranges of a stream that end after `position`, sorted by their start.
    pub(super) fn after(&self, id: u64, position: u64) -> Result<Vec<Range<u64>>, StorageError> {
        let Some(table) = &self.0 else { return Ok(Vec::new()) };
        let queued = table.range((id, position.saturating_add(1))..=(id, u64::MAX));
        let queued = queued
            .map_err(fault)?
            .map(|entry| entry.map(|(key, start)| start.value()..key.value().1));
        Ok(ranges::normalized(queued.collect::<Result<_, _>>().map_err(fault)?))
    }

    /// If the row at `key` is certainly dead, a later key up to which all rows are. Decodes no row, as it may be damaged.
    pub(super) fn dead_until(
        &self,
        rows: &ReadOnlyTable<&[u8; 16], &[u8]>,
        key: &[u8; 16],
    ) -> Result<Option<[u8; 16]>, StorageError> {
        let Some(table) = &self.0 else { return Ok(None) };
        let id = row_stream(key);
        let start = row_start(key);
        let next = table
            .range((id, start.saturating_add(1))..=(id, u64::MAX))
            .map_err(fault)?
            .next();
        let Some((range_key, range_start)) = next.transpose().map_err(fault)? else {
            return Ok(None);
        };
        if range_start.value() > start {
            return Ok(None);
        }
        let (_, range_end) = range_key.value();
        let last = last_start(rows, id, range_end)?;
        Ok((last > start).then(|| row_key(id, last - 1)))
    }
}

/// The start of the stream's last row that begins at or before `position`, or else `position`.
pub(super) fn last_start(
    rows: &impl ReadableTable<&'static [u8; 16], &'static [u8]>,
    id: u64,
    position: u64,
) -> Result<u64, StorageError> {
    let last = rows
        .range::<&[u8; 16]>(&row_key(id, 0)..=&row_key(id, position))
        .map_err(fault)?
        .next_back();
    Ok(last
        .transpose()
        .map_err(fault)?
        .map_or(position, |(key, _)| row_start(key.value())))
}

/// Writes a memtable's freed ranges, and then its recalled rows.
pub(super) fn write(
    transaction: &WriteTransaction,
    memtable: &Memtable,
    rules: RulesVersion,
) -> Result<(), StorageError> {
    let mut freed = transaction.open_table(FREED).map_err(fault)?;
    for ((id, end), start) in &memtable.freed {
        add(&mut freed, *id, *start..*end)?;
    }
    let mut rows = RowWriter::open(transaction, rules)?;
    for (id, row) in memtable.recalled.iter() {
        // Freed rows at these positions may still be in the file, cut differently. Their range must not remove the new row.
        let positions = row.start..row.end();
        let queued = freed.range((id, positions.start + 1)..=(id, u64::MAX)).map_err(fault)?;
        let queued = queued.map(|entry| entry.map(|(key, start)| start.value()..key.value().1));
        for range in queued.collect::<Result<Vec<_>, _>>().map_err(fault)? {
            if range.start < positions.end {
                freed.remove((id, range.end)).map_err(fault)?;
                for part in ranges::without(range, std::slice::from_ref(&positions)) {
                    add(&mut freed, id, part)?;
                }
            }
        }
        for key in keys(&rows.table, id, &positions)? {
            cut(&mut rows, &key, positions.clone())?;
        }
        rows.insert(id, std::slice::from_ref(row))?;
    }
    Ok(())
}

/// Queues a range. One with the same end may already be queued, if a part of it was recalled and freed again.
fn add(freed: &mut Table<'_, (u64, u64), u64>, id: u64, range: Range<u64>) -> Result<(), StorageError> {
    let queued = freed.get((id, range.end)).map_err(fault)?.map(|start| start.value());
    let start = queued.map_or(range.start, |start| start.min(range.start));
    freed.insert((id, range.end), start).map(drop).map_err(fault)
}

/// The keys of the rows at these positions. The first of them may lie before the range.
pub(super) fn keys(
    rows: &Table<'_, &[u8; 16], &[u8]>,
    id: u64,
    positions: &Range<u64>,
) -> Result<Vec<[u8; 16]>, StorageError> {
    let first = row_key(id, last_start(rows, id, positions.start)?);
    let last = row_key(id, positions.end);
    let entries = rows.range::<&[u8; 16]>(&first..&last).map_err(fault)?;
    let keys = entries.map(|entry| entry.map(|(key, _)| *key.value()));
    keys.collect::<Result<_, _>>().map_err(fault)
}

/// Removes the rows of a freed range until the budget is spent. Returns whether none are left.
pub(super) fn collect(
    rows: &mut RowWriter<'_>,
    id: u64,
    positions: Range<u64>,
    budget: &mut Budget,
) -> Result<bool, StorageError> {
    let mut from = Bound::Included(row_key(id, last_start(&rows.table, id, positions.start)?));
    let until = row_key(id, positions.end);
    while !budget.is_spent() {
        let keys = (from.as_ref(), Bound::Excluded(&until));
        let next = rows.table.range::<&[u8; 16]>(keys).map_err(fault)?.next();
        let Some(key) = next.transpose().map_err(fault)?.map(|(key, _)| *key.value()) else {
            budget.count(ROWS_PER_CUT, 0);
            return Ok(true);
        };
        budget.count(1, cut(rows, &key, positions.clone())?);
        from = Bound::Excluded(key);
    }
    Ok(false)
}

/// Removes a row. Returns its size.
pub(super) fn remove(rows: &mut Table<'_, &[u8; 16], &[u8]>, key: &[u8; 16]) -> Result<u64, StorageError> {
    Ok(rows
        .remove(key)
        .map_err(fault)?
        .map_or(0, |value| value.value().len() as u64))
}

/// Replaces a row with its parts outside of `hole`. Returns how many bytes that saved.
fn cut(rows: &mut RowWriter<'_>, key: &[u8; 16], hole: Range<u64>) -> Result<u64, StorageError> {
    let holes = std::slice::from_ref(&hole);
    let value = rows.table.get(key).map_err(fault)?;
    let kept = match value.as_ref().map(|value| decode_row(key, value.value())) {
        Some(Ok(row)) if row.overlaps(holes) => row.without(holes),
        // A trim past a damaged row removes it. If the row ended after the range, the gap is reported and repaired instead.
        Some(Err(_)) if row_start(key) >= hole.start => Vec::new(),
        _ => return Ok(0),
    };
    drop(value);
    let removed = remove(&mut rows.table, key)?;
    Ok(removed.saturating_sub(rows.insert(row_stream(key), &kept)?))
}

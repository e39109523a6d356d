//! Compresses the rows that a store had before it switched to rules with compression. Each replica does that at its own pace.

use std::ops::Bound;

use ::redb::{ReadTransaction, ReadableTable as _, ReadableTableMetadata as _, TableError, WriteTransaction};

use super::commit::page_filling;
use super::fault;
use super::maintain::Budget;
use super::row_writer::{RowWriter, Stored};
use super::tables::{ROWS, RowKey, UNCOMPRESSED, decode_row, is_compressed_row, row_key, row_start, row_stream};
use crate::types::error::StorageError;

/// Compressing this much counts as one removal, which bounds a step's CPU time if the rows are in the cache.
const BYTES_PER_REMOVAL: usize = 4096;

/// Marks all rows as uncompressed.
pub(super) fn begin(transaction: &WriteTransaction) -> Result<(), StorageError> {
    if !transaction.open_table(ROWS).map_err(fault)?.is_empty().map_err(fault)? {
        let mut table = transaction.open_table(UNCOMPRESSED).map_err(fault)?;
        table.insert((), &row_key(0, 0)).map_err(fault)?;
    }
    Ok(())
}

/// The key from which rows may be uncompressed.
pub(super) fn first(transaction: &ReadTransaction) -> Result<Option<RowKey>, StorageError> {
    match transaction.open_table(UNCOMPRESSED) {
        Ok(table) => Ok(table.get(()).map_err(fault)?.map(|key| *key.value())),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(fault(error)),
    }
}

/// Compresses rows from a key on, until the budget is spent. Returns the key to go on from, if any is left.
pub(super) fn compress(
    rows: &mut RowWriter<'_>,
    from: RowKey,
    budget: &mut Budget,
) -> Result<Option<RowKey>, StorageError> {
    // Replaced in place, each row would keep a page to itself.
    let mut compressed = Vec::new();
    let next = take_compressed(rows, from, budget, &mut compressed)?;
    // A row gets a page of its own right before a large one. The last row goes first, so that the others join its page.
    rows.insert_stored(compressed.pop().iter().chain(page_filling(compressed.iter())))?;
    Ok(next)
}

/// Removes the rows that compress, and adds their parts to `compressed`.
fn take_compressed(
    rows: &mut RowWriter<'_>,
    mut from: RowKey,
    budget: &mut Budget,
    compressed: &mut Vec<Stored>,
) -> Result<Option<RowKey>, StorageError> {
    while !budget.is_spent() {
        let keys = (Bound::Included(&from), Bound::Unbounded);
        let next = rows.table.range::<&RowKey>(keys).map_err(fault)?.next();
        let Some((entry_key, value)) = next.transpose().map_err(fault)? else {
            return Ok(None);
        };
        let key = *entry_key.value();
        let bytes = value.value().len();
        // A damaged row is left to reads and scrubs, which have it repaired.
        let row = (!is_compressed_row(value.value())).then(|| decode_row(&key, value.value()).ok());
        let row = row.flatten().map(|row| row.to_row());
        drop((entry_key, value));
        let id = row_stream(&key);
        let mut stored_bytes = bytes;
        if let Some(parts) = row.and_then(|row| rows.compress(id, &row.as_ref())) {
            rows.table.remove(&key).map_err(fault)?;
            stored_bytes = parts.iter().map(|(_, value)| value.len()).sum();
            compressed.extend(parts);
        }
        budget.count(1 + bytes / BYTES_PER_REMOVAL, bytes.saturating_sub(stored_bytes) as u64);
        // A damaged key can be out of order, and must not move the search back.
        let last = key.max(from);
        from = row_key(row_stream(&last), row_start(&last).saturating_add(1));
    }
    Ok(Some(from))
}

//! Replaces damaged rows with the same payload from another replica, whose rows may be cut differently.

use std::ops::ControlFlow;
use std::sync::Weak;

use bytes::{Bytes, BytesMut};

use super::commit::{self, End};
use super::internals::containment::contain;
use super::internals::scrub::stream_name;
use super::row_writer::RowWriter;
use super::store::Store;
use super::tables::{decode_row, row_key, row_start};
use super::{chunk, freed};
use crate::types::damage::{RowRange, continue_if};
use crate::types::error::StorageError;

use crate::types::view::Lookup;

/// See [`crate::contract::Replication::export_rows`].
pub(super) fn export_rows(view: &dyn Lookup, range: &RowRange) -> Result<Option<Bytes>, StorageError> {
    let mut at = range.positions.start;
    let until = range.positions.end;
    let mut chunk = BytesMut::new();
    view.rows(range.stream_id, at, &mut |row| {
        if row.start > at || at >= until {
            return ControlFlow::Break(());
        }
        let row = row.slice(at..row.end().min(until));
        chunk::put_row(&mut chunk, range.stream_id, &row);
        at = row.end();
        continue_if(at < until)
    })?;
    Ok((at == until).then(|| chunk.freeze()))
}

impl Store {
    /// See [`crate::contract::Replication::patch_rows`].
    pub(super) fn patch_rows(&self, range: &RowRange, chunk: Bytes) -> Result<(), StorageError> {
        let mut file = self.lock_file()?;
        let open = self.open();
        let id = range.stream_id;
        // Rows of a stream that was removed meanwhile would never be collected.
        if stream_name(&open, id).is_none() {
            return Ok(());
        }
        let transaction = commit::begin(&open.database, End::Lazy)?;
        let mut rows = RowWriter::open(&transaction, file.rules)?;
        contain(|| replace_rows(&mut rows, range, chunk))??;
        drop(rows);
        file.is_maintained = true;
        file.mirror = Weak::new();
        open.commit(transaction)
    }
}

fn replace_rows(rows: &mut RowWriter<'_>, range: &RowRange, mut chunk: Bytes) -> Result<(), StorageError> {
    let id = range.stream_id;
    let mut at = range.positions.start;
    for key in freed::keys(&rows.table, id, &range.positions)? {
        if row_start(&key) >= at {
            freed::remove(&mut rows.table, &key)?;
        }
    }
    while let Some(record) = chunk::take(&mut chunk)? {
        // The checksum covers the key, so this also rejects rows of another stream or position.
        let row = decode_row(&row_key(id, at), &record.value)?;
        at = row.end();
        rows.insert_encoded(id, &row, &record.value)?;
    }
    if at != range.positions.end {
        return Err(StorageError::Damaged(
            "the rows from another replica are incomplete".to_owned(),
        ));
    }
    Ok(())
}

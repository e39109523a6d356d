//! Writes rows to the file, compressed where that pays. Everything above the table sees only their plain bytes.

use ::redb::{Table, WriteTransaction};
use weir_protocol::Feature;

use super::fault;
use super::tables::{ROWS, RowKey, compress_row, encode_row, is_compressed_row, row_key};
use crate::types::compression::Compressor;
use crate::types::error::StorageError;
use crate::types::limits::COMPRESSED_ROW_BYTES;
use crate::types::row::{Row, RowRef};
use crate::types::version::RulesVersion;

/// A shorter row hardly ever loses half of its size.
const MIN_COMPRESSED_BYTES: usize = 256;

/// After a row that does not compress, only so much of the next ones is tried first.
const SAMPLE_BYTES: usize = 4096;

/// A row as the table has it.
pub(super) type Stored = (RowKey, Vec<u8>);

/// The table `rows` of a write transaction.
pub(super) struct RowWriter<'a> {
    pub(super) table: Table<'a, &'static RowKey, &'static [u8]>,
    /// `None` while the last release may still have to open the store.
    compressor: Option<Compressor>,
    /// Whether the last row did not compress.
    expects_noise: bool,
}

impl<'a> RowWriter<'a> {
    pub(super) fn open(transaction: &'a WriteTransaction, rules: RulesVersion) -> Result<Self, StorageError> {
        Ok(Self {
            table: transaction.open_table(ROWS).map_err(fault)?,
            compressor: rules.has(Feature::CompressedRows).then(Compressor::default),
            expects_noise: false,
        })
    }

    /// Writes rows of a stream. Returns their stored size.
    pub(super) fn insert(&mut self, id: u64, rows: &[Row]) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for row in rows {
            let stored = self.encode(id, row);
            bytes += self.insert_stored(&stored)?;
        }
        Ok(bytes)
    }

    /// What the table will have for a row.
    pub(super) fn encode(&mut self, id: u64, row: &Row) -> Vec<Stored> {
        self.compress(id, &row.as_ref()).unwrap_or_else(|| {
            let key = row_key(id, row.start);
            vec![(key, encode_row(&key, row))]
        })
    }

    /// Writes a row of another store, where it has this value. A plain one is compressed if that pays.
    pub(super) fn insert_encoded(&mut self, id: u64, row: &RowRef<'_>, value: &[u8]) -> Result<(), StorageError> {
        if !is_compressed_row(value)
            && let Some(parts) = self.compress(id, row)
        {
            return self.insert_stored(&parts).map(drop);
        }
        self.table
            .insert(&row_key(id, row.start), value)
            .map(drop)
            .map_err(fault)
    }

    /// Returns the size of the values.
    pub(super) fn insert_stored<'b>(
        &mut self,
        stored: impl IntoIterator<Item = &'b Stored>,
    ) -> Result<u64, StorageError> {
        let mut bytes = 0;
        for (key, value) in stored {
            self.table.insert(key, value.as_slice()).map_err(fault)?;
            bytes += value.len() as u64;
        }
        Ok(bytes)
    }

    /// Cuts a row into equal parts, and compresses each. `None` if the first does not compress: the row then stays whole, so that
    /// such data costs one short attempt and no further rows.
    pub(super) fn compress(&mut self, id: u64, row: &RowRef<'_>) -> Option<Vec<Stored>> {
        let compressor = self.compressor.as_mut()?;
        let bytes = row.payload.len();
        if bytes < MIN_COMPRESSED_BYTES {
            return None;
        }
        if self.expects_noise && bytes > 2 * SAMPLE_BYTES {
            // A sample compresses less well than the whole.
            let frame = compressor.compress(&row.payload.as_slice()[..SAMPLE_BYTES])?;
            if frame.len() > SAMPLE_BYTES * 2 / 3 {
                return None;
            }
        }
        let part_bytes = bytes.div_ceil(bytes.div_ceil(COMPRESSED_ROW_BYTES));
        let mut parts = Vec::new();
        for start in (row.start..row.end()).step_by(part_bytes) {
            let key = row_key(id, start);
            let part = row.slice(start..row.end().min(start + part_bytes as u64));
            let compressed = compress_row(&key, &part, compressor);
            self.expects_noise = compressed.is_none() && parts.is_empty();
            if self.expects_noise {
                return None;
            }
            parts.push((key, compressed.unwrap_or_else(|| encode_row(&key, &part))));
        }
        Some(parts)
    }
}

//! The chunks of an export, and their verification.
//!
//! A chunk is a sequence of records, each
//!
//! ```text
//! table (1) | key length (4, little-endian) | value length (4, little-endian) | key | value
//! ```
//!
//! ordered by table and key. Values are those of the store, with their checksums. Snapshots and backups add a checksum of
//! each chunk, which covers the other tables in transit.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use weir_mutant::Mutant;

use super::tables::{FORMAT_KEY, decode_entry, decode_format, decode_record, decode_reference, decode_row, row_stream};
use crate::error::StorageError;

pub(super) const META_TABLE: u8 = 0;
pub(super) const STREAMS_TABLE: u8 = 1;
pub(super) const ROWS_TABLE: u8 = 2;
pub(super) const PRODUCERS_TABLE: u8 = 3;
pub(super) const FORKS_TABLE: u8 = 4;
pub(super) const EXPIRY_TABLE: u8 = 5;
pub(super) const GARBAGE_TABLE: u8 = 6;
pub(super) const OUTBOX_TABLE: u8 = 7;
pub(super) const ENTRIES_TABLE: u8 = 8;

pub(super) struct Record {
    pub(super) table: u8,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
}

pub(super) fn put(chunk: &mut BytesMut, table: u8, key: &[u8], value: &[u8]) {
    chunk.reserve(9 + key.len() + value.len());
    chunk.put_u8(table);
    chunk.put_u32_le(u32::try_from(key.len()).unwrap_or(u32::MAX));
    chunk.put_u32_le(u32::try_from(value.len()).unwrap_or(u32::MAX));
    chunk.put_slice(key);
    chunk.put_slice(value);
}

/// Takes the next record off a chunk.
pub(super) fn take(chunk: &mut Bytes) -> Result<Option<Record>, StorageError> {
    let Ok(table) = chunk.try_get_u8() else {
        return Ok(None);
    };
    let mut length = || chunk.try_get_u32_le().map_err(|_| malformed());
    let (key, value) = (length()? as usize, length()? as usize);
    if chunk.remaining() < key.saturating_add(value) {
        return Err(malformed());
    }
    let (key, value) = (chunk.split_to(key), chunk.split_to(value));
    Ok(Some(Record { table, key, value }))
}

pub(super) fn malformed() -> StorageError {
    StorageError::Damaged("a record of an export".to_owned())
}

fn text(bytes: &[u8]) -> Result<&str, StorageError> {
    std::str::from_utf8(bytes).map_err(|_| malformed())
}

pub(super) fn number(bytes: &[u8]) -> Result<u64, StorageError> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| malformed())
}

pub(super) fn pair(bytes: &[u8]) -> Result<(u64, &str), StorageError> {
    let (head, rest) = bytes.split_at_checked(8).ok_or_else(malformed)?;
    Ok((number(head)?, text(rest)?))
}

/// Verifies one record by itself.
pub(super) fn verify(table: u8, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
    match table {
        META_TABLE if key == FORMAT_KEY.as_bytes() => decode_format(value).map(drop),
        META_TABLE => text(key).map(drop),
        STREAMS_TABLE => decode_record(text(key)?, value).map(drop),
        ROWS_TABLE => decode_row(key.try_into().map_err(|_| malformed())?, value).map(drop),
        PRODUCERS_TABLE if value.len() == 16 => pair(key).map(drop),
        FORKS_TABLE | EXPIRY_TABLE => pair(key).map(drop),
        GARBAGE_TABLE => number(key).map(drop),
        OUTBOX_TABLE => decode_reference(number(key)?, value).map(drop),
        ENTRIES_TABLE => decode_entry(text(key)?, value).map(drop),
        _ => Err(malformed()),
    }
}

/// Verifies the chunks of an export, in order: each record, and that every stream has all its bytes.
#[derive(Debug, Default)]
pub struct ExportVerifier {
    /// By stream id: the name, and the positions whose rows are still to come.
    incomplete: BTreeMap<u64, (Box<str>, Range<u64>)>,
}

impl ExportVerifier {
    /// Verifies the next chunk.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] and [`StorageError::Newer`].
    pub fn put(&mut self, mut chunk: Bytes) -> Result<(), StorageError> {
        while let Some(record) = take(&mut chunk)? {
            self.admit(&record)?;
        }
        Ok(())
    }

    /// Returns whether the record is needed. Exports of older releases include the rows of removed streams.
    pub(super) fn admit(&mut self, Record { table, key, value }: &Record) -> Result<bool, StorageError> {
        match *table {
            _ if weir_mutant::is(Mutant::SkipRowInSnapshot) => {}
            STREAMS_TABLE => {
                let (name, record) = (text(key)?, decode_record(text(key)?, value)?);
                let positions = record.base.position()..record.tail.position();
                if !positions.is_empty() {
                    self.incomplete.insert(record.id, (name.into(), positions));
                }
            }
            ROWS_TABLE => {
                let key = key[..].try_into().map_err(|_| malformed())?;
                let Some((name, positions)) = self.incomplete.get_mut(&row_stream(key)) else {
                    return Ok(false);
                };
                let row = decode_row(key, value).ok().filter(|row| row.start == positions.start);
                positions.start = row.ok_or_else(|| lacks(name, positions))?.end();
                if positions.start == positions.end {
                    self.incomplete.remove(&row_stream(key));
                }
            }
            table => verify(table, key, value)?,
        }
        Ok(true)
    }

    /// Verifies that nothing is missing after the last chunk.
    ///
    /// # Errors
    /// [`StorageError::Damaged`].
    pub fn finish(&self) -> Result<(), StorageError> {
        let first = self.incomplete.values().next();
        first.map_or(Ok(()), |(name, positions)| Err(lacks(name, positions)))
    }
}

fn lacks(name: &str, positions: &Range<u64>) -> StorageError {
    StorageError::Damaged(format!("the payload of stream {name:?} from byte {}", positions.start))
}

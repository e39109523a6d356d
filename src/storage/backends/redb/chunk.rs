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

use super::tables::{
    FORMAT_KEY, decode_entry, decode_format, decode_record, decode_reference, decode_row, encode_row, row_key,
    row_stream,
};
use crate::features::tier::{Indexed, Object, ObjectId, Salvage};
use crate::types::error::StorageError;
use crate::types::ranges;
use crate::types::row::{Row, RowRef};
use crate::types::version::RulesVersion;

pub(super) const META_TABLE: u8 = 0;
pub(super) const STREAMS_TABLE: u8 = 1;
pub(super) const ROWS_TABLE: u8 = 2;
pub(super) const PRODUCERS_TABLE: u8 = 3;
pub(super) const FORKS_TABLE: u8 = 4;
pub(super) const EXPIRY_TABLE: u8 = 5;
pub(super) const GARBAGE_TABLE: u8 = 6;
pub(super) const OUTBOX_TABLE: u8 = 7;
pub(super) const ENTRIES_TABLE: u8 = 8;

/// A record of an export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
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

pub(super) fn put_row(chunk: &mut BytesMut, stream_id: u64, row: &Row) {
    let key = row_key(stream_id, row.start);
    put(chunk, ROWS_TABLE, &key, &encode_row(&key, row));
}

impl crate::features::split::Ownership {
    /// A chunk that replaces the ownership in an export, if it follows the export's own chunks.
    #[must_use]
    pub fn to_chunk(&self) -> Bytes {
        let mut chunk = BytesMut::new();
        let value = prost::Message::encode_to_vec(self);
        put(&mut chunk, META_TABLE, super::tables::OWNERSHIP_KEY.as_bytes(), &value);
        chunk.freeze()
    }
}

/// Takes the next record off a chunk.
pub(super) fn take(chunk: &mut Bytes) -> Result<Option<Record>, StorageError> {
    let Ok(table) = chunk.try_get_u8() else {
        return Ok(None);
    };
    let mut length = || chunk.try_get_u32_le().map_err(|_| malformed());
    let key = length()? as usize;
    let value = length()? as usize;
    if chunk.remaining() < key.saturating_add(value) {
        return Err(malformed());
    }
    let key = chunk.split_to(key);
    let value = chunk.split_to(value);
    Ok(Some(Record { table, key, value }))
}

pub(super) fn malformed() -> StorageError {
    StorageError::Damaged("a record of an export".to_owned())
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, StorageError> {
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

/// Visits the intact rows in a chunk, with their stream ids.
pub(crate) fn visit_exported_rows(
    mut chunk: Bytes,
    mut visit: impl FnMut(u64, RowRef<'_>),
) -> Result<(), StorageError> {
    while let Some(Record { table, key, value }) = take(&mut chunk)? {
        if let (ROWS_TABLE, Ok(key)) = (table, key[..].try_into())
            && let Ok(row) = decode_row(key, &value)
        {
            visit(row_stream(key), row);
        }
    }
    Ok(())
}

/// Visits the entries in a chunk.
pub(crate) fn visit_exported_entries(mut chunk: Bytes, mut visit: impl FnMut(&str, Bytes)) -> Result<(), StorageError> {
    while let Some(Record { table, key, value }) = take(&mut chunk)? {
        if table == ENTRIES_TABLE {
            visit(text(&key)?, decode_entry(text(&key)?, &value)?);
        }
    }
    Ok(())
}

/// Verifies the chunks of an export, in order: each record, and that every stream has all its bytes.
#[derive(Debug, Default)]
pub struct ExportVerifier {
    /// The streams with rows still to come, by id.
    incomplete: BTreeMap<u64, Incomplete>,
    /// The streams with extents still to come, by id.
    unindexed: BTreeMap<u64, Incomplete>,
    objects: BTreeMap<ObjectId, Object>,
    ownership: crate::features::split::Ownership,
    /// Those of the exported store, whose record precedes its rows.
    pub(super) rules: RulesVersion,
}

impl ExportVerifier {
    /// Verifies the next chunk.
    pub fn put(&mut self, mut chunk: Bytes) -> Result<(), StorageError> {
        while let Some(record) = take(&mut chunk)? {
            self.admit(&record)?;
        }
        Ok(())
    }

    /// Verifies a record, and returns the part to store. Exports of earlier releases can include rows of removed streams, and
    /// trimmed bytes.
    pub(super) fn admit<'a>(&mut self, Record { table, key, value }: &'a Record) -> Result<Needed<'a>, StorageError> {
        match *table {
            _ if weir_mutant::is(Mutant::SkipRowInSnapshot) => {}
            STREAMS_TABLE => {
                let name = text(key)?;
                let record = decode_record(text(key)?, value)?;
                let base = record.base.position();
                let retention = &record.retention;
                if let Some(rows) = Incomplete::new(name, base..record.tail.position(), retention.holes()) {
                    self.incomplete.insert(record.id, rows);
                }
                if let Some(extents) = Incomplete::new(name, base..retention.tiered_until, retention.freed()) {
                    self.unindexed.insert(record.id, extents);
                }
            }
            META_TABLE if key == super::tables::OWNERSHIP_KEY.as_bytes() => {
                self.ownership = crate::types::entry::decode(value)?
            }
            META_TABLE if key == FORMAT_KEY.as_bytes() => self.rules = decode_format(value)?,
            ENTRIES_TABLE => self.admit_entry(text(key)?, value)?,
            ROWS_TABLE => return self.admit_row(key[..].try_into().map_err(|_| malformed())?, value),
            table => verify(table, key, value)?,
        }
        Ok(Needed::All)
    }

    /// Objects sort before extents, and extents by their position.
    fn admit_entry(&mut self, key: &str, value: &[u8]) -> Result<(), StorageError> {
        match Indexed::decode(key, &decode_entry(key, value)?)? {
            Some(Indexed::Object(object)) if object.dead_at.is_none() => {
                self.objects.insert(object.id, object);
            }
            Some(Indexed::Extent(extent)) if self.objects.contains_key(&extent.object) => {
                let Some(stream) = self.unindexed.get_mut(&extent.stream_id) else {
                    return Ok(());
                };
                if (extent.start..extent.end).contains(&stream.positions.start) {
                    stream.positions.start = ranges::skip(extent.end, &stream.freed);
                }
                if stream.positions.is_empty() {
                    self.unindexed.remove(&extent.stream_id);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The slots that the exported store owns.
    #[must_use]
    pub fn ownership(&self) -> &crate::features::split::Ownership {
        &self.ownership
    }

    /// The objects of the cold tier that the export needs.
    #[must_use]
    pub fn into_objects(self) -> BTreeMap<ObjectId, Object> {
        self.objects
    }

    fn admit_row<'a>(&mut self, key: &[u8; 16], value: &'a [u8]) -> Result<Needed<'a>, StorageError> {
        let id = row_stream(key);
        let Some(stream) = self.incomplete.get_mut(&id) else {
            return Ok(Needed::Nothing);
        };
        let row = decode_row(key, value).map_err(|_| stream.error())?;
        for part in ranges::without(row.start..row.end(), &stream.freed) {
            if part.start != stream.positions.start {
                return Err(stream.error());
            }
            stream.positions.start = ranges::skip(part.end, &stream.freed);
        }
        let freed = stream.freed.clone();
        if stream.positions.start == stream.positions.end {
            self.incomplete.remove(&id);
        }
        Ok(Needed::Row { id, row, freed })
    }

    /// Verifies that nothing is missing after the last chunk.
    pub fn finish(&self) -> Result<(), StorageError> {
        let mut incomplete = self.incomplete.values().chain(self.unindexed.values());
        match incomplete.next() {
            Some(stream) => Err(stream.error()),
            None => Ok(()),
        }
    }
}

/// What an import stores of a record.
pub(super) enum Needed<'a> {
    All,
    Nothing,
    /// The parts outside of the `freed` ranges, of a row of the stream with this id.
    Row {
        id: u64,
        row: RowRef<'a>,
        freed: Vec<Range<u64>>,
    },
}

/// A stream whose rows or extents at `positions` are still to come, except for the `freed` ranges.
#[derive(Debug)]
struct Incomplete {
    name: Box<str>,
    positions: Range<u64>,
    freed: Vec<Range<u64>>,
}

impl Incomplete {
    /// `None` if no position is expected.
    fn new(name: &str, positions: Range<u64>, freed: Vec<Range<u64>>) -> Option<Self> {
        let positions = ranges::skip(positions.start, &freed)..positions.end;
        (!positions.is_empty()).then(|| Self {
            name: name.into(),
            positions,
            freed,
        })
    }

    fn error(&self) -> StorageError {
        StorageError::Damaged(format!(
            "the payload of stream {:?} from byte {}",
            self.name, self.positions.start
        ))
    }
}

impl Salvage {
    /// Takes what is wanted from a chunk of an export.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if `chunk` is not a valid chunk.
    pub fn offer_chunk(&mut self, chunk: &Bytes) -> Result<(), StorageError> {
        visit_exported_rows(chunk.clone(), |stream_id, row| self.offer_row(stream_id, &row))?;
        visit_exported_entries(chunk.clone(), |key, value| self.offer_entry(key, &value))
    }
}

//! Consecutive bytes of a stream, with their message boundaries.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::super::chunk::{Record, malformed, put_row};
use super::super::tables::{decode_row, row_stream};
use crate::features::tier::{Block, Extent, Salvage};
use crate::types::error::StorageError;
use crate::types::row::{PayloadRef, Row};

/// A row of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    pub(super) stream_id: u64,
    pub(super) row: Row,
}

impl Piece {
    pub(super) fn decode(record: &Record) -> Result<Self, StorageError> {
        let key = record.key[..].try_into().map_err(|_| malformed())?;
        let row = decode_row(key, &record.value)?;
        Ok(Self {
            stream_id: row_stream(key),
            row: Row {
                start: row.start,
                continues: row.continues,
                lengths: row.lengths.iter().copied().collect(),
                payload: match row.payload {
                    PayloadRef::Decompressed { bytes, .. } => bytes,
                    stored => record.value.slice_ref(stored.as_slice()),
                },
            },
        })
    }

    /// The pieces in an extent's block. `None` unless `object` has that block intact.
    #[must_use]
    pub fn of_extent(extent: &Extent, object: &Bytes) -> Option<Vec<Self>> {
        Some(Self::of_block(extent.stream_id, Block::extract(extent, object, 0)?))
    }

    /// The rows of one of a stream's blocks.
    #[must_use]
    pub fn of_block(stream_id: u64, block: Block) -> Vec<Self> {
        let rows = block.into_rows().into_iter();
        rows.map(|row| Self { stream_id, row }).collect()
    }

    /// The stream's id within its group.
    #[must_use]
    pub fn stream_id(&self) -> u64 {
        self.stream_id
    }

    /// Its positions in the stream.
    #[must_use]
    pub fn positions(&self) -> Range<u64> {
        self.row.start..self.row.end()
    }

    /// The part within `positions`, if there is any.
    #[must_use]
    pub fn part(&self, positions: &Range<u64>) -> Option<Self> {
        let part = self.row.start.max(positions.start)..self.row.end().min(positions.end);
        if part.is_empty() {
            return None;
        }
        if part == self.positions() {
            return Some(self.clone());
        }
        Some(Self {
            stream_id: self.stream_id,
            row: self.row.as_ref().slice(part),
        })
    }

    /// Its bytes.
    #[must_use]
    pub fn payload(&self) -> &Bytes {
        &self.row.payload
    }

    /// The lengths of the messages that end in it, counting only their bytes in it.
    pub fn lengths(&self) -> impl Iterator<Item = u32> + '_ {
        self.row.lengths.iter()
    }

    /// Lets a search for lost blocks take what it wants of it.
    pub fn offer(&self, salvage: &mut Salvage) {
        salvage.offer_row(self.stream_id, &self.row.as_ref());
    }

    /// Adds it to a chunk, as a row.
    pub fn put(&self, chunk: &mut BytesMut) {
        put_row(chunk, self.stream_id, &self.row);
    }
}

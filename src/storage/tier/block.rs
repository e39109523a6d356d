//! The bytes of an extent: consecutive rows, each
//!
//! ```text
//! length (4, little-endian) | flags (1) | count (varint) | count x length (varint) | payload
//! ```
//!
//! The checksum is in the index, and covers the stream's id and the position too. So no other block passes for this one.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::Extent;
use crate::row::{Row, RowHead};

/// The verified rows of an extent.
#[derive(Debug)]
pub struct Block {
    pub(super) encoded: Bytes,
    pub(super) rows: Vec<Row>,
}

impl Block {
    /// `None` unless `encoded` is what was written for this extent.
    #[must_use]
    pub fn decode(extent: &Extent, encoded: Bytes) -> Option<Self> {
        if checksum(extent.stream_id, extent.start, &encoded) != extent.checksum {
            return None;
        }
        let (mut rest, mut start, mut rows) = (encoded.clone(), extent.start, Vec::new());
        while !rest.is_empty() {
            let length = rest.try_get_u32_le().ok()? as usize;
            let mut row = (length <= rest.len()).then(|| rest.split_to(length))?;
            let head = RowHead::decode(&row)?;
            let row = Row {
                start,
                continues: head.continues,
                lengths: head.lengths,
                payload: row.split_off(head.bytes),
            };
            start = row.end();
            rows.push(row);
        }
        (start == extent.end).then_some(Self { encoded, rows })
    }

    /// The block as it is stored.
    #[must_use]
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }
}

pub(super) fn checksum(stream_id: u64, start: u64, encoded: &[u8]) -> u32 {
    let place = (u128::from(stream_id) << 64 | u128::from(start)).to_be_bytes();
    crc32c::crc32c_append(crc32c::crc32c(&place), encoded)
}

pub(super) fn put_row(block: &mut Vec<u8>, row: &Row) {
    let at = block.len();
    block.put_u32_le(0);
    row.encode_head(block);
    block.put_slice(&row.payload);
    // A row has at most `MAX_ROW_BYTES`.
    let length = (block.len() - at - 4) as u32;
    block[at..at + 4].copy_from_slice(&length.to_le_bytes());
}

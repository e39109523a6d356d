//! The tables of a store, and the encoding of their values.
//!
//! | table | key | value |
//! |---|---|---|
//! | `streams` | name | checksum, record |
//! | `rows` | stream id, position (each 8 bytes, big-endian) | checksum, flags, lengths, payload |
//! | `producers` | stream id, producer id | epoch, last sequence number |
//! | `forks` | stream id of the source, text of the fork (see `reference`) | |
//! | `outbox` | fork id | checksum, reference |
//! | `expiry` | deadline (ms), name | |
//! | `entries` | text, see `entry` | checksum, what is kept for subscriptions, retention and the cold tier |
//! | `garbage` | id of a removed stream whose rows and producers are still there | |
//! | `freed` | stream id, end of a trimmed or tiered range whose rows are still there | start of the range |
//! | `uncompressed` | | key of the first row that may date from before compression |
//! | `meta` | `format`, `next_id`, `ownership`, `applied` | |
//!
//! A row's value is
//!
//! ```text
//! crc32c (4, little-endian) | flags (1) | count (varint) | count x length (varint) | payload
//! crc32c (4, little-endian) | 2 (1)     | zstd frame of flags, count and lengths | zstd frame of the payload
//! ```
//!
//! The checksum also covers the key, so a value under a wrong key is detected as damage. Flag 1: the row begins inside a
//! message. The checksum is that of the stored bytes, so no damaged frame is decompressed. In one frame with the
//! payload, the lengths would take twice the space.

use ::redb::{TableDefinition, WriteTransaction};
use bytes::{Buf, BufMut, Bytes};
use weir_mutant::Mutant;

use super::{fault, recent_frames};
use crate::types::compression::Compressor;
use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::reference::Reference;
use crate::types::row::{PayloadRef, Row, RowHead, RowRef};
use crate::types::version::RulesVersion;

/// A stream's id and a position.
pub(super) type RowKey = [u8; 16];

pub(super) const STREAMS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("streams");
pub(super) const ROWS: TableDefinition<'_, &[u8; 16], &[u8]> = TableDefinition::new(ROWS_NAME);
pub(super) const ROWS_NAME: &str = "rows";
pub(super) const PRODUCERS: TableDefinition<'_, (u64, &str), (u64, u64)> = TableDefinition::new("producers");
pub(super) const FORKS: TableDefinition<'_, (u64, &str), ()> = TableDefinition::new("forks");
pub(super) const OUTBOX: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("outbox");
pub(super) const EXPIRY: TableDefinition<'_, (u64, &str), ()> = TableDefinition::new("expiry");
pub(super) const ENTRIES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("entries");
pub(super) const GARBAGE: TableDefinition<'_, u64, ()> = TableDefinition::new("garbage");
/// Created on first use, and never exported.
pub(super) const FREED: TableDefinition<'_, (u64, u64), u64> = TableDefinition::new("freed");
/// It has an entry only while there are such rows, and is never exported.
pub(super) const UNCOMPRESSED: TableDefinition<'_, (), &[u8; 16]> = TableDefinition::new("uncompressed");
pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

/// Stands in place of a row's flags.
const COMPRESSED: u8 = 2;

/// Prefix of the value under [`FORMAT_KEY`]. The version of the rules follows, which is also that of the layout.
const FORMAT: &str = "weir-storage ";
pub(super) const FORMAT_KEY: &str = "format";
pub(super) const NEXT_ID_KEY: &str = "next_id";
pub(super) const OWNERSHIP_KEY: &str = "ownership";
pub(super) const APPLIED_KEY: &str = "applied";

/// Creates the tables that do not exist yet, except `meta`: it has the store's format, which is written first.
pub(super) fn create_all(transaction: &WriteTransaction) -> Result<(), StorageError> {
    transaction.open_table(STREAMS).map_err(fault)?;
    transaction.open_table(ROWS).map_err(fault)?;
    transaction.open_table(PRODUCERS).map_err(fault)?;
    transaction.open_table(FORKS).map_err(fault)?;
    transaction.open_table(OUTBOX).map_err(fault)?;
    transaction.open_table(EXPIRY).map_err(fault)?;
    transaction.open_table(ENTRIES).map_err(fault)?;
    transaction.open_table(GARBAGE).map_err(fault)?;
    Ok(())
}

/// The value under [`FORMAT_KEY`] for this version.
pub(super) fn encode_format(rules: RulesVersion) -> Vec<u8> {
    format!("{FORMAT}{rules}").into_bytes()
}

pub(super) fn decode_format(value: &[u8]) -> Result<RulesVersion, StorageError> {
    let text = String::from_utf8_lossy(value);
    let number = text.strip_prefix(FORMAT).and_then(|number| number.parse().ok());
    RulesVersion::new(number.ok_or_else(|| StorageError::Damaged(format!("it has the invalid format {text:?}")))?)
}

pub(super) fn row_key(id: u64, start: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&id.to_be_bytes());
    key[8..].copy_from_slice(&start.to_be_bytes());
    key
}

/// The stream id in a row's key.
pub(super) fn row_stream(key: &[u8; 16]) -> u64 {
    (u128::from_be_bytes(*key) >> 64) as u64
}

/// The position in a row's key.
pub(super) fn row_start(key: &[u8; 16]) -> u64 {
    let mut start = [0; 8];
    start.copy_from_slice(&key[8..]);
    u64::from_be_bytes(start)
}

/// A row's value, without compression.
pub(super) fn encode_row(key: &[u8; 16], row: &Row) -> Vec<u8> {
    let mut value = Vec::with_capacity(16 + row.memory_bytes() as usize);
    value.put_u32_le(0);
    row.encode_head(&mut value);
    value.put_slice(&row.payload);
    with_checksum(key, value)
}

/// A row's value, with compression. `None` unless that has half the size, as redb's page runs are powers of two.
pub(super) fn compress_row(key: &[u8; 16], row: &Row, compressor: &mut Compressor) -> Option<Vec<u8>> {
    let mut head = Vec::new();
    row.encode_head(&mut head);
    let payload = compressor.frame(&row.payload)?;
    let value = [&[0, 0, 0, 0, COMPRESSED], &compressor.frame(&head)?[..], &payload].concat();
    (value.len() <= (head.len() + row.payload.len()) / 2).then(|| with_checksum(key, value))
}

pub(super) fn is_compressed_row(value: &[u8]) -> bool {
    value.get(4) == Some(&COMPRESSED)
}

/// Fills in the first four bytes.
fn with_checksum(key: &[u8; 16], mut value: Vec<u8>) -> Vec<u8> {
    let sum = extend_checksum(crc32c::crc32c(key), &value[4..]);
    value[..4].copy_from_slice(&sum.to_le_bytes());
    value
}

/// # Errors
/// [`StorageError::Damaged`] unless the value is one that was written under this key.
pub(super) fn decode_row<'a>(key: &[u8; 16], value: &'a [u8]) -> Result<RowRef<'a>, StorageError> {
    let decoded = verified_body(key, value).and_then(decode_row_body);
    let (head, payload) =
        decoded.ok_or_else(|| StorageError::Damaged(format!("the row at position {} of a stream", row_start(key))))?;
    Ok(RowRef {
        start: row_start(key),
        continues: head.continues,
        lengths: head.lengths,
        payload,
    })
}

fn decode_row_body(body: &[u8]) -> Option<(RowHead, PayloadRef<'_>)> {
    if let [COMPRESSED, frame @ ..] = body {
        let plain = recent_frames::decompress(frame)?;
        let head = RowHead::decode(&plain)?;
        let payload = PayloadRef::Decompressed {
            bytes: plain.slice(head.bytes..),
            frame_bytes: frame.len(),
        };
        return Some((head, payload));
    }
    let head = RowHead::decode(body)?;
    let payload = PayloadRef::Borrowed(&body[head.bytes..]);
    Some((head, payload))
}

/// A record with its checksum.
pub(super) fn encode_record(name: &str, record: &StreamRecord) -> Vec<u8> {
    let body = record.encode();
    let sum = crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), &body);
    let mut value = Vec::with_capacity(4 + body.len());
    value.put_u32_le(sum);
    value.extend_from_slice(&body);
    value
}

/// # Errors
/// [`StorageError::Damaged`] unless the value is one that was written under this name.
pub(super) fn decode_record(name: &str, value: &[u8]) -> Result<StreamRecord, StorageError> {
    let body = verified_body(name.as_bytes(), value);
    StreamRecord::decode(body.ok_or_else(|| StorageError::Damaged(format!("the record of stream {name:?}")))?)
}

/// A reference with its checksum.
pub(super) fn encode_reference(reference: &Reference) -> Vec<u8> {
    let body = reference.encode();
    let mut value = Vec::with_capacity(4 + body.len());
    value.put_u32_le(crc32c::crc32c_append(
        crc32c::crc32c(&reference.fork_id.to_be_bytes()),
        &body,
    ));
    value.extend_from_slice(&body);
    value
}

/// # Errors
/// [`StorageError::Damaged`] unless the value is one that was written under this fork id.
pub(super) fn decode_reference(fork_id: u64, value: &[u8]) -> Result<Reference, StorageError> {
    let body = verified_body(&fork_id.to_be_bytes(), value);
    Reference::decode(body.ok_or_else(|| StorageError::Damaged("an entry of the outbox".to_owned()))?)
}

/// An entry with its checksum.
pub(super) fn encode_entry(key: &str, body: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(4 + body.len());
    value.put_u32_le(crc32c::crc32c_append(crc32c::crc32c(key.as_bytes()), body));
    value.extend_from_slice(body);
    value
}

/// # Errors
/// [`StorageError::Damaged`] unless the value is one that was written under this key.
pub(super) fn decode_entry(key: &str, value: &[u8]) -> Result<Bytes, StorageError> {
    let body = verified_body(key.as_bytes(), value);
    let body = body.ok_or_else(|| StorageError::Damaged("an entry".to_owned()))?;
    Ok(Bytes::copy_from_slice(body))
}

/// Continues a CRC-32C. Carry-less multiplication is several times faster than the CRC instruction, but slow to set up.
fn extend_checksum(sum: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < 1024 {
        return crc32c::crc32c_append(sum, bytes);
    }
    let mut digest = crc_fast::Digest::new_with_init_state(crc_fast::CrcAlgorithm::Crc32Iscsi, u64::from(!sum));
    digest.update(bytes);
    digest.finalize() as u32
}

/// The bytes after the checksum, if it matches.
fn verified_body<'a>(key: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let (mut sum, body) = value.split_at_checked(4)?;
    let is_intact = sum.get_u32_le() == extend_checksum(crc32c::crc32c(key), body);
    (is_intact || weir_mutant::is(Mutant::SkipVerification)).then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::limits::MAX_ROW_BYTES;

    fn compressed(key: &[u8; 16], payload_bytes: usize) -> Vec<u8> {
        let row = Row {
            start: row_start(key),
            continues: true,
            lengths: [7].into_iter().collect(),
            payload: vec![b'a'; payload_bytes].into(),
        };
        compress_row(key, &row, &mut Compressor::default()).unwrap()
    }

    #[test]
    fn every_damaged_bit_of_a_compressed_row_is_found() {
        let key = row_key(1, 5);
        let value = compressed(&key, 1000);
        let row = decode_row(&key, &value).unwrap();
        assert_eq!((row.continues, &row.lengths[..], row.end()), (true, &[7][..], 1005));
        assert!(decode_row(&row_key(1, 6), &value).is_err());
        for bit in 0..8 * value.len() {
            let mut damaged = value.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_row(&key, &damaged).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn frame_that_exceeds_a_row_is_not_decompressed() {
        let key = row_key(1, 0);
        assert!(decode_row(&key, &compressed(&key, MAX_ROW_BYTES)).is_err());
    }

    #[test]
    fn extend_checksum_matches_crc32c() {
        let bytes = Vec::from_iter((0..70_000_u32).map(|number| (number.wrapping_mul(2_654_435_761) >> 24) as u8));
        for (sum, length) in [(0, 1024), (1, 1025), (u32::MAX, 4099), (0x1234_5678, 69_999)] {
            let bytes = &bytes[1..=length];
            assert_eq!(extend_checksum(sum, bytes), crc32c::crc32c_append(sum, bytes));
        }
    }
}

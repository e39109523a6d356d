//! A summary: the records of one segment, without the payloads of their entries.

use std::collections::BTreeMap;

use crate::{
    format::{
        record::{Kind, Record, RecordHeader},
        take_u32, take_u64,
    },
    types::{LogId, ReplicaKey},
};

const MAGIC: &[u8; 8] = b"WEIRSUM1";
const HEADER_BYTES: usize = 32;
const ITEM_BYTES: usize = 49;
const CHECKSUM_BYTES: usize = 4;

/// The frames of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Frames {
    /// The number of the first one.
    pub(crate) first: u64,
    pub(crate) count: u64,
    /// The offset behind the last one.
    pub(crate) end: u64,
}

/// What recovery needs of a record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Item<'a> {
    pub(crate) header: RecordHeader,
    /// The record's offset in its segment, and the length of its payload.
    pub(crate) offset: u32,
    pub(crate) length: u32,
    /// The payload, unless it is that of an entry.
    pub(crate) state: &'a [u8],
}

impl<'a> From<&Record<'a>> for Item<'a> {
    fn from(record: &Record<'a>) -> Self {
        Self {
            header: record.header,
            offset: record.offset as u32,
            length: record.payload.len() as u32,
            state: if is_entry(record.header.kind) {
                &[]
            } else {
                record.payload
            },
        }
    }
}

fn is_entry(kind: Kind) -> bool {
    matches!(kind, Kind::Entry | Kind::Moved)
}

/// Encodes a summary.
pub(crate) struct Encoder {
    bytes: Vec<u8>,
    /// Most frames have a committed position, and only each replica's last one counts.
    committed: BTreeMap<ReplicaKey, Vec<u8>>,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        Self {
            bytes: vec![0; HEADER_BYTES],
            committed: BTreeMap::new(),
        }
    }

    /// Adds the segment's next record.
    pub(crate) fn add(&mut self, item: Item<'_>) {
        let key = item.header.key;
        if matches!(item.header.kind, Kind::State | Kind::Committed | Kind::Removed) {
            self.committed.remove(&key);
        }
        if item.header.kind == Kind::Committed {
            encode_item(self.committed.entry(key).or_default(), item);
        } else {
            encode_item(&mut self.bytes, item);
        }
    }

    /// The file's content. The seed ties it to one segment.
    pub(crate) fn finish(self, frames: Frames, segment_seed: u32) -> Vec<u8> {
        let mut bytes = self.bytes;
        bytes.extend(self.committed.into_values().flatten());
        let words = [frames.first, frames.count, frames.end].map(u64::to_le_bytes);
        bytes[..MAGIC.len()].copy_from_slice(MAGIC);
        bytes[MAGIC.len()..HEADER_BYTES].copy_from_slice(words.as_flattened());
        let checksum = crc32c::crc32c_append(segment_seed, &bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        bytes
    }
}

fn encode_item(bytes: &mut Vec<u8>, item: Item<'_>) {
    let RecordHeader { kind, key, id } = item.header;
    bytes.push(kind as u8);
    for word in [key.group, key.replica, id.index, id.leader.term, id.leader.node] {
        bytes.extend_from_slice(&word.to_le_bytes());
    }
    bytes.extend_from_slice(&item.offset.to_le_bytes());
    bytes.extend_from_slice(&item.length.to_le_bytes());
    bytes.extend_from_slice(item.state);
}

/// Decodes a summary. `None` unless it is whole, and belongs to the segment with this seed.
pub(crate) fn decode(bytes: &[u8], segment_seed: u32) -> Option<(Frames, Vec<Item<'_>>)> {
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
    if !body.starts_with(MAGIC) || crc32c::crc32c_append(segment_seed, body) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let frames = Frames {
        first: take_u64(body, 8)?,
        count: take_u64(body, 16)?,
        end: take_u64(body, 24)?,
    };
    let mut rest = body.get(HEADER_BYTES..)?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        let item = decode_item(rest)?;
        rest = &rest[ITEM_BYTES + item.state.len()..];
        items.push(item);
    }
    Some((frames, items))
}

fn decode_item(bytes: &[u8]) -> Option<Item<'_>> {
    let header = RecordHeader {
        kind: Kind::parse(*bytes.first()?)?,
        key: ReplicaKey {
            group: take_u64(bytes, 1)?,
            replica: take_u64(bytes, 9)?,
        },
        id: LogId::new(take_u64(bytes, 25)?, take_u64(bytes, 33)?, take_u64(bytes, 17)?),
    };
    let length = take_u32(bytes, 45)?;
    let state_bytes = if is_entry(header.kind) { 0 } else { length as usize };
    Some(Item {
        header,
        offset: take_u32(bytes, 41)?,
        length,
        state: bytes.get(ITEM_BYTES..)?.get(..state_bytes)?,
    })
}

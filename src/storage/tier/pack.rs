//! Builds an object: a magic number with the format's version, and then blocks.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use super::block::{self, Block};
use super::{Candidate, Extent, ObjectId, Part, Publish};
use crate::damage::continue_if;
use crate::error::StorageError;
use crate::limits::MAX_ROW_BYTES;
use crate::retention::ranges;
use crate::rows::Lookup;

pub(super) const MAGIC: &[u8] = b"weirtier\x01";

/// The size at which an object is full.
pub const OBJECT_BYTES: u64 = 8 << 20;

/// The most extents in an object. Publishing writes an entry and a record for each.
pub const OBJECT_EXTENTS: usize = 4096;

/// The most bytes of stream names in the command that publishes an object.
const NAME_BYTES: usize = 512 * 1024;

/// The memory at which a decoded block is full. A read fetches and verifies at least one block.
const BLOCK_BYTES: usize = 1 << 20;

/// An object that is being built.
#[derive(Debug)]
pub struct Pack {
    id: ObjectId,
    data: Vec<u8>,
    parts: Vec<Part>,
    name_bytes: usize,
}

impl Pack {
    /// An empty object, with room for about `payload_bytes`.
    #[must_use]
    pub fn new(id: ObjectId, payload_bytes: u64) -> Self {
        let mut data = Vec::with_capacity(payload_bytes.min(OBJECT_BYTES) as usize + 2 * MAX_ROW_BYTES);
        data.extend_from_slice(MAGIC);
        Self {
            id,
            data,
            parts: Vec::new(),
            name_bytes: 0,
        }
    }

    /// Whether it takes nothing more.
    #[must_use]
    pub fn is_full(&self) -> bool {
        !self.has_room(1, 1) || self.name_bytes >= NAME_BYTES
    }

    /// Whether it takes so many more extents, of this size in all.
    #[must_use]
    pub fn has_room(&self, extents: usize, bytes: u64) -> bool {
        self.data.len() as u64 + bytes <= OBJECT_BYTES && self.parts.len() + extents <= OBJECT_EXTENTS
    }

    /// Adds an extent of another object.
    pub fn add_block(&mut self, extent: &Extent, block: &Block) {
        self.parts.push(Part {
            extent: Extent {
                object: self.id,
                offset: self.data.len() as u64,
                ..*extent
            },
            stream: String::new(),
            from: Some(extent.object),
        });
        self.data.extend_from_slice(&block.encoded);
    }

    /// The object, and the command that publishes it; `None` if it is empty.
    #[must_use]
    pub fn finish(self) -> Option<(Bytes, Publish)> {
        let publish = Publish {
            id: self.id,
            bytes: self.data.len() as u64,
            checksum: crc32c::crc32c(&self.data),
            parts: self.parts,
        };
        (!publish.parts.is_empty()).then(|| (self.data.into(), publish))
    }

    /// Adds one block with the beginning of `positions`, and returns where it ends.
    fn add_rows(&mut self, view: &impl Lookup, stream: &Candidate, positions: Range<u64>) -> Result<u64, StorageError> {
        let (offset, mut at, mut memory) = (self.data.len(), positions.start, 0);
        let visited = view.rows(stream.id, at, &mut |row| {
            if row.start > at {
                return ControlFlow::Break(());
            }
            let row = row.slice(at..row.end().min(positions.end));
            block::put_row(&mut self.data, &row);
            memory += row.payload.len() + size_of_val(&row) + size_of_val(&*row.lengths);
            at = row.end();
            continue_if(at < positions.end && memory < BLOCK_BYTES && !self.is_full())
        });
        let gap = || StorageError::Damaged(format!("a stream has no bytes at position {at}"));
        if let Some(error) = visited.err().or_else(|| (at == positions.start).then(gap)) {
            self.data.truncate(offset);
            return Err(error);
        }
        let encoded = &self.data[offset..];
        self.parts.push(Part {
            extent: Extent {
                stream_id: stream.id,
                start: positions.start,
                end: at,
                object: self.id,
                offset: offset as u64,
                bytes: encoded.len() as u64,
                checksum: block::checksum(stream.id, positions.start, encoded),
            },
            stream: stream.name.to_string(),
            from: None,
        });
        self.name_bytes += stream.name.as_str().len();
        Ok(at)
    }
}

/// See [`crate::Storage::pack`].
pub(crate) fn pack(view: &impl Lookup, pack: &mut Pack, stream: &mut Candidate) -> Result<(), StorageError> {
    let record = view.stream(&stream.name)?.filter(|record| record.id == stream.id);
    let mut left = record.map_or_else(Vec::new, |record| record.local_before(stream.until));
    for range in &mut left {
        while !range.is_empty() && !pack.is_full() {
            range.start = pack.add_rows(view, stream, range.clone())?;
        }
    }
    stream.due_bytes = ranges::size(&left);
    Ok(())
}

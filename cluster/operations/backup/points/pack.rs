//! A pack: frames of catalogs and of rows, and a last frame with their index. Any frame can be read by itself.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use weir_bucket::Folder;
use weir_storage::catalog::{Content, Piece, Record};

use super::super::frames::body_of;
use super::super::{BackupError, failed};
use super::catalog::Sorted;
use super::manifest::Span;
use super::{PACKS, PARALLEL_REQUESTS, damaged, in_parallel, subfolder, unreadable};

/// One request reads frames that lie this close together, up to that size.
const MAX_GAP_BYTES: u64 = 16 << 10;
const REQUEST_BYTES: u64 = 2 << 20;

/// About the most payload that one round of requests decompresses.
const MAX_PLAIN_BYTES: u64 = 64 << 20;

/// A pack, as a point lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PackFile {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) index_at: u64,
    pub(super) index_checksum: u32,
}

#[derive(prost::Message)]
pub(super) struct Index {
    /// All frames before the index, in order.
    #[prost(message, repeated, tag = "1")]
    pub(super) frames: Vec<IndexEntry>,
}

#[derive(prost::Message)]
pub(super) struct IndexEntry {
    #[prost(uint64, tag = "1")]
    pub(super) group: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
    /// Empty for a frame of a catalog.
    #[prost(message, required, tag = "3")]
    pub(super) ranges: StreamRanges,
}

/// Positions in streams of one group, in any order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct StreamRanges {
    /// A stream's id, a position and a length, for each range.
    #[prost(uint64, repeated, tag = "1")]
    numbers: Vec<u64>,
}

impl StreamRanges {
    /// Adds a range, or extends the last one.
    pub(super) fn push(&mut self, stream_id: u64, positions: Range<u64>) {
        let bytes = positions.end - positions.start;
        match self.numbers.last_chunk_mut() {
            Some([id, start, length]) if *id == stream_id && *start + *length == positions.start => *length += bytes,
            _ => self.numbers.extend([stream_id, positions.start, bytes]),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.len() / 3
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn get(&self, index: usize) -> Option<(u64, Range<u64>)> {
        let &[id, start, length] = self.numbers.get(index.checked_mul(3)?..)?.first_chunk()?;
        Some((id, start..start.saturating_add(length)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, Range<u64>)> + '_ {
        (0..).map_while(|index| self.get(index))
    }
}

/// A frame of a pack.
#[derive(Debug, Clone)]
pub(super) struct Frame {
    pub(super) span: Span,
    pub(super) group: u64,
    pub(super) ranges: StreamRanges,
}

/// The packs of a point.
#[derive(Debug, Clone)]
pub(super) struct Packs {
    pub(super) folder: Folder,
    pub(super) files: Vec<PackFile>,
    /// The files that the folder has, with their sizes.
    pub(super) sizes: HashMap<String, u64>,
}

impl Packs {
    pub(super) fn list(chain: &Folder, files: Vec<PackFile>) -> Result<Self, BackupError> {
        let folder = subfolder(chain, PACKS)?;
        let entries = folder.entries().map_err(|source| failed(folder.path(), source))?;
        let sizes = entries.into_iter().filter_map(|entry| Some((entry.name, entry.bytes?)));
        Ok(Self {
            folder,
            files,
            sizes: sizes.collect(),
        })
    }

    /// Adds those of `files` that it lacks. Returns the number of each among its own.
    pub(super) fn include(&mut self, files: Vec<PackFile>) -> Vec<usize> {
        let known: HashMap<String, usize> = self.files.iter().map(|file| file.name.clone()).zip(0..).collect();
        let mut numbers = Vec::new();
        for file in files {
            let number = known.get(&file.name).copied();
            numbers.push(number.unwrap_or(self.files.len()));
            if number.is_none() {
                self.files.push(file);
            }
        }
        numbers
    }

    /// Fails for the first pack that is missing, or has another size.
    pub(super) fn require_all(&self) -> Result<(), BackupError> {
        (0..self.files.len()).try_for_each(|pack| self.file(pack).map(drop))
    }

    fn file(&self, pack: usize) -> Result<&PackFile, BackupError> {
        let unlisted = || damaged(&self.folder, "", "a point refers to a pack that it does not list");
        let file = self.files.get(pack).ok_or_else(unlisted)?;
        match self.sizes.get(&file.name) {
            Some(bytes) if *bytes == file.bytes => Ok(file),
            Some(bytes) => Err(self.damaged(pack, format!("it has {bytes} of {} bytes", file.bytes))),
            None => Err(self.damaged(pack, "it is missing")),
        }
    }

    pub(super) fn damaged(&self, pack: usize, what: impl Into<String>) -> BackupError {
        let name = self.files.get(pack).map_or("", |file| &file.name);
        damaged(&self.folder, name, what)
    }

    fn wrong_checksum(&self, span: &Span) -> BackupError {
        self.damaged(
            span.pack,
            format!("a checksum is wrong (near byte {})", span.bytes.start),
        )
    }

    fn read(&self, span: &Span) -> Result<Bytes, BackupError> {
        let name = &self.file(span.pack)?.name;
        let data = self.folder.read_range(name, span.bytes.clone());
        Ok(data.map_err(|error| unreadable(&self.folder, name, error))?.into())
    }

    pub(super) fn read_sorted(&self, span: &Span) -> Result<Sorted, BackupError> {
        Sorted::parse(self.read(span)?).ok_or_else(|| self.wrong_checksum(span))
    }

    pub(super) fn read_index(&self, pack: usize) -> Result<Vec<Frame>, BackupError> {
        let file = self.file(pack)?;
        let span = Span {
            pack,
            bytes: file.index_at..file.bytes,
        };
        let body = body_of(&self.read(&span)?).filter(|body| crc32c::crc32c(body) == file.index_checksum);
        let index = body.and_then(|body| Index::decode(body).ok());
        let mut frames = Vec::new();
        let mut at = 0;
        for IndexEntry { group, bytes, ranges } in index.ok_or_else(|| self.wrong_checksum(&span))?.frames {
            let bytes = at..at + bytes;
            at = bytes.end;
            let span = Span { pack, bytes };
            frames.push(Frame { span, group, ranges });
        }
        Ok(frames)
    }

    /// Reads some of the first `frames`, at least one, and returns the pieces of each. Fails only if a request does.
    pub(super) fn read_frames<'a>(
        &self,
        frames: impl Iterator<Item = &'a Frame>,
    ) -> Result<Vec<Result<Vec<Piece>, BackupError>>, BackupError> {
        let requests = next_requests(frames);
        let responses = in_parallel(&requests, |(span, _)| self.read(span));
        let mut results = Vec::new();
        for ((span, included), data) in requests.iter().zip(responses) {
            let data = data?;
            for frame in included {
                let start = (frame.span.bytes.start - span.bytes.start) as usize;
                let end = (frame.span.bytes.end - span.bytes.start) as usize;
                results.push(pieces_of(frame, &data[start..end]).ok_or_else(|| self.wrong_checksum(&frame.span)));
            }
        }
        Ok(results)
    }

    /// Reads all of a pack, and visits each frame with its damage, if it has any.
    pub(super) fn check(
        &self,
        pack: usize,
        mut visit: impl FnMut(&Frame, Option<BackupError>) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let frames = self.read_index(pack)?;
        let mut rest = frames.iter();
        while rest.len() > 0 {
            for (result, frame) in self.read_frames(rest.clone())?.into_iter().zip(&mut rest) {
                visit(frame, result.err())?;
            }
        }
        Ok(())
    }
}

/// The requests for some of the first `frames`, each with the frames that it includes.
fn next_requests<'a>(frames: impl Iterator<Item = &'a Frame>) -> Vec<(Span, Vec<&'a Frame>)> {
    let mut requests: Vec<(Span, Vec<&Frame>)> = Vec::new();
    let mut plain_bytes = 0_u64;
    for frame in frames {
        if plain_bytes >= MAX_PLAIN_BYTES {
            break;
        }
        let sizes = frame
            .ranges
            .iter()
            .map(|(_, positions)| positions.end - positions.start);
        plain_bytes = sizes.fold(plain_bytes, u64::saturating_add);
        let is_full = requests.len() == PARALLEL_REQUESTS;
        match requests.last_mut() {
            Some((span, included)) if can_extend(span, &frame.span) => {
                span.bytes.end = frame.span.bytes.end;
                included.push(frame);
            }
            _ if is_full => break,
            _ => requests.push((frame.span.clone(), vec![frame])),
        }
    }
    requests
}

fn can_extend(span: &Span, next: &Span) -> bool {
    let end = span.bytes.end;
    span.pack == next.pack
        && (end..=end + MAX_GAP_BYTES).contains(&next.bytes.start)
        && next.bytes.end - span.bytes.start <= REQUEST_BYTES
}

/// `None` unless the frame is intact, and has what the index says.
fn pieces_of(frame: &Frame, data: &[u8]) -> Option<Vec<Piece>> {
    let mut chunk = body_of(data)?;
    let mut pieces = Vec::new();
    if frame.ranges.is_empty() {
        return Some(pieces);
    }
    let mut ranges = StreamRanges::default();
    while let Some(record) = Record::take(&mut chunk).ok()? {
        let Content::Piece(piece) = record.content().ok()? else {
            return None;
        };
        ranges.push(piece.stream_id(), piece.positions());
        pieces.push(piece);
    }
    (ranges == frame.ranges).then_some(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_of_well_compressed_frames_is_limited_by_their_payload() {
        let frames = Vec::from_iter((0..1000).map(|number| {
            let mut ranges = StreamRanges::default();
            ranges.push(1, number << 20..(number + 1) << 20);
            let span = Span {
                pack: 0,
                bytes: number * 100..(number + 1) * 100,
            };
            Frame { span, group: 1, ranges }
        }));
        let requests = next_requests(frames.iter());
        assert_eq!((requests.len(), requests[0].1.len()), (1, 64));
    }
}

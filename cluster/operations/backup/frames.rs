//! A file as a sequence of frames, each
//!
//! ```text
//! length (4, little-endian) | crc32c of the length and the body (4, little-endian) | body
//! ```
//!
//! An empty frame marks the end: a file without one is truncated. From cluster version 6 on, a body may be `0xfe` followed by a
//! zstd frame with the real body. `0xfe` alone is a filler, which keeps a download from timing out.

use std::io::{self, Read};

use bytes::{BufMut, Bytes, BytesMut};
use weir_storage::compression::{Compressor, decompress};

pub(super) const HEAD_BYTES: usize = 8;

/// The first byte of a compressed body. No title, chunk or object begins with it.
const COMPRESSED: u8 = 0xfe;

/// Far larger than any chunk or object. It limits what a reader allocates for a corrupt size.
const MAX_BODY_BYTES: u64 = 1 << 30;

/// Encodes a frame: length, checksum and body.
pub(super) fn frame(body: &[u8]) -> Bytes {
    frame_of(&[body])
}

/// Encodes a frame, with a compressed body if that saves space.
pub(super) fn compressed_frame(body: &[u8]) -> Bytes {
    match Compressor::default().compress(body) {
        Some(compressed) => frame_of(&[&[COMPRESSED], &compressed]),
        None => frame(body),
    }
}

/// A frame that readers skip.
pub(super) fn filler() -> Bytes {
    frame(&[COMPRESSED])
}

/// Encodes a frame whose body is the concatenation of `parts`.
pub(super) fn frame_of(parts: &[&[u8]]) -> Bytes {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    let length = u32::try_from(bytes).unwrap_or(u32::MAX);
    let mut frame = BytesMut::with_capacity(HEAD_BYTES + bytes);
    frame.put_u32_le(length);
    frame.put_u32_le(frame_checksum(length, parts));
    for part in parts {
        frame.put_slice(part);
    }
    frame.freeze()
}

fn frame_checksum(length: u32, parts: &[&[u8]]) -> u32 {
    let head = crc32c::crc32c(&length.to_le_bytes());
    parts.iter().fold(head, |sum, part| crc32c::crc32c_append(sum, part))
}

/// The size of the frame that `bytes` begin with, once they have its head.
pub(super) fn frame_size(bytes: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(*bytes.first_chunk()?);
    Some(HEAD_BYTES + length as usize)
}

/// The decompressed body of exactly one frame. `None` if it is damaged.
pub(super) fn body_of(frame: &[u8]) -> Option<Bytes> {
    if frame_size(frame)? != frame.len() {
        return None;
    }
    let body = Frames::new(frame, frame.len() as u64).next().ok()?;
    Some(body.unwrap_or_default())
}

/// Splits a download into frames while it arrives.
#[derive(Default)]
pub(super) struct Decoder {
    buffer: BytesMut,
    has_ended: bool,
}

impl Decoder {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next body, once it has arrived.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, &'static str> {
        while let Some(size) = frame_size(&self.buffer).filter(|size| *size <= self.buffer.len()) {
            let frame = self.buffer.split_to(size);
            if frame == filler() {
                continue;
            }
            let body = body_of(&frame).ok_or("a checksum is wrong")?;
            self.has_ended = body.is_empty();
            if !self.has_ended {
                return Ok(Some(body));
            }
        }
        Ok(None)
    }

    /// Whether the last frame has marked the end.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended && self.buffer.is_empty()
    }
}

/// Why the next frame cannot be read.
#[derive(Debug)]
pub(super) enum FrameError {
    /// The file differs from what was written.
    Damaged(String),
    /// Reading the file failed.
    Io(io::Error),
}

/// Reads the frames of a file.
pub(super) struct Frames<R> {
    file: R,
    /// The length of the file.
    size: u64,
    /// How many bytes have been read.
    position: u64,
    /// A checksum of all frame checksums so far. It distinguishes one intact file from another.
    checksum: u32,
}

impl<R: Read> Frames<R> {
    pub(super) fn new(file: R, size: u64) -> Self {
        Self {
            file,
            size,
            position: 0,
            checksum: 0,
        }
    }

    /// The next body, decompressed. `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            let body = self.next_stored()?;
            match body.as_deref() {
                Some([COMPRESSED]) => {}
                Some([COMPRESSED, compressed @ ..]) => {
                    let body = decompress(compressed, MAX_BODY_BYTES);
                    return body
                        .map(Some)
                        .ok_or_else(|| self.damaged("a part cannot be decompressed"));
                }
                _ => return Ok(body),
            }
        }
    }

    fn next_stored(&mut self) -> Result<Option<Bytes>, FrameError> {
        let mut head = [0; HEAD_BYTES];
        self.file
            .read_exact(&mut head)
            .map_err(|error| self.unreadable(error))?;
        self.position += HEAD_BYTES as u64;
        let (length, expected) = head.split_at(4);
        let [length, expected] = [length, expected].map(|bytes| bytes.try_into().map_or(0, u32::from_le_bytes));
        if u64::from(length) > self.size - self.position {
            return Err(self.damaged("it is truncated"));
        }
        // The allocator would clear a buffer of this size by giving its pages back, and each would then cost a fault.
        let mut body = Vec::with_capacity(length as usize);
        let read = (&mut self.file).take(length.into()).read_to_end(&mut body);
        let read_bytes = read.map_err(|error| self.unreadable(error))?;
        self.position += read_bytes as u64;
        if body.len() < length as usize {
            return Err(self.damaged("it is truncated"));
        }
        if frame_checksum(length, &[&body]) != expected {
            return Err(self.damaged("a checksum is wrong"));
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &expected.to_le_bytes());
        match (body.is_empty(), self.position == self.size) {
            (false, _) => Ok(Some(body.into())),
            (true, true) => Ok(None),
            (true, false) => Err(self.damaged("it has trailing data")),
        }
    }

    /// How many bytes were read, and a checksum of them.
    pub(super) fn extent(&self) -> (u64, u32) {
        (self.position, self.checksum)
    }

    fn unreadable(&self, error: io::Error) -> FrameError {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("it is truncated"),
            _ => FrameError::Io(error),
        }
    }

    fn damaged(&self, what: &str) -> FrameError {
        FrameError::Damaged(format!("{what} (near byte {})", self.position))
    }
}

//! A file as a sequence of frames, each
//!
//! ```text
//! length (4, little-endian) | crc32c of the length and the body (4, little-endian) | body
//! ```
//!
//! An empty frame is the end: a file without one was cut short. From cluster version 6 on, a body may be `0xfe` and a zstd frame
//! with the real body. `0xfe` alone stands for nothing, and keeps a download from timing out.

use std::io::{self, Read};

use bytes::{BufMut, Bytes, BytesMut};
use weir_storage::compression::{Compressor, decompress};

pub(super) const HEAD_BYTES: usize = 8;

/// No other body begins with this: neither a title, nor a chunk, nor an object.
const COMPRESSED: u8 = 0xfe;

/// Far more than a chunk or an object has. It bounds what a wrong size makes a reader allocate.
const MAX_BODY_BYTES: u64 = 1 << 30;

/// A frame, with all that belongs to it.
pub(super) fn frame(body: &[u8]) -> Bytes {
    frame_of(&[body])
}

/// As [`frame`], but compressed if that gains.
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

/// A frame whose body is these parts.
pub(super) fn frame_of(parts: &[&[u8]]) -> Bytes {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    let length = u32::try_from(bytes).unwrap_or(u32::MAX);
    let mut frame = BytesMut::with_capacity(HEAD_BYTES + bytes);
    frame.put_u32_le(length);
    frame.put_u32_le(sum(length, parts));
    parts.iter().for_each(|part| frame.put_slice(part));
    frame.freeze()
}

fn sum(length: u32, parts: &[&[u8]]) -> u32 {
    let head = crc32c::crc32c(&length.to_le_bytes());
    parts.iter().fold(head, |sum, part| crc32c::crc32c_append(sum, part))
}

/// Why there is no next frame.
#[derive(Debug)]
pub(super) enum Broken {
    /// The file is not what was written.
    Damaged(String),
    /// It cannot be read.
    Io(io::Error),
}

/// The frames of a file.
pub(super) struct Frames<R> {
    file: R,
    /// How long the file is, and how far it was read.
    size: u64,
    at: u64,
    /// Of all checksums so far: tells one whole file from another.
    checksum: u32,
}

impl<R: Read> Frames<R> {
    pub(super) fn new(file: R, size: u64) -> Self {
        let at = 0;
        let checksum = 0;
        Self {
            file,
            size,
            at,
            checksum,
        }
    }

    /// The next body; none at the end.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, Broken> {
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

    fn next_stored(&mut self) -> Result<Option<Bytes>, Broken> {
        let mut head = [0; HEAD_BYTES];
        self.file
            .read_exact(&mut head)
            .map_err(|error| self.unreadable(error))?;
        self.at += HEAD_BYTES as u64;
        let (length, expected) = head.split_at(4);
        let [length, expected] = [length, expected].map(|bytes| bytes.try_into().map_or(0, u32::from_le_bytes));
        if u64::from(length) > self.size - self.at {
            return Err(self.damaged("it is truncated"));
        }
        // The allocator would clear a buffer of this size by giving its pages back, and each would then cost a fault.
        let mut body = Vec::with_capacity(length as usize);
        let read = (&mut self.file).take(length.into()).read_to_end(&mut body);
        self.at += read.map_err(|error| self.unreadable(error))? as u64;
        if body.len() < length as usize {
            return Err(self.damaged("it is truncated"));
        }
        if sum(length, &[&body]) != expected {
            return Err(self.damaged("a checksum is wrong"));
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &expected.to_le_bytes());
        match (body.is_empty(), self.at == self.size) {
            (false, _) => Ok(Some(body.into())),
            (true, true) => Ok(None),
            (true, false) => Err(self.damaged("it has trailing data")),
        }
    }

    /// How many bytes were read, and a checksum of them.
    pub(super) fn extent(&self) -> (u64, u32) {
        (self.at, self.checksum)
    }

    fn unreadable(&self, error: io::Error) -> Broken {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("it is truncated"),
            _ => Broken::Io(error),
        }
    }

    fn damaged(&self, what: &str) -> Broken {
        Broken::Damaged(format!("{what} (near byte {})", self.at))
    }
}

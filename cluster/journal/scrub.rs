//! Verifies the segments of an open journal.

use std::{io, sync::atomic::Ordering, thread, time::Duration};

use rustix::io::Errno;

use crate::{
    disk::DiskFile,
    error::{Damage, ReadError, is_lost_name},
    format::{
        frame::{FRAME_HEADER_BYTES, FrameHeader},
        header::SegmentHeader,
    },
    journal::Journal,
    limits::SEGMENT_HEADER_BYTES,
    segment::Segment,
};

/// A read during a direct write may leave an old page in the page cache. So only a repeated mismatch is damage.
const READ_ATTEMPTS: u32 = 3;
const READ_PAUSE: Duration = Duration::from_millis(20);

/// The position of a scrub. The default is the start of the journal.
#[derive(Debug, Clone, Copy, Default)]
pub struct ScrubCursor {
    segment: u32,
    /// 0 before the segment's header.
    offset: u64,
    /// The last segment that existed when the scrub began. Without this bound, a busy writer could outrun the scrub.
    last: Option<u32>,
}

/// The result of one step of a scrub.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Scrubbed {
    /// How much was verified.
    pub bytes: u64,
    /// The damage that this step found.
    pub damage: Option<Damage>,
}

impl Journal {
    /// Verifies about `max_bytes` of what recovery would read, and advances the cursor. Returns `None` at the end. Blocks.
    ///
    /// # Errors
    /// When a segment cannot be read. Damage is reported in the result, not as an error.
    pub fn scrub(&self, cursor: &mut ScrubCursor, max_bytes: u64) -> Result<Option<Scrubbed>, ReadError> {
        let segments = self.context.needed_segments();
        let newest = segments.iter().map(|segment| segment.number).max().unwrap_or_default();
        let last = *cursor.last.get_or_insert(newest);
        let remaining = segments
            .into_iter()
            .filter(|segment| (cursor.segment..=last).contains(&segment.number));
        // While this reference exists, the file is not recycled. It may be deleted.
        let Some(segment) = remaining.min_by_key(|segment| segment.number) else {
            return Ok(None);
        };
        let from = if segment.number == cursor.segment {
            cursor.offset
        } else {
            0
        };
        let synced = segment.synced_bytes.load(Ordering::Acquire);
        let mut verified = self.verify(&segment, from..synced, max_bytes, from == 0);
        for _ in 1..READ_ATTEMPTS {
            if matches!(verified, Err(ReadError::Damaged(_))) {
                thread::sleep(READ_PAUSE);
                verified = self.verify(&segment, from..synced, max_bytes, true);
            }
        }
        match verified {
            Ok(end) if end < synced => {
                cursor.segment = segment.number;
                cursor.offset = end;
            }
            _ => {
                cursor.segment = segment.number + 1;
                cursor.offset = 0;
            }
        }
        let (bytes, damage) = match verified {
            Ok(end) => (end - from, None),
            Err(_) if !self.context.is_needed(segment.number) => (0, None),
            Err(error @ ReadError::Damaged(_)) => (0, self.context.report(&segment, &error)),
            Err(error) => return Err(error),
        };
        Ok(Some(Scrubbed { bytes, damage }))
    }

    /// Verifies whole frames from the start of `range`, and returns where they end.
    fn verify(
        &self,
        segment: &Segment,
        range: std::ops::Range<u64>,
        max_bytes: u64,
        forgets_cache: bool,
    ) -> Result<u64, ReadError> {
        // Opened by name, as in recovery: the open file may have been deleted or replaced.
        let file = self.context.disk.open(&segment.path);
        let file = file.map_err(|error| read_error(segment, 0, error))?;
        segment.verify_name()?;
        if forgets_cache {
            file.forget_cached();
        }
        let mut window = Window {
            segment,
            file: &*file,
            start: 0,
            bytes: Vec::new(),
        };
        let mut offset = range.start;
        if offset == 0 {
            verify_header(&mut window)?;
            offset = SEGMENT_HEADER_BYTES;
        }
        let stop = range.end.min(offset.saturating_add(max_bytes.max(1)));
        while offset < stop {
            let mismatch = |found: &str| damage(segment, offset, "a frame", found);
            let header = window.get(offset, FRAME_HEADER_BYTES, stop)?;
            let header = FrameHeader::decode(header, segment.seed, offset)
                .ok_or_else(|| mismatch("a header that does not match its checksum"))?;
            let frame = window.get(offset, header.length as usize, stop)?;
            if !header.matches(&frame[FRAME_HEADER_BYTES..], segment.seed, offset) {
                return Err(mismatch("bytes that do not match their checksum"));
            }
            offset = header.end(offset);
        }
        Ok(offset)
    }
}

fn verify_header(window: &mut Window<'_>) -> Result<(), ReadError> {
    let segment = window.segment;
    match SegmentHeader::decode(window.get(0, SEGMENT_HEADER_BYTES as usize, 0)?) {
        Ok((_, seed)) if seed == segment.seed => Ok(()),
        _ => Err(damage(segment, 0, "the segment's header", "other bytes")),
    }
}

/// The part of a segment that was read last.
struct Window<'a> {
    segment: &'a Segment,
    file: &'a dyn DiskFile,
    start: u64,
    bytes: Vec<u8>,
}

impl Window<'_> {
    /// The `length` bytes at `offset`, which must not decrease. If they have to be read, so is everything up to `ahead`.
    fn get(&mut self, offset: u64, length: usize, ahead: u64) -> Result<&[u8], ReadError> {
        let end = offset + length as u64;
        if end > self.start + self.bytes.len() as u64 {
            self.start = offset;
            self.bytes.resize((end.max(ahead) - offset) as usize, 0);
            let read = self.file.read_at(&mut self.bytes, offset);
            read.map_err(|error| read_error(self.segment, offset, error))?;
        }
        let at = (offset - self.start) as usize;
        Ok(&self.bytes[at..at + length])
    }
}

fn damage(segment: &Segment, offset: u64, expected: &str, found: &str) -> ReadError {
    segment.damage(offset, expected, found).into()
}

fn read_error(segment: &Segment, offset: u64, source: io::Error) -> ReadError {
    match source.kind() {
        io::ErrorKind::NotFound => damage(segment, offset, "a segment", "no such file"),
        io::ErrorKind::UnexpectedEof => damage(segment, offset, "a frame", "the end of the file"),
        _ if is_lost_name(&source) => damage(segment, offset, "a segment", &source.to_string()),
        // A bad sector.
        _ if Errno::from_io_error(&source) == Some(Errno::IO) => {
            damage(segment, offset, "a frame", &source.to_string())
        }
        _ => ReadError::Io {
            path: segment.path.clone(),
            source,
        },
    }
}

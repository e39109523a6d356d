//! Scanning the frames of one segment.

use crate::{
    error::{Damage, OpenError},
    format::{
        frame::{FRAME_ALIGN, FRAME_HEADER_BYTES, FrameHeader},
        record::{self, Record},
        summary::Frames,
    },
    limits::{PAGE_BYTES, SEGMENT_HEADER_BYTES},
    segment::Segment,
};

const CHUNK_BYTES: u64 = 1 << 20;

/// Result of scanning a segment: its valid frames, and where they end.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    /// End of the last valid frame, aligned: the offset of the next one.
    pub(crate) offset: u64,
    pub(crate) frames: u64,
    /// The last valid frame.
    pub(crate) last: Option<LastFrame>,
    pub(crate) last_offset: u64,
    /// Bytes of the last valid frame, without padding.
    pub(crate) last_bytes: Vec<u8>,
    /// Length of a torn frame at `offset`, according to its header.
    pub(crate) torn_bytes: Option<u64>,
}

impl Walk {
    /// The frames that were found.
    pub(crate) fn found(&self) -> Frames {
        Frames {
            first: self.last.map_or(0, |last| last.number + 1 - self.frames),
            count: self.frames,
            end: self.offset,
        }
    }
}

/// Values from a frame's header.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LastFrame {
    pub(crate) number: u64,
    pub(crate) oldest: u32,
}

/// Reads segments through one buffer, which holds a chunk or a frame.
#[derive(Default)]
pub(crate) struct Scanner {
    buffer: Vec<u8>,
    /// The offset in the segment at which the buffer begins.
    start: u64,
}

impl Scanner {
    /// Calls `each` for each valid frame, in order, with its header and records. Frame numbers must be consecutive, and
    /// start at `expected` if that is known.
    ///
    /// Refuses a segment with a valid frame after an invalid one. A frame is written only after the previous one was
    /// synced, so no crash causes that.
    pub(crate) fn walk(
        &mut self,
        segment: &Segment,
        mut expected: Option<u64>,
        mut each: impl FnMut(FrameHeader, &[Record<'_>]) -> Result<(), OpenError>,
    ) -> Result<Walk, OpenError> {
        self.buffer.clear();
        let mut last_end = 0;
        let mut walk = Walk {
            offset: SEGMENT_HEADER_BYTES,
            ..Walk::default()
        };
        while let Some(header) = self.header_at(segment, walk.offset)? {
            let damage = |expected: String, found: String| Damage {
                path: segment.path.clone(),
                offset: walk.offset,
                expected,
                found,
            };
            if let Some(number) = expected
                && header.number != number
            {
                return Err(damage(format!("frame {number}"), format!("frame {}", header.number)).into());
            }
            let end = walk.offset + u64::from(header.length);
            if end > segment.bytes {
                let left = segment.bytes - walk.offset;
                let found = format!("a frame of {} bytes", header.length);
                return Err(damage(format!("a frame of at most {left} bytes"), found).into());
            }
            let frame = self.read(segment, walk.offset, end)?;
            let body = &frame[FRAME_HEADER_BYTES..];
            if !header.matches(body, segment.seed, walk.offset) {
                walk.torn_bytes = Some(u64::from(header.length));
                break;
            }
            let records = record::decode_all(body, walk.offset + FRAME_HEADER_BYTES as u64, header.count)
                .ok_or_else(|| damage(format!("{} records", header.count), "something else".into()))?;
            let oldest = u32::try_from(header.oldest)
                .ok()
                .filter(|oldest| *oldest <= segment.number)
                .ok_or_else(|| damage("an older segment".into(), format!("segment {}", header.oldest)))?;
            each(header, &records)?;
            walk.frames += 1;
            walk.last = Some(LastFrame {
                number: header.number,
                oldest,
            });
            walk.last_offset = walk.offset;
            last_end = end;
            expected = Some(header.number + 1);
            walk.offset = header.end(walk.offset).min(segment.bytes);
        }
        self.refuse_later_frames(segment, &walk, expected)?;
        if walk.last.is_some() {
            walk.last_bytes = self.read(segment, walk.last_offset, last_end)?.to_vec();
        }
        Ok(walk)
    }

    fn refuse_later_frames(&mut self, segment: &Segment, walk: &Walk, expected: Option<u64>) -> Result<(), OpenError> {
        let mut offset = walk.offset + FRAME_ALIGN;
        while offset + FRAME_HEADER_BYTES as u64 <= segment.bytes {
            // Most of a new segment is zeros, and no header begins with those.
            let page_end = offset + PAGE_BYTES as u64;
            if offset.is_multiple_of(PAGE_BYTES as u64) && self.read(segment, offset, page_end)? == [0; PAGE_BYTES] {
                offset = page_end;
                continue;
            }
            if let Some(later) = self.header_at(segment, offset)? {
                return Err(Damage {
                    path: segment.path.clone(),
                    offset: walk.offset,
                    expected: match expected {
                        Some(number) => format!("frame {number}"),
                        None => "the segment's first frame".into(),
                    },
                    found: format!("none, but a later frame {} at byte {offset}", later.number),
                }
                .into());
            }
            offset += FRAME_ALIGN;
        }
        Ok(())
    }

    fn header_at(&mut self, segment: &Segment, offset: u64) -> Result<Option<FrameHeader>, OpenError> {
        let end = offset + FRAME_HEADER_BYTES as u64;
        if end > segment.bytes {
            return Ok(None);
        }
        Ok(FrameHeader::decode(
            self.read(segment, offset, end)?,
            segment.seed,
            offset,
        ))
    }

    /// The bytes from `start` up to `end`, or to the end of the segment.
    fn read(&mut self, segment: &Segment, start: u64, end: u64) -> Result<&[u8], OpenError> {
        let end = end.min(segment.bytes);
        if start < self.start || end > self.start + self.buffer.len() as u64 {
            let length = end.max(start + CHUNK_BYTES).min(segment.bytes) - start;
            self.start = start;
            self.buffer.clear();
            self.buffer.reserve_exact(length as usize);
            self.buffer.resize(length as usize, 0);
            let read = segment.file.read_at(&mut self.buffer, start);
            read.map_err(OpenError::io("read", &segment.path))?;
        }
        Ok(&self.buffer[(start - self.start) as usize..(end - self.start) as usize])
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;
    use crate::disk::{Disk as _, RealDisk};
    use crate::format::frame::align;
    use crate::format::record::{Kind, RecordHeader};
    use crate::{LogId, ReplicaKey};

    const SEED: u32 = 7;

    /// A frame with one entry.
    fn frame(number: u64, offset: u64, payload_bytes: usize) -> Vec<u8> {
        let header = RecordHeader {
            kind: Kind::Entry,
            key: ReplicaKey { group: 1, replica: 1 },
            id: LogId::new(1, 1, number),
        };
        let mut frame = vec![0; FRAME_HEADER_BYTES];
        record::encode(&mut frame, offset, SEED, &header, &vec![1; payload_bytes]);
        FrameHeader::seal(&mut frame, &[], SEED, offset, number, 0, 1);
        frame
    }

    #[test]
    fn walk_buffers_one_chunk_or_frame() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let file = RealDisk.create(&path).unwrap();
        let bytes = 8 * CHUNK_BYTES;
        file.write_at(&[0], bytes - 1).unwrap();
        let sizes = [700_000, 700_000, 10, 1_500_000, 700_000, 700_000];
        let mut offset = SEGMENT_HEADER_BYTES;
        let mut last = Vec::new();
        for (number, size) in (1..).zip(sizes) {
            last = frame(number, offset, size);
            file.write_at(&last, offset).unwrap();
            offset = align(offset + last.len() as u64);
        }
        let segment = Segment {
            number: 1,
            seed: SEED,
            bytes,
            skipped_bytes: AtomicU64::default(),
            synced_bytes: AtomicU64::default(),
            written_bytes: AtomicU64::default(),
            path,
            file,
        };
        let mut scanner = Scanner::default();
        let mut found = Vec::new();
        let walk = scanner.walk(&segment, Some(1), |_, records| {
            found.push(records[0].payload.len());
            Ok(())
        });
        let walk = walk.unwrap();
        assert_eq!(found, sizes);
        assert_eq!(walk.offset, offset);
        assert!(walk.last_bytes == last);
        assert!(scanner.buffer.capacity() < 1_600_000, "{}", scanner.buffer.capacity());

        // The search for later frames still covers the whole segment.
        let late = bytes - 4096;
        segment.file.write_at(&frame(9, late, 10), late).unwrap();
        assert!(scanner.walk(&segment, Some(1), |_, _| Ok(())).is_err());
    }
}

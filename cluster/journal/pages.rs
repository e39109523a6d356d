//! Laying out frames in whole pages, as direct I/O requires.

use std::{io, sync::atomic::Ordering};

use crate::{
    limits::{KEPT_FRAME_BYTES, LARGE_FRAME_BYTES, PAGE_BYTES, ZEROS_AHEAD_BYTES},
    segment::Segment,
};

/// The pages that a frame touches: the existing bytes before it in its first page, the frame, and zeros to the end of
/// its last page, or further. The existing bytes are written again unchanged. Nothing after a frame is ever needed.
#[derive(Default)]
pub(crate) struct Pages {
    /// The buffer, with a page to spare for alignment.
    memory: Vec<u8>,
    /// Start of the pages in `memory`.
    start: usize,
    /// Segment and offset of the expected next frame. `memory` has the start of its first page already.
    next: Option<(u32, u64)>,
    /// Beyond this many bytes, the pages have only zeros.
    used_bytes: usize,
}

impl Pages {
    /// Lays out `frame`, which goes to `offset` of `segment`. Returns the pages and their offset in the segment.
    ///
    /// # Errors
    /// When the bytes before the frame have to be read and cannot be.
    pub(crate) fn lay_out(&mut self, segment: &Segment, offset: u64, frame: &[u8]) -> io::Result<(&[u8], u64)> {
        let before = (offset % PAGE_BYTES as u64) as usize;
        let end = before + frame.len();
        let length = end.next_multiple_of(PAGE_BYTES) + zeros_ahead(segment, offset, frame.len());
        self.make_room(length, before);
        if end < self.used_bytes {
            self.memory[self.start + end..self.start + self.used_bytes].fill(0);
        }
        self.used_bytes = end;
        let is_known = self.next.take() == Some((segment.number, offset));
        let pages = &mut self.memory[self.start..self.start + length];
        if !is_known && before > 0 {
            segment.file.read_at(&mut pages[..before], offset - before as u64)?;
        }
        pages[before..end].copy_from_slice(frame);
        Ok((pages, offset - before as u64))
    }

    /// Keeps the start of the page in which the next frame begins, after pages from offset `from` on were written.
    pub(crate) fn keep(&mut self, segment: &Segment, from: u64, next: u64) {
        let last = self.start + (next - next % PAGE_BYTES as u64 - from) as usize;
        let kept = (next % PAGE_BYTES as u64) as usize;
        self.memory.copy_within(last..last + kept, self.start);
        self.next = Some((segment.number, next));
    }

    /// Releases the memory of large frames.
    pub(crate) fn shrink(&mut self) {
        if self.memory.len() > KEPT_FRAME_BYTES {
            *self = Pages::default();
        }
    }

    /// Makes room for `length` bytes, and keeps the first `kept` as they are.
    fn make_room(&mut self, length: usize, kept: usize) {
        if self.memory.len() >= self.start + length {
            return;
        }
        let (memory, start) = aligned_zeros(length.next_power_of_two());
        let old = std::mem::replace(&mut self.memory, memory);
        if let Some(beginning) = old.get(self.start..self.start + kept) {
            self.memory[start..start + kept].copy_from_slice(beginning);
        }
        self.start = start;
    }
}

/// How many further pages of zeros follow a frame, in bytes. The next frames then overwrite blocks, which changes no metadata.
fn zeros_ahead(segment: &Segment, offset: u64, frame_bytes: usize) -> usize {
    let end = (offset + frame_bytes as u64).next_multiple_of(PAGE_BYTES as u64);
    if end <= segment.written_bytes.load(Ordering::Relaxed) || frame_bytes >= LARGE_FRAME_BYTES {
        return 0;
    }
    let whole_pages_end = segment.bytes - segment.bytes % PAGE_BYTES as u64;
    whole_pages_end.saturating_sub(end).min(ZEROS_AHEAD_BYTES) as usize
}

/// Allocates zeros. Returns the buffer and a page-aligned start in it, with at least `length` bytes after that.
fn aligned_zeros(length: usize) -> (Vec<u8>, usize) {
    let memory = vec![0; length + PAGE_BYTES];
    // `align_offset` may fail to find an aligned start. Direct I/O is then refused, and the page cache is used instead.
    let start = memory.as_ptr().align_offset(PAGE_BYTES).min(PAGE_BYTES);
    (memory, start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk as _, RealDisk};

    const MIB: u64 = 1 << 20;

    fn half_written_segment(dir: &tempfile::TempDir) -> Segment {
        let path = dir.path().join("segment");
        Segment {
            number: 1,
            seed: 0,
            bytes: 2 * MIB,
            skipped_bytes: 0.into(),
            synced_bytes: 0.into(),
            written_bytes: MIB.into(),
            file: RealDisk.create(&path).unwrap(),
            path,
        }
    }

    #[test]
    fn pages_have_earlier_frames_before_a_frame_and_only_zeros_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let segment = half_written_segment(&dir);
        let mut pages = Pages::default();
        let mut file = vec![0; MIB as usize];
        for (byte, length) in (1..).zip([100, 9000, 10, 3173, 4096, 1, 300_000, 5, 5000, 20]) {
            let frame = vec![byte; length];
            let (laid_out, from) = pages.lay_out(&segment, file.len() as u64, &frame).unwrap();
            file.extend(frame);
            let rest = laid_out.strip_prefix(&file[from as usize..]).unwrap();
            assert!(rest.iter().all(|byte| *byte == 0), "after {length} bytes");
            file.resize(file.len().next_multiple_of(8), 0);
            pages.keep(&segment, from, file.len() as u64);
        }
    }

    #[test]
    fn only_small_frames_in_unwritten_blocks_bring_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let segment = half_written_segment(&dir);
        assert_eq!(zeros_ahead(&segment, MIB - 100, 100), 0);
        assert_eq!(zeros_ahead(&segment, MIB - 100, 101) as u64, ZEROS_AHEAD_BYTES);
        assert_eq!(zeros_ahead(&segment, MIB, LARGE_FRAME_BYTES), 0);
        assert_eq!(zeros_ahead(&segment, 2 * MIB - 8192, 100), PAGE_BYTES);
    }
}

//! Writing a frame to its segment, durably.

use std::{io, sync::atomic::Ordering, time::Instant};

use super::{Writer, fill::BuiltFrame};
use crate::{
    error::{Failure, ReadError, is_out_of_space},
    format::frame::{FrameHeader, align},
    limits::MAX_DIRECT_BYTES,
};

/// Why a frame is not durable.
pub(super) enum WriteError {
    /// The disk had no space. The write can be repeated.
    NoSpace,
    Failed(Failure),
}

/// Where a written frame is.
#[derive(PartialEq, Eq)]
enum Written {
    Disk,
    PageCache,
}

impl Writer {
    /// Writes and syncs the frame.
    pub(super) fn write(&mut self, built: &BuiltFrame) -> Result<(), WriteError> {
        if built.records == 0 && !self.plan.forces_frame {
            // The frame has only barriers. What they wait for is synced already.
            return Ok(());
        }
        self.seal(built);
        let began = Instant::now();
        let written = self.write_frame().map_err(|error| self.write_error(&error))?;
        if written == Written::PageCache {
            self.sync()?;
        }
        if let Some(watermark) = &self.watermark {
            watermark.set(self.next_frame);
        }
        self.advance(began);
        Ok(())
    }

    pub(super) fn seal(&mut self, built: &BuiltFrame) {
        let seed = self.current.seed;
        let oldest = u64::from(self.oldest);
        FrameHeader::seal(
            &mut self.frame,
            &self.tail,
            seed,
            self.offset,
            self.next_frame,
            oldest,
            built.records,
        );
    }

    /// Writes the frame, with direct I/O where that is possible.
    fn write_frame(&mut self) -> io::Result<Written> {
        let segment = &self.current;
        let next = self.next_offset();
        if self.uses_direct_io && self.tail.is_empty() && self.frame.len() <= MAX_DIRECT_BYTES {
            match self.pages.lay_out(segment, self.offset, &self.frame) {
                Ok((pages, from)) if from + pages.len() as u64 <= segment.bytes => {
                    self.uses_direct_io = segment.file.write_through(pages, from)?;
                    if self.uses_direct_io {
                        segment
                            .written_bytes
                            .fetch_max(from + pages.len() as u64, Ordering::Relaxed);
                        self.pages.keep(segment, from, next);
                        return Ok(Written::Disk);
                    }
                }
                Ok(_) => {}
                // A write through the page cache does not need the bytes before the frame.
                Err(source) => {
                    let path = segment.path.clone();
                    self.context.report(segment, &ReadError::Io { path, source });
                }
            }
        }
        self.write_to_page_cache()?;
        Ok(Written::PageCache)
    }

    pub(super) fn write_to_page_cache(&self) -> io::Result<()> {
        let file = &self.current.file;
        file.write_at(&self.frame, self.offset)?;
        if !self.tail.is_empty() {
            file.write_at(&self.tail, self.offset + self.frame.len() as u64)?;
        }
        Ok(())
    }

    pub(super) fn write_error(&self, error: &io::Error) -> WriteError {
        // With direct I/O, this may be the sync that failed. A retry is safe, as it writes all the pages again.
        if is_out_of_space(error) {
            return WriteError::NoSpace;
        }
        let path = self.current.path.display();
        let offset = self.offset;
        WriteError::Failed(Failure::new(format!("cannot write {path} at byte {offset}: {error}")))
    }

    /// A failed sync is never retried, not even for lack of space: the system may have dropped the data.
    pub(super) fn sync(&self) -> Result<(), WriteError> {
        let path = self.current.path.display();
        let synced = self.current.file.sync();
        synced.map_err(|error| WriteError::Failed(Failure::new(format!("cannot sync {path}: {error}"))))
    }

    /// Moves past the written frame.
    pub(super) fn advance(&mut self, began: Instant) {
        self.last_write_time = began.elapsed();
        let counters = &self.context.counters;
        counters.synced_frame.store(self.next_frame, Ordering::Release);
        self.next_frame += 1;
        self.offset = self.next_offset();
        self.current.synced_bytes.store(self.offset, Ordering::Release);
        self.context
            .counters
            .record_frame(self.frame_bytes(), self.last_write_time);
    }

    fn next_offset(&self) -> u64 {
        align(self.offset + self.frame_bytes()).min(self.current.bytes)
    }
}

//! Preparing segments ahead of need: allocating files, or recycling freed segments.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use crate::{
    context::Context,
    disk::DiskFile,
    error::{Failure, is_lost_name, is_out_of_space, is_too_many_open_files},
    format::header::SegmentHeader,
    limits::{PREWRITE_BYTES, PREWRITE_PIECE_BYTES, SEGMENT_HEADER_BYTES},
    segment::{self, Segment},
};

/// Outcome of one step of the preparer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prepared {
    /// A segment was prepared, or a file deleted.
    Worked,
    /// There is nothing to do.
    Idle,
    /// There is no space for a segment, its directory is missing or not accessible, or the limit of open files is reached.
    Shortage,
    /// The journal failed or was closed.
    Stopped,
}

/// Prepares segments in the background.
pub(crate) struct Preparer {
    pub(crate) context: Arc<Context>,
    pub(crate) next_number: u32,
    /// Names of files to delete: incomplete segments, and ones that recovery does not need.
    pub(crate) leftovers: Vec<String>,
}

impl Preparer {
    /// Runs one step: at most one segment.
    pub(crate) fn step(&mut self) -> Prepared {
        let result = match self.leftovers.pop() {
            // Leftovers go first: the space they take may be the only space there is.
            Some(name) => self.remove(&self.context.dir.join(name)),
            None => self.prepare_segment(),
        };
        match result {
            Ok(prepared) => prepared,
            Err(error) => {
                let dir = self.context.dir.display();
                self.context
                    .fail(Failure::new(format!("cannot prepare a segment in {dir}: {error}")));
                Prepared::Stopped
            }
        }
    }

    fn prepare_segment(&mut self) -> io::Result<Prepared> {
        let mut queue = self.context.queue();
        if queue.failure().is_some() {
            return Ok(Prepared::Stopped);
        }
        let wanted = queue.wants_segment();
        if !wanted {
            // The load may no longer need the segment for which there was no space.
            queue.set_shortage(false);
        }
        let old = queue.take_free();
        let bytes = queue.load.segment_bytes();
        let takes_any = queue.takes_any_segment();
        let last_to_discard = queue.last_to_discard();
        drop(queue);

        let fits = |old: &Segment| old.bytes == bytes || (takes_any && self.context.options.is_segment_size(old.bytes));
        let old_path = old.as_ref().map(|old| old.path.clone());
        let made = match old {
            None if !wanted => return Ok(Prepared::Idle),
            // The file may be missing, too short, or on bad sectors, or contain entries that must be erased.
            Some(old) if old.number <= last_to_discard || !old.file.is_at(&old.path) => return self.remove(&old.path),
            // A reader may still use the file, and overwriting it would make a valid entry look damaged. So it is
            // deleted.
            Some(old) if !wanted || !fits(&old) || Arc::strong_count(&old) > 1 => return self.remove(&old.path),
            Some(old) => self.recycle(&old),
            None => create(&self.context, self.next_number, bytes),
        };
        match made {
            Ok(segment) => {
                self.next_number += 1;
                self.context.queue().add_segment(Arc::new(segment));
                self.context.work.notify_all();
                self.context.room.notify_all();
                Ok(Prepared::Worked)
            }
            // All these conditions are temporary.
            Err(error) if is_out_of_space(&error) || is_too_many_open_files(&error) || is_lost_name(&error) => {
                if is_lost_name(&error) {
                    // The directory may have been deleted. If this fails, the next attempt gets here again.
                    let _ = self.context.disk.create_dir(&self.context.dir);
                }
                // An incomplete file only takes space that others need. If deleting it fails, the next attempt
                // overwrites it, or the next start deletes it.
                let spare = segment::spare_path_of(&self.context.dir, self.next_number);
                let renamed = segment::path_of(&self.context.dir, self.next_number);
                for path in old_path.into_iter().chain([spare, renamed]) {
                    let _ = self.context.disk.remove(&path);
                }
                self.context.queue().set_shortage(true);
                self.context.work.notify_all();
                self.context.room.notify_all();
                Ok(Prepared::Shortage)
            }
            Err(_) if self.context.queue().failure().is_some() => Ok(Prepared::Stopped),
            Err(error) => Err(error),
        }
    }

    fn remove(&self, path: &Path) -> io::Result<Prepared> {
        match self.context.disk.remove(path) {
            Err(error) if !is_lost_name(&error) => Err(error),
            _ => Ok(Prepared::Worked),
        }
    }

    /// Turns a freed segment into the next one. A crash in between leaves a segment whose header does not match its
    /// name. Recovery ignores it, as a synced frame has recorded that the segment of that name is not needed.
    fn recycle(&self, old: &Segment) -> io::Result<Segment> {
        old.reallocate(&*self.context.disk);
        let segment = finish(&self.context, self.next_number, old.bytes, old.file.clone(), &old.path)?;
        let written_bytes = old.written_bytes.load(Ordering::Relaxed);
        segment.written_bytes.store(written_bytes, Ordering::Relaxed);
        self.context.counters.recycled.fetch_add(1, Ordering::Relaxed);
        Ok(segment)
    }
}

impl Drop for Preparer {
    /// Fails the journal when the preparer panics, so that the writer does not wait forever for a segment.
    fn drop(&mut self) {
        if self.context.queue().failure().is_none() {
            self.context.fail(Failure::new(
                "the thread that prepares its segments stopped unexpectedly",
            ));
        }
    }
}

/// Creates a segment with all its space, so that later writes to it need none.
pub(crate) fn create(context: &Context, number: u32, bytes: u64) -> io::Result<Segment> {
    let spare = segment::spare_path_of(&context.dir, number);
    let file = context.disk.create(&spare)?;
    if file.allocate(bytes)? {
        return finish(context, number, bytes, file, &spare);
    }
    fill_with_zeros(context, file.as_ref(), bytes)?;
    let segment = finish(context, number, bytes, file, &spare)?;
    segment.written_bytes.store(bytes, Ordering::Relaxed);
    Ok(segment)
}

fn fill_with_zeros(context: &Context, file: &dyn DiskFile, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; PREWRITE_PIECE_BYTES];
    let mut offset = 0;
    while offset < bytes {
        let length = (bytes - offset).min(PREWRITE_PIECE_BYTES as u64);
        file.write_at(&zeros[..length as usize], offset)?;
        offset += length;
        if offset.is_multiple_of(PREWRITE_BYTES) {
            file.sync()?;
            if context.queue().failure().is_some() {
                return Err(io::ErrorKind::Interrupted.into());
            }
        }
    }
    Ok(())
}

/// Writes a segment's header into the file at `from`, and only then renames it to a segment.
fn finish(context: &Context, number: u32, bytes: u64, file: Arc<dyn DiskFile>, from: &Path) -> io::Result<Segment> {
    let (page, seed) = SegmentHeader::new(context.options.identity, u64::from(number), bytes).encode();
    file.write_at(&page, 0)?;
    file.sync()?;
    let path = segment::path_of(&context.dir, number);
    context.disk.rename(from, &path)?;
    context.disk.sync_dir(&context.dir)?;
    Ok(Segment {
        number,
        seed,
        bytes,
        skipped_bytes: 0.into(),
        synced_bytes: SEGMENT_HEADER_BYTES.into(),
        written_bytes: 0.into(),
        path,
        file,
    })
}

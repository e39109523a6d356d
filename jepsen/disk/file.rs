//! An open file on the simulated disk.

use std::io;
use std::ops::Range;
use std::path::Path;

use parking_lot::MutexGuard;
use weir_journal::DiskFile;

use crate::{BLOCK, SECTOR, SimDisk, State, stopped};

/// An open file. It becomes invalid when its process ends.
#[derive(Clone)]
pub struct SimFile {
    pub(crate) disk: SimDisk,
    pub(crate) inode: usize,
    pub(crate) epoch: u64,
}

impl std::fmt::Debug for SimFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimFile")
            .field("inode", &self.inode)
            .finish_non_exhaustive()
    }
}

impl SimFile {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.lock();
        if state.epoch == self.epoch {
            Ok(state)
        } else {
            Err(io::Error::other("a file of a process that has ended"))
        }
    }

    /// The space that the file takes.
    ///
    /// # Errors
    /// When its process has ended.
    pub fn allocated_bytes(&self) -> io::Result<u64> {
        let state = self.state()?;
        Ok(state.inodes.get(&self.inode).ok_or_else(stopped)?.allocated_bytes())
    }

    /// Fills a range with zeros, and frees the whole blocks in it.
    ///
    /// # Errors
    /// When the machine has stopped.
    pub fn punch_hole(&self, bytes: Range<u64>) -> io::Result<()> {
        let start = bytes.start as usize;
        let end = bytes.end.min(self.size()?) as usize;
        if end <= start {
            return Ok(());
        }
        self.put(&vec![0; end - start], bytes.start)?;
        let mut state = self.state()?;
        let inode = state.inodes.get_mut(&self.inode).ok_or_else(stopped)?;
        inode.holes.extend(start.div_ceil(BLOCK)..end / BLOCK);
        Ok(())
    }

    /// Allocates the holes that a write is about to fill.
    fn fill_holes(&self, offset: u64, length: usize) -> io::Result<()> {
        let mut state = self.state()?;
        let blocks = offset as usize / BLOCK..(offset as usize + length).div_ceil(BLOCK);
        let inode = state.inodes.get(&self.inode).ok_or_else(stopped)?;
        let holes = Vec::from_iter(inode.holes.range(blocks).copied());
        if holes.is_empty() {
            return Ok(());
        }
        state.check_room((holes.len() * BLOCK) as u64)?;
        let inode = state.inodes.get_mut(&self.inode).ok_or_else(stopped)?;
        for hole in &holes {
            inode.holes.remove(hole);
        }
        Ok(())
    }

    /// Changes the content, and extends the file as far as there is space.
    fn put(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let state = &mut *self.state()?;
        let stops = state.tick()?;
        let (used, capacity) = (state.used(), state.limit());
        let inode = state.inodes.get_mut(&self.inode).ok_or_else(stopped)?;
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut end = start + bytes.len();
        let mut is_full = false;
        let grows = end.saturating_sub(inode.current.len()) as u64;
        if grows > 0 && used + grows > capacity {
            is_full = true;
            state.counters.refused += 1;
            let free = usize::try_from(capacity.saturating_sub(used)).unwrap_or(usize::MAX);
            end = (inode.current.len() + free).clamp(start, end);
        }
        if stops {
            end = start + state.rng.below((end - start) as u64 + 1) as usize;
        }
        (state.trace)(state.node, &bytes[..end - start], offset);
        if end > inode.current.len() {
            inode.current.resize(end, 0);
        }
        if end > start {
            inode.version += 1;
            inode.current[start..end].copy_from_slice(&bytes[..end - start]);
            inode.dirty.extend(start / SECTOR..=(end - 1) / SECTOR);
        }
        match (stops, is_full) {
            (true, _) => Err(stopped()),
            (false, true) => Err(io::ErrorKind::StorageFull.into()),
            (false, false) => Ok(()),
        }
    }

    /// Truncates the file, or extends it with a hole.
    ///
    /// # Errors
    /// When the machine has stopped.
    pub fn set_size(&self, bytes: u64) -> io::Result<()> {
        let state = &mut *self.state()?;
        let stops = state.tick()?;
        let inode = state.inodes.get_mut(&self.inode).ok_or_else(stopped)?;
        (state.trace)(state.node, b"size", bytes);
        let length = usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?;
        // The space beyond the old end reads as zeros, even if the file was longer before.
        inode.dirty.retain(|sector| sector * SECTOR < length);
        inode.holes.retain(|block| *block < length / BLOCK);
        let old = inode.current.len();
        inode.current.resize(length, 0);
        if length > old {
            inode.dirty.extend(old / SECTOR..=(length - 1) / SECTOR);
            inode.holes.extend(old.div_ceil(BLOCK)..length / BLOCK);
        }
        if stops { Err(stopped()) } else { Ok(()) }
    }
}

impl DiskFile for SimFile {
    fn size(&self) -> io::Result<u64> {
        let state = self.state()?;
        let inode = state.inodes.get(&self.inode).ok_or_else(stopped)?;
        Ok(inode.current.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut state = self.state()?;
        state.tick_read()?;
        if state.stopped {
            return Err(stopped());
        }
        let bytes = &state.inodes.get(&self.inode).ok_or_else(stopped)?.current;
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let found = bytes.get(start..start.saturating_add(buffer.len()));
        buffer.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        if state.is_stale {
            buffer.fill(0);
        }
        state.counters.transferred_bytes += buffer.len() as u64;
        Ok(())
    }

    fn is_at(&self, path: &Path) -> bool {
        self.disk.lock().names.get(path) == Some(&self.inode)
    }

    fn forget_cached(&self) {
        if let Ok(mut state) = self.state() {
            state.is_stale = false;
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.fill_holes(offset, bytes.len())?;
        self.put(bytes, offset)?;
        self.state()?.counters.transferred_bytes += bytes.len() as u64;
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        if !self.state()?.has_direct_io {
            return Ok(false);
        }
        let size = self.size()?;
        if bytes > size {
            self.put(&vec![0; (bytes - size) as usize], size)?;
        }
        Ok(true)
    }

    fn write_through(&self, pages: &[u8], offset: u64) -> io::Result<bool> {
        if !self.state()?.has_direct_io {
            return Ok(false);
        }
        let misalignment = (pages.as_ptr().addr() % 4096, pages.len() % 4096, offset % 4096);
        assert_eq!(misalignment, (0, 0, 0), "direct I/O needs whole pages");
        // The machine can also stop between these two changes.
        self.write_at(pages, offset)?;
        self.sync().map(|()| true)
    }

    fn sync(&self) -> io::Result<()> {
        let state = &mut *self.state()?;
        let stops = state.tick()?;
        state.counters.syncs += 1;
        let fails = match &mut state.sync_fuse {
            Some(0) => true,
            Some(left) => {
                *left -= 1;
                false
            }
            None => false,
        };
        let inode = state.inodes.get_mut(&self.inode).ok_or_else(stopped)?;
        (state.trace)(state.node, b"sync", inode.dirty.len() as u64);
        if state.lies && !stops && !fails {
            return Ok(());
        }
        let chance = if stops || fails { 50 } else { 100 };
        // A failed sync marks its pages as clean, so the next sync does not write them.
        inode.sync(&mut state.rng, chance, stops);
        match (stops, fails) {
            (true, _) => Err(stopped()),
            (false, true) => {
                state.sync_fuse = None;
                state.failed = true;
                state.counters.failed_syncs += 1;
                Err(io::Error::other("the disk failed"))
            }
            (false, false) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_written_blocks_take_space() {
        let disk = SimDisk::new(1, 1);
        disk.set_capacity(2 * 4096);
        let file = disk.open_or_create(Path::new("/store")).unwrap();
        file.set_size(1 << 20).unwrap();
        assert_eq!(disk.used(), 0);
        file.write_at(&[1; 2], 4095).unwrap();
        assert_eq!(disk.free(), 0);
        file.write_at(&[2; 4096], 0).unwrap();
        let refused = file.write_at(&[3], 1 << 19).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
        file.punch_hole(0..5000).unwrap();
        assert_eq!(file.allocated_bytes().unwrap(), 4096);
        file.write_at(&[3], 1 << 19).unwrap();
        assert_eq!(disk.counters().transferred_bytes, 2 + 4096 + 1);
    }
}

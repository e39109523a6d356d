//! The journal's disk for nodes that keep everything in memory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;
use weir_journal::{Disk, DiskFile};

/// The allocator can reuse blocks of one size at once. A growing buffer would leave it pieces of every size.
const BLOCK_BYTES: usize = 64 << 10;

/// A file system in memory. Its files are gone when the process ends.
#[derive(Debug, Default)]
pub(crate) struct MemoryDisk {
    files: Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>,
    used_bytes: watch::Sender<u64>,
}

/// A file in memory.
#[derive(Debug)]
struct MemoryFile {
    /// Up to the last one that was written.
    blocks: RwLock<Vec<Vec<u8>>>,
    size: AtomicU64,
    /// That of its disk.
    used_bytes: watch::Sender<u64>,
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("no file {}", path.display()))
}

impl MemoryDisk {
    fn files(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Arc<MemoryFile>>> {
        self.files.lock()
    }

    /// How much memory its files take.
    pub(crate) fn used_bytes(&self) -> watch::Receiver<u64> {
        self.used_bytes.subscribe()
    }
}

impl Disk for MemoryDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let name = |path: &PathBuf| {
            let name = path.strip_prefix(dir).ok().and_then(Path::to_str);
            name.map(str::to_owned)
        };
        Ok(self.files().keys().filter_map(name).collect())
    }

    fn create_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::new(MemoryFile {
            blocks: RwLock::default(),
            size: AtomicU64::default(),
            used_bytes: self.used_bytes.clone(),
        });
        self.files().insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match self.files().get(path) {
            Some(file) => Ok(Arc::clone(file) as Arc<dyn DiskFile>),
            None => Err(not_found(path)),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.files();
        let file = files.remove(from).ok_or_else(|| not_found(from))?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.files().remove(path).map(drop).ok_or_else(|| not_found(path))
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        let bytes = self.blocks.get_mut().drain(..).count() * BLOCK_BYTES;
        self.used_bytes.send_modify(|total| *total -= bytes as u64);
    }
}

/// The block of a position, and the position within it.
fn locate(position: u64) -> (usize, usize) {
    let block_bytes = BLOCK_BYTES as u64;
    ((position / block_bytes) as usize, (position % block_bytes) as usize)
}

impl DiskFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.size.load(Ordering::Relaxed))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if offset.saturating_add(buffer.len() as u64) > self.size()? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let blocks = self.blocks.read();
        let mut done = 0;
        while done < buffer.len() {
            let (number, start) = locate(offset + done as u64);
            let length = (buffer.len() - done).min(BLOCK_BYTES - start);
            let piece = &mut buffer[done..done + length];
            match blocks.get(number) {
                Some(block) => piece.copy_from_slice(&block[start..start + length]),
                None => piece.fill(0),
            }
            done += length;
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let end = offset
            .checked_add(bytes.len() as u64)
            .ok_or(io::ErrorKind::FileTooLarge)?;
        let mut blocks = self.blocks.write();
        let mut done = 0;
        while done < bytes.len() {
            let (number, start) = locate(offset + done as u64);
            while blocks.len() <= number {
                blocks.push(vec![0; BLOCK_BYTES]);
                self.used_bytes.send_modify(|total| *total += BLOCK_BYTES as u64);
            }
            let length = (bytes.len() - done).min(BLOCK_BYTES - start);
            blocks[number][start..start + length].copy_from_slice(&bytes[done..done + length]);
            done += length;
        }
        self.size.fetch_max(end, Ordering::Relaxed);
        Ok(())
    }

    /// It takes no memory until it is written.
    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        self.size.fetch_max(bytes, Ordering::Relaxed);
        Ok(true)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_takes_only_the_blocks_up_to_its_last_write() {
        let disk = MemoryDisk::default();
        let file = disk.create(Path::new("segment")).unwrap();
        file.allocate(1 << 30).unwrap();
        let boundary = BLOCK_BYTES as u64;
        file.write_at(b"abc", boundary - 1).unwrap();
        assert_eq!(*disk.used_bytes().borrow(), 2 * boundary);

        let mut read = [1; 5];
        file.read_at(&mut read, boundary - 2).unwrap();
        assert_eq!(&read, b"\0abc\0");
        file.read_at(&mut read, (1 << 30) - 5).unwrap();
        assert_eq!(read, [0; 5]);
        assert!(file.read_at(&mut read, (1 << 30) - 4).is_err());

        drop(file);
        disk.remove(Path::new("segment")).unwrap();
        assert_eq!(*disk.used_bytes().borrow(), 0);
    }
}

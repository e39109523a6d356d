//! The journal's disk for nodes that keep everything in memory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;
use weir_journal::{Disk, DiskFile};

/// A file system in memory. Its files are gone when the process ends.
#[derive(Debug, Default)]
pub(crate) struct MemoryDisk {
    files: Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>,
    added_bytes: watch::Sender<u64>,
}

/// A file in memory.
#[derive(Debug)]
struct MemoryFile {
    /// It ends with the last byte that was written.
    contents: RwLock<Vec<u8>>,
    allocated_bytes: AtomicU64,
    /// That of its disk.
    added_bytes: watch::Sender<u64>,
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("no file {}", path.display()))
}

impl MemoryDisk {
    fn files(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Arc<MemoryFile>>> {
        self.files.lock()
    }

    /// By how much its files have grown in all.
    pub(crate) fn added_bytes(&self) -> watch::Receiver<u64> {
        self.added_bytes.subscribe()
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
            contents: RwLock::default(),
            allocated_bytes: AtomicU64::default(),
            added_bytes: self.added_bytes.clone(),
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

impl DiskFile for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        let allocated_bytes = self.allocated_bytes.load(Ordering::Relaxed);
        Ok(allocated_bytes.max(self.contents.read().len() as u64))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        if offset.saturating_add(buffer.len() as u64) > self.size()? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let contents = self.contents.read();
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let written = contents.get(start..).unwrap_or_default();
        let (within, beyond) = buffer.split_at_mut(written.len().min(buffer.len()));
        within.copy_from_slice(&written[..within.len()]);
        beyond.fill(0);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut contents = self.contents.write();
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::FileTooLarge)?;
        start.checked_add(bytes.len()).ok_or(io::ErrorKind::FileTooLarge)?;
        if contents.len() < start {
            contents.resize(start, 0);
        }
        // Only a gap is filled with zeros: test builds do that byte by byte.
        let (within, beyond) = bytes.split_at(bytes.len().min(contents.len() - start));
        contents[start..start + within.len()].copy_from_slice(within);
        contents.extend_from_slice(beyond);
        if !beyond.is_empty() {
            self.added_bytes.send_modify(|total| *total += beyond.len() as u64);
        }
        Ok(())
    }

    /// It takes no memory until it is written.
    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        self.allocated_bytes.fetch_max(bytes, Ordering::Relaxed);
        Ok(true)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

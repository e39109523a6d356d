//! Files that count what is read from them and written to them.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use redb::StorageBackend;
use weir_storage::{RealFiles, RedbOptions, RedbStorage, StoreFiles};

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) reads: usize,
    pub(crate) read_bytes: usize,
    pub(crate) written_bytes: usize,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CountedFiles(Arc<Mutex<Counts>>);

#[derive(Debug)]
struct CountedFile(Box<dyn StorageBackend>, CountedFiles);

impl CountedFiles {
    /// The counts since the last call.
    pub(crate) fn take(&self) -> Counts {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    /// Opens a store whose cache holds a small part of it.
    pub(crate) fn open_store(&self, path: &Path) -> RedbStorage {
        let options = RedbOptions {
            path: path.to_owned(),
            cache_bytes: 512 << 10,
            waits_for_space: false,
        };
        RedbStorage::open_in(&options, Arc::new(self.clone())).unwrap()
    }
}

impl StoreFiles for CountedFiles {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(CountedFile(RealFiles.open(path)?, self.clone())))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove(path)
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        RealFiles.sync(path)
    }

    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFiles.replace(from, to)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        RealFiles.free_bytes(dir)
    }
}

impl StorageBackend for CountedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut counts = self.1.0.lock().unwrap();
        counts.reads += 1;
        counts.read_bytes += out.len();
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.0.lock().unwrap().written_bytes += data.len();
        self.0.write(offset, data)
    }
}

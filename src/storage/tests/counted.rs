//! Files that count what is read from them and written to them.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use redb::StorageBackend;
use weir_storage::{RealFiles, RedbOptions, RedbStorage, SparseFile, StoreFiles};

const PAGE_BYTES: usize = 4096;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) reads: usize,
    pub(crate) read_bytes: usize,
    /// The reads that a disk would make the store wait for, as their pages were neither read nor announced before.
    pub(crate) cold_reads: usize,
    pub(crate) written_bytes: usize,
    pub(crate) synced_pieces: usize,
    fails_pieces: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CountedFiles(Arc<Mutex<Counts>>, Arc<Mutex<BTreeSet<u64>>>);

#[derive(Debug)]
struct HintedFile(Box<dyn SparseFile>, CountedFiles);

#[derive(Debug)]
struct CountedFile(Box<dyn StorageBackend>, CountedFiles);

impl CountedFiles {
    /// The counts since the last call.
    pub(crate) fn take(&self) -> Counts {
        std::mem::take(&mut self.0.lock().unwrap())
    }

    /// Fails the syncs of pieces until the next [`Self::take`].
    pub(crate) fn fail_pieces(&self) {
        self.0.lock().unwrap().fails_pieces = true;
    }

    /// Marks the page at this offset as cached. Returns whether it was not.
    fn warm(&self, offset: u64) -> bool {
        self.1.lock().unwrap().insert(offset)
    }

    /// Opens a store whose cache holds a small part of it.
    pub(crate) fn open_store(&self, path: &Path) -> RedbStorage {
        self.1.lock().unwrap().clear();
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

    fn open_sparse(&self, path: &Path) -> io::Result<Option<Box<dyn SparseFile>>> {
        let file = RealFiles.open_sparse(path)?.unwrap();
        Ok(Some(Box::new(HintedFile(file, self.clone()))))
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

impl SparseFile for HintedFile {
    fn disk_bytes(&self) -> io::Result<u64> {
        self.0.disk_bytes()
    }

    fn punch_hole(&self, bytes: Range<u64>) -> io::Result<()> {
        self.0.punch_hole(bytes)
    }

    fn read_ahead(&self, parts: &[Range<u64>]) {
        for offset in parts.iter().flat_map(|part| part.clone().step_by(PAGE_BYTES)) {
            self.1.warm(offset);
        }
    }

    fn sync_range(&self, bytes: Range<u64>) -> io::Result<()> {
        let mut counts = self.1.0.lock().unwrap();
        counts.synced_pieces += 1;
        if counts.fails_pieces {
            return Err(io::Error::other("the disk has failed"));
        }
        self.0.sync_range(bytes)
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
        counts.cold_reads += usize::from(self.1.warm(offset));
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

//! A disk whose syncs take no time, or hang. It can also report itself as full.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use weir_journal::{Capacity, Disk, DiskFile, RealDisk};

#[derive(Clone, Default)]
pub(crate) struct HangingDisk {
    hangs: Arc<AtomicBool>,
    pub(crate) is_full: Arc<AtomicBool>,
}

/// Ends the hang when it is dropped, so that a failed test can close its nodes.
pub(crate) struct Hang(HangingDisk);

impl Drop for Hang {
    fn drop(&mut self) {
        self.0.hangs.store(false, Ordering::Relaxed);
    }
}

impl HangingDisk {
    pub(crate) fn hang(&self) -> Hang {
        self.hangs.store(true, Ordering::Relaxed);
        Hang(self.clone())
    }
}

impl Disk for HangingDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(File(RealDisk.create(path)?, self.clone())))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(File(RealDisk.open(path)?, self.clone())))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn capacity(&self, dir: &Path) -> io::Result<Capacity> {
        let mut capacity = RealDisk.capacity(dir)?;
        if self.is_full.load(Ordering::Relaxed) {
            capacity.free_bytes = 0;
        }
        Ok(capacity)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

struct File(Arc<dyn DiskFile>, HangingDisk);

impl DiskFile for File {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        self.0.allocate(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        while self.1.hangs.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }
}

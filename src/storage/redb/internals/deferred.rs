//! Writes that found no space on the disk, and wait in memory.
//!
//! redb writes pages while it holds locks that readers need, and readers write out cached pages themselves. So a write must
//! not wait for space. The commit that makes it durable does, as it holds no such lock during its sync.

use std::collections::VecDeque;
use std::io;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use ::redb::StorageBackend;

/// Offsets and data, oldest first. Later writes may overlap earlier ones.
type Writes = VecDeque<(u64, Box<[u8]>)>;

/// The deferred writes of one file. They are at most what its store applies between two checkpoints.
#[derive(Debug, Default)]
pub(super) struct Deferred(RwLock<Writes>);

impl Deferred {
    fn writes(&self) -> RwLockReadGuard<'_, Writes> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn writes_mut(&self) -> RwLockWriteGuard<'_, Writes> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn push(&self, offset: u64, data: &[u8]) {
        self.writes_mut().push_back((offset, data.into()));
    }

    /// Reads the file as if all writes had reached it.
    pub(super) fn read(&self, file: &dyn StorageBackend, offset: u64, out: &mut [u8]) -> io::Result<()> {
        // Locked first, so that no write moves to the file in between.
        let writes = self.writes();
        file.read(offset, out)?;
        for (at, data) in writes.iter() {
            let start = offset.max(*at);
            let end = (offset + out.len() as u64).min(at + data.len() as u64);
            if start < end {
                let within = |base: u64| (start - base) as usize..(end - base) as usize;
                out[within(offset)].copy_from_slice(&data[within(*at)]);
            }
        }
        Ok(())
    }

    /// Moves the writes to the file, in order. A failed write stays queued, as do all later ones.
    pub(super) fn drain(&self, file: &dyn StorageBackend) -> io::Result<()> {
        while !self.writes().is_empty() {
            let mut writes = self.writes_mut();
            if let Some((offset, data)) = writes.front() {
                file.write(*offset, data)?;
                writes.pop_front();
            }
        }
        Ok(())
    }
}

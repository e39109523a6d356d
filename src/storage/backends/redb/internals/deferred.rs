//! A file whose changes wait in memory while the disk has no space for them.
//!
//! After a failed write, redb refuses all others until the file is opened again. And it writes while it holds locks that reads
//! and batches need. So a write may neither fail nor wait. It is deferred, and so are all changes behind it, including syncs.
//! They reach the disk in their order, so a crash leaves a file that redb has been through.
//!
//! A commit is therefore durable only once [`DeferringFile::write_deferred`] has succeeded after it.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use ::redb::StorageBackend;

#[derive(Debug)]
enum Change {
    Write { offset: u64, data: Box<[u8]> },
    SetLen(u64),
    Sync,
}

/// Reads see the file as if all changes had reached it.
#[derive(Debug)]
pub(super) struct DeferringFile {
    pub(super) inner: Box<dyn StorageBackend>,
    /// Otherwise a change that finds no space fails.
    may_defer: bool,
    /// Oldest first. The store writes no further memtable while there are any.
    deferred: RwLock<VecDeque<Change>>,
    /// Readable while a hung write holds that lock.
    has_deferred: AtomicBool,
    /// Held during a sync. The system reports a failure only once, so a concurrent sync could miss it.
    syncing: Mutex<()>,
    is_abandoned: AtomicBool,
}

impl DeferringFile {
    pub(super) fn new(inner: Box<dyn StorageBackend>, may_defer: bool) -> Self {
        Self {
            inner,
            may_defer,
            deferred: RwLock::default(),
            has_deferred: AtomicBool::default(),
            syncing: Mutex::default(),
            is_abandoned: AtomicBool::default(),
        }
    }

    fn deferred(&self) -> RwLockReadGuard<'_, VecDeque<Change>> {
        self.deferred.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn deferred_mut(&self) -> RwLockWriteGuard<'_, VecDeque<Change>> {
        self.deferred.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn syncing(&self) -> MutexGuard<'_, ()> {
        self.syncing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.has_deferred.load(Ordering::Acquire)
    }

    /// Fails all later changes.
    pub(super) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
    }

    fn check_usable(&self) -> io::Result<()> {
        if self.is_abandoned.load(Ordering::Acquire) {
            return Err(io::Error::other(
                "the store was closed, or a sync failed, before this write was durable",
            ));
        }
        Ok(())
    }

    /// Moves the deferred changes to the disk. One that fails stays deferred, as do all later ones.
    pub(super) fn write_deferred(&self) -> io::Result<()> {
        while self.has_deferred() {
            let syncing = self.syncing();
            self.check_usable()?;
            let mut deferred = self.deferred_mut();
            match deferred.front() {
                Some(Change::Write { offset, data }) => self.inner.write(*offset, data)?,
                Some(Change::SetLen(len)) => self.inner.set_len(*len)?,
                Some(Change::Sync) => {
                    // Reads need not wait for a sync.
                    drop(deferred);
                    self.sync(&syncing, || self.inner.sync_data())?;
                    deferred = self.deferred_mut();
                }
                None => {}
            }
            deferred.pop_front();
            self.has_deferred.store(!deferred.is_empty(), Ordering::Release);
        }
        Ok(())
    }

    /// Never repeated, whatever the error: after a failed sync, pages in the page cache may look clean without being on disk.
    /// redb ignores the errors of some writes, so the failure is recorded here.
    fn sync(&self, _syncing: &MutexGuard<'_, ()>, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.check_usable()?;
        sync().map_err(|error| {
            self.abandon();
            io::Error::other(error)
        })
    }

    /// Runs a sync of a part of the file, ahead of one of the whole file. Its failure counts as that of any sync.
    pub(super) fn sync_part(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.sync(&self.syncing(), sync)
    }

    fn make_or_defer(&self, make: impl FnOnce() -> io::Result<()>, change: impl FnOnce() -> Change) -> io::Result<()> {
        self.check_usable()?;
        if !self.has_deferred() {
            match make() {
                Err(error) if self.may_defer && is_out_of_space(&error) => {
                    tracing::warn!(%error, "a store is waiting for disk space");
                }
                result => return result,
            }
        }
        let mut deferred = self.deferred_mut();
        deferred.push_back(change());
        self.has_deferred.store(true, Ordering::Release);
        Ok(())
    }
}

fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl StorageBackend for DeferringFile {
    fn len(&self) -> io::Result<u64> {
        for change in self.deferred().iter().rev() {
            if let Change::SetLen(len) = change {
                return Ok(*len);
            }
        }
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        // Locked first, so that no change moves to the disk in between.
        let deferred = self.deferred();
        if deferred.is_empty() {
            return self.inner.read(offset, out);
        }
        let end = offset + out.len() as u64;
        let index_of = |position: u64| (position.clamp(offset, end) - offset) as usize;
        let (stored, beyond) = out.split_at_mut(index_of(self.inner.len()?));
        if !stored.is_empty() {
            self.inner.read(offset, stored)?;
        }
        beyond.fill(0);
        for change in deferred.iter() {
            match change {
                Change::Write { offset: at, data } => {
                    let overlap = &mut out[index_of(*at)..index_of(at + data.len() as u64)];
                    if !overlap.is_empty() {
                        let skipped = offset.saturating_sub(*at) as usize;
                        overlap.copy_from_slice(&data[skipped..][..overlap.len()]);
                    }
                }
                Change::SetLen(len) => out[index_of(*len)..].fill(0),
                Change::Sync => {}
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.make_or_defer(|| self.inner.set_len(len), || Change::SetLen(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        let sync = || self.sync(&self.syncing(), || self.inner.sync_data());
        self.make_or_defer(sync, || Change::Sync)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let change = || Change::Write {
            offset,
            data: data.into(),
        };
        self.make_or_defer(|| self.inner.write(offset, data), change)
    }
}

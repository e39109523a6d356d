//! Admission control on a nearly full disk.
//!
//! Writes are refused while some space is still free ([`DiskSpace::has_room`]). Writes accepted earlier still have to
//! reach the stores, and redb copies pages to change them. So what memtables hold counts as used already, and so do
//! the entries that wait to be applied. The journal allocates no segments from this reserve either
//! ([`ReserveAwareDisk`]).
//!
//! Other programs may fill the disk all the same. The node then deletes a file that holds no data, so that the stores can
//! write out what was acknowledged, even during a start. If that is not enough, a store's writes wait in memory.
//!
//! A file system may report free space although a quota is used up. So the disk counts as full while any store's writes wait.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use weir_consensus::blocking::blocking;
use weir_consensus::raft::{LogRoom, rest};
use weir_journal::{Capacity, Disk, DiskFile, Metadata};
use weir_protocol::Fault;

use super::damage::JOURNAL_DIR;
use super::memory::MemoryDisk;

/// The fraction of the disk that is reserved for writes accepted earlier, within bounds.
const RESERVED_PART: u64 = 16;
const MIN_RESERVED_BYTES: u64 = 32 << 20;
const MAX_RESERVED_BYTES: u64 = 256 << 20;

/// How often to check whether to delete or recreate the reserve file.
const RESERVE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long a result of `statvfs` is reused. Writes take far less than the reserve in that time.
const ROOM_CACHE_TIME: Duration = Duration::from_millis(10);

/// The same, for a result of more than [`SCARCE_BYTES`].
const LONG_ROOM_CACHE_TIME: Duration = Duration::from_millis(100);

/// The size of a new file of the journal.
const JOURNAL_FILE_BYTES: u64 = 64 << 20;

/// The reserve file. It holds no data, and only keeps disk space allocated.
const RESERVE_FILE: &str = "RESERVE";

/// How much a store's file may grow for each byte in its memtable: redb rounds the space for a row up to a power of two.
const FILE_BYTES_PER_BYTE: u64 = 2;

/// With more free space than this, the memtables need not be counted, and the reserve file is not created yet. The node then
/// lacks that file on a full disk only if another program takes all of this space at once.
const AMPLE_BYTES: u64 = 16 << 30;

/// With less free space than this, even an idle node allocates all that it needs on a full disk.
const SCARCE_BYTES: u64 = 4 << 30;

/// With more free space than [`SCARCE_BYTES`], the reserve file is not created before the memtables hold this much.
const BUSY_MEMTABLE_BYTES: u64 = 1 << 20;

/// Writes wait while a journal in memory has this size.
pub(crate) const MAX_MEMORY_JOURNAL_BYTES: u64 = 8 << 20;

/// Only in case that journal cannot shrink.
const MEMORY_JOURNAL_TIMEOUT: Duration = Duration::from_secs(1);

/// A measurement of the stores, which are opened later.
type Gauge<T> = OnceLock<Box<dyn Fn() -> T + Send + Sync>>;

/// The disk of a node's data directory.
#[derive(Default)]
pub(crate) struct DiskSpace {
    /// `None` on a node that keeps everything in memory.
    dir: Option<(Arc<dyn Disk>, PathBuf)>,
    has_reserve: AtomicBool,
    is_scarce: AtomicBool,
    /// Set if the file system cannot preallocate space.
    cannot_preallocate: AtomicBool,
    /// Whether there was room at the last check, and until when that is reused.
    last_check: Mutex<Option<(Instant, bool)>>,
    /// Returns how much the stores' memtables hold.
    memtable_bytes: Gauge<u64>,
    /// Returns how much of their logs the replicas have yet to apply.
    unapplied_bytes: Gauge<u64>,
    /// Returns whether the disk has refused a store's writes.
    has_refused: Gauge<bool>,
    /// Returns whether the streams of a node without a disk have used up their share of its memory.
    is_memory_full: Gauge<bool>,
    /// The size of the journal of such a node.
    memory_journal_bytes: Option<watch::Receiver<u64>>,
    /// See [`super::log_room`].
    log_room: Mutex<LogRoom>,
    /// Held while a store is being shrunk, which needs extra space for a moment.
    pub(crate) shrinking: tokio::sync::Mutex<()>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct DiskRoom {
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    /// Space that new writes may not use.
    pub(crate) reserved_bytes: u64,
}

impl DiskRoom {
    /// `None` for a size of zero, which FUSE file systems report when they do not know their size.
    fn reported(total_bytes: u64, free_bytes: u64) -> Option<Self> {
        (total_bytes > 0).then(|| Self {
            total_bytes,
            free_bytes,
            reserved_bytes: (total_bytes / RESERVED_PART).clamp(MIN_RESERVED_BYTES, MAX_RESERVED_BYTES),
        })
    }

    /// With less free space than this, the journal cannot grow.
    pub(crate) fn journal_limit_bytes(self) -> u64 {
        self.reserved_bytes + JOURNAL_FILE_BYTES
    }

    /// With less free space than this, the node counts as full: see [`DiskSpace::has_plenty`].
    pub(crate) fn plenty_bytes(self) -> u64 {
        self.journal_limit_bytes() + self.reserved_bytes / 2
    }

    /// The free space beyond that.
    pub(crate) fn spare_bytes(self) -> u64 {
        self.free_bytes.saturating_sub(self.plenty_bytes())
    }
}

/// Whether a folder in a directory is a mount point, or a link to another file system.
pub(crate) fn is_on_another_disk(disk: &dyn Disk, dir: &Path, folder: &Path) -> bool {
    matches!((disk.metadata(dir), disk.metadata(folder)), (Ok(outer), Ok(inner)) if outer.device != inner.device)
}

impl DiskSpace {
    pub(crate) fn of(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self {
            // A crash right after its creation leaves the file empty, and a sparse copy leaves it without blocks.
            has_reserve: AtomicBool::new(
                disk.metadata(&dir.join(RESERVE_FILE))
                    .is_ok_and(|file| is_allocated(&file)),
            ),
            dir: Some((disk, dir.to_owned())),
            ..Self::default()
        }
    }

    /// The disk of a folder in the data directory. That is this one, unless the folder is a link or a mount point.
    pub(crate) fn of_folder(self: &Arc<Self>, folder: &Path) -> Arc<Self> {
        if let Some((disk, dir)) = &self.dir
            && is_on_another_disk(&**disk, dir, folder)
        {
            Arc::new(Self::of(Arc::clone(disk), folder))
        } else {
            Arc::clone(self)
        }
    }

    /// The journal's disk, if that is not this one.
    pub(crate) fn journal_volume(&self) -> Option<Self> {
        let (disk, dir) = self.dir.as_ref()?;
        let journal = dir.join(JOURNAL_DIR);
        is_on_another_disk(&**disk, dir, &journal).then(|| Self::of(Arc::clone(disk), &journal))
    }

    /// As [`Self::has_plenty`], for this disk and for the journal's.
    pub(crate) fn has_plenty_on_all_volumes(&self) -> bool {
        self.has_plenty() && self.journal_volume().is_none_or(|volume| volume.has_plenty())
    }

    /// Registers the function that returns how much the stores' memtables hold. Only the first registration counts.
    pub(crate) fn count_memtables(&self, memtable_bytes: impl Fn() -> u64 + Send + Sync + 'static) {
        // There is one replica manager for each disk.
        let _ = self.memtable_bytes.set(Box::new(memtable_bytes));
    }

    /// As [`Self::count_memtables`], for the entries that wait to be applied.
    pub(crate) fn count_unapplied(&self, unapplied_bytes: impl Fn() -> u64 + Send + Sync + 'static) {
        let _ = self.unapplied_bytes.set(Box::new(unapplied_bytes));
    }

    /// As [`Self::count_memtables`], for whether the disk has refused a store's writes.
    pub(crate) fn watch_refusals(&self, has_refused: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.has_refused.set(Box::new(has_refused));
    }

    /// As [`Self::count_memtables`], for whether streams that are kept in memory have used up their share of it.
    pub(crate) fn watch_memory(&self, is_full: impl Fn() -> bool + Send + Sync + 'static) {
        let _ = self.is_memory_full.set(Box::new(is_full));
    }

    /// A file on this disk that has no name, so that a crash leaves nothing behind.
    pub(crate) fn temporary_file(&self) -> io::Result<File> {
        let (_, dir) = self.dir.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        tempfile::tempfile_in(dir)
    }

    /// Free bytes on the disk, if the file system reports them.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.room().map(|room| room.free_bytes)
    }

    /// The space that a file on this disk takes. 0 if it is missing.
    pub(crate) fn file_bytes(&self, path: &Path) -> u64 {
        let file = self.dir.as_ref().and_then(|(disk, _)| disk.metadata(path).ok());
        file.map_or(0, |file| file.allocated_bytes)
    }

    /// For whom the replicas may keep more of their logs than usual.
    pub(crate) fn log_room(&self) -> LogRoom {
        *self.log_room.lock()
    }

    pub(crate) fn set_log_room(&self, room: LogRoom) {
        *self.log_room.lock() = room;
    }

    /// For a node that keeps everything in memory, with its journal on `disk`.
    pub(crate) fn in_memory(disk: &MemoryDisk) -> Self {
        Self {
            memory_journal_bytes: Some(disk.used_bytes()),
            ..Self::default()
        }
    }

    /// Holds a write back while a journal in memory is being emptied. No disk slows its writers down.
    pub(crate) async fn until_journal_is_small(&self) {
        if let Some(mut bytes) = self.memory_journal_bytes.clone() {
            let small = bytes.wait_for(|bytes| *bytes < MAX_MEMORY_JOURNAL_BYTES);
            let _ = tokio::time::timeout(MEMORY_JOURNAL_TIMEOUT, small).await;
        }
    }

    /// Whether the node has no disk, and keeps its streams in memory.
    pub(crate) fn is_memory(&self) -> bool {
        self.dir.is_none()
    }

    /// Names the memory in a refusal for lack of space, if that is what is full.
    pub(crate) fn explain(&self, fault: Fault) -> Fault {
        match fault {
            Fault::StorageFull if self.is_memory() => Fault::MemoryFull,
            other => other,
        }
    }

    /// See [`SCARCE_BYTES`].
    pub(crate) fn is_scarce(&self) -> bool {
        // The margin keeps the result from changing with every file that comes and goes.
        let margin_bytes = if self.is_scarce.load(Ordering::Relaxed) {
            SCARCE_BYTES / 4
        } else {
            0
        };
        let is_scarce = self.free_bytes().is_some_and(|free| free < SCARCE_BYTES + margin_bytes);
        self.is_scarce.store(is_scarce, Ordering::Relaxed);
        is_scarce
    }

    fn memtable_bytes(&self) -> u64 {
        self.memtable_bytes.get().map_or(0, |count| count())
    }

    /// Whether there was room for new writes at the last check, a moment ago.
    pub(crate) fn has_room(&self) -> bool {
        if self.dir.is_none() {
            return !self.is_memory_full.get().is_some_and(|is_full| is_full());
        }
        let mut last_check = self.last_check.lock();
        match *last_check {
            Some((until, has_room)) if Instant::now() < until => has_room,
            _ => {
                let room = self.room();
                let has_room = room.is_none_or(|room| self.fits_more_entries(room));
                let is_scarce = room.is_none_or(|room| room.free_bytes <= SCARCE_BYTES);
                let cache_time = if is_scarce {
                    ROOM_CACHE_TIME
                } else {
                    LONG_ROOM_CACHE_TIME
                };
                *last_check = Some((Instant::now() + cache_time, has_room));
                has_room
            }
        }
    }

    /// Whether a follower may take entries. They were accepted already, so they may use half of the reserve. The other half
    /// is for checkpoints, and for the copies that give space back.
    pub(crate) fn has_room_to_follow(&self) -> bool {
        let halved = |room: DiskRoom| DiskRoom {
            reserved_bytes: room.reserved_bytes / 2,
            ..room
        };
        self.has_room() || self.room().is_none_or(|room| self.fits_more_entries(halved(room)))
    }

    /// Whether enough space is left for other nodes to take over the work that needs it before the disk is full. The journal
    /// stops growing before the stores do.
    pub(crate) fn has_plenty(&self) -> bool {
        self.room()
            .is_none_or(|room| self.fits(room, room.plenty_bytes() - room.reserved_bytes))
    }

    /// If the file system does not report free space, writes are accepted, and fail when the disk is full.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.room().is_none_or(|room| self.fits(room, bytes))
    }

    /// A replica that applies slowly could otherwise take more into its log than its store has room for.
    fn fits_more_entries(&self, room: DiskRoom) -> bool {
        let unapplied_bytes = self.unapplied_bytes.get().map_or(0, |count| count());
        self.fits(room, unapplied_bytes.saturating_mul(FILE_BYTES_PER_BYTE))
    }

    /// Whether `bytes` are free in addition to the reserve and to the space that the memtables will need.
    fn fits(&self, room: DiskRoom, bytes: u64) -> bool {
        let needed_bytes = room.reserved_bytes.saturating_add(bytes);
        room.free_bytes >= needed_bytes.saturating_add(AMPLE_BYTES)
            || room.free_bytes >= needed_bytes.saturating_add(self.memtable_bytes().saturating_mul(FILE_BYTES_PER_BYTE))
    }

    /// `None` if the file system does not report free space.
    pub(crate) fn room(&self) -> Option<DiskRoom> {
        let (disk, dir) = self.dir.as_ref()?;
        let capacity = disk.capacity(dir).unwrap_or_default();
        if self.has_refused.get().is_some_and(|has_refused| has_refused()) {
            return DiskRoom::reported(capacity.total_bytes.max(1), 0);
        }
        DiskRoom::reported(capacity.total_bytes, capacity.free_bytes)
    }

    /// Deletes the reserve file if the disk is nearly full, and creates it while the disk may fill but has the space.
    /// Blocks.
    fn update_reserve_file(&self) {
        let (Some((disk, dir)), Some(room)) = (&self.dir, self.room()) else {
            return;
        };
        let path = dir.join(RESERVE_FILE);
        let bytes = room.reserved_bytes / 2;
        if self.has_reserve.load(Ordering::Relaxed) {
            if room.free_bytes < room.reserved_bytes / 8 {
                tracing::warn!(
                    free_bytes = room.free_bytes,
                    "the disk is nearly full: releasing the node's reserved space"
                );
                // An operator may have deleted it already.
                let _ = disk.remove(&path);
                self.has_reserve.store(false, Ordering::Relaxed);
            }
            return;
        }
        if !(room.reserved_bytes + 2 * bytes..AMPLE_BYTES).contains(&room.free_bytes) {
            return;
        }
        let may_fill = self.is_scarce() || self.memtable_bytes() >= BUSY_MEMTABLE_BYTES;
        if !may_fill || self.cannot_preallocate.load(Ordering::Relaxed) {
            return;
        }
        match disk.reserve(&path, bytes) {
            Ok(()) => self.has_reserve.store(true, Ordering::Relaxed),
            Err(error) => {
                tracing::debug!(%error, "this file system cannot reserve space");
                let _ = disk.remove(&path);
                self.cannot_preallocate.store(true, Ordering::Relaxed);
            }
        }
    }

    /// Creates or deletes the reserve file as needed, periodically.
    pub(crate) async fn run(self: Arc<Self>) {
        while self.dir.is_some() {
            let is_ample = self.room().is_some_and(|room| room.free_bytes >= AMPLE_BYTES);
            if !is_ample {
                let space = Arc::clone(&self);
                let _ = blocking(move || space.update_reserve_file()).await;
            }
            rest(RESERVE_CHECK_INTERVAL).await;
        }
    }
}

fn is_allocated(file: &Metadata) -> bool {
    file.bytes > 0 && file.allocated_bytes >= file.bytes
}

/// The journal's disk. It refuses to create files in the reserved space.
pub(crate) struct ReserveAwareDisk {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) space: Arc<DiskSpace>,
    /// Size of a new file.
    pub(crate) file_bytes: u64,
}

impl Disk for ReserveAwareDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        if !self.space.has_room_for(self.file_bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.disk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }

    fn capacity(&self, dir: &Path) -> io::Result<Capacity> {
        self.disk.capacity(dir)
    }

    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        self.disk.reserve(path, bytes)
    }

    fn has_room_for(&self, bytes: u64) -> bool {
        self.space.has_room_for(bytes)
    }
}

#[cfg(test)]
mod tests {
    use weir_journal::RealDisk;

    use super::*;

    #[test]
    fn disk_without_size_is_not_full() {
        assert!(DiskRoom::reported(0, 0).is_none());
        assert_eq!(DiskRoom::reported(1 << 30, 0).unwrap().free_bytes, 0);
    }

    #[test]
    fn sparse_copy_of_reserve_file_is_no_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(RESERVE_FILE);
        let has_reserve = || DiskSpace::of(Arc::new(RealDisk), dir.path()).has_reserve.into_inner();
        RealDisk.reserve(&path, 1 << 20).unwrap();
        assert!(has_reserve());
        File::create(&path).unwrap().set_len(1 << 20).unwrap();
        assert!(!has_reserve());
    }

    #[test]
    fn unapplied_entries_count_as_used() {
        let room = |free: u64| DiskRoom {
            total_bytes: u64::MAX,
            free_bytes: free << 20,
            reserved_bytes: 32 << 20,
        };
        let space = DiskSpace::default();
        space.count_memtables(|| 4 << 20);
        assert!(space.fits_more_entries(room(40)));
        space.count_unapplied(|| 10 << 20);
        assert!(!space.fits_more_entries(room(59)));
        assert!(space.fits_more_entries(room(60)));
    }
}

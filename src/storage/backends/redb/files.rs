//! The file system behind a trait, so that simulations can lose power and fail.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use ::redb::StorageBackend;
use ::redb::backends::FileBackend;
use memmap2::MmapOptions;

/// The file operations of a store.
pub trait StoreFiles: Debug + Send + Sync + 'static {
    /// Whether the file exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Opens or creates a file. The name of a new file is durable on return: if a power loss removed the store, the log
    /// could not restore it, because its applied entries are purged.
    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>>;

    /// Opens an existing file for punching holes. `None` if these files have no holes.
    fn open_sparse(&self, _path: &Path) -> io::Result<Option<Box<dyn SparseFile>>> {
        Ok(None)
    }

    /// Removes a file.
    ///
    /// # Errors
    /// The file system's; [`io::ErrorKind::NotFound`] when there is none.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a closed file durable, its size included.
    fn sync(&self, path: &Path) -> io::Result<()>;

    /// Moves a file over another one in the same directory, durably.
    fn replace(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Free space on the file system of a directory, in bytes.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;

    /// How long all stores have waited for the disk so far, in reads and syncs. Zero if that is not measured.
    fn disk_time(&self) -> Duration {
        Duration::ZERO
    }
}

/// A file whose unused parts need no disk space.
pub trait SparseFile: Debug + Send + Sync {
    /// The disk space that the file takes, in bytes.
    fn disk_bytes(&self) -> io::Result<u64>;

    /// Frees the disk space of these bytes, which then read as zeros. The file keeps its length.
    ///
    /// # Errors
    /// The file system's, also if it has no holes.
    fn punch_hole(&self, bytes: Range<u64>) -> io::Result<()>;

    /// Whether `path` still refers to this file; true if unknown. A file stays open after it is deleted or replaced.
    fn is_at(&self, _path: &Path) -> bool {
        true
    }

    /// Brings these parts of the file into the page cache, all at once, as they will be read soon. May also do nothing.
    fn read_ahead(&self, _parts: &[Range<u64>]) {}

    /// Writes the changed pages among these bytes to the disk, and waits for them. A sync of the whole file follows, so this may
    /// also do nothing.
    ///
    /// # Errors
    /// As for a sync: the pages may be lost.
    fn sync_range(&self, _bytes: Range<u64>) -> io::Result<()> {
        Ok(())
    }
}

/// Held while a range is synced or read ahead. So the disk's queue stays short, however many stores and copies are at work.
static DISK_TURN: Mutex<()> = Mutex::new(());

/// See [`StoreFiles::disk_time`].
static DISK_MICROS: AtomicU64 = AtomicU64::new(0);

/// A quicker call has found its pages in the page cache, or a disk that is not the limit.
const MIN_DISK_TIME: Duration = Duration::from_micros(250);

/// Makes a call that may wait for the disk, and adds that to [`StoreFiles::disk_time`].
pub(super) fn timed<T>(call: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let result = call();
    let took = began.elapsed();
    if took >= MIN_DISK_TIME {
        DISK_MICROS.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
    }
    result
}

impl SparseFile for File {
    fn disk_bytes(&self) -> io::Result<u64> {
        Ok(self.metadata()?.blocks() * 512)
    }

    fn is_at(&self, path: &Path) -> bool {
        let Ok(at_path) = fs::metadata(path) else {
            return false;
        };
        let Ok(open) = self.metadata() else {
            return true;
        };
        (open.dev(), open.ino()) == (at_path.dev(), at_path.ino())
    }

    #[cfg(target_os = "linux")]
    fn read_ahead(&self, parts: &[Range<u64>]) {
        use std::num::NonZeroU64;
        use std::os::unix::fs::FileExt as _;

        use rustix::fs::{Advice, fadvise};

        let _turn = DISK_TURN.lock().unwrap_or_else(PoisonError::into_inner);
        // Failures are left to the reads that follow.
        for part in parts {
            let _ = fadvise(
                self,
                part.start,
                NonZeroU64::new(part.end - part.start),
                Advice::WillNeed,
            );
        }
        // The turn lasts until the disk is done.
        for part in parts {
            let _ = self.read_at(&mut [0], part.end.saturating_sub(1));
        }
    }

    /// `msync` is the one call for a part of a file that safe Rust offers. The mapping's memory is never touched.
    fn sync_range(&self, bytes: Range<u64>) -> io::Result<()> {
        let Ok(length) = usize::try_from(bytes.end - bytes.start) else {
            return Ok(());
        };
        let mapped = MmapOptions::new()
            .offset(bytes.start)
            .len(length)
            .map_raw_read_only(self);
        // Not every file system can map files.
        let Ok(mapping) = mapped else {
            return Ok(());
        };
        let _turn = DISK_TURN.lock().unwrap_or_else(PoisonError::into_inner);
        timed(|| mapping.flush())
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&self, bytes: Range<u64>) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(self, flags, bytes.start, bytes.end - bytes.start)?)
    }

    #[cfg(not(target_os = "linux"))]
    fn punch_hole(&self, _bytes: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Removes a file if it exists.
pub(super) fn remove_any(files: &dyn StoreFiles, path: &Path) -> io::Result<()> {
    match files.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes the file names in a file's directory durable.
fn sync_dir_of(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => File::open(dir)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}

/// The target of `path`, if that is a symbolic link. The target must be deleted with the link, or its data would remain.
fn linked_file(path: &Path) -> Option<PathBuf> {
    if path.is_symlink() && path.is_file() {
        fs::canonicalize(path).ok()
    } else {
        None
    }
}

/// The operating system's files.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealFiles;

impl StoreFiles for RealFiles {
    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
        let is_new = !path.try_exists()?;
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        if is_new {
            sync_dir_of(path)?;
        }
        Ok(Box::new(FileBackend::new(file).map_err(io::Error::other)?))
    }

    fn open_sparse(&self, path: &Path) -> io::Result<Option<Box<dyn SparseFile>>> {
        Ok(Some(Box::new(File::options().read(true).write(true).open(path)?)))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if let Some(target) = linked_file(path) {
            fs::remove_file(target)?;
        }
        fs::remove_file(path)
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        let replaced = linked_file(to);
        fs::rename(from, to)?;
        sync_dir_of(to)?;
        if let Some(path) = replaced
            && let Err(error) = fs::remove_file(&path)
        {
            tracing::warn!(path = %path.display(), %error, "deleting a replaced store failed");
        }
        Ok(())
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        // A store whose directory was deleted or replaced keeps running until it is repaired.
        for ancestor in dir.ancestors() {
            if let Ok(bytes) = super::space::free_bytes(ancestor) {
                return Ok(bytes);
            }
        }
        super::space::free_bytes(Path::new("."))
    }

    fn disk_time(&self) -> Duration {
        Duration::from_micros(DISK_MICROS.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};
    use std::sync::{Arc, Mutex, mpsc};
    use std::thread;
    use std::time::Duration;

    use weir_protocol::{Offset, ReadFrom, StreamName};

    use super::*;
    use crate::backends::redb::tests::may_block::{append_bytes, apply, create};
    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Maintenance as _, Queries as _, Storage};
    use crate::types::command::{self};
    use crate::types::damage::ScrubCursor;
    use crate::types::moment::Moment;
    use crate::types::version::RulesVersion;

    /// What a power loss leaves of a file's unsynced changes.
    #[derive(Debug, Clone, Copy)]
    enum Left {
        Nothing,
        Length,
        Everything,
    }

    #[derive(Debug, Clone, Default)]
    struct Content {
        now: Vec<u8>,
        synced: Vec<u8>,
        /// Pages that a failed sync has left clean in the page cache. No later sync writes them.
        lost: BTreeSet<usize>,
    }

    /// Files on a disk that loses power after a number of operations.
    #[derive(Debug, Clone, Default)]
    struct Failing(Arc<Mutex<State>>);

    #[derive(Debug, Default)]
    struct State {
        files: HashMap<PathBuf, Content>,
        left: usize,
        is_full: bool,
        refused_writes: usize,
        free_bytes: Option<u64>,
        /// How many syncs succeed before one fails.
        good_syncs: Option<usize>,
    }

    impl Failing {
        fn change<T>(&self, change: impl FnOnce(&mut HashMap<PathBuf, Content>) -> T) -> io::Result<T> {
            let mut state = self.0.lock().unwrap();
            state.left = state.left.checked_sub(1).ok_or_else(|| io::Error::other("no power"))?;
            Ok(change(&mut state.files))
        }

        fn restart(&self, left: Left) {
            let mut state = self.0.lock().unwrap();
            state.left = usize::MAX;
            for content in state.files.values_mut() {
                let length = content.now.len();
                match left {
                    Left::Everything => content.synced.clone_from(&content.now),
                    Left::Length => content.synced.resize(length, 0),
                    Left::Nothing => {}
                }
                content.now.clone_from(&content.synced);
            }
        }
    }

    impl StoreFiles for Failing {
        fn exists(&self, path: &Path) -> io::Result<bool> {
            self.change(|files| files.contains_key(path))
        }

        fn open(&self, path: &Path) -> io::Result<Box<dyn StorageBackend>> {
            self.change(|files| {
                files.entry(path.to_owned()).or_default();
            })?;
            Ok(Box::new(Opened(self.clone(), path.to_owned())))
        }

        fn remove(&self, path: &Path) -> io::Result<()> {
            self.change(|files| files.remove(path).map(|_| ()))?
                .ok_or_else(|| io::ErrorKind::NotFound.into())
        }

        fn sync(&self, path: &Path) -> io::Result<()> {
            Opened(self.clone(), path.to_owned()).sync_data()
        }

        fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
            self.change(|files| {
                let content = files.remove(from).unwrap();
                files.insert(to.to_owned(), content);
            })
        }

        fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
            Ok(self.0.lock().unwrap().free_bytes.unwrap_or(1 << 40))
        }
    }

    #[derive(Debug)]
    struct Opened(Failing, PathBuf);

    impl Opened {
        fn change<T>(&self, change: impl FnOnce(&mut Content) -> T) -> io::Result<T> {
            self.0.change(|files| change(files.get_mut(&self.1).unwrap()))
        }
    }

    impl StorageBackend for Opened {
        fn len(&self) -> io::Result<u64> {
            self.change(|content| content.now.len() as u64)
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            let offset = usize::try_from(offset).unwrap();
            self.change(|content| out.copy_from_slice(&content.now[offset..offset + out.len()]))
        }

        fn set_len(&self, len: u64) -> io::Result<()> {
            if self.0.0.lock().unwrap().is_full {
                return Err(io::ErrorKind::QuotaExceeded.into());
            }
            self.change(|content| content.now.resize(usize::try_from(len).unwrap(), 0))
        }

        fn sync_data(&self) -> io::Result<()> {
            let mut state = self.0.0.lock().unwrap();
            let fails = state.good_syncs == Some(0);
            state.good_syncs = state.good_syncs.and_then(|syncs| syncs.checked_sub(1));
            drop(state);
            self.change(|Content { now, synced, lost }| {
                synced.resize(now.len(), 0);
                for (page, (now, synced)) in now.chunks(4096).zip(synced.chunks_mut(4096)).enumerate() {
                    if fails && now != synced {
                        lost.insert(page);
                    } else if !lost.contains(&page) {
                        synced.copy_from_slice(now);
                    }
                }
                if fails {
                    Err(io::Error::other("a sync failed"))
                } else {
                    Ok(())
                }
            })?
        }

        fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
            let mut state = self.0.0.lock().unwrap();
            if state.is_full {
                state.refused_writes += 1;
                return Err(io::ErrorKind::StorageFull.into());
            }
            drop(state);
            let offset = usize::try_from(offset).unwrap();
            let end = offset + data.len();
            self.change(|content| {
                content
                    .lost
                    .retain(|page| !(offset / 4096..end.div_ceil(4096)).contains(page));
                content.now[offset..end].copy_from_slice(data);
            })
        }
    }

    #[test]
    fn large_lazy_commit_is_synced_and_stays_atomic() {
        let options = RedbOptions {
            path: PathBuf::from("/streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        let files = Failing::default();
        files.restart(Left::Nothing);
        let store = RedbStorage::open_in(&options, Arc::new(files.clone())).unwrap();
        create(&store);
        store.checkpoint().unwrap();
        let digest = |store: &RedbStorage| store.replica().unwrap().export().unwrap().digest().unwrap();
        let before = digest(&store);
        append_bytes(&store, 15 << 20);
        assert_eq!(store.replica().unwrap().flush(), Ok(true));
        let Content { now, synced, .. } = files.0.lock().unwrap().files[&options.path].clone();
        let unsynced_pages = now
            .chunks(4096)
            .zip(synced.chunks(4096))
            .filter(|(now, synced)| now != synced);
        assert!(unsynced_pages.count() <= 512);
        drop(store);
        files.restart(Left::Nothing);
        assert_eq!(
            digest(&RedbStorage::open_in(&options, Arc::new(files)).unwrap()),
            before
        );
    }

    /// Runs `work` on a thread of its own, so that the test fails if it blocks.
    fn start(
        store: &Arc<RedbStorage>,
        work: impl FnOnce(&RedbStorage) + Send + 'static,
    ) -> impl Fn(Duration) -> bool + 'static {
        let store = Arc::clone(store);
        let (done, is_done) = mpsc::channel();
        thread::spawn(move || {
            work(&store);
            drop(store);
            done.send(()).unwrap();
        });
        move |timeout| is_done.recv_timeout(timeout).is_ok()
    }

    fn assert_intact(store: &RedbStorage, bytes: u64) {
        let name = StreamName::new("s").unwrap();
        let read = store.read(&name, ReadFrom::Start, u64::MAX, Moment::default());
        assert_eq!(read.unwrap().stored_bytes(), bytes);
        let mut cursor = ScrubCursor::default();
        while !cursor.is_done() {
            assert_eq!(store.scrub(&mut cursor, u64::MAX).unwrap().damage, []);
        }
    }

    #[test]
    fn reads_continue_while_checkpoint_waits_for_space() {
        const TIMEOUT: Duration = Duration::from_secs(60);
        let options = RedbOptions {
            path: PathBuf::from("/streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        let files = Failing::default();
        files.restart(Left::Nothing);
        let store = Arc::new(RedbStorage::open_in(&options, Arc::new(files.clone())).unwrap());
        create(&store);
        // This leaves committed pages in redb's write buffer, which readers lock and write out.
        append_bytes(&store, 2 << 20);
        assert_eq!(store.replica().unwrap().flush(), Ok(true));
        files.0.lock().unwrap().is_full = true;
        assert!(start(&store, |store| assert_intact(store, 2 << 20))(TIMEOUT));
        assert!(files.0.lock().unwrap().refused_writes > 0);

        // This stays in the memtable until the checkpoint, which extends the file.
        append_bytes(&store, 10 << 20);
        assert!(start(&store, |store| assert_eq!(
            store.replica().unwrap().flush(),
            Ok(false)
        ))(TIMEOUT));
        let checkpoint_ends = start(&store, |store| store.checkpoint().unwrap());
        assert!(!checkpoint_ends(Duration::from_millis(500)));
        assert!(start(&store, |store| assert_intact(store, 12 << 20))(TIMEOUT));
        assert!(!checkpoint_ends(Duration::ZERO));

        files.0.lock().unwrap().is_full = false;
        assert!(checkpoint_ends(TIMEOUT));
        files.0.lock().unwrap().left = 0;
        drop(store);
        files.restart(Left::Nothing);
        assert_intact(&RedbStorage::open_in(&options, Arc::new(files)).unwrap(), 12 << 20);
    }

    #[test]
    fn deferred_checkpoint_blocks_nothing_and_stays_atomic() {
        let options = RedbOptions {
            path: PathBuf::from("/streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        for operations in 0.. {
            let files = Failing::default();
            files.restart(Left::Nothing);
            let store = RedbStorage::open_in(&options, Arc::new(files.clone())).unwrap();
            let replica = crate::contract::Queries::replica(&store).unwrap();
            create(&store);
            store.checkpoint().unwrap();
            append_bytes(&store, 2 << 20);
            files.0.lock().unwrap().is_full = true;
            let pending = replica.try_checkpoint("deferred".into()).unwrap();
            assert_eq!(pending(), Err(crate::types::error::StorageError::Full));
            assert!(replica.lacks_space() && !store.may_block());
            append_bytes(&store, 1 << 20);
            assert_intact(&store, 3 << 20);

            // The power fails while the deferred writes reach the disk.
            files.0.lock().unwrap().is_full = false;
            files.0.lock().unwrap().left = operations * 3;
            let _ = store.maintain();
            let is_written = !replica.lacks_space();
            files.0.lock().unwrap().left = 0;
            drop(store);
            files.restart(if is_written { Left::Nothing } else { Left::Everything });
            let store = RedbStorage::open_in(&options, Arc::new(files)).unwrap();
            let has_checkpoint = store.applied().unwrap() == Some("deferred".into());
            assert_intact(&store, if has_checkpoint { 2 << 20 } else { 0 });
            if is_written {
                assert!(has_checkpoint && operations > 0);
                break;
            }
        }
    }

    #[test]
    fn recovery_ignores_cached_commit_after_failed_sync() {
        let options = RedbOptions {
            path: PathBuf::from("/streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        for good_syncs in 0.. {
            let files = Failing::default();
            files.restart(Left::Nothing);
            let open = || RedbStorage::open_in(&options, Arc::new(files.clone())).unwrap();
            let store = open();
            apply(&store, command::Upgrade::new(RulesVersion::NEWEST).into());
            create(&store);
            append_bytes(&store, 1000);
            append_bytes(&store, 2000);
            apply(
                &store,
                command::Trim::new(StreamName::new("s").unwrap(), Offset::new(1000).unwrap()).into(),
            );
            store.checkpoint().unwrap();
            // With little space, housekeeping makes its commit durable.
            files.0.lock().unwrap().free_bytes = Some(16 << 20);
            files.0.lock().unwrap().good_syncs = Some(good_syncs);
            if store.maintain().is_ok() {
                assert!(good_syncs > 0);
                break;
            }
            drop(store);
            // The process restarts, and later the page cache is evicted.
            drop(open());
            files.restart(Left::Nothing);
            assert_intact(&open(), 2000);
        }
    }

    #[test]
    fn open_succeeds_after_power_loss_during_creation() {
        let options = RedbOptions {
            path: PathBuf::from("/streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        for left in [Left::Nothing, Left::Length, Left::Everything] {
            let mut failures = 0;
            for operations in 0.. {
                let files = Failing::default();
                files.0.lock().unwrap().left = operations;
                let opened = RedbStorage::open_in(&options, Arc::new(files.clone()));
                let is_made = opened.is_ok();
                drop(opened);
                files.restart(left);
                let store = RedbStorage::open_in(&options, Arc::new(files)).unwrap();
                assert_eq!(store.applied(), Ok(None), "{left:?} after {operations}");
                if is_made {
                    break;
                }
                failures += 1;
            }
            assert!(failures > 10, "{failures}");
        }
    }
}

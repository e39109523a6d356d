//! The file under redb, with five changes to redb's behaviour.
//!
//! - Dropping a store undoes what was not durable. On close, redb would make it durable, but it may be ahead of the owner's
//!   log, and lack what the owner writes only with checkpoints.
//! - If the owner chooses so, writes that find no space wait in memory (`deferred`).
//! - Each page is verified when it is read (`pages`).
//! - Free pages can become holes (`reclaim`).
//! - A sync gives the disk a few pages at a time (`pieces`).

use std::cell::Cell;
use std::io;
use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use ::redb::{BackendError, Builder, Database, StorageBackend};

use super::cached_read;
use super::containment::{contain, reject};
use super::deferred::DeferringFile;
use super::page_format::{HEADER_BYTES, Header, PAGE_BYTES};
use super::page_set::PageSet;
use super::pages::{Condition, DamagedPage, Pages, ScrubbedPages};
use super::pieces::Unsynced;
use super::reclaim::ReclaimProgress;
use crate::backends::redb::fault;
use crate::backends::redb::files::{SparseFile, StoreFiles, timed};
use crate::types::damage::{Damage, PageCursor};
use crate::types::disk_usage::DiskUsage;
use crate::types::error::StorageError;

/// Lazy commits may leave this much unsynced. The operating system would write out more by itself, and all at once.
const MAX_UNSYNCED_BYTES: u64 = 2 << 20;

/// A cloud disk takes about as long for a smaller read as for one of this size.
pub(super) const MIN_READ_BYTES: u64 = 32 << 10;

thread_local! {
    static READ_COST: Cell<u64> = const { Cell::new(0) };
}

/// The bytes that redb has read from files on this thread. Each read counts as at least [`MIN_READ_BYTES`].
pub(in crate::backends::redb) fn read_cost() -> u64 {
    READ_COST.get()
}

/// The state that a store shares with its file.
#[derive(Debug, Default)]
pub(in crate::backends::redb) struct Control {
    /// The size of redb's cache.
    pub(in crate::backends::redb) cache_bytes: AtomicUsize,
    waits_for_space: bool,
    file_bytes: AtomicU64,
    written_bytes: AtomicU64,
    unsynced: Mutex<Unsynced>,
    file: OnceLock<Arc<DeferringFile>>,
    pub(super) pages: Pages,
    damage: Mutex<Option<Damage>>,
    /// Whether redb was told of a damaged page. It refuses all work from then on.
    has_failed: AtomicBool,
    /// Opened with the store, as the path may name another file later.
    sparse: Option<Box<dyn SparseFile>>,
    marked: Mutex<PageSet>,
    usage: Mutex<Option<DiskUsage>>,
    /// Locked before the store's file lock.
    pub(super) progress: Mutex<ReclaimProgress>,
}

impl Control {
    /// The state for the existing file at `path`.
    pub(in crate::backends::redb) fn for_file(
        files: &dyn StoreFiles,
        path: &Path,
        waits_for_space: bool,
    ) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            waits_for_space,
            sparse: files.open_sparse(path)?,
            ..Self::default()
        }))
    }

    /// The file itself, without redb's cache.
    pub(in crate::backends::redb) fn file(&self) -> Result<&dyn StorageBackend, StorageError> {
        let file = self.file.get().map(|file| &**file as &dyn StorageBackend);
        file.ok_or_else(|| StorageError::Io("the file is not open".to_owned()))
    }

    /// See [`SparseFile::is_at`].
    pub(in crate::backends::redb) fn is_at(&self, path: &Path) -> bool {
        self.sparse.as_ref().is_none_or(|file| file.is_at(path))
    }

    /// See [`SparseFile::read_ahead`].
    pub(super) fn read_ahead(&self, parts: &[Range<u64>]) {
        if let Some(file) = &self.sparse {
            file.read_ahead(parts);
        }
    }

    /// The disk space that the file takes.
    pub(in crate::backends::redb) fn disk_bytes(&self) -> io::Result<u64> {
        match &self.sparse {
            Some(file) => file.disk_bytes(),
            None => Ok(self.file_bytes()),
        }
    }

    /// See [`crate::contract::Space::disk_usage`].
    pub(in crate::backends::redb) fn usage(&self) -> Option<DiskUsage> {
        *self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records how much of the file is in use. The rest of its disk space is reusable.
    pub(in crate::backends::redb) fn set_live_bytes(&self, live_bytes: u64) -> io::Result<()> {
        let reusable_bytes = self.disk_bytes()?.saturating_sub(live_bytes);
        *self.usage.lock().unwrap_or_else(PoisonError::into_inner) = Some(DiskUsage {
            live_bytes,
            reusable_bytes,
        });
        Ok(())
    }

    /// The pages that are to become holes. A write first removes its pages.
    pub(super) fn marked(&self) -> MutexGuard<'_, PageSet> {
        self.marked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Turns `min_pages` to `max_pages` marked pages into a hole. Returns them, or `None` if none is left.
    pub(super) fn punch_hole(&self, min_pages: u64, max_pages: u64) -> io::Result<Option<Range<u64>>> {
        let file = self.sparse.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        // Held until the hole is punched, so that it cannot erase a concurrent write.
        let mut marked = self.marked();
        let pages = std::iter::from_fn(|| marked.pop_run(max_pages)).find(|run| run.end - run.start >= min_pages);
        if let Some(pages) = &pages {
            let bytes = pages.start * PAGE_BYTES..pages.end * PAGE_BYTES;
            self.pages.forget(&bytes);
            file.punch_hole(bytes)?;
        }
        Ok(pages)
    }

    fn unsynced(&self) -> MutexGuard<'_, Unsynced> {
        self.unsynced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Syncs the file if much of it is not synced. It is called between transactions, as redb holds locks that readers need
    /// while it writes a page.
    pub(in crate::backends::redb) fn limit_unsynced(&self) -> io::Result<()> {
        let is_due = self.unsynced().bytes() >= MAX_UNSYNCED_BYTES;
        match self.file.get() {
            Some(file) if is_due => self.sync(file),
            _ => Ok(()),
        }
    }

    fn sync(&self, file: &DeferringFile) -> io::Result<()> {
        let mut pieces = std::mem::take(&mut *self.unsynced()).into_pieces();
        // The sync of the whole file covers the last one.
        pieces.pop();
        if let Some(sparse) = &self.sparse {
            for piece in pieces {
                file.sync_part(|| sparse.sync_range(piece))?;
            }
        }
        timed(|| file.sync_data())
    }

    /// Fails all later writes and syncs.
    pub(in crate::backends::redb) fn abandon(&self) {
        if let Some(file) = self.file.get() {
            file.abandon();
        }
    }

    /// Whether a write waits for space on a full disk.
    pub(in crate::backends::redb) fn waits(&self) -> bool {
        self.waits_for_space
    }

    /// The length of the file.
    pub(in crate::backends::redb) fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    /// How much was written to the file since it was opened.
    pub(in crate::backends::redb) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// See [`crate::contract::Maintenance::damage`].
    pub(in crate::backends::redb) fn damage(&self) -> Option<Damage> {
        self.damage.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records damage. The first report stays, unless a later one can name the stream.
    pub(in crate::backends::redb) fn record_damage(&self, damage: Damage) {
        let mut first = self.damage.lock().unwrap_or_else(PoisonError::into_inner);
        if first
            .as_ref()
            .is_none_or(|first| first.stream.is_none() && damage.stream.is_some())
        {
            *first = Some(damage);
        }
    }

    /// Records `error` if it is damage.
    pub(in crate::backends::redb) fn record_error(&self, error: &StorageError) {
        if let Some(cause) = error.damage() {
            self.record_damage(Damage::new(cause));
        }
    }

    /// Whether `error` is damage after which the file can still be used.
    pub(in crate::backends::redb) fn survives(&self, error: &StorageError) -> bool {
        error.damage().is_some() && !self.has_failed.load(Ordering::Relaxed)
    }

    /// Runs a read of the file, and records the damage that it finds.
    pub(in crate::backends::redb) fn read<T>(
        &self,
        read: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        contain(read).flatten().inspect_err(|error| self.record_error(error))
    }

    /// See [`Pages::scrub`].
    pub(super) fn scrub_pages(&self, cursor: &mut PageCursor, max_bytes: u64) -> Result<ScrubbedPages, StorageError> {
        Ok(self.pages.scrub(self.file()?, cursor, max_bytes)?)
    }

    /// Whether writes have found no space, and wait in memory.
    pub(in crate::backends::redb) fn has_deferred(&self) -> bool {
        self.file.get().is_some_and(|file| file.has_deferred())
    }

    /// Tries those writes again. Fails with [`StorageError::Full`] if some remain.
    pub(in crate::backends::redb) fn write_deferred(&self) -> Result<(), StorageError> {
        if let Some(file) = self.file.get() {
            file.write_deferred()?;
        }
        Ok(())
    }
}

/// Opens or creates a store in `file`.
pub(in crate::backends::redb) fn open(
    builder: &Builder,
    file: Box<dyn StorageBackend>,
    control: &Arc<Control>,
) -> Result<Database, StorageError> {
    let file = control
        .file
        .get_or_init(|| Arc::new(DeferringFile::new(file, control.waits_for_space)));
    control.file_bytes.store(file.len()?, Ordering::Relaxed);
    let committed = read_header(&**file)?.filter(|header| header.is_two_phase);
    let needs_recovery = committed.is_none() && control.file_bytes() > 0;
    if let Some(header) = committed {
        control.pages.reset(header);
    }
    let backend = Backend {
        file: Arc::clone(file),
        control: Arc::clone(control),
    };
    let database = builder.create_with_backend(backend).map_err(fault)?;
    if needs_recovery && let Some(header) = read_header(&**file)? {
        // Recovery has verified all pages and left some in redb's cache, so their children's checksums must be read here.
        control.pages.reset(header);
        let mut cursor = PageCursor::default();
        while !control.scrub_pages(&mut cursor, u64::MAX)?.is_done {}
    }
    Ok(database)
}

pub(super) fn read_header(file: &dyn StorageBackend) -> io::Result<Option<Header>> {
    if file.len()? < HEADER_BYTES as u64 {
        return Ok(None);
    }
    let mut bytes = [0; HEADER_BYTES];
    file.read(0, &mut bytes)?;
    Ok(Header::parse(&bytes))
}

#[derive(Debug)]
struct Backend {
    file: Arc<DeferringFile>,
    control: Arc<Control>,
}

/// Whether the error is that of a bad sector or a truncated file.
pub(super) fn is_unreadable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

impl StorageBackend for Backend {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        cached_read::abort_attempt();
        READ_COST.set(read_cost() + MIN_READ_BYTES.max(out.len() as u64));
        let condition = match timed(|| self.file.read(offset, out)) {
            Ok(()) => self.control.pages.verify(&*self.file, offset, out),
            Err(error) if is_unreadable(&error) => Condition::Unusable,
            Err(error) => return Err(error),
        };
        if condition == Condition::Intact {
            return Ok(());
        }
        // Damaged rows are recorded too. Housekeeping may remove one without reading it, and leave only a gap.
        let page = DamagedPage::at(offset);
        self.control.record_damage(Damage::new(page.to_string()));
        if condition == Condition::Unusable {
            let error = reject(page);
            self.control.has_failed.store(true, Ordering::Relaxed);
            return Err(error);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.control.pages.forget(&(len..u64::MAX));
        self.file.set_len(len)?;
        self.control.file_bytes.store(len, Ordering::Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.control.sync(&self.file)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let bytes = data.len() as u64;
        let pages = offset / PAGE_BYTES..(offset + bytes).div_ceil(PAGE_BYTES);
        self.control.marked().remove(pages);
        self.control.pages.forget(&(offset..offset + bytes));
        self.file.write(offset, data)?;
        self.control.pages.record(offset, data);
        self.control.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.control.unsynced().add(offset..offset + bytes);
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.file.inner.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.inner.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.inner.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.inner.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.inner.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.inner.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.inner.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use weir_protocol::{ContentType, Create, Lifetime, Payload, StreamName, Timestamp};

    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Maintenance as _, Queries as _, Storage as _};
    use crate::types::command::{self, Batch};

    fn create(storage: &RedbStorage, name: &str, durable: bool) {
        let create = Create {
            content_type: Some(ContentType::parse("text/plain").unwrap()),
            lifetime: Lifetime::Forever,
            payload: Payload::empty(),
            closed: false,
            fork: None,
        };
        let create = command::Create::new(StreamName::new(name).unwrap(), create);
        let batch = Batch {
            applied: Some(name.to_owned().into()),
            durable,
            ..Batch::of([create], Timestamp::from_millis(1).into())
        };
        storage.apply(batch).unwrap();
    }

    #[test]
    fn drop_discards_non_durable_batches() {
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        let applied = || RedbStorage::open(&options).unwrap().applied().unwrap();
        let storage = RedbStorage::open(&options).unwrap();
        create(&storage, "kept", true);
        drop(storage);
        assert_eq!(applied().as_deref(), Some(&b"kept"[..]));
        let storage = RedbStorage::open(&options).unwrap();
        create(&storage, "forgotten", false);
        assert_eq!(storage.applied().unwrap().as_deref(), Some(&b"forgotten"[..]));
        drop(storage);
        assert_eq!(applied().as_deref(), Some(&b"kept"[..]));
        let storage = RedbStorage::open(&options).unwrap();
        create(&storage, "kept as well", false);
        storage.checkpoint().unwrap();
        drop(storage);
        assert_eq!(applied().as_deref(), Some(&b"kept as well"[..]));
    }
}

//! A redb file with memtables in front of it.
//!
//! A batch changes only the active memtable. [`Store::freeze`] makes that immutable, and [`Store::write_immutable`] writes
//! it to the file. So many batches share one transaction, and others are applied and read during the write.
//!
//! Lock order: `writer`, `file`, `layers`. Readers wait only for `layers`, which is never held for longer than it takes to
//! merge a batch or to take a view.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockWriteGuard, Weak};
use std::time::Duration;

use ::redb::{Database, ReadTransaction, ReadableDatabase as _, WriteTransaction};
use backon::{BlockingRetryable as _, ConstantBuilder};

use super::commit::{self, End};
use super::compaction_candidates::CompactionCandidates;
use super::erase::Mirror;
use super::files::{self, StoreFiles};
use super::internals::backend::{self, Control};
use super::internals::cached_read::{CachedReads, CachedView};
use super::maintain::Job;
use super::memtable::Memtable;
use super::merged_view::MergedView;
use super::shrink::Measurement;
use super::space::{FreeSpace, Headroom};
use super::view::FileView;
use super::{fault, latched};
use crate::features::split::Ownership;
use crate::types::erasure::DropGeneration;
use crate::types::error::StorageError;
use crate::types::limits::{MAX_MEMTABLE_BYTES, MAX_REMOVED_FORKS};
use crate::types::memtable_budget::{BudgetShare, MemtableBudget};
use crate::types::tracker::ChangeTracker;
use crate::types::version::RulesVersion;
use crate::types::view::Mutations;

/// Upper bound of what a small batch adds to the memtable: two thousand renewals, or as many short appends of producers,
/// add less than 3 MiB.
const SMALL_BATCH_BYTES: u64 = 4 << 20;

/// Upper bound of a small batch's payload.
const SMALL_BATCH_PAYLOAD_BYTES: u64 = 256 << 10;

/// The memtables' limit while the disk has no space. A node that starts on a full disk replays its log, which takes memory
/// but no space. The limit is more than what is applied between two checkpoints. A shared budget may lower it.
const MAX_MEMTABLE_BYTES_WITHOUT_SPACE: u64 = 256 << 20;

/// Pause between two attempts of a write that waits for space.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Everything applied: the active memtable over the immutable one over the file.
pub(super) type Snapshot<V = Arc<FileView>> = MergedView<MergedView<V>>;

/// An open redb file. Readers hold a reference, as redb ends reads when it is closed.
pub(super) struct OpenFile {
    pub(super) database: Database,
    pub(super) control: Arc<Control>,
}

impl OpenFile {
    /// Creates a file in which a store is to be built. An existing one is removed.
    pub(super) fn create(files: &dyn StoreFiles, path: &Path, cache_bytes: usize) -> Result<Self, StorageError> {
        files::remove_any(files, path)?;
        let file = files.open(path)?;
        let control = Control::for_file(files, path, false)?;
        let mut builder = Database::builder();
        builder.set_cache_size(cache_bytes);
        let database = backend::open(&builder, file, &control)?;
        Ok(Self { database, control })
    }

    /// Commits a write transaction of this file.
    pub(super) fn commit(&self, transaction: WriteTransaction) -> Result<(), StorageError> {
        transaction.commit().map_err(fault)?;
        Ok(self.control.limit_unsynced()?)
    }

    /// Begins a read transaction, which reads the root of redb's catalog.
    pub(super) fn begin_read(&self) -> Result<ReadTransaction, StorageError> {
        self.control.read(|| self.database.begin_read().map_err(fault))
    }
}

/// One redb file and its memtables.
pub(super) struct Store {
    /// Replaced when the store is copied (`shrink`).
    open: RwLock<Arc<OpenFile>>,
    /// The file's directory.
    dir: PathBuf,
    files: Arc<dyn StoreFiles>,
    /// Held while a batch is applied or a checkpoint begins.
    writer: Mutex<Writer>,
    /// Held exclusively while the file is written.
    file: RwLock<File>,
    cached_reads: CachedReads,
    layers: Mutex<Layers>,
    /// Replaced before the batch that changed it becomes visible in the memtable.
    ownership: RwLock<Arc<Ownership>>,
    /// Size of both memtables, readable without the lock.
    memtable_bytes: AtomicU64,
    /// Bytes removed from the file since it was opened, less those written.
    reusable_bytes: AtomicU64,
    /// Total bytes removed from the file.
    freed_bytes: AtomicU64,
    pub(super) drop_generation: DropGeneration,
    /// The largest cache for a file that replaces the open one.
    pub(super) cache_limit: AtomicUsize,
    /// Set by the first write that failed, unless the disk was full.
    failure: OnceLock<StorageError>,
}

/// State under the writer lock.
pub(super) struct Writer {
    /// Whether anything was applied since the last durable batch.
    pub(super) is_dirty: bool,
    /// The version of the rules in force.
    pub(super) rules: RulesVersion,
    /// Whether the last batch exceeded the shared budget.
    is_over_budget: bool,
    trackers: Vec<Weak<ChangeTracker>>,
}

/// State under the file lock.
#[derive(Default)]
pub(super) struct File {
    /// The read transaction that all reads and batches share until the file changes.
    view: OnceLock<Arc<FileView>>,
    /// The version of the rules in the file, which may be behind that of the memtables.
    pub(super) rules: RulesVersion,
    pub(super) candidates: CompactionCandidates,
    /// The jobs of `maintain` that need a damaged page. Their data stays until a copy replaces the file.
    pub(super) damaged_jobs: BTreeSet<Job>,
    /// Whether the last commit was not durable. Its [`crate::command::Batch::applied`] may lack what the owner adds for checkpoints,
    /// so only a checkpoint may make it durable.
    pub(super) is_dirty: bool,
    /// Whether `maintain` or `patch_rows` has committed since the last checkpoint.
    pub(super) is_maintained: bool,
    /// Counts the owner's checkpoints.
    pub(super) checkpoints: u64,
    /// The last measurement of whether a smaller copy is worth it.
    pub(super) measurement: Option<Measurement>,
    /// The count of freed bytes when the store was last copied.
    pub(super) freed_at_copy: Option<u64>,
    /// The copy that an erasure is making. Code that changes the file without a memtable must clear this.
    pub(super) mirror: Weak<Mirror>,
}

#[derive(Default)]
struct Layers {
    active: Arc<Memtable>,
    immutable: Option<ImmutableMemtable>,
    /// Payload in commits that are not durable yet.
    lazy_bytes: u64,
    /// The records in those commits.
    lazy_streams: u64,
    /// Grows whenever an earlier view of the file no longer fits under these memtables.
    file_generation: u64,
    share: Option<BudgetShare>,
    /// Used in views when there is no immutable memtable.
    empty: Arc<Memtable>,
}

impl Layers {
    fn is_over_budget(&self) -> bool {
        self.share.as_ref().is_some_and(BudgetShare::is_exceeded)
    }

    fn is_active_full(&self) -> bool {
        self.active.bytes() >= MAX_MEMTABLE_BYTES || self.active.removed_forks() >= MAX_REMOVED_FORKS
    }

    fn over<V>(&self, file: V) -> Snapshot<V> {
        let immutable = self
            .immutable
            .as_ref()
            .map_or(&self.empty, |immutable| &immutable.memtable);
        MergedView {
            memtable: Arc::clone(&self.active),
            lower: MergedView {
                memtable: Arc::clone(immutable),
                lower: file,
            },
        }
    }
}

/// How much of the memtable a flush writes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Extent {
    All,
    /// The [`super::early_rows`], or all if there are none.
    EarlyRows,
}

/// A memtable that is being written to the file.
#[derive(Clone)]
struct ImmutableMemtable {
    memtable: Arc<Memtable>,
    end: End,
}

impl Store {
    pub(super) fn new(
        database: Database,
        rules: RulesVersion,
        path: &Path,
        files: Arc<dyn StoreFiles>,
        control: Arc<Control>,
    ) -> Self {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
        Self {
            open: RwLock::new(Arc::new(OpenFile { database, control })),
            dir: dir.unwrap_or(Path::new(".")).to_owned(),
            files,
            writer: Mutex::new(Writer {
                is_dirty: false,
                rules,
                is_over_budget: false,
                trackers: Vec::new(),
            }),
            file: RwLock::new(File {
                rules,
                ..File::default()
            }),
            cached_reads: CachedReads::default(),
            layers: Mutex::default(),
            ownership: RwLock::default(),
            memtable_bytes: AtomicU64::new(0),
            reusable_bytes: AtomicU64::new(0),
            freed_bytes: AtomicU64::new(0),
            drop_generation: DropGeneration::new(),
            cache_limit: AtomicUsize::new(usize::MAX),
            failure: OnceLock::new(),
        }
    }

    /// The file as it is now.
    pub(super) fn open(&self) -> Arc<OpenFile> {
        Arc::clone(&self.open.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the open file with a copy. Only the thread that writes to the file may call this.
    pub(super) fn switch_to(&self, copy: OpenFile) {
        let mut layers = self.layers();
        layers.file_generation += 1;
        *self.open.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(copy);
        self.forget_reusable();
    }

    /// See [`crate::contract::Queries::ownership`].
    pub(super) fn ownership(&self) -> Arc<Ownership> {
        Arc::clone(&self.ownership.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set_ownership(&self, ownership: Arc<Ownership>) {
        *self.ownership.write().unwrap_or_else(PoisonError::into_inner) = ownership;
    }

    /// A view of everything applied, and the slots that the store owns in it.
    pub(super) fn owned_snapshot(&self) -> Result<(Snapshot, Arc<Ownership>), StorageError> {
        let _no_batch = self.writer.lock().map_err(|_| StorageError::panicked())?;
        Ok((self.snapshot()?, self.ownership()))
    }

    /// See [`crate::contract::Replication::track_changes`].
    pub(super) fn track_changes(&self, tracker: &Arc<ChangeTracker>) -> Result<bool, StorageError> {
        let mut writer = self.writer.lock().map_err(|_| StorageError::panicked())?;
        let tracker = Arc::downgrade(tracker);
        let is_known = writer.trackers.iter().any(|known| known.ptr_eq(&tracker));
        if !is_known {
            writer.trackers.retain(|known| known.strong_count() > 0);
            writer.trackers.push(tracker);
        }
        Ok(is_known)
    }

    /// Records that the removed bytes no longer have disk space.
    pub(super) fn forget_reusable(&self) {
        self.reusable_bytes.store(0, Ordering::Relaxed);
    }

    /// Threads of the async runtime take this lock, so nothing may wait for the disk under it.
    fn layers(&self) -> MutexGuard<'_, Layers> {
        // No code under this lock can panic halfway.
        self.layers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A coherent view of everything applied.
    pub(super) fn snapshot(&self) -> Result<Snapshot, StorageError> {
        if let Ok(file) = self.file.try_read() {
            let view = self.shared_view(&file)?;
            return Ok(self.layers().over(view));
        }
        loop {
            let generation = self.layers().file_generation;
            // This waits while redb syncs a file that has grown.
            let view = FileView::begin(&self.open());
            let layers = self.layers();
            // Otherwise the view may lack a memtable that `layers` no longer holds.
            if layers.file_generation == generation {
                return Ok(layers.over(view?));
            }
        }
    }

    fn shared_view(&self, file: &File) -> Result<Arc<FileView>, StorageError> {
        if let Some(view) = file.view.get() {
            return Ok(Arc::clone(view));
        }
        let view = FileView::begin(&self.open())?;
        Ok(Arc::clone(file.view.get_or_init(|| view)))
    }

    /// Runs `read` on a view of everything applied, unless it would wait for the disk.
    pub(super) fn try_read<T>(&self, read: impl FnOnce(&Snapshot<CachedView>) -> Option<T>) -> Option<T> {
        // redb holds locks that readers need while it writes pages. After a commit that is not durable, other readers
        // write pages too.
        let file = self.file.try_read().ok();
        let view = if let Some(file) = &file
            && !file.is_dirty
            && !file.is_maintained
            && self.cached_reads.admit()
        {
            file.view.get().cloned()
        } else {
            None
        };
        let snapshot = self.layers.try_lock().ok()?.over(CachedView(view));
        self.cached_reads.attempt(|| read(&snapshot))
    }

    /// See [`crate::contract::Caches::share_budget`].
    pub(super) fn share_budget(&self, budget: Arc<MemtableBudget>) {
        let mut layers = self.layers();
        layers.share = Some(BudgetShare::new(budget));
        self.publish_size(&mut layers);
    }

    fn publish_size(&self, layers: &mut Layers) {
        let immutable = layers
            .immutable
            .as_ref()
            .map_or(0, |immutable| immutable.memtable.bytes());
        let bytes = layers.active.bytes() + immutable;
        self.memtable_bytes.store(bytes, Ordering::Relaxed);
        if let Some(share) = &mut layers.share {
            share.resize(bytes);
        }
    }

    /// Runs `write` under the writer lock, unless an earlier write failed.
    pub(super) fn write<T>(
        &self,
        write: impl FnOnce(&mut Writer) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut writer = self.writer.lock().map_err(|_| StorageError::panicked())?;
        self.latch(|| write(&mut writer))
    }

    /// Runs `work` and remembers its failure. Refuses to run after one.
    pub(super) fn latch<T>(&self, work: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
        if let Some(failure) = self.failure.get() {
            return Err(failure.repeated());
        }
        let result = work();
        if let Err(error) = &result
            && *error != StorageError::Full
        {
            self.open().control.record_error(error);
            let _ = self.failure.set(error.clone());
        }
        result
    }

    /// The free space. There is none while writes wait for it, whatever the file system reports: it may not show a quota.
    pub(super) fn space(&self) -> Result<FreeSpace, StorageError> {
        let free_bytes = if self.open().control.has_deferred() {
            0
        } else {
            self.files.free_bytes(&self.dir)?
        };
        Ok(FreeSpace { free_bytes })
    }

    /// Tries the writes that wait for space again. Fails with [`StorageError::Full`] if some remain.
    pub(super) fn write_deferred(&self) -> Result<(), StorageError> {
        self.latch(|| self.open().control.write_deferred())
    }

    /// Blocks until no write waits for space.
    pub(super) fn wait_for_deferred(&self) -> Result<(), StorageError> {
        let pauses = ConstantBuilder::new()
            .with_delay(SPACE_RETRY_INTERVAL)
            .without_max_times();
        (|| self.write_deferred())
            .retry(pauses)
            .sleep(std::thread::sleep)
            .when(|error| *error == StorageError::Full)
            .call()
    }

    /// Payload that may not have reached the disk.
    fn unsynced_bytes(&self) -> u64 {
        let layers = self.layers();
        let immutable = layers
            .immutable
            .as_ref()
            .map_or(0, |immutable| immutable.memtable.payload_bytes());
        layers.lazy_bytes + immutable + layers.active.payload_bytes()
    }

    /// See [`crate::contract::Space::has_room`].
    pub(super) fn has_room(&self, payload_bytes: u64) -> Result<bool, StorageError> {
        let fits_in_memory = || {
            let is_within_budget = self
                .layers()
                .share
                .as_ref()
                .is_none_or(|share| share.may_overdraw(payload_bytes));
            is_within_budget && self.memtable_bytes() + payload_bytes <= MAX_MEMTABLE_BYTES_WITHOUT_SPACE
        };
        if self.open().control.waits() && fits_in_memory() {
            return Ok(true);
        }
        Ok(self.space()?.has_room(self.unsynced_bytes() + payload_bytes))
    }

    /// Refuses a checkpoint that might not fit on the disk. A checkpoint may come later, but after one that found no space
    /// redb refuses all writes.
    ///
    /// # Errors
    /// [`StorageError::Full`] when the checkpoint must wait; [`StorageError::Io`] when the free space is unknown.
    pub(super) fn check_room(&self) -> Result<(), StorageError> {
        self.write_deferred()?;
        match self.space()?.headroom() {
            Headroom::Plenty | Headroom::Little => Ok(()),
            Headroom::None => Err(StorageError::Full),
        }
    }

    /// Adds a batch's changes, if they fit on the disk. Needs the writer lock.
    ///
    /// # Errors
    /// [`StorageError::Full`], and errors of the file.
    pub(super) fn insert(&self, writer: &mut Writer, mutations: Mutations) -> Result<(), StorageError> {
        if !self.open().control.waits() {
            self.space()?.check(&mutations, self.unsynced_bytes())?;
        }
        writer.is_dirty = true;
        if mutations.may_drop() {
            self.drop_generation.advance();
        }
        writer.rules = mutations.rules.unwrap_or(writer.rules);
        // Whoever sees a fence in the ownership must find all earlier changes in its tracker.
        for tracker in writer.trackers.iter().filter_map(Weak::upgrade) {
            tracker.record(&mutations);
        }
        if let Some(ownership) = &mutations.ownership {
            self.set_ownership(Arc::clone(ownership));
        }
        let must_flush = {
            let mut layers = self.layers();
            let before = layers.active.payload_bytes();
            Arc::make_mut(&mut layers.active).merge(mutations);
            self.publish_size(&mut layers);
            // Other stores can exhaust the budget at any time, so a small batch waits only if `may_block` returned true before.
            let may_wait = writer.is_over_budget || layers.active.payload_bytes() - before > SMALL_BATCH_PAYLOAD_BYTES;
            writer.is_over_budget = layers.is_over_budget();
            layers.is_active_full() || (writer.is_over_budget && may_wait)
        };
        // Without space, a flush would only move the memtable into memory that no budget counts.
        if must_flush && (!self.open().control.waits() || self.space()?.has_room(self.unsynced_bytes())) {
            self.make_room(writer)?;
        }
        Ok(())
    }

    /// Frees memory for further batches, which wait meanwhile. The end of a write that is under way often frees enough.
    fn make_room(&self, writer: &mut Writer) -> Result<(), StorageError> {
        self.write_immutable()?;
        let layers = self.layers();
        writer.is_over_budget = layers.is_over_budget();
        let is_still_full = writer.is_over_budget || layers.is_active_full();
        drop(layers);
        if is_still_full { self.flush() } else { Ok(()) }
    }

    /// Whether applying a small batch might block now: another batch or checkpoint holds the writer lock, the memtable is
    /// nearly full or over the budget, or the file is being written. When a write makes the file grow, redb syncs it and
    /// begins no read before that is done.
    pub(super) fn may_block(&self) -> bool {
        self.memtable_bytes() + SMALL_BATCH_BYTES >= MAX_MEMTABLE_BYTES
            || !self.writer.try_lock().is_ok_and(|writer| !writer.is_over_budget)
            || self.file.try_read().is_err()
    }

    /// Writes everything applied to the file, without making it durable. Needs the writer lock.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        self.freeze(End::Lazy)?;
        self.write_immutable()
    }

    /// See [`crate::contract::Caches::flush`].
    pub(super) fn flush_in_background(&self, extent: Extent) -> Result<bool, StorageError> {
        if self.file.try_read().is_err() || !self.space()?.has_room(self.unsynced_bytes()) {
            return Ok(false);
        }
        self.write(|_| self.freeze_extent(extent, End::Lazy))?;
        self.latch(|| self.write_immutable())?;
        Ok(true)
    }

    /// See [`crate::contract::Space::reusable_bytes`]. Half of the removed bytes: pages are never quite full, and
    /// some are copied before others are free.
    pub(super) fn reusable_bytes(&self) -> u64 {
        self.reusable_bytes.load(Ordering::Relaxed) / 2
    }

    pub(super) fn record_freed(&self, bytes: u64) {
        self.reusable_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.freed_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn freed_bytes(&self) -> u64 {
        self.freed_bytes.load(Ordering::Relaxed)
    }

    /// See [`crate::contract::Caches::memtable_bytes`].
    pub(super) fn memtable_bytes(&self) -> u64 {
        self.memtable_bytes.load(Ordering::Relaxed)
    }

    /// See [`crate::contract::Caches::is_in_memtable`].
    pub(super) fn is_in_memtable(&self, name: &str) -> bool {
        let layers = self.layers();
        let being_written = layers.immutable.iter().map(|immutable| &immutable.memtable);
        let mut memtables = std::iter::once(&layers.active).chain(being_written);
        memtables.any(|memtable| memtable.streams.get(name).is_some())
    }

    /// See [`crate::contract::Caches::changed_streams`].
    pub(super) fn changed_streams(&self) -> u64 {
        let layers = self.layers();
        let immutable = layers.immutable.as_ref();
        let being_written = immutable.map_or(0, |immutable| immutable.memtable.streams.len());
        layers.lazy_streams + (being_written + layers.active.streams.len()) as u64
    }

    /// See [`crate::contract::Caches::bulk_bytes`].
    pub(super) fn bulk_bytes(&self) -> u64 {
        let memtables = self.layers().over(());
        memtables.memtable.bulk_bytes() + memtables.lower.memtable.bulk_bytes()
    }

    /// Waits until no other thread writes to the file.
    pub(super) fn lock_file(&self) -> Result<RwLockWriteGuard<'_, File>, StorageError> {
        let mut file = self.file.write().map_err(|_| StorageError::panicked())?;
        // The view would become stale, and keep redb from reusing pages.
        file.view.take();
        Ok(file)
    }

    /// Makes the active memtable immutable, to be written with this `end`. Needs the writer lock. Batches wait meanwhile, so it
    /// waits for the file only if the previous immutable memtable has not been written yet.
    pub(super) fn freeze(&self, end: End) -> Result<(), StorageError> {
        self.freeze_extent(Extent::All, end)
    }

    fn freeze_extent(&self, extent: Extent, end: End) -> Result<(), StorageError> {
        if self.layers().immutable.is_some() {
            self.write_immutable()?;
        }
        let mut layers = self.layers();
        let early_rows = match extent {
            Extent::All => None,
            Extent::EarlyRows => Arc::make_mut(&mut layers.active).take_early_rows(),
        };
        let memtable = early_rows.map_or_else(|| std::mem::take(&mut layers.active), Arc::new);
        if end != End::Lazy || !memtable.is_empty() {
            layers.immutable = Some(ImmutableMemtable { memtable, end });
        }
        Ok(())
    }

    /// Writes the immutable memtable to the file, if there is one.
    pub(super) fn write_immutable(&self) -> Result<(), StorageError> {
        let mut file = self.lock_file()?;
        self.write_to(&mut file)
    }

    /// As [`Self::write_immutable`], for a caller that has the file lock.
    pub(super) fn write_to(&self, file: &mut File) -> Result<(), StorageError> {
        let Some(ImmutableMemtable { memtable, end }) = self.layers().immutable.clone() else {
            return Ok(());
        };
        commit::commit(&self.open(), &memtable, file.rules, end).map_err(latched)?;
        file.write_to_mirror(&memtable);
        file.rules = memtable.rules.unwrap_or(file.rules);
        file.candidates.record(&memtable);
        let written = memtable.payload_bytes();
        let left = |reusable: u64| Some(reusable.saturating_sub(written));
        let _ = self
            .reusable_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, left);
        file.is_dirty = end == End::Lazy;
        if end == End::Checkpoint {
            file.is_maintained = false;
            file.checkpoints += 1;
        }
        let mut layers = self.layers();
        layers.immutable = None;
        layers.file_generation += 1;
        self.publish_size(&mut layers);
        if end == End::Lazy {
            layers.lazy_bytes += memtable.payload_bytes();
            layers.lazy_streams += memtable.streams.len() as u64;
        } else {
            layers.lazy_bytes = 0;
            layers.lazy_streams = 0;
        }
        Ok(())
    }
}

impl Drop for Store {
    /// On close, redb would make all earlier commits durable. Without a checkpoint they may be ahead of the owner's log,
    /// and lack what the owner adds to [`crate::command::Batch::applied`]. So the store returns to its last durable commit, as after
    /// a crash.
    fn drop(&mut self) {
        if self.failure.get().is_none() && self.file.get_mut().is_ok_and(|file| !file.is_dirty) {
            return;
        }
        self.open().control.abandon();
    }
}

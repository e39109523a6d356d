//! Backend: redb, a copy-on-write B-tree in one file.
//!
//! A batch changes a memtable in memory, which checkpoints and a size limit write to the file. Readers see memtable and
//! file together, and never wait for the file.
//!
//! | file | contents |
//! |---|---|
//! | `replica` | the methods of [`Replication`] |
//! | `store` | the memtables over the file; locks, flushes, checkpoints |
//! | `memtable`, `merged_view` | applied changes that are not in the file yet, and reads through them |
//! | `changed_records` | a memtable's records, by name and in order |
//! | `early_rows` | which rows leave a full memtable before the next checkpoint |
//! | `commit` | writing a memtable as one transaction |
//! | `row_writer`, `uncompressed` | compressing rows as they are written; compressing those of earlier releases |
//! | `tables`, `view` | the file's tables and values; reading them |
//! | `recent_frames` | the rows that a thread has decompressed last |
//! | `maintain`, `compaction_candidates` | removing garbage, joining small rows |
//! | `freed` | trimmed or tiered ranges whose rows are still in the file |
//! | `live_rows` | reading all rows that streams still need, past dead and damaged ones |
//! | `shrink` | copying the store into a smaller file |
//! | `erase` | copying it without dropped data, while writes continue |
//! | `space` | checking the disk's free space before writes |
//! | `export`, `import`, `chunk` | copying a whole store in chunks; their format and verification |
//! | `catalog/` | the records of an export, for backups that store the payload apart |
//! | `child` | building the store of a split's child |
//! | `digest` | the hash of a store |
//! | `patch` | replacing damaged rows |
//! | `files` | the file system behind a trait |
//! | `internals/` | all that depends on redb's private file format: verifying pages, returning free ones |
//! | `tests/` | a store whose locks are held; the shared budget; cached reads; reclaiming, with crashes |

pub mod catalog;
mod changed_records;
mod child;
mod chunk;
mod commit;
mod compaction_candidates;
mod digest;
mod early_rows;
mod erase;
mod export;
mod files;
mod freed;
mod import;
mod internals;
mod live_rows;
mod maintain;
mod memtable;
mod merged_view;
mod patch;
mod recent_frames;
mod replica;
mod row_writer;
mod shrink;
mod space;
mod store;
mod tables;
#[cfg(test)]
mod tests;
mod uncompressed;
mod view;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::redb::{Builder, Database, ReadableTable as _, TableHandle as _};
use bytes::Bytes;
use weir_protocol::{AsFault, Fault, StreamName};

pub use self::child::{ChildProgress, ChildStore};
pub use self::chunk::ExportVerifier;
use self::commit::End;
pub use self::files::{RealFiles, SparseFile, StoreFiles};
use self::import::RedbImport;
use self::internals::containment::contain;
use self::internals::{backend, scrub};
use self::store::{Snapshot, Store};
use self::tables::{ENTRIES, FORMAT_KEY, META, decode_format, encode_format};
use super::Backend;
use crate::contract::{Import, Maintenance, Replication};
use crate::rules::{self, ShortRead};
use crate::types::command::{Applied, Batch};
use crate::types::damage::{Damage, Phase, ScrubCursor, Scrubbed};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;
use crate::types::split::Ownership;
use crate::types::version::RulesVersion;
use crate::types::view::{Lookup, View};

/// Options for opening a store.
#[derive(Debug, Clone)]
pub struct RedbOptions {
    /// The file, which is created if it does not exist.
    pub path: PathBuf,
    /// Size of redb's page cache, in bytes.
    pub cache_bytes: usize,
    /// Whether a write waits on a full disk until there is space. Otherwise a batch that may not fit is refused
    /// ([`StorageError::Full`]).
    pub waits_for_space: bool,
}

/// Streams in one redb file.
///
/// Dropping it undoes everything after the last durable batch or checkpoint, as a crash would.
pub struct RedbStorage {
    store: Arc<Store>,
    options: RedbOptions,
    files: Arc<dyn StoreFiles>,
}

impl std::fmt::Debug for RedbStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RedbStorage").finish_non_exhaustive()
    }
}

impl RedbStorage {
    /// Opens a store, and recovers it after a crash with everything durable.
    ///
    /// # Errors
    /// [`StorageError`] when the file cannot be opened, is in use by another process, or has another layout.
    pub fn open(options: &RedbOptions) -> Result<Self, StorageError> {
        Self::open_in(options, Arc::new(RealFiles)).map_err(|error| error.at(&options.path))
    }

    /// Like [`RedbStorage::open`], but with other files than the operating system's.
    pub fn open_in(options: &RedbOptions, files: Arc<dyn StoreFiles>) -> Result<Self, StorageError> {
        let mut builder = Database::builder();
        builder.set_cache_size(options.cache_bytes);
        if !files.exists(&options.path)? {
            create(&builder, &options.path, &*files)?;
        }
        // A crash may have interrupted a copy.
        shrink::remove_unfinished_copies(options, &*files)?;
        let control = backend::Control::for_file(&*files, &options.path, options.waits_for_space)?;
        let database = backend::open(&builder, files.open(&options.path)?, &control)?;
        control
            .cache_bytes
            .store(options.cache_bytes, std::sync::atomic::Ordering::Relaxed);
        let rules = prepare(&database)?;
        let store = Store::new(database, rules, &options.path, Arc::clone(&files), control);
        if let Some(ownership) = view::FileView::begin(&store.open())?.meta(tables::OWNERSHIP_KEY)? {
            store.set_ownership(Arc::new(crate::types::entry::decode(&ownership.into())?));
        }
        Ok(Self {
            store: Arc::new(store),
            options: options.clone(),
            files,
        })
    }

    /// Begins building a store from an export. An existing file at the path is removed.
    ///
    /// # Errors
    /// [`StorageError`] when the file cannot be created.
    pub fn import(options: &RedbOptions) -> Result<Box<dyn Import>, StorageError> {
        Self::import_in(options, Arc::new(RealFiles))
    }

    /// Like [`RedbStorage::import`], but with other files than the operating system's.
    pub fn import_in(options: &RedbOptions, files: Arc<dyn StoreFiles>) -> Result<Box<dyn Import>, StorageError> {
        Ok(Box::new(RedbImport::begin(&options.path, options.cache_bytes, files)?))
    }

    /// Runs a read on a view of everything applied.
    fn with_view<T>(&self, read: impl FnOnce(&Snapshot) -> Result<T, StorageError>) -> Result<T, StorageError> {
        self.store.open().control.read(|| read(&self.store.snapshot()?))
    }

    /// Like [`Self::serve`], but only for a [`ShortRead`], and never waits for the disk. Faults are left to `serve`, which records damage.
    fn try_serve<T, E: AsFault>(
        &self,
        stream: &StreamName,
        read: impl FnOnce(&dyn Lookup) -> Result<T, E>,
    ) -> Option<Result<T, E>> {
        let result = self.store.try_read(|view| Some(read(&ShortRead::new(view))))?;
        self.require_ownership(Some(stream)).ok()?;
        if let Err(error) = &result
            && error.as_fault().is_some()
        {
            return None;
        }
        Some(result)
    }

    /// Fails if a split has moved the stream away. Called after a read: if the store still owns the stream, so did the view.
    fn require_ownership(&self, stream: Option<&StreamName>) -> Result<(), Fault> {
        match stream {
            Some(stream) => self.store.ownership().check(stream.as_str()),
            None => Ok(()),
        }
    }

    /// Records damage if the file was deleted or replaced. The open file stays usable until it is closed.
    fn verify_name(&self) -> Result<Option<Damage>, StorageError> {
        let is_in_place = self.store.open().control.is_at(&self.options.path);
        if is_in_place && self.files.exists(&self.options.path)? {
            return Ok(None);
        }
        // A copy replaces the file under this lock.
        let _file = self.store.lock_file()?;
        let control = &self.store.open().control;
        let is_at = control.is_at(&self.options.path);
        let cause = match self.files.exists(&self.options.path) {
            Ok(true) if is_at => return Ok(None),
            Ok(true) => "the file was replaced while it was open".to_owned(),
            Ok(false) => "the file was deleted while it was open".to_owned(),
            Err(error) if is_at => return Err(error.into()),
            Err(error) => format!("the file can no longer be reached by its path: {error}"),
        };
        let damage = Damage::new(cause);
        control.record_damage(damage.clone());
        Ok(Some(damage))
    }

    /// Runs optional work. If it hits damage, it is rolled back, the damage is recorded, and the store keeps serving.
    fn housekeeping<T: Default>(&self, work: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
        self.store.latch(|| match work() {
            Err(error) if self.store.open().control.survives(&error) => {
                self.store.open().control.record_error(&error);
                Ok(T::default())
            }
            result => result,
        })
    }
}

/// Creates an empty store beside its path, and moves it there when it is complete. If a power loss interrupts the creation
/// of a file, redb refuses that file, and cannot tell it from a damaged store.
fn create(builder: &Builder, path: &Path, files: &dyn StoreFiles) -> Result<(), StorageError> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".new");
    let unfinished = PathBuf::from(unfinished);
    files::remove_any(files, &unfinished)?;
    let database = backend::open(builder, files.open(&unfinished)?, &Arc::default())?;
    prepare(&database)?;
    drop(database);
    files.sync(&unfinished)?;
    Ok(files.replace(&unfinished, path)?)
}

/// Creates the tables of a new store, or checks the version of an existing one. Returns the version of the rules in force.
fn prepare(database: &Database) -> Result<RulesVersion, StorageError> {
    let transaction = commit::begin(database, End::Checkpoint)?;
    let stored_format = {
        let mut meta = transaction.open_table(META).map_err(fault)?;
        let stored_format: Option<Vec<u8>> = meta.get(FORMAT_KEY).map_err(fault)?.map(|value| value.value().to_vec());
        if stored_format.is_none() {
            let format = encode_format(RulesVersion::FIRST);
            meta.insert(FORMAT_KEY, format.as_slice()).map_err(fault)?;
        }
        stored_format
    };
    let rules = match &stored_format {
        Some(format) => decode_format(format)?,
        None => RulesVersion::FIRST,
    };
    if stored_format.is_some() {
        let mut tables = transaction.list_tables().map_err(fault)?;
        if tables.any(|table| table.name() == ENTRIES.name()) {
            drop(tables);
            transaction.abort().map_err(fault)?;
            return Ok(rules);
        }
    }
    // A new store, or one of an older layout that lacks some tables.
    tables::create_all(&transaction)?;
    transaction.commit().map_err(fault)?;
    Ok(rules)
}

impl Backend for RedbStorage {
    fn view<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, StorageError>) -> Result<T, StorageError> {
        self.with_view(|view| read(view))
    }

    fn commit(&self, mut batch: Batch) -> Result<Applied, StorageError> {
        self.store.write(|writer| {
            let is_checkpoint = batch.durable && batch.commands.is_empty();
            let is_durable = batch.durable;
            if is_checkpoint {
                self.store.check_room()?;
            }
            let mut apply_part = |batch: &mut Batch| {
                let (applied, mutations) =
                    rules::run_part(&self.store.snapshot()?, writer.rules, &self.store.ownership(), batch)?;
                if !mutations.is_empty() {
                    self.store.insert(writer, mutations)?;
                }
                Ok::<_, StorageError>(applied)
            };
            let mut applied = apply_part(&mut batch)?;
            while !batch.commands.is_empty() {
                // A full disk now fails the store, so that no checkpoint keeps half of the batch.
                let part = apply_part(&mut batch).map_err(latched)?;
                applied.replies.extend(part.replies);
                applied.changes.extend(part.changes);
                applied.has_work |= part.has_work;
                applied.room = part.room;
            }
            // Even if a batch changes nothing, its outcomes may depend on earlier batches that are not durable yet.
            if is_durable && writer.is_dirty {
                let end = if is_checkpoint { End::Checkpoint } else { End::Durable };
                self.store.freeze(end)?;
                self.store.write_immutable()?;
                self.store.wait_for_deferred()?;
                writer.is_dirty = false;
            }
            Ok(applied)
        })
    }

    fn committed_position(&self) -> Result<Option<Bytes>, StorageError> {
        self.with_view(|view| view.applied())
    }

    fn committed_rules(&self) -> Result<RulesVersion, StorageError> {
        self.store.write(|writer| Ok(writer.rules))
    }

    fn serve<T, E: AsFault>(
        &self,
        stream: Option<&StreamName>,
        read: impl FnOnce(&dyn View) -> Result<T, E>,
    ) -> Result<T, E> {
        let result = self.store.snapshot().and_then(|view| contain(|| read(&view)));
        self.require_ownership(stream)?;
        result
            .unwrap_or_else(|error| Err(Fault::from(error).into()))
            .map_err(|error| match error.as_fault() {
                Some(Fault::Damaged { cause, .. }) => {
                    self.store
                        .open()
                        .control
                        .record_damage(Damage::new(cause.clone()).of(stream.cloned()));
                    error
                }
                // redb refuses all reads after a write has hit damage.
                Some(Fault::Storage(_)) => self
                    .damage()
                    .map_or(error, |damage| Fault::from(StorageError::Damaged(damage.cause)).into()),
                _ => error,
            })
    }

    fn as_replica(&self) -> Option<&dyn Replication> {
        Some(self)
    }

    fn committed_ownership(&self) -> Arc<Ownership> {
        self.store.ownership()
    }
}

impl Maintenance for RedbStorage {
    fn checkpoint(&self) -> Result<(), StorageError> {
        self.store.write(|writer| {
            self.store.freeze(End::Checkpoint)?;
            self.store.write_immutable()?;
            self.store.wait_for_deferred()?;
            writer.is_dirty = false;
            Ok(())
        })
    }

    fn maintain(&self) -> Result<bool, StorageError> {
        match self.store.write_deferred() {
            Err(StorageError::Full) => return Ok(false),
            result => result?,
        }
        let mut file = self.store.lock_file()?;
        // A checkpoint that has begun goes first, whoever gets the lock.
        self.store.latch(|| self.store.write_to(&mut file))?;
        self.housekeeping(|| {
            let headroom = self.store.space()?.headroom();
            let (more, freed_bytes) = maintain::maintain(&self.store.open(), &mut file, headroom).map_err(latched)?;
            self.store.record_freed(freed_bytes);
            Ok(more)
        })
    }

    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        self.erase_step(erasure)
    }

    fn scrub(&self, cursor: &mut ScrubCursor, max_bytes: u64) -> Result<Scrubbed, StorageError> {
        let file = self.store.open();
        let is_first_step = matches!(cursor.0, Phase::Start);
        let mut step = scrub::scrub(&file, cursor, max_bytes)?;
        if is_first_step && let Some(damage) = self.verify_name()? {
            step.damage.push(damage);
        }
        Ok(step)
    }

    fn damage(&self) -> Option<Damage> {
        self.store.open().control.damage()
    }

    fn may_block(&self) -> bool {
        self.store.may_block()
    }
}

/// Turns a full disk into a permanent failure. After a write that found no space, redb refuses all others until the file is
/// opened again.
fn latched(error: StorageError) -> StorageError {
    match error {
        StorageError::Full => StorageError::Io("no space is left on the device".to_owned()),
        other => other,
    }
}

/// Converts redb's errors.
fn fault(error: impl Into<::redb::Error>) -> StorageError {
    match error.into() {
        ::redb::Error::Io(error) if error.kind() == std::io::ErrorKind::InvalidData => {
            StorageError::Damaged(error.to_string())
        }
        // No release has written an older format of redb.
        error @ ::redb::Error::UpgradeRequired(_) => StorageError::Damaged(error.to_string()),
        ::redb::Error::Io(error) => error.into(),
        ::redb::Error::Corrupted(what) => StorageError::Damaged(what),
        error @ ::redb::Error::PreviousIo => StorageError::Failed(error.to_string()),
        ::redb::Error::DatabaseAlreadyOpen => StorageError::Io("the file is in use by another process".to_owned()),
        other => StorageError::Io(other.to_string()),
    }
}

//! Copies a store into a new file, which replaces the old one. Unlike the holes of `reclaim`, that shortens the file,
//! packs its pages, and works on every file system.
//!
//! Reads and batches continue during the copy; only writes to the file wait. The copy has the state of the last checkpoint, so
//! recovery finds the same in either file. Measuring the store's content blocks nothing.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use ::redb::{Database, ReadableDatabase as _};
use bytes::Bytes;

use super::erase::mirror_path;
use super::export::RedbExport;
use super::files::{self, StoreFiles};
use super::import::RedbImport;
use super::internals::backend;
use super::store::{File, OpenFile, Store};
use super::tables::ROWS;
use super::{RedbOptions, fault};
use crate::contract::{Export as _, Import as _};
use crate::types::error::StorageError;

/// The least space that a copy must free.
const MIN_GAIN_BYTES: u64 = 4 << 20;

/// Free space that a copy leaves on the disk, as others write to it as well.
const RESERVED_BYTES: u64 = 4 << 20;

const PIECE_BYTES: usize = 1 << 20;

/// How many rows one transaction measures. redb reuses no page that a transaction may still read.
const ROWS_PER_TRANSACTION: usize = 1024;

/// The measured size of a file's contents.
#[derive(Debug, Clone, Copy)]
pub(super) struct Measurement {
    /// Bytes removed from the file before the measurement.
    freed_bytes: u64,
    /// Bytes written to the file before the measurement.
    written_bytes: u64,
    /// The bytes in its rows.
    live_bytes: u64,
}

/// The estimated size of a copy with this many live bytes. Pages are not completely filled.
pub(super) fn copy_bytes(live_bytes: u64) -> u64 {
    live_bytes + live_bytes / 4
}

impl Store {
    /// Copies the store if that frees enough space, and the copy fits. Returns whether it did.
    pub(super) fn shrink(&self, options: &RedbOptions, files: &Arc<dyn StoreFiles>) -> Result<bool, StorageError> {
        if !self.is_worth_a_copy(&self.open())? {
            return Ok(false);
        }
        self.rewrite(options, files)
    }

    /// Copies the store into a new file, if that fits. Returns whether it did.
    pub(super) fn rewrite(&self, options: &RedbOptions, files: &Arc<dyn StoreFiles>) -> Result<bool, StorageError> {
        let mut file = self.lock_file()?;
        let open = self.open();
        if file.is_dirty {
            return Ok(false);
        }
        let has_room = || Ok::<_, StorageError>(self.space()?.free_bytes >= RESERVED_BYTES);
        let copy = copy_path(options);
        let copied = write_copy(&open, options, &copy, files, has_room);
        if !matches!(copied, Ok(true)) {
            files::remove_any(&**files, &copy)?;
            // The copy was larger than estimated, or other writers took the space.
            file.measurement = None;
            return match copied {
                Err(StorageError::Full) => Ok(false),
                other => other,
            };
        }
        self.install(&mut file, options, &**files, &copy)?;
        tracing::info!(
            from_bytes = open.control.file_bytes(),
            to_bytes = self.open().control.file_bytes(),
            "a store released disk space that it no longer needs"
        );
        Ok(true)
    }

    /// Replaces the file with a durable `copy` of it.
    pub(super) fn install(
        &self,
        file: &mut File,
        options: &RedbOptions,
        files: &dyn StoreFiles,
        copy: &Path,
    ) -> Result<(), StorageError> {
        let old = self.open();
        let control = backend::Control::for_file(files, copy, options.waits_for_space)?;
        let mut builder = Database::builder();
        let cache_bytes = options.cache_bytes.min(self.cache_limit.load(Ordering::Relaxed));
        builder.set_cache_size(cache_bytes);
        control.cache_bytes.store(cache_bytes, Ordering::Relaxed);
        let database = backend::open(&builder, files.open(copy)?, &control)?;
        control.set_live_bytes(control.disk_bytes()?)?;
        files.replace(copy, &options.path)?;
        self.switch_to(OpenFile { database, control });
        // Fails further writes to the old file; readers may finish.
        old.control.abandon();
        file.freed_at_copy = Some(self.freed_bytes());
        file.measurement = None;
        file.damaged_jobs.clear();
        file.mirror = Weak::new();
        Ok(())
    }

    /// Whether a copy would be much smaller, and fits on the disk.
    fn is_worth_a_copy(&self, open: &OpenFile) -> Result<bool, StorageError> {
        // With the lock, no commit is under way, whose pages would take space without counting as live.
        let file = self.lock_file()?;
        let measurement = file.measurement;
        let freed_at_copy = file.freed_at_copy;
        let disk_bytes = open.control.disk_bytes()?;
        let written_bytes = open.control.written_bytes();
        drop(file);
        let gains_and_fits = |live_bytes| {
            let copy_bytes = copy_bytes(live_bytes);
            let gain_bytes = disk_bytes.saturating_sub(copy_bytes);
            Ok::<_, StorageError>(
                gain_bytes >= MIN_GAIN_BYTES && self.space()?.free_bytes >= copy_bytes + RESERVED_BYTES,
            )
        };
        let freed_bytes = self.freed_bytes();
        // A copy can be larger than estimated, and copying it again would gain nothing.
        if freed_at_copy.is_some_and(|before| freed_bytes < before + MIN_GAIN_BYTES) {
            return Ok(false);
        }
        if let Some(measurement) = measurement {
            let removed_bytes = freed_bytes.saturating_sub(measurement.freed_bytes);
            let changed_bytes = removed_bytes + written_bytes.saturating_sub(measurement.written_bytes);
            // What was written since makes a copy larger, so an outdated measurement can only rule one out.
            let is_worth = gains_and_fits(measurement.live_bytes.saturating_sub(removed_bytes))?;
            if !is_worth || changed_bytes < MIN_GAIN_BYTES {
                return Ok(is_worth);
            }
        }
        // This reads the whole store, so it must not hold the lock that checkpoints need.
        let live_bytes = open.control.read(|| live_bytes(&open.database))?;
        self.lock_file()?.measurement = Some(Measurement {
            freed_bytes,
            written_bytes,
            live_bytes,
        });
        gains_and_fits(live_bytes)
    }
}

fn copy_path(options: &RedbOptions) -> PathBuf {
    let mut copy = options.path.as_os_str().to_owned();
    copy.push(".copy");
    PathBuf::from(copy)
}

/// Removes copies that were not finished.
pub(super) fn remove_unfinished_copies(options: &RedbOptions, files: &dyn StoreFiles) -> Result<(), StorageError> {
    for copy in [copy_path(options), mirror_path(options)] {
        if files.exists(&copy)? {
            files::remove_any(files, &copy)?;
        }
    }
    Ok(())
}

/// The bytes in all rows. Reads all of them. They are nearly all of a store that is worth a copy.
fn live_bytes(database: &Database) -> Result<u64, StorageError> {
    let mut live_bytes = 0;
    let mut last = None;
    loop {
        let transaction = database.begin_read().map_err(fault)?;
        let rows = transaction.open_table(ROWS).map_err(fault)?;
        let after = last.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut counted = 0;
        let range = rows.range::<&[u8; 16]>((after, Bound::Unbounded)).map_err(fault)?;
        for entry in range.take(ROWS_PER_TRANSACTION) {
            let (key, value) = entry.map_err(fault)?;
            live_bytes += (key.value().len() + value.value().len()) as u64;
            last = Some(*key.value());
            counted += 1;
        }
        if counted < ROWS_PER_TRANSACTION {
            return Ok(live_bytes);
        }
    }
}

/// Writes the copy. Returns false if the disk has no room for it.
fn write_copy(
    open: &Arc<OpenFile>,
    options: &RedbOptions,
    copy: &Path,
    files: &Arc<dyn StoreFiles>,
    has_room: impl Fn() -> Result<bool, StorageError>,
) -> Result<bool, StorageError> {
    let export = RedbExport::begin(open)?;
    let mut import = Box::new(RedbImport::begin(copy, options.cache_bytes, Arc::clone(files))?);
    let mut cursor = Bytes::new();
    loop {
        let (piece, next) = export.piece(&cursor, PIECE_BYTES)?;
        if !has_room()? {
            return Ok(false);
        }
        import.put(piece)?;
        match next {
            Some(next) => cursor = next,
            None => break,
        }
    }
    import.finish()?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use weir_protocol::{Append, ContentType, Create, Lifetime, Payload, StreamName, Timestamp};

    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Maintenance as _, Queries as _, Storage as _};
    use crate::types::command::{self, Batch, Command};

    #[test]
    fn shrink_frees_deleted_streams_and_keeps_live_ones() {
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        let storage = RedbStorage::open(&options).unwrap();
        let now = Timestamp::from_millis(1).into();
        let write = |command: Command| {
            storage.apply(Batch {
                durable: true,
                ..Batch::of([command], now)
            })
        };
        let text = ContentType::parse("text/plain").unwrap();
        let name = |number: usize| StreamName::new(&format!("s{number}")).unwrap();
        // This measurement is outdated by the time of the next.
        assert!(!storage.replica().unwrap().shrink().unwrap(), "the store is empty");
        for number in 0..8 {
            let create = Create {
                content_type: Some(text.clone()),
                lifetime: Lifetime::Forever,
                payload: Payload::empty(),
                closed: false,
                fork: None,
            };
            write(command::Create::new(name(number), create).into()).unwrap();
            for part in 0..16_u8 {
                let append = Append {
                    content_type: Some(text.clone()),
                    payload: Payload::single(vec![part; 256 << 10].into()).unwrap(),
                    close: false,
                    stream_seq: None,
                    producer: None,
                };
                write(command::Append::new(name(number), append).into()).unwrap();
            }
        }
        let settle = || {
            storage.checkpoint().unwrap();
            while storage.maintain().unwrap() {}
            storage.checkpoint().unwrap();
        };
        let file_bytes = || std::fs::metadata(&options.path).unwrap().len();
        settle();
        assert!(!storage.replica().unwrap().shrink().unwrap(), "nothing was deleted");
        let full_bytes = file_bytes();
        for number in 0..7 {
            write(command::Delete::new(name(number)).into()).unwrap();
        }
        settle();
        let export = storage.replica().unwrap().export().unwrap();
        let content = export.digest().unwrap();
        storage.checkpoint().unwrap();
        assert!(storage.replica().unwrap().shrink().unwrap());
        assert!(file_bytes() < full_bytes / 2, "{} of {full_bytes}", file_bytes());
        // Reads of the old file continue.
        assert_eq!(export.digest().unwrap(), content);
        assert_eq!(storage.replica().unwrap().export().unwrap().digest().unwrap(), content);
        assert!(
            !storage.replica().unwrap().shrink().unwrap(),
            "there is nothing more to give"
        );
        // The copy accepts writes, and they survive a crash.
        write(command::Delete::new(name(7)).into()).unwrap();
        storage.checkpoint().unwrap();
        drop(storage);
        let storage = RedbStorage::open(&options).unwrap();
        assert!(storage.head(&name(7), now).is_err());
    }
}

//! Backend: an append log per stream, and one redo log that makes a batch over many streams atomic.
//!
//! Everything but payload is kept in memory. A batch is written to the redo log and synced there, and becomes visible. Then
//! it is written to the logs of its streams, which are synced only before the redo log is replaced. So a log in `streams/`
//! never has a byte that was not synced in a redo log before. `README.md` has the format.
//!
//! Readers hold a shared lock while they read. A writer takes it exclusively only to make a batch visible.
//!
//! | file | contents |
//! |---|---|
//! | `writer` | committing batches, moving them from the redo log to the streams' logs |
//! | `redo` | the redo log |
//! | `log`, `frame` | one stream's log, and its frames |
//! | `tables` | the state in memory, and views of it |
//! | `recover` | opening a store: replay, checks |
//! | `compact` | housekeeping: freeing removed logs, copying logs without obsolete frames |
//! | `files`, `disk` | open files; writes and syncs |
//! | `tests` | full and failing disks |

mod compact;
mod disk;
mod files;
mod frame;
mod log;
mod recover;
mod redo;
mod tables;
#[cfg(test)]
mod tests;
mod writer;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, RwLock};

use bytes::Bytes;

use self::files::Files;
use self::tables::{Tables, TablesView};
use self::writer::Writer;
use super::{Backend, run};
use crate::contract::Maintenance;
use crate::types::command::{Applied, Batch};
use crate::types::damage::{Damage, Phase, ScrubCursor, Scrubbed, StreamCursor};
use crate::types::erasure::Erasure;
use crate::types::error::StorageError;
use crate::types::version::RulesVersion;
use crate::types::view::{Lookup as _, View};

/// Options for opening a store.
#[derive(Debug, Clone)]
pub struct FileOptions {
    /// The directory, which is created if it does not exist.
    pub dir: PathBuf,
}

/// Streams in one directory.
#[derive(Debug)]
pub struct FileStorage {
    files: Files,
    tables: RwLock<Tables>,
    writer: Mutex<Writer>,
    /// Held during housekeeping.
    maintenance: Mutex<()>,
    /// Locked against other processes.
    _lock: Lock,
    /// The first damage that a scrub or a compaction found in a stream that still exists.
    damage: Mutex<Option<Damage>>,
}

impl FileStorage {
    /// Opens a store, and recovers it after a crash with everything durable.
    ///
    /// # Errors
    /// [`StorageError`] when the directory cannot be read and written, is in use by another process, or is damaged; the
    /// message names the file and the byte.
    pub fn open(options: &FileOptions) -> Result<Self, StorageError> {
        Self::open_in(&options.dir).map_err(|error| error.at(&options.dir))
    }

    fn open_in(dir: &Path) -> Result<Self, StorageError> {
        std::fs::create_dir_all(dir)?;
        let lock = lock(dir)?;
        let files = Files::open(dir)?;
        let (tables, redo) = recover::recover(dir, &files)?;
        Ok(Self {
            files,
            tables: RwLock::new(tables),
            writer: Mutex::new(Writer::new(redo)),
            maintenance: Mutex::default(),
            _lock: lock,
            damage: Mutex::default(),
        })
    }

    /// Runs `write` under the writer lock, unless an earlier write failed.
    fn write<T>(&self, write: impl FnOnce(&mut Writer) -> Result<T, StorageError>) -> Result<T, StorageError> {
        let mut writer = self.writer.lock().map_err(|_| StorageError::panicked())?;
        if let Some(failure) = &writer.failure {
            return Err(failure.repeated());
        }
        let result = write(&mut writer);
        if let Err(error) = &result
            && *error != StorageError::Full
        {
            writer.failure = Some(error.clone());
        }
        result
    }

    fn view_of<'a>(&'a self, tables: &'a Tables) -> TablesView<'a> {
        TablesView {
            tables,
            files: &self.files,
        }
    }
}

/// The lock of a store's directory.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    /// Closing the file is not enough: a child process shares the lock between its fork and its exec.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

fn lock(dir: &std::path::Path) -> Result<Lock, StorageError> {
    let path = dir.join("lock");
    let lock = File::options().write(true).create(true).truncate(false).open(path)?;
    match lock.try_lock() {
        Ok(()) => Ok(Lock(lock)),
        Err(std::fs::TryLockError::WouldBlock) => Err(StorageError::Io(format!(
            "{} is in use by another process",
            dir.display()
        ))),
        Err(std::fs::TryLockError::Error(error)) => Err(error.into()),
    }
}

impl Backend for FileStorage {
    fn view<T>(&self, read: impl FnOnce(&dyn View) -> Result<T, StorageError>) -> Result<T, StorageError> {
        let tables = writer::read(&self.tables)?;
        read(&self.view_of(&tables))
    }

    fn commit(&self, batch: Batch) -> Result<Applied, StorageError> {
        self.write(|writer| {
            writer.make_room(&self.tables, &self.files)?;
            let durable = batch.durable;
            let (applied, mutations) = {
                let tables = writer::read(&self.tables)?;
                run(&self.view_of(&tables), tables.meta.rules, batch)?
            };
            if !mutations.is_empty() {
                writer.commit(mutations, durable, &self.tables, &self.files)?;
            } else if durable {
                // The outcomes may depend on earlier batches that are not durable yet.
                writer.sync(&self.tables, &self.files)?;
            }
            Ok(applied)
        })
    }

    fn committed_position(&self) -> Result<Option<Bytes>, StorageError> {
        Ok(writer::read(&self.tables)?.meta.applied.clone())
    }

    fn committed_rules(&self) -> Result<RulesVersion, StorageError> {
        Ok(writer::read(&self.tables)?.meta.rules)
    }
}

impl Maintenance for FileStorage {
    fn checkpoint(&self) -> Result<(), StorageError> {
        self.write(|writer| writer.sync(&self.tables, &self.files))
    }

    fn maintain(&self) -> Result<bool, StorageError> {
        self.maintain_step()
    }

    fn erase(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        self.erase_step(erasure)
    }

    /// Only payload is read from the files. Everything else is in memory, and was verified when the store was opened.
    fn scrub(&self, cursor: &mut ScrubCursor, max_bytes: u64) -> Result<Scrubbed, StorageError> {
        let mut step = Scrubbed::default();
        let streams = match &cursor.0 {
            Phase::Start => StreamCursor::default(),
            Phase::Streams(streams) => streams.clone(),
            Phase::Tables(_) | Phase::Pages(_) | Phase::Done => return Ok(step),
        };
        let tables = writer::read(&self.tables)?;
        let view = self.view_of(&tables);
        let next = streams.scrub(&view, max_bytes, || false, &mut step)?;
        cursor.0 = next.map_or(Phase::Done, Phase::Streams);
        let stream_exists = |damage: &Damage| {
            let record = damage.stream.as_ref().and_then(|name| view.stream(name).ok()?);
            record.map(|record| record.id) == damage.rows.as_ref().map(|rows| rows.stream_id)
        };
        let mut first = self.damage.lock().map_err(|_| StorageError::panicked())?;
        let keeps_first = first.as_ref().is_some_and(stream_exists);
        if !keeps_first {
            *first = step.damage.first().cloned();
        }
        Ok(step)
    }

    fn damage(&self) -> Option<Damage> {
        self.damage.lock().ok()?.clone()
    }

    fn may_block(&self) -> bool {
        match self.writer.try_lock() {
            Ok(writer) => writer.needs_room(),
            Err(_) => true,
        }
    }
}

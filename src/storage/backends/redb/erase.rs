//! Erases dropped data by copying the live data into a new file. Overwriting free pages is not enough: redb leaves removed
//! values in the unused ends of live pages, and removed keys in branch pages.
//!
//! The copy is made in small steps, each with a new read transaction, and every memtable is written to both files. So writes
//! continue, and no old view keeps pages from being reused. `maintain` pauses meanwhile, as it changes rows without a memtable.

use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use ::redb::{Key, ReadTransaction, TableDefinition, TableError, Value, WriteTransaction};

use super::commit::{self, End};
use super::files::{self, StoreFiles};
use super::memtable::Memtable;
use super::space::Headroom;
use super::store::{File, OpenFile};
use super::tables::{
    self, ENTRIES, EXPIRY, FORKS, FREED, GARBAGE, META, OUTBOX, PRODUCERS, ROWS, STREAMS, UNCOMPRESSED,
};
use super::{RedbOptions, RedbStorage, fault, maintain};
use crate::contract::{Maintenance as _, Replication as _};
use crate::types::erasure::{Erasure, Phase};
use crate::types::error::StorageError;

/// About how much one step copies. Checkpoints wait meanwhile.
const STEP_BYTES: u64 = 1 << 20;

/// A record counts as at least this much, as small ones take longer per byte.
const MIN_RECORD_BYTES: u64 = 256;

const CACHE_BYTES: usize = 4 << 20;

/// An unfinished copy.
pub(super) struct Mirror {
    open: OpenFile,
    /// Dropped after the file is closed.
    file: TemporaryFile,
}

struct TemporaryFile {
    path: PathBuf,
    files: Arc<dyn StoreFiles>,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // If this fails, the next erasure or start removes the file.
        let _ = files::remove_any(&*self.files, &self.path);
    }
}

/// A copy in progress.
struct ErasureCopy {
    mirror: Arc<Mirror>,
    cursor: CopyCursor,
}

#[derive(Default)]
struct CopyCursor {
    /// How many tables are complete.
    copied_tables: usize,
    /// The last key copied from the current table.
    after: Option<Vec<u8>>,
    /// Bytes copied in the current step.
    bytes: u64,
    /// Like `bytes`, but each record counts as at least [`MIN_RECORD_BYTES`].
    counted_bytes: u64,
}

pub(super) fn mirror_path(options: &RedbOptions) -> PathBuf {
    let mut path = options.path.as_os_str().to_owned();
    path.push(".erasing");
    PathBuf::from(path)
}

impl File {
    /// Writes a memtable that was committed to the file to the copy as well. A failure aborts only the copy.
    pub(super) fn write_to_mirror(&mut self, memtable: &Memtable) {
        let written = match self.mirror.upgrade() {
            Some(mirror) => commit::commit(&mirror.open, memtable, self.rules, End::Lazy),
            None => return,
        };
        if let Err(error) = written {
            tracing::debug!(%error, "cannot write the copy of the store that is needed to erase deleted data");
            self.mirror = Weak::new();
        }
    }
}

impl RedbStorage {
    /// See [`crate::contract::Maintenance::erase`].
    pub(super) fn erase_step(&self, erasure: &mut Erasure) -> Result<(), StorageError> {
        erasure.phase = match std::mem::take(&mut erasure.phase) {
            Phase::Counting => return self.with_view(|view| erasure.count(view, self.store.drop_generation.get())),
            Phase::Due | Phase::Logs(_) => {
                if self.store.space()?.free_bytes < self.copy_bytes()? {
                    return Err(StorageError::Full);
                }
                self.store.write(|_| {
                    self.store.check_room()?;
                    self.store.flush()
                })?;
                Phase::Collecting
            }
            Phase::Collecting => self.begin_copy()?,
            Phase::Copying(copying) => match copying.downcast() {
                Ok(copying) => self.copy(copying, &mut erasure.rewritten_bytes)?,
                Err(_) => Phase::Due,
            },
            Phase::Done => Phase::Done,
        };
        Ok(())
    }

    /// Begins the copy once the file has no dead rows left.
    fn begin_copy(&self) -> Result<Phase, StorageError> {
        self.maintain()?;
        let mut file = self.store.lock_file()?;
        let open = self.store.open();
        if let Some(damage) = self.damage() {
            return Err(StorageError::Damaged(damage.to_string()));
        }
        if self.store.space()?.headroom() != Headroom::Plenty {
            return Err(StorageError::Full);
        }
        if open.control.read(|| maintain::has_dead_rows(&open))? {
            return Ok(Phase::Collecting);
        }
        let temporary = TemporaryFile {
            path: mirror_path(&self.options),
            files: Arc::clone(&self.files),
        };
        let mirror = Arc::new(Mirror {
            open: OpenFile::create(&*self.files, &temporary.path, CACHE_BYTES)?,
            file: temporary,
        });
        file.mirror = Arc::downgrade(&mirror);
        Ok(Phase::Copying(Box::new(ErasureCopy {
            mirror,
            cursor: CopyCursor::default(),
        })))
    }

    fn copy(&self, mut copying: Box<ErasureCopy>, rewritten_bytes: &mut u64) -> Result<Phase, StorageError> {
        let interrupted = || StorageError::Io("the copy of the store was interrupted".to_owned());
        let mut file = self.store.lock_file()?;
        let open = self.store.open();
        if !file.mirror.ptr_eq(&Arc::downgrade(&copying.mirror)) {
            return Err(interrupted());
        }
        if self.store.space()?.headroom() != Headroom::Plenty {
            return Err(StorageError::Full);
        }
        let from = open.begin_read()?;
        let to = commit::begin(&copying.mirror.open.database, End::Lazy)?;
        let is_complete = open.control.read(|| copying.cursor.advance(&from, &to))?;
        copying.mirror.open.commit(to)?;
        *rewritten_bytes += copying.cursor.bytes;
        // The copy becomes durable as it is, and only the owner's checkpoint may make the file's last commit durable.
        if !is_complete || file.is_dirty {
            return Ok(Phase::Copying(copying));
        }
        let mirror = Arc::into_inner(copying.mirror).ok_or_else(interrupted)?;
        let transaction = commit::begin(&mirror.open.database, End::Checkpoint)?;
        tables::create_all(&transaction)?;
        mirror.open.commit(transaction)?;
        drop(mirror.open);
        let copy = mirror.file;
        self.files.sync(&copy.path)?;
        let store = &self.store;
        let files = &*self.files;
        store.latch(|| store.install(&mut file, &self.options, files, &copy.path))?;
        Ok(Phase::Done)
    }
}

impl CopyCursor {
    /// Copies the next records. Returns whether all tables are complete.
    fn advance(&mut self, from: &ReadTransaction, to: &WriteTransaction) -> Result<bool, StorageError> {
        self.bytes = 0;
        self.counted_bytes = 0;
        while self.counted_bytes < STEP_BYTES {
            match self.copied_tables {
                0 => self.copy_table(FREED, from, to)?,
                1 => self.copy_table(GARBAGE, from, to)?,
                2 => self.copy_table(META, from, to)?,
                3 => self.copy_table(STREAMS, from, to)?,
                4 => self.copy_table(ROWS, from, to)?,
                5 => self.copy_table(PRODUCERS, from, to)?,
                6 => self.copy_table(FORKS, from, to)?,
                7 => self.copy_table(EXPIRY, from, to)?,
                8 => self.copy_table(OUTBOX, from, to)?,
                9 => self.copy_table(ENTRIES, from, to)?,
                10 => self.copy_table(UNCOMPRESSED, from, to)?,
                _ => return Ok(true),
            }
        }
        Ok(false)
    }

    fn copy_table<K: Key + 'static, V: Value + 'static>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        from: &ReadTransaction,
        to: &WriteTransaction,
    ) -> Result<(), StorageError> {
        let source = match from.open_table(table) {
            Err(TableError::TableDoesNotExist(_)) => None,
            source => Some(source.map_err(fault)?),
        };
        if let Some(source) = source {
            let mut target = to.open_table(table).map_err(fault)?;
            let after = self.after.take();
            let first = after
                .as_deref()
                .map_or(Bound::Unbounded, |key| Bound::Excluded(K::from_bytes(key)));
            for record in source
                .range::<K::SelfType<'_>>((first, Bound::Unbounded))
                .map_err(fault)?
            {
                let (key, value) = record.map_err(fault)?;
                let key = key.value();
                let value = value.value();
                target.insert(&key, &value).map_err(fault)?;
                let bytes = (K::as_bytes(&key).as_ref().len() + V::as_bytes(&value).as_ref().len()) as u64;
                self.bytes += bytes;
                self.counted_bytes += bytes.max(MIN_RECORD_BYTES);
                if self.counted_bytes >= STEP_BYTES {
                    self.after = Some(K::as_bytes(&key).as_ref().to_vec());
                    return Ok(());
                }
            }
        }
        self.copied_tables += 1;
        Ok(())
    }
}

//! Builds a store from the chunks of an export.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::redb::{Database, WriteTransaction};
use bytes::Bytes;

use super::chunk::{self, ExportVerifier, Needed, malformed, number, pair};
use super::commit::{self, End};
use super::export::by_text;
use super::fault;
use super::files::{self, StoreFiles};
use super::internals::backend;
use super::tables::{self, EXPIRY, FORKS, GARBAGE, OUTBOX, PRODUCERS, ROWS};
use crate::error::StorageError;
use crate::replica::Import;

/// A store that is being imported. It is unusable before [`Import::finish`].
pub(super) struct RedbImport {
    database: Database,
    verifier: ExportVerifier,
    path: PathBuf,
    files: Arc<dyn StoreFiles>,
}

impl RedbImport {
    /// Begins a store at `path`, and removes an existing file there.
    pub(super) fn begin(path: &Path, cache_bytes: usize, files: Arc<dyn StoreFiles>) -> Result<Self, StorageError> {
        files::remove_any(&*files, path)?;
        let mut builder = Database::builder();
        builder.set_cache_size(cache_bytes);
        Ok(Self {
            database: backend::open(&builder, files.open(path)?, &Arc::default())?,
            verifier: ExportVerifier::default(),
            path: path.to_owned(),
            files,
        })
    }
}

impl Import for RedbImport {
    fn put(&mut self, mut piece: Bytes) -> Result<(), StorageError> {
        let transaction = commit::begin(&self.database, End::Lazy)?;
        while let Some(record) = chunk::take(&mut piece)? {
            match self.verifier.admit(&record)? {
                Needed::All => insert(&transaction, record.table, &record.key, &record.value)?,
                Needed::Rows(id, rows) => commit::write_rows(&transaction, id, &rows)?,
            }
        }
        transaction.commit().map_err(fault)
    }

    fn finish(self: Box<Self>) -> Result<(), StorageError> {
        self.verifier.finish()?;
        let transaction = commit::begin(&self.database, End::Checkpoint)?;
        // Empty tables must exist as well.
        tables::create_all(&transaction)?;
        transaction.commit().map_err(fault)?;
        let Self {
            database, path, files, ..
        } = *self;
        drop(database);
        Ok(files.sync(&path)?)
    }
}

fn insert(transaction: &WriteTransaction, table: u8, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
    match table {
        chunk::META_TABLE | chunk::STREAMS_TABLE | chunk::ENTRIES_TABLE => {
            let mut table = transaction.open_table(by_text(table)).map_err(fault)?;
            let key = std::str::from_utf8(key).map_err(|_| malformed())?;
            table.insert(key, value).map_err(fault)?;
        }
        chunk::ROWS_TABLE => {
            let mut table = transaction.open_table(ROWS).map_err(fault)?;
            let key: &[u8; 16] = key.try_into().map_err(|_| malformed())?;
            table.insert(key, value).map_err(fault)?;
        }
        chunk::PRODUCERS_TABLE => {
            let mut table = transaction.open_table(PRODUCERS).map_err(fault)?;
            let (epoch, last_seq) = value.split_at_checked(8).ok_or_else(malformed)?;
            table
                .insert(pair(key)?, (number(epoch)?, number(last_seq)?))
                .map_err(fault)?;
        }
        chunk::FORKS_TABLE | chunk::EXPIRY_TABLE => {
            let definition = if table == chunk::FORKS_TABLE { FORKS } else { EXPIRY };
            let mut table = transaction.open_table(definition).map_err(fault)?;
            table.insert(pair(key)?, ()).map_err(fault)?;
        }
        chunk::GARBAGE_TABLE => {
            let mut table = transaction.open_table(GARBAGE).map_err(fault)?;
            table.insert(number(key)?, ()).map_err(fault)?;
        }
        chunk::OUTBOX_TABLE => {
            let mut table = transaction.open_table(OUTBOX).map_err(fault)?;
            table.insert(number(key)?, value).map_err(fault)?;
        }
        _ => return Err(malformed()),
    }
    Ok(())
}

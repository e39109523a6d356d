//! Chooses a backend at run time.

use std::path::PathBuf;

use super::file::{FileOptions, FileStorage};
use super::memory::MemoryStorage;
use super::redb::{RedbOptions, RedbStorage};
use super::{Backend, Limited, Notifying};
use crate::contract::Storage;
use crate::types::error::StorageError;
use crate::types::size_limits::Limits;

const REDB_CACHE_BYTES: usize = 64 << 20;

/// Where a store keeps its streams. The storage's README compares the backends.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Location {
    /// In memory, until the store is dropped.
    Memory,
    /// In this directory, with a log for each stream.
    File(PathBuf),
    /// In this file of redb.
    Redb(PathBuf),
}

impl Location {
    /// Opens the store, or creates it. It has [`Storage::subscribe`].
    pub fn open(self, limits: Limits) -> Result<Box<dyn Storage>, StorageError> {
        match self {
            Self::Memory => wrap(MemoryStorage::new(), limits),
            Self::File(dir) => wrap(FileStorage::open(&FileOptions { dir })?, limits),
            Self::Redb(path) => {
                if let Some(dir) = path.parent() {
                    std::fs::create_dir_all(dir).map_err(|error| StorageError::from(error).at(&path))?;
                }
                let options = RedbOptions {
                    path,
                    cache_bytes: REDB_CACHE_BYTES,
                    waits_for_space: false,
                };
                wrap(RedbStorage::open(&options)?, limits)
            }
        }
    }
}

fn wrap(backend: impl Backend, limits: Limits) -> Result<Box<dyn Storage>, StorageError> {
    // Without limits, nothing has to read every stream's size.
    if limits == Limits::default() {
        return Ok(Box::new(Notifying::new(backend)));
    }
    Ok(Box::new(Notifying::new(Limited::new(backend, limits)?)))
}

//! Opens the stores that can be replicated. Everything else knows them only by the contract.

use std::path::PathBuf;
use std::sync::Arc;

use weir_storage::contract::{Import, Storage};
use weir_storage::{ChildStore, RedbOptions, RedbStorage, StorageError, StoreFiles};

/// Where a store is, or will be.
#[derive(Debug, Clone)]
pub(crate) struct StoreFile {
    pub(crate) files: Arc<dyn StoreFiles>,
    pub(crate) path: PathBuf,
    pub(crate) cache_bytes: usize,
    /// Whether writes wait on a full disk, as those of a running replica must.
    pub(crate) waits_for_space: bool,
}

impl StoreFile {
    pub(crate) fn new(files: Arc<dyn StoreFiles>, path: PathBuf, cache_bytes: usize) -> Self {
        Self {
            files,
            path,
            cache_bytes,
            waits_for_space: false,
        }
    }

    /// Opens the store, or creates an empty one.
    pub(crate) fn open(&self) -> Result<Arc<dyn Storage>, StorageError> {
        let store = RedbStorage::open_in(&self.options(), Arc::clone(&self.files))?;
        Ok(Arc::new(store))
    }

    /// Begins to build the store from another one's export.
    pub(crate) fn import(&self) -> Result<Box<dyn Import>, StorageError> {
        RedbStorage::import_in(&self.options(), Arc::clone(&self.files))
    }

    /// Begins to build the store as the child of a split.
    pub(crate) fn begin_child(&self, split_id: u64) -> Result<ChildStore, StorageError> {
        ChildStore::begin(&self.options(), Arc::clone(&self.files), split_id)
    }

    fn options(&self) -> RedbOptions {
        RedbOptions {
            path: self.path.clone(),
            cache_bytes: self.cache_bytes,
            waits_for_space: self.waits_for_space,
        }
    }
}

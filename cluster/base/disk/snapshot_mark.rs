//! A marker file which records that the state beside it came from a snapshot.
//!
//! Such a state is ahead of its own log until the log catches up. In any other case, a state ahead of its log means
//! that the log was lost. The marker is set before the snapshot replaces the state, and cleared by the next checkpoint.
//! So a marker without its state means that the state was deleted to make room for a snapshot.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use weir_storage::StoreFiles;

/// The marker, an empty file.
#[derive(Debug)]
pub(crate) struct SnapshotMark {
    files: Arc<dyn StoreFiles>,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    is_set: bool,
    times_set: u64,
}

impl SnapshotMark {
    /// Opens the marker of the store at this path.
    pub(crate) fn of_store(files: Arc<dyn StoreFiles>, store: &Path) -> io::Result<Self> {
        Self::at(files, store.with_extension("snapshot"))
    }

    /// Opens the marker at `path`.
    pub(crate) fn at(files: Arc<dyn StoreFiles>, path: PathBuf) -> io::Result<Self> {
        let is_set = files.exists(&path)?;
        Ok(Self {
            files,
            path,
            state: Mutex::new(State { is_set, times_set: 0 }),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether the file exists.
    pub(crate) fn is_set(&self) -> bool {
        self.state().is_set
    }

    /// How often the marker was set. Pass it to [`SnapshotMark::clear`], so that a newer marker stays.
    pub(crate) fn times_set(&self) -> u64 {
        self.state().times_set
    }

    /// Sets the marker, durably.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(crate) fn set(&self) -> io::Result<()> {
        let mut state = self.state();
        // Opening would not sync the name of a marker that a killed process has left.
        let temporary = self.path.with_added_extension("new");
        drop(self.files.open(&temporary)?);
        self.files.sync(&temporary)?;
        self.files.replace(&temporary, &self.path)?;
        state.is_set = true;
        state.times_set += 1;
        Ok(())
    }

    /// Clears the marker, unless it was set again since `times_set`. A crash may bring it back, which does no harm.
    ///
    /// # Errors
    /// When the file cannot be removed.
    pub(crate) fn clear(&self, times_set: u64) -> io::Result<()> {
        let mut state = self.state();
        if state.is_set && state.times_set == times_set {
            match self.files.remove(&self.path) {
                Err(error) if !weir_journal::is_lost_name(&error) => return Err(error),
                _ => state.is_set = false,
            }
        }
        Ok(())
    }
}

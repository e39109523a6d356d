//! A marker file which records that the state beside it came from a snapshot.
//!
//! Such a state is ahead of its own log until the log catches up. In any other case, a state ahead of its log means
//! that the log was lost. The marker is set before the snapshot replaces the state, and cleared by the next checkpoint.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

use parking_lot::{Mutex, MutexGuard};

use weir_consensus::blocking::has_threads;

/// The marker, an empty file.
#[derive(Debug)]
pub(crate) struct SnapshotMark {
    /// `None` where the marker is not used.
    path: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    is_set: bool,
    times_set: u64,
}

impl SnapshotMark {
    /// Opens the marker at `path`. Simulations do not use the operating system's files, so there a state always counts
    /// as one from a snapshot.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub(crate) fn at(path: PathBuf) -> io::Result<Self> {
        let path = has_threads().then_some(path);
        let is_set = match &path {
            Some(path) => path.try_exists()?,
            None => true,
        };
        Ok(Self {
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
        if let Some(path) = &self.path {
            File::create(path)?.sync_all()?;
            if let Some(dir) = path.parent() {
                File::open(dir)?.sync_all()?;
            }
        }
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
        if let Some(path) = &self.path
            && state.is_set
            && state.times_set == times_set
        {
            match fs::remove_file(path) {
                Err(error) if !weir_journal::is_lost_name(&error) => return Err(error),
                _ => state.is_set = false,
            }
        }
        Ok(())
    }
}

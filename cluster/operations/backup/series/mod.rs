//! A folder of backups. Each *member* is a full backup, or a [chain](super::points) of points; [`names`] shows their files.
//!
//! A command lists the series once, decides on that listing, and then acts. Each file uses only those above it.
//!
//! | file | contents |
//! |---|---|
//! | `listing` | the facts about a series, and the order of its members |
//! | `select` | decides which backup to restore, and which chain to continue |
//! | `timeline` | decides which backups follow a time |
//! | `gaps` | decides for which times points are lost |
//! | `retention` | decides how much the series keeps |
//! | `prune` | decides which members are removed |
//! | `inventory` | gets the facts from a directory or a bucket |
//! | `read` | the operations that change nothing |
//! | `write` | beginning and removing members |
//! | `job` | what a job does before and after each point |
//! | `properties` | property tests of the decisions |
//!
//! The files that decide have no access to a folder or a clock, so `properties` tests them on generated series.

mod gaps;
mod inventory;
mod job;
mod listing;
#[cfg(test)]
mod properties;
mod prune;
mod read;
mod retention;
mod select;
#[cfg(test)]
mod tests;
mod timeline;
mod write;

use std::time::SystemTime;

use weir_bucket::Folder;

pub use self::gaps::Gap;
pub use self::inventory::{Inventory, ListedBackup};
pub use self::job::{AfterPoint, ResumeError, SeriesJob};
pub use self::listing::BackupState;
pub use self::read::{Restorable, Timeline};
use self::retention::Run;
pub use self::retention::{Keep, NeedsKeep};
pub use self::write::Pruned;
use super::names;
use super::points::Chain;
use super::{BackupError, Latest, Target};

/// Backups of one cluster or several. Each method lists the series anew.
#[derive(Debug, Clone)]
pub struct Series(pub Folder);

impl Series {
    /// The name for a backup that begins at an RFC 3339 time in UTC.
    #[must_use]
    pub fn name(cluster: &str, begun_at: &str) -> String {
        names::member_name(cluster, begun_at)
    }

    /// Begins the next backup in a new folder, and returns that folder's name too.
    ///
    /// # Errors
    /// If the series cannot be listed or written to.
    pub fn begin(&self, cluster: &str, now: SystemTime) -> Result<(String, Target), BackupError> {
        Inventory::load(&self.0)?.begin(cluster, now)
    }

    /// Begins a chain, whose first point is a full copy.
    ///
    /// # Errors
    /// If the series cannot be listed or written to.
    pub fn begin_chain(&self, cluster: &str, now: SystemTime) -> Result<Chain, BackupError> {
        let (name, target) = self.begin(cluster, now)?;
        Chain::begin(name, target, cluster, now)
    }

    /// The folder of [`Series::find_latest`], or the series' own if it has no backup.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn latest(self) -> Result<Folder, BackupError> {
        let selected = Inventory::open(&self.0)?.select_folder(None, None)?;
        Ok(selected.map_or(self.0, |(folder, _)| folder))
    }

    /// The last backup that was finished. If that is damaged, there is no fallback to an earlier one: losing more data must be
    /// the operator's choice. A path that ends in `backup.json` names exactly that backup, and that of a point exactly that
    /// point.
    ///
    /// # Errors
    /// If there is none, or its manifest cannot be read.
    pub fn find_latest(&self) -> Result<Latest, BackupError> {
        Inventory::open(&self.0)?
            .find(None, None)?
            .map_or_else(|| Latest::read(self.0.clone(), Vec::new()), Ok)
    }

    /// Keeps the backup `newest` and the complete ones before it, up to `copies` in all, and whatever a job that takes points
    /// keeps. Removes the same cluster's older backups, and its unfinished ones before `newest`.
    ///
    /// # Errors
    /// If `newest` is not complete, which removes nothing.
    pub fn prune(&self, newest: &str, copies: usize) -> Result<Pruned, BackupError> {
        Inventory::load(&self.0)?.prune(newest, Run::FullBackup { copies })
    }

    /// Removes a cluster's interrupted full copies from a directory, where they take the room of the next one. Returns the name of
    /// one that is still running. A bucket has no locks to tell the two apart.
    pub fn remove_interrupted(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        if self.0.is_bucket() {
            return Ok(None);
        }
        Inventory::load(&self.0)?.remove_interrupted(cluster)
    }
}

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
use super::names::{self, Retention};
use super::points::{Chain, Resumed};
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

    /// Finds a cluster's last chain, and checks that it has all its packs. `known` saves reading it, unless another job has added
    /// a point.
    ///
    /// # Errors
    /// If the series cannot be read.
    pub fn resume_chain(&self, cluster: &str, known: Option<Chain>) -> Result<Resumed, BackupError> {
        Inventory::load(&self.0)?.resume_chain(cluster, known)
    }

    /// All backups, in the order in which they began.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn list(&self) -> Result<Vec<ListedBackup>, BackupError> {
        Ok(Inventory::load(&self.0)?.list())
    }

    /// The gaps that listings show.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn gaps(&self) -> Result<Vec<Gap>, BackupError> {
        Ok(Inventory::open(&self.0)?.gaps())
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
        self.find(None, None)?
            .map_or_else(|| Latest::read(self.0.clone(), Vec::new()), Ok)
    }

    /// As [`Series::find_latest`], among the backups and points that were complete by a time. `None` if all are later. Another
    /// cluster's are taken only if `preferred_cluster` has none of those.
    ///
    /// # Errors
    /// As [`Series::find_latest`].
    pub fn find(&self, at: Option<SystemTime>, preferred_cluster: Option<&str>) -> Result<Option<Latest>, BackupError> {
        Inventory::open(&self.0)?.find(at, preferred_cluster)
    }

    /// Keeps the backup `newest` and the complete ones before it, up to `keep` in all, and whatever a job that takes points
    /// keeps. Removes the same cluster's older backups, and its unfinished ones before `newest`. Returns the names of the
    /// removed backups.
    ///
    /// # Errors
    /// If `newest` is not complete, which removes nothing, or if a file cannot be removed.
    pub fn prune(&self, newest: &str, keep: usize) -> Result<Vec<String>, BackupError> {
        self.prune_with_report(newest, keep)?.into_removed()
    }

    /// As [`Series::prune`], and says why backups stay.
    #[doc(hidden)]
    pub fn prune_with_report(&self, newest: &str, copies: usize) -> Result<Pruned, BackupError> {
        Inventory::load(&self.0)?.prune(newest, Run::FullBackup { copies })
    }

    /// As [`Series::prune`], for the chain `newest`, which then records the retention.
    #[doc(hidden)]
    pub fn retain(&self, newest: &str, keep: Keep) -> Result<Vec<String>, BackupError> {
        Inventory::load(&self.0)?
            .prune(newest, Run::Point(keep))?
            .into_removed()
    }

    /// The retention for a run without one, and how many of the cluster's finished backups no record covers.
    #[doc(hidden)]
    pub fn retention(&self, cluster: &str, default: Retention) -> Result<(Retention, usize), BackupError> {
        Ok(retention::inherited(
            &Inventory::load(&self.0)?.listing,
            cluster,
            default,
        ))
    }

    /// Removes a cluster's interrupted full copies from a directory, where they take the room of the next one. Returns the name of
    /// one that is still running. A bucket has no locks to tell the two apart.
    #[doc(hidden)]
    pub fn remove_interrupted(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        if self.0.is_bucket() {
            return Ok(None);
        }
        Inventory::load(&self.0)?.remove_interrupted(cluster)
    }

    /// The last finished backup of another cluster.
    #[doc(hidden)]
    pub fn last_foreign(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        let listing = Inventory::load(&self.0)?.listing;
        let foreign = listing.finished().rfind(|member| !member.is_of(cluster));
        Ok(foreign.map(|member| member.name.clone()))
    }
}

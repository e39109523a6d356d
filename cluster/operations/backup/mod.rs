//! Backs up a running cluster, and restores a backup as a new cluster.
//!
//! | file | contents |
//! |---|---|
//! | `frames` | the file format: a sequence of frames with checksums |
//! | `manifest` | the file that is written last: without it a backup is incomplete |
//! | `tokens` | the tokens in a manifest |
//! | `stream` | a node streams a group's file to the client |
//! | `objects` | the cold tier's objects in a group's file |
//! | `survivors` | the plan of a backup without a majority: which replica each group's file is made of |
//! | `fit` | making such a replica own exactly its group's slots |
//! | `target` | the folder that a backup is being written to |
//! | `names` | the names of all files and folders |
//! | `folder` | listing and removing the folder of one backup |
//! | `series/` | a folder of backups: their order, which one to restore, and which to remove |
//! | `points/` | backups that store only what has changed |
//! | `extract` | reading single streams from a backup |
//! | `records` | the records of the streams in one backup |
//! | `scan` | the last of several backups that has each stream |
//! | `latest` | the latest backup of a series, and its age |
//! | `verify` | verifying a backup without restoring it |
//! | `slots` | which of a backup's groups owns each slot |
//! | `restore` | creating the data directory of a new cluster's first node |
//! | `tier_copy` | copying a backup's objects to the new cluster's tier |
//! | `salvage` | finding the blocks that a cold tier has lost |
//! | `forks` | forks whose source is missing from a backup |
//! | `subscriptions` | updating restored subscriptions with the positions of their streams |
//!
//! A backup is a directory, or a path in a bucket, with a file for each group, `group-1` and so on, and `backup.json`.
//!
//! Invariants:
//! - A group's file contains every write that was acknowledged before the file was requested: it is a view of the store, taken
//!   after a read index. A backup of survivors has only what their replicas have applied.
//! - Groups are copied one after the other, so a fork and its source in another group may be copied at different times. A fork
//!   that then lacks its source was created or deleted after the backup began, and is left out entirely.
//! - A new cluster has a new identity, and its logs begin after the copied state. So every node that joins receives that state.

mod extract;
mod fit;
mod folder;
mod forks;
mod frames;
mod latest;
mod manifest;
mod names;
mod objects;
pub(crate) mod points;
mod records;
mod restore;
mod salvage;
mod scan;
mod series;
mod slots;
mod stream;
mod subscriptions;
mod survivors;
mod target;
mod tier_copy;
mod tokens;
mod verify;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use weir_storage::StorageError;

pub use extract::{BackedUpStream, Extractor, Spool};
pub(crate) use fit::{FitError, Fitter, remove_scratch};
pub use latest::{CLOCK_TOLERANCE, Latest};
pub(crate) use manifest::group_file;
pub use manifest::{GroupFile, Manifest, Provenance};
pub use names::{ListedPoint, Retention, chain_of_file};
pub(crate) use objects::Hold;
pub use restore::{Restore, Restored};
pub use salvage::BlockSearch;
pub use scan::{LastSeen, Scan};
pub use series::{
    AfterPoint, BackupState, Gap, Inventory, Keep, ListedBackup, NeedsKeep, Pruned, Restorable, ResumeError, Series,
    SeriesJob, Timeline,
};
pub(crate) use stream::{Origin, stream};
pub use survivors::SurvivorSource;
pub(crate) use survivors::sources;
pub use target::Target;
pub use tokens::tokens_of;
pub use verify::verify_group;

/// Version of a backup's format.
const FORMAT: u32 = 1;

/// Why a backup cannot be finished or restored.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The manifest, which is written last, is missing.
    #[error(
        "{} is not a complete backup: it has no backup.json. Give the directory that `weir cluster backup` wrote",
        .0.display()
    )]
    Incomplete(PathBuf),
    /// A file differs from what was written.
    #[error("{} is damaged: {what}. Use another backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// A file has a newer format than this program supports.
    #[error("{} was written by a newer Weir: {what}. Run this command with that version", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// What is newer.
        what: String,
    },
    /// A file or directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The new cluster has no cold tier for the backup's objects.
    #[error("{} contains data from a cold tier, which needs a bucket: give the new cluster's tier_url", .0.display())]
    NeedsTier(PathBuf),
    /// Writing to the new store failed.
    #[error("the streams cannot be written to {}: {source}", path.display())]
    Store {
        /// The store.
        path: PathBuf,
        /// The cause.
        source: StorageError,
    },
}

impl BackupError {
    /// An error while importing `file` into `store`. It names whichever of the two caused the error.
    fn of_import(source: StorageError, file: &Path, store: &Path) -> Self {
        let path = file.to_owned();
        match (source.damage(), source) {
            (Some(what), _) => Self::Damaged { path, what },
            (None, newer @ StorageError::Newer(_)) => Self::Newer {
                path,
                what: newer.to_string(),
            },
            (None, source) => Self::Store {
                path: store.to_owned(),
                source,
            },
        }
    }
}

fn failed(path: &Path, source: io::Error) -> BackupError {
    BackupError::File {
        path: path.to_owned(),
        source,
    }
}

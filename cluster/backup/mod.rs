//! Copies of a running cluster, and new clusters from them.
//!
//! | file | what it holds |
//! |---|---|
//! | `frames` | a file with checksums, written and read piece by piece |
//! | `manifest` | the file that is written last: without it a backup is not whole |
//! | `stream` | what a group holds, as a node sends it |
//! | `objects` | the cold tier's objects in a group's file |
//! | `target` | the folder that a backup is being written to |
//! | `series` | a folder of backups: their order and states, and removing old ones |
//! | `latest` | the backup that a command takes, and its age |
//! | `verify` | verifying a backup without restoring it |
//! | `slots` | which of its groups has each slot |
//! | `restore` | the data directory of a new cluster's first node |
//! | `tier_copy` | a restore's objects in the new cluster's tier |
//! | `salvage` | finding the blocks that a cold tier has lost |
//! | `forks` | forks that a backup has without their source |
//! | `subscriptions` | subscriptions that know their streams from another moment |
//!
//! A backup is a directory, or a path in a bucket, with a file for each group, `group-1` and so on, and `backup.json`.
//!
//! Invariants:
//! - A group's file has all that was acknowledged before it was asked for: it is a view of the store, taken behind a read
//!   index.
//! - Groups are copied one after the other. A fork and its source in another group may come from different moments; what is
//!   then missing was made or deleted after the backup began, and is left out as a whole.
//! - A new cluster has a new identity, and its logs begin after the copied state: so every node that joins gets that state.

mod forks;
mod frames;
mod latest;
mod manifest;
mod objects;
mod restore;
mod salvage;
mod series;
mod slots;
mod stream;
mod subscriptions;
mod target;
mod tier_copy;
mod verify;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;
use weir_storage::StorageError;

pub use latest::Latest;
pub use manifest::{GroupFile, Manifest, Token, group_file, is_unfinished_part};
pub use restore::{Restore, Restored, restore};
pub use salvage::{BlockSearch, LostBlock};
pub use series::{BackupState, ListedBackup, Series};
pub(crate) use stream::stream;
pub use target::Target;
pub use verify::verify_group;

/// The layout of a backup.
const FORMAT: u32 = 1;

/// Why a backup cannot be finished or restored.
#[derive(Debug, Error)]
pub enum BackupError {
    /// What is written last is not there.
    #[error(
        "{} is not a complete backup: it has no backup.json. Give the directory that `weir cluster backup` wrote",
        .0.display()
    )]
    Incomplete(PathBuf),
    /// A file is not what was written.
    #[error("{} is damaged: {what}. Use another backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// This program cannot read it.
    #[error("{} was written by a newer Weir: {what}. Use that version to restore it", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// What is newer.
        what: String,
    },
    /// A file or directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// Which one.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The new cluster would have no place for the backup's objects.
    #[error("{} has data of a cold tier, which needs a bucket: give the new cluster's tier_url", .0.display())]
    NeedsTier(PathBuf),
    /// The new store fails.
    #[error("the streams cannot be written to {}: {source}", path.display())]
    Store {
        /// The store.
        path: PathBuf,
        /// Why.
        source: StorageError,
    },
}

impl BackupError {
    /// An error while importing `file` into `store`. It names the one that is at fault.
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

//! Backups that store only what has changed. A *chain* is a full copy of a cluster and the points that build on it.
//!
//! | file | contents |
//! |---|---|
//! | `manifest` | a point's file |
//! | `catalog` | a group's state without its payload, and the difference between two of them |
//! | `pack` | the files with catalogs and payload, and their indexes |
//! | `write` | writing packs |
//! | `view` | a node sends a catalog, and then the payload that a chain lacks |
//! | `copy` | receiving both for one group |
//! | `chain` | continuing a chain, and publishing a point |
//! | `read` | the state at a point |
//! | `verify` | finding the points that cannot be restored |
//!
//! [`super::names`] shows the files of a chain. Its `backup.json` has only a format, which earlier releases refuse.
//!
//! A point is a state, not a log. It names a catalog for each group, and the catalog says which bytes each stream has. Bytes at a
//! position never change, so any pack that has them will do. Tiered bytes are stored like all others, and a restore builds new
//! objects from them. So uploads, repacks, recalls and erasures add nothing to a chain, and no dropped byte is restored.
//!
//! Invariants:
//! - No file is changed, and no two writers choose the same name. So jobs need neither locks nor conditional writes.
//! - A point's file is written after its packs were read back, and lists all packs that it may need.
//! - Only whole chains are removed, and no chain needs another.
//! - All points of a chain lie in one history of the cluster. A recovery, a rollback or a missing pack begins a new chain.
//!
//! Rejected: shipping the Raft log, which is short and purged by every erasure; sharing data between chains or merging packs,
//! which both need a collector that races with the writers.

mod catalog;
mod chain;
mod copy;
mod manifest;
mod pack;
mod read;
mod verify;
mod view;
mod write;

use std::io;

use thiserror::Error;
use weir_admin_api::backup::LogHistory;
use weir_bucket::{BucketError, Folder};
use weir_storage::StorageError;

pub(super) use self::catalog::{Sorted, SortedBuilder};
pub(super) use self::chain::check_last;
pub use self::chain::{Chain, Draft, Resumed};
pub use self::copy::{GroupCopy, IncomingCatalog};
pub(super) use self::manifest::PointManifest;
pub(super) use self::read::{Pieces, Point, Wanted, WholeCatalogs};
pub use self::verify::{VerifiedPoints, verify_points};
pub use self::view::PointView;
use super::folder::{PARALLEL_REQUESTS, in_parallel, subfolder};
pub(super) use super::names::chain_of;
use super::names::{ListedPoint, PACKS, POINTS};
use super::{BackupError, failed};

/// The format of chains and of points. Other backups have an earlier one.
pub(super) const FORMAT: u32 = 2;

/// Why a point was not taken.
#[derive(Debug, Error)]
pub enum PointError {
    /// The chain's folder cannot be read or written.
    #[error(transparent)]
    Folder(#[from] BackupError),
    /// The chain cannot be continued, for this reason.
    #[error("{0}")]
    NeedsFullCopy(String),
    /// A node has sent something else than was asked for.
    #[error("the node's data is invalid: {0}")]
    Received(String),
    /// The cold tier has lost bytes that the chain lacks too.
    #[error(
        "group {0} cannot be backed up, as its cold tier has lost data. To make backups possible again, {advice}",
        advice = crate::features::tier::LOSS_ADVICE
    )]
    Lost(u64),
}

impl PointError {
    /// An error from reading a chain. Nothing can be added to one that is damaged, archived, or of a later release.
    fn of_chain(error: BackupError) -> Self {
        match error {
            BackupError::Damaged { path, what } => {
                Self::NeedsFullCopy(format!("{} is damaged: {what}", path.display()))
            }
            BackupError::Newer { path, .. } => Self::NeedsFullCopy(format!("a newer Weir wrote {}", path.display())),
            BackupError::File { path, source } if is_archived(&source) => {
                Self::NeedsFullCopy(format!("{} is archived", path.display()))
            }
            error => Self::Folder(error),
        }
    }
}

impl From<StorageError> for PointError {
    fn from(error: StorageError) -> Self {
        Self::Received(error.to_string())
    }
}

fn is_archived(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<BucketError>());
    cause.is_some_and(BucketError::is_archived)
}

fn damaged(folder: &Folder, name: &str, what: impl Into<String>) -> BackupError {
    BackupError::Damaged {
        path: folder.path().join(name),
        what: what.into(),
    }
}

/// The error of a read. A missing file is damage, as the caller knows that it was written.
fn unreadable(folder: &Folder, name: &str, error: io::Error) -> BackupError {
    match error.kind() {
        io::ErrorKind::NotFound => damaged(folder, name, "it is missing"),
        _ => failed(&folder.path().join(name), error),
    }
}

//! Backups that store only what has changed. A *chain* is a full copy of a cluster and the points that build on it.
//!
//! | file | contents |
//! |---|---|
//! | `name` | the names of points, which give their order and their times |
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
//! ```text
//! 2026-12-30T03-00-00Z-1a2b3c4d/                    a member of a series
//!     number-12, backup.json                        its order, and a format that earlier releases refuse
//!     keep-7-518400s                                the retention of its job
//!     points/0000002-2026-12-30T03-01-02Z-9f3a      number, time of completion, random digits
//!     last-0000002-2026-12-30T03-01-02Z-9f3a        shows the loss of the last point's file
//!     packs/0000002-5c1e77ab
//! ```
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
mod name;
mod pack;
mod read;
mod verify;
mod view;
mod write;

use std::io;

use thiserror::Error;
use weir_bucket::Folder;
use weir_storage::StorageError;

pub(super) use self::catalog::{Sorted, SortedBuilder};
pub use self::chain::{Chain, Draft, Resumed};
pub(super) use self::chain::{check_last, remove_points};
pub use self::copy::{GroupCopy, IncomingCatalog};
pub(super) use self::manifest::PointManifest;
pub use self::name::ListedPoint;
pub(super) use self::name::{chain_of, list};
pub(super) use self::read::{Pieces, Point, Wanted};
pub use self::verify::{VerifiedPoints, verify_points};
pub use self::view::{LogHistory, PointView};
use super::BackupError;
use super::manifest::failed;

/// The format of chains and of points. Other backups have an earlier one.
pub(super) const FORMAT: u32 = 2;

/// The folders of a chain.
pub(super) const POINTS: &str = "points";
pub(super) const PACKS: &str = "packs";

/// Why a point was not taken.
#[derive(Debug, Error)]
#[non_exhaustive]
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
    #[error("group {0} cannot be backed up, as its cold tier has lost data. To go on, {advice}", advice = crate::tier::LOSS_ADVICE)]
    Lost(u64),
}

impl PointError {
    /// An error from reading a chain. Nothing can be added to one that is damaged, or of a later release.
    fn of_chain(error: BackupError) -> Self {
        match error {
            BackupError::Damaged { path, what } => {
                Self::NeedsFullCopy(format!("{} is damaged: {what}", path.display()))
            }
            BackupError::Newer { path, .. } => Self::NeedsFullCopy(format!("a newer Weir wrote {}", path.display())),
            error => Self::Folder(error),
        }
    }
}

impl From<StorageError> for PointError {
    fn from(error: StorageError) -> Self {
        Self::Received(error.to_string())
    }
}

fn subfolder(folder: &Folder, name: &str) -> Result<Folder, BackupError> {
    folder.join(name).map_err(|source| failed(folder.path(), source))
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

/// Maps items on a thread each, so that the latencies of their requests overlap.
fn in_parallel<T: Sync, U: Send>(items: &[T], map: impl Fn(&T) -> U + Sync) -> Vec<U> {
    if let [item] = items {
        return vec![map(item)];
    }
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(items.iter().map(|item| scope.spawn(|| map(item))));
        let join = |thread: std::thread::ScopedJoinHandle<'_, U>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}

/// How many requests are in flight at once.
const PARALLEL_REQUESTS: usize = 16;

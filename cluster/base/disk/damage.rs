//! Distinguishes damaged files from other reasons why a node does not open.

use std::io;
use std::path::Path;

use thiserror::Error;
use weir_consensus::raft::ReplicatedState;
use weir_journal::{Disk, Journal, ReplicaKey};

/// Where a data directory has the journal, and the meta group's state.
pub(crate) const JOURNAL_DIR: &str = "journal";
pub(crate) const META_DIR: &str = "meta";

#[derive(Debug, Error)]
#[error("{0}")]
struct Damaged(String);

/// The error for a file that is not as it was written. A newer format is no damage, and neither is a failed read.
pub(crate) fn damage(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, Damaged(what.into()))
}

/// Whether the error comes from [`damage`].
pub(crate) fn is_damage(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|source| source.is::<Damaged>())
}

/// Whether a folder has a journal. An operator may have prepared an empty one, as a link or a mount point.
pub(crate) fn has_segments(disk: &dyn Disk, path: &Path) -> bool {
    match disk.list(path) {
        Ok(names) => names.iter().any(|name| name.ends_with(".seg")),
        // Opening the journal reports any other error.
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Whether the journal has lost entries that a replica's state includes.
pub(crate) fn is_log_lost(journal: &Journal, key: ReplicaKey, machine: &dyn ReplicatedState) -> bool {
    let end = journal.state(key).last.map_or(0, |last| last.index);
    !machine.came_by_snapshot() && machine.position().is_ok_and(|position| position.index() > end)
}

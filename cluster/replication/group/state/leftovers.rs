//! The files beside a store in which its replacement was being built when a process ended.

use std::io;
use std::path::{Path, PathBuf};

use weir_storage::StoreFiles;

/// The files in which releases up to cluster version 10 have received snapshots.
const SNAPSHOT_EXTENSIONS: [&str; 5] = ["incoming", "incoming-0", "incoming-1", "incoming-2", "incoming-3"];

/// The file in which a copy of another replica's store is built.
pub(crate) fn rebuild_file(store: &Path) -> PathBuf {
    store.with_extension("rebuild")
}

/// Deletes them. Returns whether there was an unfinished copy.
pub(super) fn remove_leftovers(store: &Path, files: &dyn StoreFiles) -> io::Result<bool> {
    let had_copy = files.exists(&rebuild_file(store))?;
    let snapshots = SNAPSHOT_EXTENSIONS.map(|extension| store.with_extension(extension));
    for path in snapshots.into_iter().chain([rebuild_file(store)]) {
        match files.remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(had_copy)
}

//! Watches over a journal that has a volume of its own.
//!
//! A mount point without its volume looks like a lost journal. The node would rejoin as a new one, with a journal that the volume
//! hides once it is mounted. So a file in the data directory records that there should be a volume.

use std::io;
use std::path::Path;

use weir_journal::Disk;

use super::options::OpenError;
use crate::base::disk::{DiskSpace, JOURNAL_DIR, is_on_another_disk, write_atomically};

const MARKER_FILE: &str = "JOURNAL_VOLUME";
const FREE_BYTES: &str = "weir_journal_free_bytes";

/// Fails if the journal had a volume at the last start, and has none now. Files below the mount point may be those of an
/// older journal.
pub(super) fn check_mounted(disk: &dyn Disk, data_dir: &Path) -> Result<(), OpenError> {
    let journal = data_dir.join(JOURNAL_DIR);
    let marker = data_dir.join(MARKER_FILE);
    if disk.metadata(&marker).is_err() || is_on_another_disk(disk, data_dir, &journal) {
        return Ok(());
    }
    Err(OpenError::Replica(format!(
        "the journal's volume is not mounted at {}: mount it. If it is lost, mount an empty one. To go on without a \
         volume, delete {}",
        journal.display(),
        marker.display()
    )))
}

/// Records that the journal has a volume, once it has been opened there.
pub(super) fn record(disk: &dyn Disk, data_dir: &Path) -> io::Result<()> {
    let marker = data_dir.join(MARKER_FILE);
    let has_volume = is_on_another_disk(disk, data_dir, &data_dir.join(JOURNAL_DIR));
    if !has_volume || disk.metadata(&marker).is_ok() {
        return Ok(());
    }
    write_atomically(disk, data_dir, MARKER_FILE, b"The journal has a volume of its own.\n")
}

pub(super) fn describe_metrics() {
    metrics::describe_gauge!(FREE_BYTES, "free space on the journal's own volume");
}

/// Reports the volume's space, as all other reports are about the stores' disk. Returns whether it is full.
pub(super) fn report(volume: &DiskSpace, was_full: bool) -> bool {
    let Some(room) = volume.room() else {
        return false;
    };
    metrics::gauge!(FREE_BYTES).set(room.free_bytes as f64);
    let is_full = room.free_bytes < room.journal_limit_bytes();
    if is_full && !was_full {
        tracing::warn!(room.free_bytes, "the journal's own volume is full: enlarge it");
    }
    is_full
}

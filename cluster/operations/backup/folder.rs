//! Lists and removes the folder of one backup.

use std::fs::{self, File, TryLockError};
use std::io;

use weir_bucket::{Entry, Folder};

use super::names::{self, ListedPoint, PACKS, POINTS};
use super::{BackupError, failed};

/// How many requests are in flight at once.
pub(super) const PARALLEL_REQUESTS: usize = 16;

/// Maps items on a thread each, so that the latencies of their requests overlap.
pub(super) fn in_parallel<T: Sync, U: Send>(items: &[T], map: impl Fn(&T) -> U + Sync) -> Vec<U> {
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

pub(super) fn subfolder(folder: &Folder, name: &str) -> Result<Folder, BackupError> {
    folder.join(name).map_err(|source| failed(folder.path(), source))
}

pub(super) fn entries(folder: &Folder) -> Result<Vec<Entry>, BackupError> {
    folder.entries().map_err(|source| failed(folder.path(), source))
}

/// Lists a folder. `None` without permission to list it.
pub(super) fn entries_if_allowed(folder: &Folder) -> Result<Option<Vec<Entry>>, BackupError> {
    match folder.entries() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
        result => result.map(Some).map_err(|source| failed(folder.path(), source)),
    }
}

/// The path by which other functions are given a point of a chain.
pub(super) fn point_location(chain: &Folder, point: &ListedPoint) -> Result<Folder, BackupError> {
    subfolder(&subfolder(chain, POINTS)?, &point.name)
}

/// The points of a chain, in order, with the last one even if its file is missing.
pub(super) fn list_points(chain: &Folder) -> Result<Vec<ListedPoint>, BackupError> {
    let files = entries(chain)?;
    let marked = Vec::from_iter(files.iter().filter_map(|file| names::last_point_of(&file.name)));
    list_points_with(chain, &marked)
}

/// As [`list_points`], for a caller that knows which points are `marked` as the last.
pub(super) fn list_points_with(chain: &Folder, marked: &[ListedPoint]) -> Result<Vec<ListedPoint>, BackupError> {
    let mut points = list_points_after(chain, None)?;
    points.extend_from_slice(marked);
    points.sort();
    points.dedup();
    Ok(points)
}

/// The points whose files sort after that of a known one.
pub(super) fn list_points_after(chain: &Folder, known: Option<&ListedPoint>) -> Result<Vec<ListedPoint>, BackupError> {
    let folder = subfolder(chain, POINTS)?;
    let entries = folder.entries_after(known.map_or("", |point| &point.name));
    let entries = entries.map_err(|source| failed(folder.path(), source))?;
    Ok(entries
        .iter()
        .filter_map(|entry| ListedPoint::parse(&entry.name))
        .collect())
}

/// Whether a running backup has locked this folder. A bucket has no such locks.
pub(super) fn is_being_written(backup: &Folder) -> bool {
    let is_locked = |directory: File| matches!(directory.try_lock(), Err(TryLockError::WouldBlock));
    !backup.is_bucket() && File::open(backup.path()).is_ok_and(is_locked)
}

/// Removes a backup, and returns true, unless it is known to be running. Files that Weir did not write stay.
///
/// The manifest sorts first and the number last, so an interruption leaves an unfinished backup at the same position.
pub(super) fn remove_backup(backup: &Folder) -> io::Result<bool> {
    if is_being_written(backup) {
        return Ok(false);
    }
    // An operator has moved this backup elsewhere, so only the link is removed.
    if !backup.is_bucket() && backup.path().is_symlink() {
        return fs::remove_file(backup.path()).map(|()| true);
    }
    let mut files = backup.list()?;
    if files.iter().any(|file| file == POINTS || file == PACKS) {
        // The youngest file goes first, so a chain stays whole for as long as a bucket's retention period covers any point.
        for file in files.iter().rev().filter(|file| names::marks_finished(file)) {
            remove_file(backup, file)?;
        }
        remove_points(backup)?;
        files = backup.list()?;
    }
    for file in files.iter().filter(|file| names::is_backup_file(file)) {
        remove_file(backup, file)?;
    }
    if !backup.is_bucket() && backup.list()?.is_empty() {
        unless_missing(fs::remove_dir(backup.path()))?;
    }
    Ok(true)
}

/// Removes the points and the packs of a chain. After an interruption, no point is left without its packs.
fn remove_points(chain: &Folder) -> io::Result<()> {
    for name in [POINTS, PACKS, POINTS] {
        let folder = chain.join(name)?;
        let mut files = folder.list()?;
        files.retain(|file| names::is_point_or_pack(file));
        for batch in files.chunks(PARALLEL_REQUESTS) {
            let removed = in_parallel(batch, |file| remove_file(&folder, file));
            removed.into_iter().collect::<io::Result<()>>()?;
        }
        if !folder.is_bucket() {
            // It may be missing, or have a user's files.
            let _ = fs::remove_dir(folder.path());
        }
    }
    Ok(())
}

pub(super) fn remove_file(folder: &Folder, name: &str) -> io::Result<()> {
    unless_missing(folder.remove(name))
}

/// Another job may be removing the same backup.
fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

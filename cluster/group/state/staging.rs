//! Staging files: snapshots are written to a file of their own before one replaces the store.
//!
//! Several can exist at once. One may be complete and wait for Raft while another arrives, from a new leader or because
//! a response was lost. A file is deleted when its handle is dropped or, after a crash, at the next start.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use weir_storage::StoreFiles;

/// The limit on staging files of one replica. Normal operation never reaches it.
const MAX_FILES: u32 = 4;

/// Free disk space that receiving a snapshot never uses.
const MIN_FREE_BYTES: u64 = 32 << 20;

/// The file in which a copy of another replica's store is built.
pub(crate) fn rebuild_file(store: &Path) -> PathBuf {
    store.with_extension("rebuild")
}

/// The staging files of one replica.
#[derive(Debug)]
pub(super) struct Staging {
    /// Path of the store that they may replace.
    store: PathBuf,
    files: Arc<dyn StoreFiles>,
    used: Mutex<BTreeSet<u32>>,
    /// Whether an earlier process has left an unfinished copy, which is not reported yet.
    had_copy: AtomicBool,
}

/// One staging file. Dropping it deletes the file, unless it was moved away.
#[derive(Debug)]
pub(super) struct StagedFile {
    staging: Arc<Staging>,
    number: u32,
    path: PathBuf,
}

impl Staging {
    /// Opens the staging area. Deletes what a crash left behind.
    pub(super) fn open(store: &Path, files: &Arc<dyn StoreFiles>) -> io::Result<Arc<Self>> {
        let staging = Self {
            store: store.to_owned(),
            files: Arc::clone(files),
            used: Mutex::default(),
            had_copy: AtomicBool::new(files.exists(&rebuild_file(store))?),
        };
        // The last path is what earlier versions used.
        let leftovers = (0..MAX_FILES).map(|number| staging.path(number));
        for path in leftovers.chain([rebuild_file(store), store.with_extension("incoming")]) {
            remove_if_exists(&**files, &path)?;
        }
        Ok(Arc::new(staging))
    }

    /// Returns true once, if opening has deleted an unfinished copy.
    pub(super) fn take_interrupted_copy(&self) -> bool {
        self.had_copy.swap(false, Ordering::Relaxed)
    }

    fn path(&self, number: u32) -> PathBuf {
        self.store.with_extension(format!("incoming-{number}"))
    }

    /// Reserves the path of a new file.
    pub(super) fn file(self: &Arc<Self>) -> io::Result<StagedFile> {
        let mut used = self.used.lock();
        let free = (0..MAX_FILES).find(|number| !used.contains(number));
        let number = free.ok_or_else(|| io::Error::other("too many Raft snapshots are waiting to be installed"))?;
        used.insert(number);
        Ok(StagedFile {
            staging: Arc::clone(self),
            number,
            path: self.path(number),
        })
    }
}

impl StagedFile {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the disk has space for `bytes` more, and for the stores besides.
    pub(super) fn has_room(&self, bytes: u64) -> io::Result<bool> {
        let dir = self.path.parent().unwrap_or(Path::new("."));
        Ok(self.staging.files.free_bytes(dir)? >= bytes.saturating_add(MIN_FREE_BYTES))
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if let Err(error) = remove_if_exists(&*self.staging.files, &self.path) {
            tracing::warn!(path = %self.path.display(), %error, "removing a Raft snapshot file failed");
        }
        let mut used = self.staging.used.lock();
        used.remove(&self.number);
    }
}

fn remove_if_exists(files: &dyn StoreFiles, path: &Path) -> io::Result<()> {
    match files.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use weir_consensus::raft::{Position, ReplicatedState as _, SnapshotSink, Staged};
    use weir_storage::contract::Queries as _;
    use weir_storage::{RedbOptions, RedbStorage};

    use super::*;
    use crate::group::StreamsState;
    use crate::group::tests::newer_snapshot::machine_at;

    fn machine(dir: &Path, index: u64) -> StreamsState {
        let options = RedbOptions {
            path: dir.join("streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        machine_at(options, index)
    }

    fn send(from: &StreamsState, mut sink: Box<dyn SnapshotSink>) -> (Staged, Position) {
        let (position, source) = from.snapshot().unwrap();
        let mut cursor = Bytes::new();
        loop {
            let (chunk, next) = source.chunk(&cursor, 1 << 20).unwrap();
            sink.put(chunk).unwrap();
            match next {
                Some(next) => cursor = next,
                None => return (sink.finish().unwrap(), position),
            }
        }
    }

    fn incoming(dir: &Path) -> usize {
        let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().contains("incoming")).count()
    }

    #[test]
    fn later_snapshots_leave_staged_one_intact() {
        let [here, first, second] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let target = machine(here.path(), 3);
        let (whole, position) = send(&machine(first.path(), 7), target.receive().unwrap());
        let mut half = target.receive().unwrap();
        let (newer, newer_position) = send(&machine(second.path(), 9), target.receive().unwrap());
        half.put(Bytes::new()).unwrap();
        assert_eq!(incoming(here.path()), 3);
        target.install(whole, position.clone()).unwrap();
        assert_eq!(target.position().unwrap(), position);
        drop(half);
        target.install(newer, newer_position.clone()).unwrap();
        assert_eq!(target.position().unwrap(), newer_position);
        assert_eq!(incoming(here.path()), 0);
    }

    #[test]
    fn install_waits_for_running_store_copy() {
        let [here, from] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let target = machine(here.path(), 3);
        let source = machine(from.path(), 7);
        let (staged, position) = send(&source, target.receive().unwrap());
        let begun = std::sync::Barrier::new(2);
        std::thread::scope(|scope| {
            target.replace_file(|store| {
                scope.spawn(|| {
                    begun.wait();
                    target.install(staged, position).unwrap();
                });
                begun.wait();
                // The copy is slow, so an install that did not wait would overtake it.
                std::thread::sleep(std::time::Duration::from_millis(300));
                assert_eq!(store.replica().unwrap().rewrite(), Ok(true));
            });
        });
        drop(target);
        let options = RedbOptions {
            path: here.path().join("streams.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: true,
        };
        assert_eq!(RedbStorage::open(&options).unwrap().applied(), source.store().applied());
    }

    #[test]
    fn uninstalled_snapshots_are_deleted() {
        let [here, from] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let target = machine(here.path(), 3);
        drop(target.receive().unwrap());
        drop(send(&machine(from.path(), 7), target.receive().unwrap()));
        assert_eq!(incoming(here.path()), 0);
        let held: Vec<_> = std::iter::repeat_with(|| target.receive()).take(4).collect();
        assert!(held.iter().all(Result::is_ok));
        assert!(target.receive().is_err());
        drop((held, target));
        // Files as a crash leaves them.
        for number in 0..4 {
            std::fs::write(here.path().join(format!("streams.incoming-{number}")), "half").unwrap();
        }
        machine(here.path(), 3);
        assert_eq!(incoming(here.path()), 0);
    }
}

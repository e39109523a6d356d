//! Locks the data directory for one process, and checks that it keeps its kind of storage.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::fs::Mode;
use rustix::process::umask;
use thiserror::Error;

use crate::config::Storage;
use crate::exit::Exit;
use crate::ownership;

const LOCK_FILE: &str = "LOCK";

/// This file names the kind of storage that the directory was created for.
const STORAGE_FILE: &str = "STORAGE";

/// The file's content while a backup is being restored. No version of Weir opens such a directory.
const UNFINISHED: &str = "unfinished-restore";

/// The last file that a backup writes. It identifies a backup, which a node must not mistake for a data directory.
const BACKUP_FILE: &str = "backup.json";

/// It exists before the first start if it is the mount point of a volume.
const JOURNAL_FOLDER: &str = "journal";

/// Files that may exist in a directory without data. A node has its identity before it has a group, and the last entry
/// comes with a new file system. `RESTORE` records where an interrupted restore left objects.
const NO_DATA: [&str; 7] = [
    LOCK_FILE,
    STORAGE_FILE,
    ".gitignore",
    "RESERVE",
    "RESTORE",
    "identity.json",
    "lost+found",
];

/// Holds the lock until this is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    dir: PathBuf,
    lock: Arc<Mutex<Lock>>,
}

#[derive(Debug)]
struct Lock {
    file: File,
    /// The directory is locked too, as somebody may delete the file. `None` where the file system does not allow that.
    directory: Option<File>,
    /// The identity file of the node that owned the directory at the last check.
    identity: Vec<u8>,
}

/// Interval between checks of the lock file. Shorter than the time that a node waits before it repairs a replaced directory.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(400);

impl DataDir {
    /// Calls [`Self::verify`] periodically, until this is dropped.
    pub(crate) fn keep_locked(&self) -> impl Future<Output = ()> + use<> {
        let dir = self.dir.clone();
        let lock = Arc::downgrade(&self.lock);
        async move {
            while let Some(lock) = lock.upgrade() {
                let dir = dir.clone();
                let _ = tokio::task::spawn_blocking(move || verify(&dir, &lock)).await;
                tokio::time::sleep(LOCK_CHECK_INTERVAL).await;
            }
        }
    }

    /// Takes the lock again if its file was deleted or replaced.
    ///
    /// Ends the process at once if the directory has become another node's. A graceful shutdown would write into it.
    pub(crate) fn verify(&self) {
        verify(&self.dir, &self.lock);
    }
}

fn verify(dir: &Path, lock: &Mutex<Lock>) {
    if let Err(cause) = lock_state(lock).renew(dir) {
        tracing::error!(
            cause,
            "the data directory was replaced by another node's directory; exiting"
        );
        std::process::exit(Exit::DataDir as i32);
    }
}

fn lock_state(lock: &Mutex<Lock>) -> MutexGuard<'_, Lock> {
    lock.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_same_file(file: &File, path: &Path) -> bool {
    let id = |file: fs::Metadata| (file.dev(), file.ino());
    fs::metadata(path).map(id).ok() == file.metadata().map(id).ok()
}

impl Lock {
    /// Reacquires the lock if its file was deleted or replaced. Fails if the directory belongs to another node.
    fn renew(&mut self, dir: &Path) -> Result<(), String> {
        let identity = fs::read(dir.join("identity.json")).unwrap_or_default();
        if is_same_file(&self.file, &dir.join(LOCK_FILE)) {
            if identity != self.identity && node_uuid(&identity).is_some() {
                self.identity = identity;
            }
            return Ok(());
        }
        if let Some((own, current)) = node_uuid(&self.identity).zip(node_uuid(&identity))
            && own != current
        {
            return Err(format!("{} now holds the identity of a different node", dir.display()));
        }
        match self.reacquire(dir) {
            Err(error @ DataDirError::Held { .. }) => Err(error.to_string()),
            // The node reports a directory that is missing or inaccessible, and the next check tries again.
            _ => Ok(()),
        }
    }

    fn reacquire(&mut self, dir: &Path) -> Result<(), DataDirError> {
        let is_directory_locked = self
            .directory
            .as_ref()
            .is_some_and(|directory| is_same_file(directory, dir));
        if !is_directory_locked {
            self.directory = lock_directory(dir)?;
        }
        self.file = lock_file(dir)?;
        Ok(())
    }
}

/// The UUID in a directory's identity.
fn node_uuid(identity: &[u8]) -> Option<String> {
    let file: serde_json::Value = serde_json::from_slice(identity).ok()?;
    // The first releases wrote no checksum around it.
    let identity = file.get("identity").unwrap_or(&file);
    identity["uuid"].as_str().map(str::to_owned)
}

impl Drop for DataDir {
    /// A start that failed before it stored anything must not fix the directory's kind of storage.
    fn drop(&mut self) {
        if is_empty(&self.dir) && !is_unfinished(&self.dir) {
            // If the file stays, the next start ignores it.
            let _ = fs::remove_file(self.dir.join(STORAGE_FILE));
        }
        // Closing the file is not enough: a child process shares the lock between its fork and its exec.
        let lock = lock_state(&self.lock);
        for file in lock.directory.iter().chain([&lock.file]) {
            let _ = file.unlock();
        }
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
pub enum DataDirError {
    /// Another process has locked the directory.
    #[error("the data directory {} is in use by another process{}", dir.display(), owner_suffix(owner))]
    Held {
        /// The directory.
        dir: PathBuf,
        /// The other process's id, when it could be read.
        owner: String,
    },
    /// Its streams have another kind of storage, so it would look empty.
    #[error("the data directory {} holds streams with storage '{found}', not '{wanted}'", dir.display())]
    OtherStorage {
        /// The directory.
        dir: PathBuf,
        /// The kind it was created for.
        found: String,
        /// The configured kind.
        wanted: &'static str,
    },
    /// The streams are in `node-1`, `node-2`, ... below the directory, so it would look empty.
    #[error(
        "the data directory {} holds the streams of several nodes: start them with `weir dev --nodes N --data-dir {}`, or \
         choose another directory", dir.display(), quoted(dir)
    )]
    OfSeveral {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory has the streams of a single node, which several nodes would not find.
    #[error(
        "the data directory {} holds the streams of one node: start it without --nodes, and add others as `weir cluster add` \
         shows, or choose another directory with --data-dir", dir.display()
    )]
    OfOne {
        /// The directory.
        dir: PathBuf,
    },
    /// A node would not find the streams of a backup.
    #[error(
        "{} is a backup, not a data directory: restore it with `weir cluster restore {} --data-dir NEW`",
        dir.display(),
        quoted(dir)
    )]
    Backup {
        /// The directory.
        dir: PathBuf,
    },
    /// A restore did not finish.
    #[error(
        "the data directory {} is left from a failed or interrupted restore. Restore the backup into it again",
        dir.display()
    )]
    Unfinished {
        /// The directory.
        dir: PathBuf,
    },
    /// A backup can only be restored into an empty directory.
    #[error("the data directory {} is not empty: restore the backup into a new directory", dir.display())]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
    },
    /// It cannot be created, read or written.
    #[error("the data directory {} cannot be used: {cause}{}", dir.display(), ownership::advice(cause))]
    Unusable {
        /// The directory.
        dir: PathBuf,
        /// Why.
        cause: io::Error,
    },
}

fn owner_suffix(owner: &str) -> String {
    if owner.is_empty() {
        String::new()
    } else {
        format!(" (process {owner})")
    }
}

/// Whether the directory has data, of one node or of several.
pub(crate) fn has_streams(dir: &Path) -> bool {
    has_single_node_data(dir) || has_multi_node_data(dir)
}

/// Makes the files and directories that this process creates from now on private to their owner: they hold streams and keys.
pub fn create_files_private() {
    let others = Mode::RWXG | Mode::RWXO;
    umask(umask(others) | others);
}

fn is_unfinished(dir: &Path) -> bool {
    fs::read_to_string(dir.join(STORAGE_FILE)).is_ok_and(|text| text.trim() == UNFINISHED)
}

fn has_single_node_data(dir: &Path) -> bool {
    dir.join(STORAGE_FILE).is_file() && !is_empty(dir)
}

fn has_multi_node_data(dir: &Path) -> bool {
    has_single_node_data(&node_dir(dir, 1))
}

/// The directory of node `number`, where several nodes share a data directory.
pub fn node_dir(dir: &Path, number: u16) -> PathBuf {
    dir.join(format!("node-{number}"))
}

/// Whether the directory has no data. If it cannot be read, it may have some.
fn is_empty(dir: &Path) -> bool {
    let has_no_data = |entry: fs::DirEntry| match entry.file_name() {
        name if name == JOURNAL_FOLDER => is_empty(&entry.path()),
        name => NO_DATA.iter().any(|known| name == *known),
    };
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(has_no_data)))
}

/// Checks that several nodes may use subdirectories of this directory.
///
/// # Errors
/// When it has the streams of a single node, and of no others.
pub fn check_for_several(dir: &Path) -> Result<(), DataDirError> {
    if has_single_node_data(dir) && !has_multi_node_data(dir) {
        return Err(DataDirError::OfOne { dir: dir.to_owned() });
    }
    Ok(())
}

/// Creates the directory if it is missing, and locks it for this process.
pub(crate) fn take(dir: &Path, storage: Storage) -> Result<DataDir, DataDirError> {
    check_storage(lock(dir)?, storage)
}

/// Like [`take`], for a node that restores a backup at startup. An interrupted restore starts over.
pub(crate) fn take_for_restore(dir: &Path) -> Result<DataDir, DataDirError> {
    let taken = lock(dir)?;
    if is_unfinished(dir) {
        taken.discard_restore()?;
        taken.record_storage(Storage::Redb.name())?;
    }
    check_storage(taken, Storage::Redb)
}

/// Runs a restore into a directory that this process has locked. The directory cannot be served unless that succeeds.
pub(crate) fn while_unfinished<T>(dir: &Path, restore: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let record_storage = |storage| write_storage(dir, storage).map_err(|cause| format!("{}: {cause}", dir.display()));
    // A failed restore cleans up the directory, which would also delete existing data.
    if !is_empty(dir) {
        return Err(DataDirError::NotEmpty { dir: dir.to_owned() }.to_string());
    }
    record_storage(UNFINISHED)?;
    let restored = restore()?;
    record_storage(Storage::Redb.name())?;
    Ok(restored)
}

fn check_storage(taken: DataDir, storage: Storage) -> Result<DataDir, DataDirError> {
    let dir = taken.dir.clone();
    if is_unfinished(&dir) {
        return Err(DataDirError::Unfinished { dir });
    }
    let wanted = storage.name();
    match recorded_storage(&dir, storage) {
        Ok(found) if found == wanted => Ok(taken),
        Ok(found) => Err(DataDirError::OtherStorage { dir, found, wanted }),
        Err(cause) => Err(DataDirError::Unusable { dir, cause }),
    }
}

/// A path as one word of a shell command.
fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}

fn lock(dir: &Path) -> Result<DataDir, DataDirError> {
    if has_multi_node_data(dir) && !has_single_node_data(dir) {
        return Err(DataDirError::OfSeveral { dir: dir.to_owned() });
    }
    if dir.join(BACKUP_FILE).is_file() && !has_single_node_data(dir) {
        return Err(DataDirError::Backup { dir: dir.to_owned() });
    }
    create_files_private();
    create(dir).map_err(|cause| DataDirError::Unusable {
        dir: dir.to_owned(),
        cause,
    })?;
    ownership::warn_of_root(dir);
    let lock = Lock {
        directory: lock_directory(dir)?,
        file: lock_file(dir)?,
        identity: Vec::new(),
    };
    Ok(DataDir {
        dir: dir.to_owned(),
        lock: Arc::new(Mutex::new(lock)),
    })
}

/// Creates the directory if it is missing. Before its first use, checks that the names of new files can be made durable.
fn create(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    if !is_empty(dir) {
        return Ok(());
    }
    File::open(dir)?.sync_all().map_err(|cause| match cause.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => io::Error::other(
            "its file system cannot sync directories, so a crash could lose data; choose a directory on a local disk",
        ),
        _ => cause,
    })
}

fn lock_directory(dir: &Path) -> Result<Option<File>, DataDirError> {
    let Ok(directory) = File::open(dir) else {
        return Ok(None);
    };
    match directory.try_lock() {
        Ok(()) => Ok(Some(directory)),
        Err(TryLockError::WouldBlock) => Err(DataDirError::Held {
            dir: dir.to_owned(),
            owner: File::open(dir.join(LOCK_FILE))
                .map(|mut file| read_pid(&mut file))
                .unwrap_or_default(),
        }),
        Err(TryLockError::Error(_)) => Ok(None),
    }
}

fn lock_file(dir: &Path) -> Result<File, DataDirError> {
    let unusable = |cause| DataDirError::Unusable {
        dir: dir.to_owned(),
        cause,
    };
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(dir.join(LOCK_FILE))
        .map_err(unusable)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(DataDirError::Held {
                dir: dir.to_owned(),
                owner: read_pid(&mut file),
            });
        }
        Err(TryLockError::Error(cause)) => return Err(unusable(cause)),
    }
    match write_pid(&mut file) {
        // Existing data can be served even from a full disk.
        Err(cause) if matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {}
        written => written.map_err(unusable)?,
    }
    Ok(file)
}

/// Locks a directory for a restore. It must be empty, or left from an unfinished restore. It cannot be served until
/// [`DataDir::keep`] is called.
pub fn take_new(dir: &Path) -> Result<DataDir, DataDirError> {
    let not_empty = || DataDirError::NotEmpty { dir: dir.to_owned() };
    if dir.exists() && !is_empty(dir) && !is_unfinished(dir) {
        return Err(not_empty());
    }
    let taken = lock(dir)?;
    if is_unfinished(dir) {
        taken.discard_restore()?;
    }
    if !is_empty(dir) {
        return Err(not_empty());
    }
    taken.record_storage(UNFINISHED)?;
    Ok(taken)
}

impl DataDir {
    fn discard_restore(&self) -> Result<(), DataDirError> {
        weir_cluster::Restore::discard(&self.dir).map_err(|cause| DataDirError::Unusable {
            dir: self.dir.clone(),
            cause,
        })
    }

    /// Marks the restore as complete, so that the directory can be served.
    pub fn keep(self) -> Result<(), DataDirError> {
        ownership::give_to_owner(&self.dir).map_err(|cause| DataDirError::Unusable {
            dir: self.dir.clone(),
            cause,
        })?;
        self.record_storage(Storage::Redb.name())
    }

    fn record_storage(&self, storage: &str) -> Result<(), DataDirError> {
        write_storage(&self.dir, storage).map_err(|cause| DataDirError::Unusable {
            dir: self.dir.clone(),
            cause,
        })
    }
}

/// Writes this process's id into the lock file. It is only for error messages; the lock itself is the kernel's.
fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{}", std::process::id())
}

/// The kind of storage that the directory was created for. If none is recorded, records `storage`. An empty file is left by
/// a process that died while writing it, and a directory without data may change its kind.
fn recorded_storage(dir: &Path, storage: Storage) -> io::Result<String> {
    let path = dir.join(STORAGE_FILE);
    let found = match fs::read_to_string(&path) {
        Ok(text) => text.trim().to_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(error),
    };
    if !found.is_empty() && (found == storage.name() || !is_empty(dir)) {
        return Ok(found);
    }
    write_storage(dir, storage.name())?;
    Ok(storage.name().to_owned())
}

fn write_storage(dir: &Path, storage: &str) -> io::Result<()> {
    let mut file = File::create(dir.join(STORAGE_FILE))?;
    writeln!(file, "{storage}")?;
    file.sync_all()
}

fn read_pid(file: &mut File) -> String {
    let mut text = String::new();
    match file.read_to_string(&mut text) {
        Ok(_) if text.trim().bytes().all(|byte| byte.is_ascii_digit()) => text.trim().to_owned(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_exclusive_until_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let lock = take(&path, Storage::Redb).unwrap();
        let error = take(&path, Storage::Redb).expect_err("locked twice");
        let expected = format!(
            "the data directory {} is in use by another process (process {})",
            path.display(),
            std::process::id()
        );
        assert_eq!(error.to_string(), expected);
        drop(lock);
        take(&path, Storage::Redb).unwrap();
    }

    /// Fails if the directory now belongs to another node or process.
    #[test]
    fn renew_relocks_replaced_directory_of_same_node() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("data");
        let taken = take(&dir, Storage::Redb).unwrap();
        lock_state(&taken.lock).identity = br#"{"uuid":"own"}"#.to_vec();
        let renew = || lock_state(&taken.lock).renew(&dir);
        fs::remove_file(dir.join(LOCK_FILE)).unwrap();
        take(&dir, Storage::Redb).expect_err("the directory itself is locked");
        renew().unwrap();
        let replace_by = |uuid: &str| {
            fs::remove_dir_all(&dir).unwrap();
            assert!(renew().is_ok() && !dir.exists());
            fs::create_dir(&dir).unwrap();
            fs::write(
                dir.join("identity.json"),
                format!(r#"{{"identity":{{"uuid":"{uuid}"}}}}"#),
            )
            .unwrap();
        };
        replace_by("own");
        renew().unwrap();
        take(&dir, Storage::Redb).expect_err("it is locked");
        replace_by("other");
        assert!(renew().unwrap_err().contains("identity of a different node"));
        replace_by("own");
        let _other = take(&dir, Storage::Redb).unwrap();
        assert!(renew().unwrap_err().contains("in use by another process"));
    }

    #[test]
    fn take_refuses_regular_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "").unwrap();
        let error = take(&path, Storage::Redb).expect_err("locked a file").to_string();
        assert!(error.contains("cannot be used"), "{error}");
    }

    #[test]
    fn take_refuses_other_storage_kind() {
        let dir = tempfile::tempdir().unwrap();
        // Left by a process that died before it wrote the kind.
        fs::write(dir.path().join(STORAGE_FILE), "").unwrap();
        let taken = take(dir.path(), Storage::File).unwrap();
        fs::write(dir.path().join("data"), "").unwrap();
        drop(taken);
        drop(take(dir.path(), Storage::File).unwrap());
        let error = take(dir.path(), Storage::Redb)
            .expect_err("opened with another storage")
            .to_string();
        assert!(
            error.ends_with("holds streams with storage 'file', not 'redb'"),
            "{error}"
        );
    }

    #[test]
    fn empty_directory_accepts_any_storage_kind() {
        let dir = tempfile::tempdir().unwrap();
        drop(take(dir.path(), Storage::File).unwrap());
        assert!(!dir.path().join(STORAGE_FILE).exists());
        // Left by a process that was killed before it stored anything.
        fs::write(dir.path().join(STORAGE_FILE), "file\n").unwrap();
        let _taken = take(dir.path(), Storage::Redb).unwrap();
        assert_eq!(fs::read_to_string(dir.path().join(STORAGE_FILE)).unwrap(), "redb\n");
    }

    #[test]
    fn restore_accepts_only_an_empty_volume_for_the_journal() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("journal/lost+found")).unwrap();
        drop(take_new(dir.path()).unwrap());
        fs::write(dir.path().join("journal/1.seg"), "").unwrap();
        assert!(matches!(take_new(dir.path()), Err(DataDirError::NotEmpty { .. })));
    }

    #[test]
    fn take_refuses_unfinished_restore() {
        let dir = tempfile::tempdir().unwrap();
        let refused = |taken: Result<DataDir, DataDirError>| taken.expect_err("taken").to_string();
        // A restore that wrote nothing.
        drop(take_new(dir.path()).unwrap());
        let taken = take_new(dir.path()).unwrap();
        fs::write(dir.path().join("data"), "").unwrap();
        drop(taken);
        assert!(refused(take(dir.path(), Storage::Redb)).contains("interrupted restore"));
        assert!(refused(take_new(dir.path())).contains("is not empty"));
        fs::remove_file(dir.path().join("data")).unwrap();
        let taken = take_new(dir.path()).unwrap();
        fs::write(dir.path().join("data"), "").unwrap();
        taken.keep().unwrap();
        take(dir.path(), Storage::Redb).unwrap();
    }

    #[test]
    fn single_and_multi_node_layouts_are_not_confused() {
        let home = tempfile::tempdir().unwrap();
        let store = |dir: &Path| {
            let _taken = take(dir, Storage::Redb).unwrap();
            fs::write(dir.join("data"), "").unwrap();
        };
        let one = home.path().join("one");
        let several = home.path().join("several");
        assert!(!has_streams(&one));
        store(&one);
        store(&node_dir(&several, 1));
        assert!(has_streams(&one) && has_streams(&several));
        let error = check_for_several(&one).expect_err("passed over one").to_string();
        assert!(
            error.contains("holds the streams of one node: start it without --nodes"),
            "{error}"
        );
        let error = take(&several, Storage::Redb)
            .expect_err("passed over several")
            .to_string();
        assert!(
            error.contains("holds the streams of several nodes: start them with `weir dev --nodes"),
            "{error}"
        );
        // With data of both kinds, either may be started.
        store(&node_dir(&one, 1));
        check_for_several(&one).unwrap();
        take(&one, Storage::Redb).unwrap();
        check_for_several(&home.path().join("new")).unwrap();
    }
}

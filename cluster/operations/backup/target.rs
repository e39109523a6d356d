//! The folder that a backup is being written to.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::time::SystemTime;

use parking_lot::Mutex;
use weir_bucket::{FileWriter, Folder};

use super::manifest::is_unfinished;
use super::names::{FILE, UNFINISHED_FILE, group_name, group_of};
use super::slots::Ownerships;
use super::verify::verify;
use super::{BackupError, GroupFile, Manifest, failed};

const TAKEN: &str = "another backup is being written to it";

/// A folder that one backup has claimed exclusively.
pub struct Target {
    folder: Folder,
    claim: Claim,
    begun_at: SystemTime,
    /// The groups whose files this backup has stored, and so may replace.
    stored: Mutex<BTreeSet<u64>>,
    /// The slots of each group whose file is verified.
    ownerships: Mutex<Ownerships>,
}

enum Claim {
    /// A locked directory.
    Lock { _directory: File },
    /// A bucket has no locks, so the later of two backups takes over. It writes its random number into a file, and the earlier
    /// one stops when it reads that. A request of the earlier one may still arrive, so neither replaces the other's files.
    Mark(String),
}

impl Target {
    /// Creates the folder, and clears it of an interrupted backup.
    ///
    /// # Errors
    /// [`BackupError`], also if anything else is in it.
    pub fn begin(folder: Folder) -> Result<Self, BackupError> {
        let claim = claim(&folder).map_err(|source| failed(folder.path(), source))?;
        Ok(Self {
            folder,
            claim,
            begun_at: SystemTime::now(),
            stored: Mutex::default(),
            ownerships: Mutex::default(),
        })
    }

    /// Where the backup is written.
    #[must_use]
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Begins a group's file.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn create_group(&self, group: u64) -> Result<FileWriter, BackupError> {
        let name = group_name(group);
        let file = if self.folder.is_bucket() && !self.stored.lock().contains(&group) {
            self.folder.create_new(&name)
        } else {
            self.folder.create(&name)
        };
        file.map_err(|source| self.failed(source))
    }

    /// Completes a group's file, and verifies what was stored.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn finish_group(&self, file: FileWriter, cluster: &str, group: u64) -> Result<GroupFile, BackupError> {
        self.check_claim()
            .and_then(|()| file.finish())
            .map_err(|source| self.failed(source))?;
        self.stored.lock().insert(group);
        let (file, ownership) = verify(&self.folder, cluster, group, |_| {})?;
        self.ownerships.lock().insert(group, ownership);
        Ok(file)
    }

    /// Whether the groups that are stored have every slot exactly once. If not, a group was split during the backup.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.ownerships.lock().is_whole()
    }

    /// Whether a group's file is missing, or outdated now that the group has this many slots.
    #[must_use]
    pub fn is_outdated(&self, group: u64, slots: usize, has_children: bool) -> bool {
        self.ownerships.lock().is_outdated(group, slots, has_children)
    }

    /// Completes the backup, and fills in the times of `manifest`.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn finish(&self, manifest: &mut Manifest) -> Result<(), BackupError> {
        // A caller may have written the files by other means.
        if self.ownerships.lock().len() == manifest.groups.len() && !self.is_whole() {
            return Err(self.failed(io::Error::other(super::slots::INCONSISTENT)));
        }
        self.check_files(manifest).map_err(|source| self.failed(source))?;
        manifest.provenance.set_run(self.begun_at..SystemTime::now());
        if self.folder.is_bucket() {
            return self.put_manifest(manifest).map_err(|source| self.failed(source));
        }
        manifest.write(self.folder.path())?;
        // The directory's own entry must be durable before older backups are removed. Its parent may be unreadable.
        if let Some(parent) = self.folder.parent() {
            let _ = File::open(parent.path()).and_then(|parent| parent.sync_all());
        }
        Ok(())
    }

    /// Files that were verified hours ago may have been removed since.
    fn check_files(&self, manifest: &Manifest) -> io::Result<()> {
        self.check_claim()?;
        let files = self.folder.entries()?;
        let group_bytes = files.iter().filter_map(|file| group_of(&file.name).zip(file.bytes));
        match find_bad_file(manifest, &group_bytes.collect()) {
            Some(problem) => Err(io::Error::other(format!(
                "it was changed while the backup was written: {problem}"
            ))),
            None => Ok(()),
        }
    }

    fn put_manifest(&self, manifest: &Manifest) -> io::Result<()> {
        let mut file = self.folder.create_new(FILE)?;
        file.write_all(&manifest.text()?)?;
        file.finish()?;
        // A backup that takes over writes its mark before it checks for a manifest, so one of the two detects the other.
        if !self.has_claim()? {
            self.folder.remove(FILE)?;
            return Err(io::Error::other(TAKEN));
        }
        // With credentials that may write but not delete, the mark stays. That does no harm.
        let _ = self.folder.remove(UNFINISHED_FILE);
        Ok(())
    }

    /// Removes what a failed backup has written. The next backup removes whatever is left.
    pub fn abandon(self) {
        let _ = self.check_claim().and_then(|()| remove_leftovers(&self.folder, None));
    }

    /// Converts an I/O error into an error that names this folder.
    #[must_use]
    pub fn failed(&self, source: io::Error) -> BackupError {
        let source = match source.kind() {
            io::ErrorKind::AlreadyExists => io::Error::other(TAKEN),
            _ => source,
        };
        failed(self.folder.path(), source)
    }

    fn check_claim(&self) -> io::Result<()> {
        if self.has_claim()? {
            Ok(())
        } else {
            Err(io::Error::other(TAKEN))
        }
    }

    fn has_claim(&self) -> io::Result<bool> {
        let Claim::Mark(mark) = &self.claim else {
            return Ok(true);
        };
        match self.folder.read(UNFINISHED_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            stored => Ok(stored? == mark.as_bytes()),
        }
    }
}

/// Describes the first file of the manifest that is missing or has another size.
pub(super) fn find_bad_file(manifest: &Manifest, group_bytes: &BTreeMap<u64, u64>) -> Option<String> {
    (1..).zip(&manifest.groups).find_map(|(group, written)| {
        let name = group_name(group);
        match group_bytes.get(&group) {
            None => Some(format!("{name} is missing")),
            Some(bytes) if *bytes != written.bytes => Some(format!("{name} has {bytes} of {} bytes", written.bytes)),
            Some(_) => None,
        }
    })
}

fn claim(folder: &Folder) -> io::Result<Claim> {
    if folder.is_bucket() {
        leftovers(folder)?;
        let mark = uuid::Uuid::new_v4().to_string();
        folder.write(UNFINISHED_FILE, mark.as_bytes())?;
        remove_leftovers(folder, Some(UNFINISHED_FILE))?;
        return Ok(Claim::Mark(mark));
    }
    fs::create_dir_all(folder.path())?;
    let directory = File::open(folder.path())?;
    // Some network file systems cannot lock a directory, which is no reason to have no backup.
    if let Err(TryLockError::WouldBlock) = directory.try_lock() {
        return Err(io::Error::other(TAKEN));
    }
    remove_leftovers(folder, None)?;
    Ok(Claim::Lock { _directory: directory })
}

/// The files of an unfinished backup. Fails if the folder has anything else.
fn leftovers(folder: &Folder) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in folder.entries()?.into_iter().filter(|entry| entry.name != "lost+found") {
        // In a bucket with versioning, MinIO still lists a folder whose objects were all deleted.
        if entry.bytes.is_none() && folder.is_bucket() && folder.join(&entry.name)?.entries()?.is_empty() {
            continue;
        }
        if entry.bytes.is_none() || !is_unfinished(folder, &entry.name)? {
            return Err(io::Error::new(io::ErrorKind::DirectoryNotEmpty, "it is not empty"));
        }
        names.push(entry.name);
    }
    Ok(names)
}

fn remove_leftovers(folder: &Folder, except: Option<&str>) -> io::Result<()> {
    let names = leftovers(folder)?;
    names
        .iter()
        .filter(|name| Some(name.as_str()) != except)
        .try_for_each(|name| folder.remove(name))
}

//! The folder that a backup is being written to.

use std::fs::{self, File, TryLockError};
use std::io;

use weir_bucket::{FileWriter, Folder};

use super::manifest::{FILE, UNFINISHED_FILE, failed, group_name, is_unfinished};
use super::verify::verify;
use super::{BackupError, GroupFile, Manifest};

const TAKEN: &str = "another backup is being written to it";

/// A folder that one backup has for itself.
pub struct Target {
    folder: Folder,
    claim: Claim,
}

enum Claim {
    /// A locked directory.
    Lock { _directory: File },
    /// A bucket has no locks, so the later of two backups takes over. It writes its random number into a file, and the earlier
    /// one stops when it finds that.
    Mark(String),
}

impl Target {
    /// Creates the folder, and clears it of an interrupted backup.
    ///
    /// # Errors
    /// [`BackupError`], also if anything else is in it.
    pub fn begin(folder: Folder) -> Result<Self, BackupError> {
        let claim = claim(&folder).map_err(|source| failed(folder.path(), source))?;
        Ok(Self { folder, claim })
    }

    /// Begins a group's file.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn create_group(&self, group: u64) -> Result<FileWriter, BackupError> {
        self.folder
            .create(&group_name(group))
            .map_err(|source| self.failed(source))
    }

    /// Completes a group's file, and verifies what was stored: nodes of older releases send damaged data unchecked.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn finish_group(&self, file: FileWriter, cluster: &str, group: u64) -> Result<GroupFile, BackupError> {
        self.check_claim()
            .and_then(|()| file.finish())
            .map_err(|source| self.failed(source))?;
        verify(&self.folder, cluster, group, |_| {})
    }

    /// Completes the backup.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn finish(&self, manifest: &Manifest) -> Result<(), BackupError> {
        if !self.folder.is_bucket() {
            return manifest.write(self.folder.path());
        }
        let written = self
            .check_claim()
            .and_then(|()| self.folder.write(FILE, &manifest.text()?));
        written.map_err(|source| self.failed(source))?;
        // Keys that may write but not delete leave it behind, where it does no harm.
        let _ = self.folder.remove(UNFINISHED_FILE);
        Ok(())
    }

    /// Removes what a failed backup has written. The next one removes what stays.
    pub fn abandon(self) {
        let _ = self.check_claim().and_then(|()| remove_leftovers(&self.folder));
    }

    /// An error of this folder.
    #[must_use]
    pub fn failed(&self, source: io::Error) -> BackupError {
        failed(self.folder.path(), source)
    }

    fn check_claim(&self) -> io::Result<()> {
        let Claim::Mark(mark) = &self.claim else {
            return Ok(());
        };
        match self.folder.read(UNFINISHED_FILE) {
            Ok(found) if found == mark.as_bytes() => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::other(TAKEN)),
        }
    }
}

fn claim(folder: &Folder) -> io::Result<Claim> {
    if folder.is_bucket() {
        remove_leftovers(folder)?;
        let mark = uuid::Uuid::new_v4().to_string();
        folder.write(UNFINISHED_FILE, mark.as_bytes())?;
        return Ok(Claim::Mark(mark));
    }
    fs::create_dir_all(folder.path())?;
    let directory = File::open(folder.path())?;
    // Some network file systems cannot lock a directory, which is no reason to have no backup.
    if let Err(TryLockError::WouldBlock) = directory.try_lock() {
        return Err(io::Error::other(TAKEN));
    }
    remove_leftovers(folder)?;
    Ok(Claim::Lock { _directory: directory })
}

/// Removes the files of an unfinished backup. Fails, and removes nothing, if the folder has anything else.
fn remove_leftovers(folder: &Folder) -> io::Result<()> {
    let mut names = folder.list()?;
    names.retain(|name| name != "lost+found");
    if !names.iter().all(|name| is_unfinished(folder, name)) {
        return Err(io::Error::other(
            "there is something in it already. Give an empty place, or use --keep for a series of backups",
        ));
    }
    names.iter().try_for_each(|name| folder.remove(name))
}

//! A folder of backups, each in a folder that is named by its time and its cluster: `2026-12-25T03-00-00Z-1a2b3c4d`.

use std::{fs, io};

use weir_bucket::Folder;

use super::BackupError;
use super::manifest::{FILE, UNFINISHED_FILE, failed};

/// The time in a name, with 0 for each digit.
const TIME: &str = "0000-00-00T00-00-00Z-";

/// How much of the cluster's id a name has.
const CLUSTER_DIGITS: usize = 8;

/// Backups of one cluster or several.
#[derive(Debug, Clone)]
pub struct Series(pub Folder);

/// The cluster in a backup's name; `None` for any other name.
fn cluster_of(name: &str) -> Option<&str> {
    let (time, cluster) = name.split_at_checked(TIME.len())?;
    let fits = |(letter, wanted): (char, char)| letter == wanted || (wanted == '0' && letter.is_ascii_digit());
    (time.chars().zip(TIME.chars()).all(fits) && cluster.len() == CLUSTER_DIGITS).then_some(cluster)
}

fn is_complete(folder: &Folder) -> io::Result<bool> {
    Ok(folder.list()?.iter().any(|name| name == FILE))
}

impl Series {
    /// The name for a backup that begins at an RFC 3339 time in UTC.
    #[must_use]
    pub fn name(cluster: &str, begun_at: &str) -> String {
        format!("{}-{cluster:.CLUSTER_DIGITS$}", begun_at.replace(':', "-"))
    }

    /// The folder itself if it is a backup, and otherwise the newest complete one in it.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn latest(self) -> Result<Folder, BackupError> {
        // Reading a backup needs no right to list.
        if self.0.open(FILE).is_ok() {
            return Ok(self.0);
        }
        let find = || {
            for name in self.0.list()?.iter().rev().filter(|name| cluster_of(name).is_some()) {
                let backup = self.0.join(name)?;
                if is_complete(&backup)? {
                    return Ok(backup);
                }
            }
            Ok(self.0.clone())
        };
        find().map_err(|source| failed(self.0.path(), source))
    }

    /// Keeps the backup `newest`, and the latest complete ones before it up to `keep` in all. Removes that cluster's other
    /// earlier ones, and returns their names.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn prune(&self, newest: &str, keep: usize) -> Result<Vec<String>, BackupError> {
        let prune = || {
            let (mut kept, mut removed) = (1, Vec::new());
            let names = self.0.list()?.into_iter().rev();
            for name in names.filter(|name| name.as_str() < newest && cluster_of(name) == cluster_of(newest)) {
                let backup = self.0.join(&name)?;
                if kept < keep && is_complete(&backup)? {
                    kept += 1;
                } else {
                    remove(&backup)?;
                    removed.push(name);
                }
            }
            Ok(removed)
        };
        prune().map_err(|source| failed(self.0.path(), source))
    }
}

/// The manifest sorts first, so what an interruption leaves is not taken for a backup. Files that Weir did not write stay.
fn remove(backup: &Folder) -> io::Result<()> {
    for name in backup.list()? {
        let is_group = name
            .strip_prefix("group-")
            .is_some_and(|number| number.parse::<u64>().is_ok());
        if is_group || name == FILE || name == UNFINISHED_FILE {
            backup.remove(&name)?;
        }
    }
    if !backup.is_bucket() && backup.list()?.is_empty() {
        fs::remove_dir(backup.path())?;
    }
    Ok(())
}

//! Removes the old members of a series.

use std::time::{Duration, SystemTime};
use std::{fs, io};

use weir_bucket::{Entry, Folder};

use super::manifest::failed;
use super::member::{Member, begun_at, cluster_of, entries, is_backup_file, marks_finished};
use super::points::{self, PACKS, POINTS};
use super::{BackupError, BackupState, Keep, Retention, Series, Target};

impl Series {
    /// Keeps the backup `newest` and the complete ones before it, up to `keep` in all, and whatever a job that takes points
    /// keeps. Removes the same cluster's older backups, and its unfinished ones before `newest`. Returns the names of the
    /// removed backups.
    ///
    /// # Errors
    /// If `newest` is not complete, which removes nothing, or if a file cannot be removed.
    pub fn prune(&self, newest: &str, keep: usize) -> Result<Vec<String>, BackupError> {
        let entries = entries(&self.0)?;
        let members = self.announce(&entries, newest)?;
        let cluster = cluster_of(newest).unwrap_or_default();
        let is_recording =
            |member: &&Member| member.is_chain() || member.file_names().any(|file| Retention::parse(file).is_some());
        let Some(chain) = members.iter().rfind(is_recording) else {
            self.forget_retention(&entries, cluster);
            return self.remove_surplus(&members, newest, keep, None);
        };
        let given = Retention {
            copies: keep,
            time: Duration::ZERO,
        };
        let recorded = Retention::last_of(&members);
        let retention = given.union(recorded.unwrap_or(given)).raised(&entries, cluster);
        // A later point without `--keep` must not remove what this backup keeps.
        if recorded.is_some_and(|recorded| recorded != retention) {
            self.record(retention, &entries, chain)?;
        }
        self.remove_surplus(&members, newest, retention.copies, Some(retention.time))
    }

    /// As [`Series::prune`], for the chain `newest`, which then records the retention.
    #[doc(hidden)]
    pub fn retain(&self, newest: &str, keep: Keep) -> Result<Vec<String>, BackupError> {
        let entries = entries(&self.0)?;
        let members = self.announce(&entries, newest)?;
        let cluster = cluster_of(newest).unwrap_or_default();
        let retention = match keep {
            Keep::Given(given) => given,
            Keep::Recorded(default) => Retention::last_of(&members)
                .unwrap_or(default)
                .raised(&entries, cluster),
        };
        if let Some(chain) = members.last() {
            self.record(retention, &entries, chain)?;
        }
        self.remove_surplus(&members, newest, retention.copies, Some(retention.time))
    }

    /// Removes a cluster's interrupted full copies from a directory, where they take the room of the next one. Returns the name of
    /// one that is still running. A bucket has no locks to tell the two apart.
    #[doc(hidden)]
    pub fn remove_interrupted(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        if self.0.is_bucket() {
            return Ok(None);
        }
        let mut running = None;
        let members = self.members(&entries(&self.0)?)?.into_iter();
        for member in members.filter(|member| member.is_of(cluster) && member.is_unfinished()) {
            if Target::is_locked(member.folder.path()) {
                running = Some(member.name);
            } else if member.has_file(PACKS) && points::list(&member.folder, None)?.is_empty() {
                // It may have been finished since the listing. Pruning reports what cannot be removed.
                let _ = remove(&member.folder);
            }
        }
        Ok(running)
    }

    /// The last finished backup of another cluster. No job of this one removes it.
    #[doc(hidden)]
    pub fn last_foreign(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        let mut members = self.members(&entries(&self.0)?)?.into_iter();
        let foreign = members.rfind(|member| !member.is_of(cluster) && !member.is_unfinished());
        Ok(foreign.map(|member| member.name))
    }

    /// Adds `newest` to the index, and returns the members of the same cluster up to it.
    fn announce(&self, entries: &[Entry], newest: &str) -> Result<Vec<Member>, BackupError> {
        let mut members = self.members(entries)?;
        members.retain(|member| cluster_of(&member.name) == cluster_of(newest));
        let position = members.iter().position(|member| member.name == newest);
        members.truncate(position.map_or(0, |index| index + 1));
        self.extend_index(entries, &members);
        Ok(members)
    }

    fn remove_surplus(
        &self,
        members: &[Member],
        newest: &str,
        keep: usize,
        time: Option<Duration>,
    ) -> Result<Vec<String>, BackupError> {
        let since = time.map(|time| SystemTime::now().checked_sub(time).unwrap_or(SystemTime::UNIX_EPOCH));
        // A job prunes after every point, while checking a chain lists all its files.
        if members.last().is_some_and(Member::is_chain) && surplus(members, keep, since, |_| true).is_empty() {
            return Ok(Vec::new());
        }
        let is_complete = |member: &Member| member.describe().state == BackupState::Complete;
        if !members.last().is_some_and(is_complete) {
            let refusal = io::Error::other("it is not complete, so no earlier backup is removed");
            return Err(failed(&self.0.path().join(newest), refusal));
        }
        let mut removed = Vec::new();
        let entries = entries(&self.0)?;
        for member in surplus(members, keep, since, is_complete) {
            // One that is in the index and unfinished has lost its files.
            if !member.is_unfinished() {
                self.prune_index(&entries, member);
            }
            if remove(&member.folder).map_err(|source| failed(member.folder.path(), source))? {
                removed.push(member.name.clone());
            }
        }
        Ok(removed)
    }
}

/// The members to remove, the latest first. The last member is complete.
fn surplus(
    members: &[Member],
    keep: usize,
    since: Option<SystemTime>,
    is_complete: impl Fn(&Member) -> bool,
) -> Vec<&Member> {
    let mut surplus = Vec::new();
    let mut kept = 0;
    let mut reaches_since = false;
    for member in members.iter().rev() {
        if member.is_unfinished() || (kept >= keep && reaches_since) {
            surplus.push(member);
        } else if kept == 0 || is_complete(member) {
            kept += 1;
            reaches_since |= since.is_none_or(|since| begun_at(&member.name).is_some_and(|begun| begun <= since));
        }
    }
    surplus
}

/// Removes a backup, unless it is known to be running. Files that Weir did not write stay.
///
/// The manifest sorts first and the number last, so an interruption leaves an unfinished backup at the same position.
pub(super) fn remove(backup: &Folder) -> io::Result<bool> {
    if !backup.is_bucket() && Target::is_locked(backup.path()) {
        return Ok(false);
    }
    // An operator has moved this backup elsewhere, so only the link is removed.
    if !backup.is_bucket() && backup.path().is_symlink() {
        return fs::remove_file(backup.path()).map(|()| true);
    }
    let mut names = backup.list()?;
    if names.iter().any(|name| name == POINTS || name == PACKS) {
        for name in names.iter().filter(|name| marks_finished(name)) {
            remove_file(backup, name)?;
        }
        points::remove_points(backup)?;
        names = backup.list()?;
    }
    for name in names.iter().filter(|name| is_backup_file(name)) {
        remove_file(backup, name)?;
    }
    if !backup.is_bucket() && backup.list()?.is_empty() {
        unless_missing(fs::remove_dir(backup.path()))?;
    }
    Ok(true)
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

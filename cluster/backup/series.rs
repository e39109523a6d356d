//! A folder of backups, each in a folder that is named by its time and its cluster: `2026-12-25T03-00-00Z-1a2b3c4d`.
//!
//! Clocks may be wrong, so the order comes from a file `number-N` in each backup. It is a name rather than content: a listing
//! shows it, also for a backup that is unfinished, damaged or archived.
//!
//! Older releases write no number. A new backup first numbers the unnumbered ones, in the order of their names. So a backup
//! without a number was made after all numbered ones.
//!
//! A member is a single backup, or a [chain](super::points) of points.

use std::time::{Duration, SystemTime};
use std::{fs, io};

use weir_bucket::{Entry, Folder};

use super::manifest::{FILE, UNFINISHED_FILE, failed, group_name};
use super::points::{self, ListedPoint, PACKS, POINTS};
use super::{BackupError, Latest, Manifest, Target};

/// The pattern of the time in a backup's name, with 0 for each digit.
const TIME_PATTERN: &str = "0000-00-00T00-00-00Z-";

/// How many digits of the cluster's id a backup's name has.
const CLUSTER_DIGITS: usize = 8;

const NUMBER_PREFIX: &str = "number-";

/// The content of a number file, which is not empty because some tools do not copy empty files.
const NUMBER_TEXT: &[u8] = b"The name of this file orders the backup within its series.\n";

/// Backups of one cluster or several.
#[derive(Debug, Clone)]
pub struct Series(pub Folder);

/// A backup in a listing.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ListedBackup {
    /// The name of the backup's folder, or `backup.json` for a backup in the series' own folder.
    pub name: String,
    /// When it began, in RFC 3339, by the clock of the command that made it.
    pub begun_at: Option<String>,
    /// The cluster's id. Without a manifest, only the start of it is known.
    pub cluster: Option<String>,
    /// The total size of the group files or packs that exist.
    pub bytes: u64,
    /// The state, according to the manifest and the sizes of the files.
    /// That of a chain is the state of its last point.
    pub state: BackupState,
    /// The points of a chain, in order.
    pub points: Vec<ListedPoint>,
}

/// Whether a backup can be restored, as far as that shows without reading its data.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackupState {
    /// It has every file of its manifest, in the right size.
    Complete,
    /// It has no manifest: it is being written, or was interrupted.
    Unfinished,
    /// It cannot be restored, for this reason.
    Damaged(String),
    /// It may be intact, but cannot be read, for this reason.
    Unreadable(String),
}

/// A backup's folder and its listing.
struct Member {
    name: String,
    folder: Folder,
    /// `None` without permission to list the folder.
    files: Option<Vec<Entry>>,
}

impl Member {
    fn number(&self) -> Option<u64> {
        // Backups that begin together may both number a folder.
        self.files
            .iter()
            .flatten()
            .filter_map(|file| number_of(&file.name))
            .max()
    }

    fn is_unfinished(&self) -> bool {
        let files = self.files.as_ref();
        files.is_some_and(|files| files.iter().all(|file| file.name != FILE)) && !self.is_chain()
    }

    fn is_chain(&self) -> bool {
        self.files.as_deref().is_some_and(has_points)
    }

    /// Its last point or its only backup, if that was complete by the time `at`.
    fn select(&self, at: Option<SystemTime>) -> Result<Option<Folder>, BackupError> {
        let is_in_time = |time: SystemTime| at.is_none_or(|at| time <= at);
        if self.is_chain() {
            let points = points::list(&self.folder, None)?;
            return match points.iter().rfind(|point| is_in_time(point.completed_at)) {
                Some(point) => point.location(&self.folder).map(Some),
                // Reading the folder reports the damage.
                None if points.is_empty() && begun_at(&self.name).is_none_or(is_in_time) => {
                    Ok(Some(self.folder.clone()))
                }
                None => Ok(None),
            };
        }
        if at.is_some() {
            let time = match Latest::read(self.folder.clone(), Vec::new()) {
                Ok(backup) => backup
                    .completed_at
                    .or(humantime::parse_rfc3339(&backup.manifest.begun_at).ok()),
                Err(_) => begun_at(&self.name),
            };
            if !time.is_none_or(is_in_time) {
                return Ok(None);
            }
        }
        Ok(Some(self.folder.clone()))
    }

    fn describe(&self) -> ListedBackup {
        let groups = self.files.iter().flatten().filter(|file| is_group_file(&file.name));
        let mut listed = ListedBackup {
            name: self.name.clone(),
            begun_at: time_of(&self.name),
            cluster: cluster_of(&self.name).map(str::to_owned),
            bytes: groups.filter_map(|file| file.bytes).sum(),
            state: BackupState::Unfinished,
            points: Vec::new(),
        };
        if self.is_unfinished() {
            return listed;
        }
        if self.is_chain() {
            listed.state = match self.describe_chain(&mut listed) {
                Ok(()) => BackupState::Complete,
                Err(BackupError::Damaged { path, what }) => {
                    let file = path.strip_prefix(self.folder.path()).unwrap_or(&path);
                    BackupState::Damaged(format!("{}: {what}", file.display()))
                }
                Err(error) => BackupState::Unreadable(error.to_string()),
            };
            return listed;
        }
        listed.state = match (Manifest::read_in(&self.folder), &self.files) {
            (Ok(manifest), Some(files)) => {
                let bad_file = find_bad_file(&manifest, files);
                listed.begun_at = Some(manifest.begun_at);
                listed.cluster = Some(manifest.cluster);
                bad_file.map_or(BackupState::Complete, BackupState::Damaged)
            }
            (Ok(_), None) => BackupState::Unreadable("its files cannot be listed".to_owned()),
            (Err(BackupError::Damaged { what, .. }), _) => BackupState::Damaged(format!("{FILE}: {what}")),
            (Err(error), _) => BackupState::Unreadable(error.to_string()),
        };
        listed
    }

    fn describe_chain(&self, listed: &mut ListedBackup) -> Result<(), BackupError> {
        listed.points = points::list(&self.folder, None)?;
        let packs = self
            .folder
            .join(PACKS)
            .map_err(|source| failed(self.folder.path(), source))?;
        listed.bytes = entries(&packs)?.iter().filter_map(|pack| pack.bytes).sum();
        listed.cluster = Some(points::check_last(&self.folder, &listed.points)?.cluster);
        Ok(())
    }
}

fn has_points(files: &[Entry]) -> bool {
    files.iter().any(|file| file.name == POINTS && file.bytes.is_none())
}

/// Describes the first file of the manifest that is missing or has another size.
pub(super) fn find_bad_file(manifest: &Manifest, files: &[Entry]) -> Option<String> {
    (1..).zip(&manifest.groups).find_map(|(group, written)| {
        let name = group_name(group);
        match files.iter().find(|file| file.name == name).and_then(|file| file.bytes) {
            None => Some(format!("{name} is missing")),
            Some(bytes) if bytes != written.bytes => Some(format!("{name} has {bytes} of {} bytes", written.bytes)),
            Some(_) => None,
        }
    })
}

/// The cluster in a backup's name; `None` for any other name.
fn cluster_of(name: &str) -> Option<&str> {
    let (time, cluster) = name.split_at_checked(TIME_PATTERN.len())?;
    let fits = |(letter, wanted): (char, char)| letter == wanted || (wanted == '0' && letter.is_ascii_digit());
    (time.chars().zip(TIME_PATTERN.chars()).all(fits) && cluster.len() == CLUSTER_DIGITS).then_some(cluster)
}

pub(super) fn time_of(name: &str) -> Option<String> {
    let (timestamp, _) = name.split_once('Z')?;
    let (date, time) = timestamp.split_once('T')?;
    Some(format!("{date}T{}Z", time.replace('-', ":")))
}

pub(super) fn begun_at(name: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339(&time_of(name)?).ok()
}

pub(super) fn number_of(file: &str) -> Option<u64> {
    file.strip_prefix(NUMBER_PREFIX)?.parse().ok()
}

fn is_group_file(file: &str) -> bool {
    file.strip_prefix("group-")
        .is_some_and(|number| number.parse::<u64>().is_ok())
}

fn is_backup_file(file: &str) -> bool {
    is_group_file(file) || number_of(file).is_some() || file == FILE || file == UNFINISHED_FILE
}

fn write_number(folder: &Folder, number: u64) -> Result<(), BackupError> {
    let name = format!("{NUMBER_PREFIX}{number}");
    folder
        .write(&name, NUMBER_TEXT)
        .map_err(|source| failed(&folder.path().join(name), source))
}

fn entries(folder: &Folder) -> Result<Vec<Entry>, BackupError> {
    folder.entries().map_err(|source| failed(folder.path(), source))
}

/// Lists a folder. `None` without permission to list it.
fn entries_if_allowed(folder: &Folder) -> Result<Option<Vec<Entry>>, BackupError> {
    match folder.entries() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
        result => result.map(Some).map_err(|source| failed(folder.path(), source)),
    }
}

impl Series {
    /// The name for a backup that begins at an RFC 3339 time in UTC.
    #[must_use]
    pub fn name(cluster: &str, begun_at: &str) -> String {
        format!("{}-{cluster:.CLUSTER_DIGITS$}", begun_at.replace(':', "-"))
    }

    /// Begins the next backup in a new folder, and returns that folder's name too.
    ///
    /// # Errors
    /// If the series cannot be listed or written to.
    pub fn begin(&self, cluster: &str, mut now: SystemTime) -> Result<(String, Target), BackupError> {
        let entries = entries(&self.0)?;
        let members = self.members(&entries)?;
        let mut last = members.iter().filter_map(Member::number).max().unwrap_or(0);
        for member in &members {
            if member.files.is_some() && member.number().is_none() {
                last = last.saturating_add(1);
                write_number(&member.folder, last)?;
            }
        }
        let name = loop {
            let name = Self::name(cluster, &humantime::format_rfc3339_seconds(now).to_string());
            if entries.iter().all(|entry| entry.name != name) {
                break name;
            }
            now += Duration::from_secs(1);
        };
        let folder = self.0.join(&name).map_err(|source| failed(self.0.path(), source))?;
        let target = Target::begin(folder)?;
        write_number(target.folder(), last.saturating_add(1))?;
        Ok((name, target))
    }

    /// All backups, in the order in which they began.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn list(&self) -> Result<Vec<ListedBackup>, BackupError> {
        let entries = entries(&self.0)?;
        let members = self.members(&entries)?;
        let top_level = self.top_level(entries);
        Ok(top_level.iter().chain(&members).map(Member::describe).collect())
    }

    /// The backup in the series' own folder. A backup needs an empty folder, so this one is older than those in subfolders.
    fn top_level(&self, entries: Vec<Entry>) -> Option<Member> {
        let is_backup = entries.iter().any(|entry| is_backup_file(&entry.name));
        is_backup.then(|| Member {
            name: FILE.to_owned(),
            folder: self.0.clone(),
            files: Some(entries),
        })
    }

    /// The name and the folder of a cluster's last finished backup, if that is a chain.
    pub(super) fn last_chain(&self, cluster: &str) -> Result<Option<(String, Folder)>, BackupError> {
        let entries = entries(&self.0)?;
        if has_points(&entries) && entries.iter().any(|entry| is_backup_file(&entry.name)) {
            let problem = "it is a folder of a series. Give the series, in which it lies";
            return Err(failed(
                self.0.path(),
                io::Error::new(io::ErrorKind::InvalidInput, problem),
            ));
        }
        let is_own = |member: &Member| cluster_of(&member.name).is_some_and(|start| cluster.starts_with(start));
        let last = self
            .members(&entries)?
            .into_iter()
            .rfind(|member| is_own(member) && !member.is_unfinished());
        Ok(last.filter(Member::is_chain).map(|member| (member.name, member.folder)))
    }

    /// The folder of [`Series::find_latest`], or the series' own if it has no backup.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn latest(self) -> Result<Folder, BackupError> {
        let selected = self.select(None)?;
        Ok(selected.map_or(self.0, |(folder, _)| folder))
    }

    /// The last backup that was finished. If that is damaged, there is no fallback to an earlier one: losing more data must be
    /// the operator's choice. A path that ends in `backup.json` names exactly that backup, and that of a point exactly that
    /// point.
    ///
    /// # Errors
    /// If there is none, or its manifest cannot be read.
    pub fn find_latest(&self) -> Result<Latest, BackupError> {
        let (folder, warnings) = self.select(None)?.unwrap_or_else(|| (self.0.clone(), Vec::new()));
        Latest::read(folder, warnings)
    }

    /// As [`Series::find_latest`], among the backups and points that were complete by a time. `None` if all are later.
    ///
    /// # Errors
    /// As [`Series::find_latest`].
    pub fn find_at(&self, at: SystemTime) -> Result<Option<Latest>, BackupError> {
        let Some((folder, warnings)) = self.select(Some(at))? else {
            return Ok(None);
        };
        let mut found = Latest::read(folder, warnings)?;
        if found.completed_at.is_none() {
            let warning = "the backup does not record when it was complete, so it may have later changes";
            found.warnings.push(warning.to_owned());
        }
        Ok(found.completed_at.is_none_or(|time| time <= at).then_some(found))
    }

    /// The folder of the last backup by the time `at`, and why another one might have been expected. Without any finished
    /// backup, it is the series' own folder.
    fn select(&self, at: Option<SystemTime>) -> Result<Option<(Folder, Vec<String>)>, BackupError> {
        if points::chain_of(&self.0).is_some() {
            return Ok(Some((self.0.clone(), Vec::new())));
        }
        let is_exact = self.0.path().ends_with(FILE);
        if is_exact && let Some(parent) = self.0.parent() {
            let own = Self(parent.clone()).top_level(parent.entries().unwrap_or_default());
            let selected = own.map_or(Ok(Some(parent)), |own| own.select(at))?;
            return Ok(selected.map(|folder| (folder, Vec::new())));
        }
        let entries = match self.0.entries() {
            // Reading a backup needs no permission to list.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && self.0.open(FILE).is_ok() => {
                let warning = "the folder cannot be listed, so it may have later backups".to_owned();
                return Ok(Some((self.0.clone(), vec![warning])));
            }
            entries => entries.map_err(|source| failed(self.0.path(), source))?,
        };
        let members = self.members(&entries)?;
        let mut warnings = Vec::new();
        if let (None, Some(member)) = (at, members.last())
            && member.is_unfinished()
        {
            warnings.push(format!("the later backup {} is unfinished", member.name));
        }
        let mut has_later = false;
        for (index, member) in members
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, member)| !member.is_unfinished())
        {
            if let Some(folder) = member.select(at)? {
                warnings.extend(doubts(member, &members[..index]));
                return Ok(Some((folder, warnings)));
            }
            has_later = true;
        }
        let selected = match self.top_level(entries) {
            Some(own) if !own.is_unfinished() => own.select(at)?,
            _ if has_later => None,
            _ => Some(self.0.clone()),
        };
        Ok(selected.map(|folder| (folder, warnings)))
    }

    /// Keeps the backup `newest` and the complete ones before it, up to `keep` in all. Removes the same cluster's older backups,
    /// and its unfinished ones before `newest`. Returns the names of the removed backups.
    ///
    /// # Errors
    /// If `newest` is not complete, which removes nothing, or if a file cannot be removed.
    pub fn prune(&self, newest: &str, keep: usize) -> Result<Vec<String>, BackupError> {
        self.prune_before(newest, keep, None)
    }

    /// As [`Series::prune`], but also keeps what is needed to restore any time from `since` on. Splits and recoveries then cannot
    /// shorten that time, and a wrong clock cannot remove the last `keep` backups.
    ///
    /// # Errors
    /// As [`Series::prune`].
    pub fn prune_before(
        &self,
        newest: &str,
        keep: usize,
        since: Option<SystemTime>,
    ) -> Result<Vec<String>, BackupError> {
        let mut members = self.members(&entries(&self.0)?)?;
        members.retain(|member| cluster_of(&member.name) == cluster_of(newest));
        members.truncate(
            members
                .iter()
                .position(|member| member.name == newest)
                .map_or(0, |index| index + 1),
        );
        // A job prunes after every point, while checking a chain lists all its files.
        if members.last().is_some_and(Member::is_chain) && surplus(&members, keep, since, |_| true).is_empty() {
            return Ok(Vec::new());
        }
        let is_complete = |member: &Member| member.describe().state == BackupState::Complete;
        if !members.last().is_some_and(is_complete) {
            let refusal = io::Error::other("it is not complete, so no earlier backup is removed");
            return Err(failed(&self.0.path().join(newest), refusal));
        }
        let mut removed = Vec::new();
        for member in surplus(&members, keep, since, is_complete) {
            if remove(&member.folder).map_err(|source| failed(member.folder.path(), source))? {
                removed.push(member.name.clone());
            }
        }
        Ok(removed)
    }

    /// The backups in subfolders, in order.
    fn members(&self, entries: &[Entry]) -> Result<Vec<Member>, BackupError> {
        let mut members = Vec::new();
        let subfolders = entries
            .iter()
            .filter(|entry| entry.bytes.is_none() && cluster_of(&entry.name).is_some());
        for Entry { name, .. } in subfolders {
            let folder = self.0.join(name).map_err(|source| failed(self.0.path(), source))?;
            let files = entries_if_allowed(&folder)?;
            let is_backup = match files.as_deref() {
                None => true,
                // A backup begins by creating its directory. In a bucket with versioning, MinIO lists removed ones as empty.
                Some([]) => !folder.is_bucket(),
                // A folder with nothing but a user's files is what pruning leaves.
                Some(files) => files.iter().any(|file| is_backup_file(&file.name)),
            };
            if is_backup {
                let name = name.clone();
                members.push(Member { name, folder, files });
            }
        }
        // The sort is stable, and the entries are sorted by name.
        members.sort_by_cached_key(|member| member.number().unwrap_or(u64::MAX));
        Ok(members)
    }
}

/// Why another backup than `selected` might have been expected.
fn doubts(selected: &Member, earlier: &[Member]) -> Vec<String> {
    let mut warnings = Vec::new();
    let misdated = earlier
        .iter()
        .find(|member| time_of(&member.name) > time_of(&selected.name));
    if let Some(member) = misdated {
        warnings.push(format!(
            "{} has a later date, but was made earlier: a clock was wrong",
            member.name
        ));
    }
    let foreign = earlier
        .iter()
        .rfind(|member| !member.is_unfinished() && cluster_of(&member.name) != cluster_of(&selected.name));
    if let Some(member) = foreign {
        warnings.push(format!(
            "the series also has backups of another cluster, the last of which is {}",
            member.name
        ));
    }
    warnings
}

/// The members that [`Series::prune_before`] removes, the latest first. The last member is complete.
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
        if names.iter().any(|name| name == FILE) {
            remove_file(backup, FILE)?;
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

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use tempfile::TempDir;

    use super::*;
    use crate::backup::GroupFile;

    const CLUSTER: &str = "1a2b3c4d-0000";

    struct Home(TempDir);

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number * 86_400)
    }

    impl Home {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn series(&self) -> Series {
            Series(Folder::directory(self.0.path()))
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn finish(target: &Target, at: SystemTime) {
            target.folder().write("group-1", b"data").unwrap();
            let manifest = Manifest {
                cluster: CLUSTER.to_owned(),
                begun_at: humantime::format_rfc3339_seconds(at).to_string(),
                replication_factor: 1,
                groups: vec![GroupFile { bytes: 4, checksum: 0 }],
                tokens: Vec::new(),
            };
            target.finish(&manifest).unwrap();
        }

        fn back_up(&self, at: SystemTime) -> String {
            let (name, target) = self.series().begin(CLUSTER, at).unwrap();
            Self::finish(&target, at);
            name
        }

        /// As a release without numbers does.
        fn back_up_unnumbered(&self, at: SystemTime) -> String {
            let name = Series::name(CLUSTER, &humantime::format_rfc3339_seconds(at).to_string());
            Self::finish(&Target::begin(Folder::directory(&self.path(&name))).unwrap(), at);
            name
        }

        fn names(&self) -> Vec<String> {
            self.series()
                .list()
                .unwrap()
                .into_iter()
                .map(|backup| backup.name)
                .collect()
        }

        fn latest(&self) -> PathBuf {
            self.series().latest().unwrap().path().to_owned()
        }
    }

    #[test]
    fn order_follows_creation_across_clocks_and_releases() {
        let home = Home::new();
        Home::finish(&Target::begin(home.series().0).unwrap(), day(99));
        let mut made = vec![FILE.to_owned()];
        for (is_numbered, at) in [
            (false, 5),
            (false, 900),
            (true, 7),
            (true, 7),
            (true, 1),
            (false, 3),
            (true, 2),
        ] {
            let name = if is_numbered {
                home.back_up(day(at))
            } else {
                home.back_up_unnumbered(day(at))
            };
            assert_eq!(home.latest(), home.path(&name));
            made.push(name);
            assert_eq!(home.names(), made);
        }
        assert!(home.series().find_latest().unwrap().warnings[0].contains("a clock was wrong"));
        let first = Series(Folder::directory(&home.path(FILE))).latest().unwrap();
        assert_eq!(first.path(), home.0.path());

        assert_eq!(home.series().prune(&made[7], 2).unwrap().len(), 5);
        assert_eq!(home.names(), [FILE, &made[6], &made[7]]);
    }

    /// The last complete backup is never removed.
    #[test]
    fn prune_counts_only_complete_backups() {
        let home = Home::new();
        let [oldest, intact, lacks_file, short, garbled, newer, unfinished, newest] =
            [1, 2, 3, 4, 5, 6, 7, 8].map(|at| home.back_up(day(at)));
        fs::remove_file(home.path(&lacks_file).join("group-1")).unwrap();
        fs::write(home.path(&short).join("group-1"), "d").unwrap();
        fs::write(home.path(&garbled).join(FILE), "{").unwrap();
        fs::write(home.path(&newer).join(FILE), r#"{"format":99}"#).unwrap();
        fs::remove_file(home.path(&unfinished).join(FILE)).unwrap();
        fs::write(home.path(&oldest).join("notes"), "mine").unwrap();
        for broken in [&lacks_file, &short, &garbled, &newer, &unfinished, "absent"] {
            let error = home.series().prune(broken, 1).unwrap_err().to_string();
            assert!(error.contains("no earlier backup is removed"), "{error}");
        }
        assert_eq!(home.series().prune(&newest, 2).unwrap(), [&*unfinished, &oldest]);
        assert_eq!(home.names(), [&*intact, &lacks_file, &short, &garbled, &newer, &newest]);
        assert!(home.path(&oldest).join("notes").exists());

        fs::write(home.path(&newest).join(FILE), "{").unwrap();
        assert!(matches!(home.series().find_latest(), Err(BackupError::Damaged { .. })));
    }

    /// Backups in quick succession, as after recoveries, do not shorten the time that can be restored.
    #[test]
    fn prune_keeps_both_count_and_time() {
        let home = Home::new();
        let made = [1, 2, 3, 9, 9, 9].map(|at| home.back_up(day(at)));
        let prune = |since| home.series().prune_before(&made[5], 2, Some(day(since))).unwrap();
        assert!(prune(0).is_empty());
        assert_eq!(prune(8), [&*made[1], &made[0]]);
        assert_eq!(prune(900), [&*made[3], &made[2]]);
    }

    #[test]
    fn prune_of_linked_backup_removes_only_link() {
        let home = Home::new();
        let elsewhere = Home::new();
        let [old, new] = [1, 2].map(|at| home.back_up(day(at)));
        fs::rename(home.path(&old), elsewhere.path(&old)).unwrap();
        std::os::unix::fs::symlink(elsewhere.path(&old), home.path(&old)).unwrap();
        assert_eq!(home.series().prune(&new, 1).unwrap(), [&*old]);
        assert_eq!((home.names(), elsewhere.names()), (vec![new], vec![old]));
    }

    #[test]
    fn prune_keeps_later_and_running_backups() {
        let home = Home::new();
        let (slow, target) = home.series().begin(CLUSTER, day(9)).unwrap();
        let quick = home.back_up(day(1));
        assert!(home.series().prune(&quick, 1).unwrap().is_empty());
        Home::finish(&target, day(9));
        assert!(home.series().prune(&slow, 1).unwrap().is_empty());
        let _running = home.series().begin(CLUSTER, day(2)).unwrap();
        assert_eq!(home.latest(), home.path(&quick));
        assert!(home.series().find_latest().unwrap().warnings[0].contains("is unfinished"));
    }
}

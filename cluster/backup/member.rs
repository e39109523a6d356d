//! One folder of a series: its name, what its listing says, and what can be restored from it.
//!
//! Some facts about a member are the names of small files, which a listing shows also if the backup is unfinished, damaged or
//! archived: its number, the retention of its job, and that `verify` has found damage.

use std::io;
use std::time::SystemTime;

use weir_bucket::{Entry, Folder};

use super::manifest::{FILE, UNFINISHED_FILE, failed, group_name};
use super::points::{self, ListedPoint, PACKS, POINTS};
use super::retention::Retention;
use super::{BackupError, Latest, Manifest};

/// The pattern of the time in a backup's name, with 0 for each digit.
const TIME_PATTERN: &str = "0000-00-00T00-00-00Z-";

/// How many digits of the cluster's id a backup's name has.
pub(super) const CLUSTER_DIGITS: usize = 8;

const NUMBER_PREFIX: &str = "number-";

/// The content of a number file, which is not empty because some tools do not copy empty files.
const NUMBER_TEXT: &[u8] = b"The name of this file orders the backup within its series.\n";

/// In a chain whose last point is damaged. No job continues it.
pub(super) const DAMAGED_FILE: &str = "damaged";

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
pub(super) struct Member {
    pub(super) name: String,
    pub(super) folder: Folder,
    /// `None` without permission to list the folder.
    pub(super) files: Option<Vec<Entry>>,
    pub(super) number: Option<u64>,
}

impl Member {
    pub(super) fn new(name: String, folder: Folder, files: Option<Vec<Entry>>) -> Self {
        // Backups that begin together may both number a folder.
        let number = files.iter().flatten().filter_map(|file| number_of(&file.name)).max();
        Self {
            name,
            folder,
            files,
            number,
        }
    }

    /// A job that was killed at its first point leaves a directory without any. Such a chain is unfinished, not damaged.
    pub(super) fn without_empty_points(mut self) -> Result<Self, BackupError> {
        if self.is_chain() && !self.has_file(FILE) && points::list(&self.folder, None)?.is_empty() {
            self.files
                .iter_mut()
                .for_each(|files| files.retain(|file| file.name != POINTS));
        }
        Ok(self)
    }

    pub(super) fn file_names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().flatten().map(|file| file.name.as_str())
    }

    pub(super) fn has_file(&self, name: &str) -> bool {
        self.file_names().any(|file| file == name)
    }

    pub(super) fn is_of(&self, cluster: &str) -> bool {
        cluster_of(&self.name).is_some_and(|start| cluster.starts_with(start))
    }

    pub(super) fn is_unfinished(&self) -> bool {
        let files = self.files.as_ref();
        files.is_some_and(|files| files.iter().all(|file| file.name != FILE)) && !self.is_chain()
    }

    pub(super) fn is_chain(&self) -> bool {
        self.files.as_deref().is_some_and(has_points)
    }

    /// Whether a finished backup has the packs of a chain, but no points.
    pub(super) fn has_lost_points(&self) -> bool {
        self.has_file(points::PACKS) && !self.is_chain()
    }

    /// Its points or its only backup, as far as they were complete by the time `at`. The last one comes first.
    pub(super) fn choices(&self, at: Option<SystemTime>) -> Result<Vec<Folder>, BackupError> {
        let is_in_time = |time: SystemTime| at.is_none_or(|at| time <= at);
        let mut time = begun_at(&self.name);
        if self.is_chain() {
            let points = points::list(&self.folder, None)?;
            // Without points, reading the folder reports the damage.
            if !points.is_empty() {
                let in_time = points.iter().rev().filter(|point| is_in_time(point.completed_at));
                return in_time.map(|point| point.location(&self.folder)).collect();
            }
        } else if at.is_some()
            && let Ok(backup) = Latest::read(self.folder.clone(), Vec::new())
        {
            time = backup
                .completed_at
                .or(humantime::parse_rfc3339(&backup.manifest.begun_at).ok());
        }
        Ok(Vec::from_iter(time.is_none_or(is_in_time).then(|| self.folder.clone())))
    }

    pub(super) fn describe(&self) -> ListedBackup {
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
            listed.bytes += self.pack_bytes().unwrap_or(0);
            return listed;
        }
        if self.is_chain() {
            listed.state = match self.describe_chain(&mut listed) {
                Ok(()) if self.has_file(DAMAGED_FILE) => BackupState::Damaged("verify has found damage".to_owned()),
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

    fn pack_bytes(&self) -> Result<u64, BackupError> {
        let packs = self.folder.join(PACKS);
        let packs = packs.map_err(|source| failed(self.folder.path(), source))?;
        Ok(entries(&packs)?.iter().filter_map(|pack| pack.bytes).sum())
    }

    fn describe_chain(&self, listed: &mut ListedBackup) -> Result<(), BackupError> {
        listed.points = points::list(&self.folder, None)?;
        listed.bytes = self.pack_bytes()?;
        listed.cluster = Some(points::check_last(&self.folder, &listed.points)?.cluster);
        Ok(())
    }
}

pub(super) fn has_points(files: &[Entry]) -> bool {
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
pub(super) fn cluster_of(name: &str) -> Option<&str> {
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

pub(super) fn is_backup_file(file: &str) -> bool {
    let is_fact = number_of(file).is_some() || Retention::parse(file).is_some() || file == DAMAGED_FILE;
    is_group_file(file) || is_fact || marks_finished(file) || file == UNFINISHED_FILE
}

/// Whether a file says that others are there, and so must be removed before those.
pub(super) fn marks_finished(file: &str) -> bool {
    file == FILE || ListedPoint::of_last_mark(file).is_some()
}

pub(super) fn write_number(folder: &Folder, number: u64) -> Result<(), BackupError> {
    let name = format!("{NUMBER_PREFIX}{number}");
    folder
        .write(&name, NUMBER_TEXT)
        .map_err(|source| failed(&folder.path().join(name), source))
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

//! Answers the questions of the commands that read a series.

use std::collections::BTreeMap;
use std::io;
use std::time::SystemTime;

use weir_bucket::Folder;

use super::gaps::{Gap, gaps};
use super::inventory::{Inventory, ListedBackup, Scope};
use super::listing::{BackupState, Choice, Details as _, Member};
use super::select::{choices, refusal, select, time_of};
use super::timeline::select_since;
use crate::operations::backup::folder::subfolder;
use crate::operations::backup::latest::Latest;
use crate::operations::backup::names::{self, FILE};
use crate::operations::backup::{BackupError, Manifest};

const UNLISTED: &str = "the folder cannot be listed, so it may have later backups";

/// The result of [`Inventory::timeline`].
#[derive(Debug, Clone, Default)]
pub struct Timeline {
    /// The oldest comes first.
    pub backups: Vec<Restorable>,
    /// The times among or after them whose points are lost.
    pub gaps: Vec<Gap>,
    /// The folders that may have others, each with its problem.
    pub unreadable: Vec<String>,
    /// Why others might have been expected.
    pub warnings: Vec<String>,
}

/// A full backup or a point, as a listing shows it.
#[derive(Debug, Clone)]
pub struct Restorable {
    /// The backup's folder, or the path of the point's file.
    pub folder: Folder,
    /// A time by which it was complete. If a full backup does not tell, this is when it began.
    pub completed_at: Option<SystemTime>,
    /// Whether it is a point.
    pub is_point: bool,
    /// The name of its folder in the series. Points with the same one share their packs.
    pub member: String,
}

impl Restorable {
    /// Reads its manifest.
    ///
    /// # Errors
    /// If that is lost, damaged or unreadable.
    pub fn read(&self) -> Result<Latest, BackupError> {
        Latest::read(self.folder.clone(), Vec::new())
    }
}

impl Inventory {
    /// The first and the last readable manifest of each cluster in the series that a backup or a point belongs to. There
    /// are none if that cannot be listed, as reading a backup needs no permission to list.
    pub(in super::super) fn manifests_around(backup: &Folder) -> Vec<(Manifest, Manifest)> {
        // A link such as `latest` does not show where the series is.
        let real_path = (!backup.is_bucket())
            .then(|| std::fs::canonicalize(backup.path()).ok())
            .flatten();
        let backup = real_path.map_or_else(|| backup.clone(), |path| Folder::directory(&path));
        let folder = names::chain_of(&backup).map_or(backup, |(chain, _)| chain);
        let name = folder.path().file_name().and_then(|name| name.to_str());
        let parent = name.and_then(names::cluster_of).and_then(|_| folder.parent());
        let series = parent.and_then(|parent| Self::load(&parent).ok());
        let Some(series) = series.or_else(|| Self::load(&folder).ok()) else {
            return Vec::new();
        };
        let mut by_cluster: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for member in series.listing.top_level.iter().chain(series.listing.finished()) {
            let oldest_first = choices(member, &series, None).unwrap_or_default().into_iter().rev();
            by_cluster.entry(member.cluster()).or_default().extend(oldest_first);
        }
        let read = |choice: &Choice<'_>| Manifest::read(&series.location(choice).ok()?).ok();
        by_cluster
            .values()
            .filter_map(|own| own.iter().find_map(read).zip(own.iter().rev().find_map(read)))
            .collect()
    }

    /// All backups, in the order in which they began.
    #[must_use]
    pub fn list(&self) -> Vec<ListedBackup> {
        self.listing.all().map(|member| self.describe(member)).collect()
    }

    /// The backups in subfolders that are no members of the series. Their names are relative to the series.
    ///
    /// # Errors
    /// If one cannot be listed.
    pub fn list_other_folders(&self) -> Result<Vec<ListedBackup>, BackupError> {
        let mut listed = Vec::new();
        for name in self.subfolders().filter(|name| self.listing.member(name).is_none()) {
            let mut backups = match Self::load(&subfolder(&self.folder, name)?) {
                // Such as `lost+found`.
                Err(BackupError::File { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied => continue,
                inventory => inventory?.list(),
            };
            let is_only = backups.len() == 1;
            for backup in &mut backups {
                backup.name = if is_only && backup.is_top_level() {
                    name.to_owned()
                } else {
                    format!("{name}/{}", backup.name)
                };
            }
            listed.append(&mut backups);
        }
        Ok(listed)
    }

    /// The names and the problems of the damaged folders, other than that of the `chosen` backup.
    #[must_use]
    pub fn damaged_except(&self, chosen: &Latest) -> Vec<(String, String)> {
        let mut damaged = Vec::new();
        for member in self.listing.finished() {
            let is_chosen = chosen.folder.path().starts_with(self.listing.path_of(member));
            if !is_chosen && let BackupState::Damaged(problem) = self.state(member) {
                damaged.push((member.name.clone(), problem));
            }
        }
        damaged
    }

    /// The gaps that listings show.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        gaps(&self.listing, self)
    }

    /// The name of the member that a restore takes.
    ///
    /// # Errors
    /// If a restore refuses to choose.
    pub fn latest_name(&self) -> Result<Option<&str>, BackupError> {
        let selection = select(&self.listing, self, None, None)?;
        Ok(selection.choice.map(|choice| choice.member.name.as_str()))
    }

    /// The last backup or point that was complete by the time `at`. `None` if all are later. Another cluster's is taken only if
    /// `preferred_cluster` has none.
    ///
    /// # Errors
    /// If there is no backup, if its manifest cannot be read, or if the choice must be the operator's.
    pub fn find(&self, at: Option<SystemTime>, preferred_cluster: Option<&str>) -> Result<Option<Latest>, BackupError> {
        let Some((folder, warnings)) = self.select_folder(at, preferred_cluster)? else {
            return Ok(None);
        };
        let mut found = Latest::read(folder, warnings)?;
        let mut gaps = self.gaps();
        gaps.retain(|gap| gap.affects(at, &found));
        let Some(at) = at else {
            let Some(gap) = gaps.first() else {
                return Ok(Some(found));
            };
            let mut path = found.folder.path().to_owned();
            if !found.is_point {
                path.push(FILE);
            }
            return Err(refusal(
                &self.listing,
                &format!("{gap}. To use the last backup before this gap, give {}", path.display()),
            ));
        };
        for gap in gaps {
            found.warnings.push(format!(
                "{gap}, so the selected backup may not be the last one before the requested time"
            ));
        }
        if found.completed_at.is_none() {
            let warning = "the backup does not record when it was complete, so it may have later changes";
            found.warnings.push(warning.to_owned());
        }
        Ok(found.completed_at.is_none_or(|time| time <= at).then_some(found))
    }

    /// The selected location, with warnings. If no finished backup is listed, it is the given one: reading that tells what it is.
    pub(super) fn select_folder(
        &self,
        at: Option<SystemTime>,
        preferred_cluster: Option<&str>,
    ) -> Result<Option<(Folder, Vec<String>)>, BackupError> {
        let selection = select(&self.listing, self, at, preferred_cluster)?;
        let folder = match &selection.choice {
            Some(choice) => self.location(choice)?,
            None if self.has_finished_backup() => return Ok(None),
            None => self.folder.clone(),
        };
        let mut warnings = selection.warnings;
        if self.scope == Scope::Unlisted {
            warnings.push(UNLISTED.to_owned());
        }
        if let (Scope::Series, Some(at)) = (self.scope, at)
            && let Some(later) = self.later_sibling(at)
        {
            warnings.push(format!(
                "the series' folder {later} may have later points from before the requested time"
            ));
        }
        Ok(Some((folder, warnings)))
    }

    fn has_finished_backup(&self) -> bool {
        self.listing.all().any(Member::is_finished)
    }

    /// What [`Inventory::find`] gives for the time `since`, and all later backups and points of that cluster and the preferred one.
    ///
    /// # Errors
    /// If there is no backup, or if the choice between two clusters must be the operator's.
    pub fn timeline(&self, since: SystemTime, preferred_cluster: Option<&str>) -> Result<Timeline, BackupError> {
        if !self.has_finished_backup() {
            return self.timeline_of_one();
        }
        let selected = select_since(&self.listing, self, since, preferred_cluster)?;
        let mut timeline = Timeline {
            backups: Vec::new(),
            gaps: self.gaps(),
            unreadable: selected.unreadable,
            warnings: selected.warnings,
        };
        for choice in &selected.choices {
            timeline.backups.push(Restorable {
                folder: self.location(choice)?,
                completed_at: time_of(choice, self),
                is_point: choice.point.is_some(),
                member: choice.member.name.clone(),
            });
        }
        let first = timeline.backups.first().and_then(|first| first.completed_at);
        let start = first.map_or(since, |first| first.min(since));
        timeline.gaps.retain(|gap| gap.ends_after(start));
        if let Some(later) = self.later_sibling(SystemTime::now()) {
            timeline
                .warnings
                .push(format!("the series' folder {later} has later backups"));
        }
        Ok(timeline)
    }

    fn timeline_of_one(&self) -> Result<Timeline, BackupError> {
        let only = Latest::read(self.folder.clone(), Vec::new())?;
        let mut timeline = Timeline::default();
        timeline.backups.push(Restorable {
            folder: only.folder,
            completed_at: only.completed_at,
            is_point: only.is_point,
            member: FILE.to_owned(),
        });
        if self.scope == Scope::Unlisted {
            timeline.unreadable.push(UNLISTED.to_owned());
        }
        Ok(timeline)
    }
}

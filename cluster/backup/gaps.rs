//! Finds the times for which a series has lost its points.
//!
//! The numbers of a chain's points show the loss of one, and [the index](super::index) that of a folder.

use std::fmt;
use std::time::SystemTime;

use super::index::{Indexed, indexed};
use super::manifest::FILE;
use super::member::{Member, begun_at, cluster_of, entries_if_allowed};
use super::{BackupError, Latest, Series, points};

/// A time whose points are lost.
#[derive(Debug, Clone)]
pub struct Gap {
    after: SystemTime,
    /// `None` if the series has nothing later.
    before: Option<SystemTime>,
    cause: String,
}

impl Gap {
    /// Whether a lost point may have been the last one by a time, or the last of all, instead of `selected`.
    #[must_use]
    pub fn affects(&self, at: Option<SystemTime>, selected: &Latest) -> bool {
        let is_selected_earlier = |before| selected.completed_at.is_none_or(|time| time < before);
        at.is_none_or(|at| self.after <= at) && self.before.is_none_or(is_selected_earlier)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the points after {}", humantime::format_rfc3339_seconds(self.after))?;
        if let Some(before) = self.before {
            write!(f, " and before {}", humantime::format_rfc3339_seconds(before))?;
        }
        write!(f, " are lost ({})", self.cause)
    }
}

impl Series {
    /// The gaps that listings show.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn gaps(&self) -> Result<Vec<Gap>, BackupError> {
        if points::chain_of(&self.0).is_some() {
            return Ok(Vec::new());
        }
        if self.0.path().ends_with(FILE)
            && let Some(parent) = self.0.parent()
        {
            let entries = entries_if_allowed(&parent)?.unwrap_or_default();
            return Ok(Self(parent).top_level(entries).iter().flat_map(lost_points).collect());
        }
        let entries = entries_if_allowed(&self.0)?.unwrap_or_default();
        let mut members = self.members_with_top_level(&entries)?;
        members.retain(|member| !member.is_unfinished());
        let missing = indexed(&entries).filter(|folder| folder.is_missing(&members));
        let lost_folders = missing.filter_map(|folder| lost_folder(&folder, &members));
        Ok(lost_folders.chain(members.iter().flat_map(lost_points)).collect())
    }
}

/// `None` if no backup precedes the folder. No restore can then take an older one instead.
fn lost_folder(folder: &Indexed<'_>, members: &[Member]) -> Option<Gap> {
    let is_later = |member: &&Member| member.name != FILE && member.number.is_none_or(|number| number > folder.number);
    members.first().filter(|first| !is_later(first))?;
    let later = || members.iter().filter(is_later);
    let own_next = later().find(|member| cluster_of(&member.name) == cluster_of(folder.name));
    Some(Gap {
        after: begun_at(folder.name)?,
        before: own_next.or(later().next()).and_then(first_time),
        cause: format!(
            "the folder {} is missing; if that is intended, remove {}",
            folder.name, folder.file
        ),
    })
}

fn first_time(member: &Member) -> Option<SystemTime> {
    let first = points_of(member).into_iter().next();
    let completed_at = match first {
        Some(point) => Some(point.completed_at),
        None => Latest::read(member.folder.clone(), Vec::new())
            .ok()
            .and_then(|backup| backup.completed_at),
    };
    completed_at.or(begun_at(&member.name))
}

fn lost_points(member: &Member) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut last_time = begun_at(&member.name);
    let mut next_number = 1;
    for point in points_of(member) {
        if point.number > next_number
            && let Some(after) = last_time
        {
            gaps.push(Gap {
                after,
                before: Some(point.completed_at),
                cause: format!("files of {} are missing", member.folder.path().display()),
            });
        }
        last_time = Some(point.completed_at);
        next_number = point.number.saturating_add(1);
    }
    gaps
}

fn points_of(member: &Member) -> Vec<points::ListedPoint> {
    if !member.is_chain() {
        return Vec::new();
    }
    // An unreadable chain must not keep others from being restored. A listing of the series reports it.
    points::list(&member.folder, None).unwrap_or_default()
}

//! Finds the times for which a series has lost its points.
//!
//! Within a chain, the numbers of the points show a loss. The numbers of folders do not, as an abandoned copy uses one up. So
//! a chain leaves a file `next-NAME` in the backups before it. Pruning removes those files before the chain.

use std::collections::BTreeSet;
use std::fmt;
use std::time::SystemTime;

use super::manifest::FILE;
use super::member::{Member, begun_at, cluster_of, entries_if_allowed};
use super::{BackupError, Latest, Series, points};

const NEXT_PREFIX: &str = "next-";

const NEXT_TEXT: &[u8] = b"The name of this file says which folder has later points.\n";

/// A time whose points are lost.
#[derive(Debug, Clone)]
pub struct Gap {
    after: SystemTime,
    /// `None` if the series has nothing later.
    before: Option<SystemTime>,
    cause: String,
}

impl Gap {
    /// Whether a lost point may have been the last one by a time, or the last of all.
    #[must_use]
    pub fn affects(&self, at: Option<SystemTime>) -> bool {
        match at {
            Some(at) => self.after <= at && self.before.is_none_or(|before| at < before),
            None => self.before.is_none(),
        }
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
        let is_exact = self.0.path().ends_with(FILE);
        let series = self.0.parent().filter(|_| is_exact).map_or_else(|| self.clone(), Self);
        let entries = entries_if_allowed(&series.0)?.unwrap_or_default();
        let mut members = if is_exact {
            Vec::new()
        } else {
            series.members(&entries)?
        };
        let own = series.top_level(entries);
        let mut gaps = Vec::from_iter(own.iter().chain(&members).flat_map(lost_points));
        // The successors of one folder of a series lie beside it.
        members.splice(
            ..0,
            own.filter(|own| !is_exact && own.number.is_none() && !own.is_chain()),
        );
        gaps.extend(lost_chains(&members));
        Ok(gaps)
    }
}

/// Names a finished backup in those before it. Each point repeats this, as its job may have been killed after the first.
pub(super) fn announce(newest: &Member, earlier: &[Member]) {
    let finished = || earlier.iter().rev().filter(|member| !member.is_unfinished());
    let own = || finished().filter(|member| cluster_of(&member.name) == cluster_of(&newest.name));
    let predecessors = if newest.is_chain() {
        [
            own().next().or(finished().next()),
            own().find(|member| member.is_chain()),
        ]
    } else {
        // In a series without points, removing the last backup is a way to choose the one before.
        [own().next().filter(|member| member.is_chain()), None]
    };
    let file = format!("{NEXT_PREFIX}{}", newest.name);
    for member in predecessors
        .into_iter()
        .flatten()
        .filter(|member| !member.has_file(&file))
    {
        // An old backup may be write-protected, which must not stop points.
        let _ = member.folder.write(&file, NEXT_TEXT);
    }
}

/// Undoes [`announce`] for a backup that is about to be pruned.
pub(super) fn retract(pruned: &Member, members: &[Member]) {
    let file = format!("{NEXT_PREFIX}{}", pruned.name);
    for member in members.iter().filter(|member| member.has_file(&file)) {
        // A file that stays only causes a warning.
        let _ = member.folder.remove(&file);
    }
}

/// The chain that a file's name refers to.
pub(super) fn successor_of(file: &str) -> Option<&str> {
    file.strip_prefix(NEXT_PREFIX).filter(|name| cluster_of(name).is_some())
}

fn lost_chains(members: &[Member]) -> Vec<Gap> {
    let finished = Vec::from_iter(members.iter().filter(|member| !member.is_unfinished()));
    let mut known = BTreeSet::from_iter(finished.iter().map(|member| member.name.as_str()));
    let mut gaps = Vec::new();
    for (index, member) in finished.iter().enumerate().rev() {
        for name in member.file_names().filter_map(successor_of) {
            let Some(after) = begun_at(name).filter(|_| known.insert(name)) else {
                continue;
            };
            // Another cluster's backups may be from before the lost chain.
            let is_later = |later: &&&Member| cluster_of(&later.name) == cluster_of(name) || later.name.as_str() > name;
            let next = finished[index + 1..].iter().find(is_later);
            let has_gone_on = || points_of(member).last().is_some_and(|point| point.completed_at > after);
            if cluster_of(&member.name) != cluster_of(name) && has_gone_on() {
                // Another cluster had written to this one's series by mistake.
                continue;
            }
            gaps.push(Gap {
                after,
                before: next.and_then(|next| first_time(next)),
                cause: format!("the folder {name} is missing"),
            });
        }
    }
    gaps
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
        if let Some(after) = last_time.filter(|_| point.number > next_number) {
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

//! Finds the times for which a series has lost its points.
//!
//! The numbers of a chain's points show the loss of one, and the index that of a folder.

use std::fmt;
use std::time::SystemTime;

use super::listing::{Choice, Details, Listing, Member};
use crate::operations::backup::latest::Latest;
use crate::operations::backup::names::{Indexed, ListedPoint, Mark};

/// A time whose points are lost.
#[derive(Debug, Clone)]
pub struct Gap {
    after: SystemTime,
    /// `None` if the series has nothing later.
    before: Option<SystemTime>,
    cause: String,
}

impl Gap {
    /// Whether a lost point may have been later than this time.
    pub(super) fn ends_after(&self, time: SystemTime) -> bool {
        self.before.is_none_or(|before| time < before)
    }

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

/// The gaps that listings show.
pub(super) fn gaps(listing: &Listing, details: &impl Details) -> Vec<Gap> {
    let members = Vec::from_iter(listing.all().filter(|member| member.is_finished()));
    let lost_folders = listing
        .missing()
        .filter_map(|folder| lost_folder(folder, &members, details));
    let lost_points = members.iter().flat_map(|member| lost_points(listing, member, details));
    lost_folders.chain(lost_points).collect()
}

/// `None` if no backup precedes the folder. No restore can then take an older one instead.
fn lost_folder(folder: &Indexed, members: &[&Member], details: &impl Details) -> Option<Gap> {
    let is_later =
        |member: &&Member| !member.is_top_level() && member.number.is_none_or(|number| number > folder.number);
    if members.first().is_none_or(is_later) {
        return None;
    }
    let later = || members.iter().copied().filter(is_later);
    let own_next = later().find(|member| member.cluster().is_some_and(|cluster| folder.is_of(cluster)));
    Some(Gap {
        after: folder.begun_at()?,
        before: own_next.or(later().next()).and_then(|next| first_time(next, details)),
        cause: format!(
            "the folder {} is missing; if that is intended, remove {}",
            folder.name,
            Mark::Indexed(folder.clone()).file()
        ),
    })
}

fn first_time(member: &Member, details: &impl Details) -> Option<SystemTime> {
    let completed_at = match points_of(member, details).first() {
        Some(point) => Some(point.completed_at),
        None => details
            .summary(&Choice::whole(member))
            .and_then(|summary| summary.completed_at),
    };
    completed_at.or(member.begun_at())
}

fn lost_points(listing: &Listing, member: &Member, details: &impl Details) -> Vec<Gap> {
    let mut gaps = Vec::new();
    let mut last_time = member.begun_at();
    let mut next_number = 1;
    for point in points_of(member, details) {
        if point.number > next_number
            && let Some(after) = last_time
        {
            gaps.push(Gap {
                after,
                before: Some(point.completed_at),
                cause: format!("files of {} are missing", listing.path_of(member).display()),
            });
        }
        last_time = Some(point.completed_at);
        next_number = point.number.saturating_add(1);
    }
    gaps
}

fn points_of(member: &Member, details: &impl Details) -> Vec<ListedPoint> {
    if !member.is_chain {
        return Vec::new();
    }
    // An unreadable chain must not keep others from being restored. A listing of the series reports it.
    details.points(member).unwrap_or_default()
}

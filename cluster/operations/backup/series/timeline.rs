//! Decides which backups and points tell what has happened to a cluster's streams since a time.

use std::time::SystemTime;

use super::listing::{Choice, Details, Listing, Member};
use super::select::{choices, select, time_of};
use crate::operations::backup::BackupError;

/// The result of [`select_since`].
#[derive(Default)]
pub(super) struct Since<'a> {
    /// The oldest comes first.
    pub(super) choices: Vec<Choice<'a>>,
    /// Where others may be that cannot be listed.
    pub(super) unreadable: Vec<String>,
    pub(super) warnings: Vec<String>,
}

/// What [`select`] gives for the time `since`, and everything later of that cluster and of the preferred one.
pub(super) fn select_since<'a>(
    listing: &'a Listing,
    details: &impl Details,
    since: SystemTime,
    preferred_cluster: Option<&str>,
) -> Result<Since<'a>, BackupError> {
    let selection = select(listing, details, Some(since), preferred_cluster)?;
    let mut result = Since {
        warnings: selection.warnings,
        ..Since::default()
    };
    let anchor = match &selection.choice {
        Some(choice) => Some(choice.clone()),
        None => select(listing, details, None, preferred_cluster)?.choice,
    };
    let Some(anchor) = anchor else { return Ok(result) };
    let is_preferred = |member: &Member| preferred_cluster.is_some_and(|cluster| member.is_of(cluster));
    // From then on, another cluster's points belong to another history.
    let preferred_from = listing
        .finished()
        .find(|member| is_preferred(member))
        .and_then(Member::begun_at);
    for member in listing.all().filter(|member| member.is_finished()) {
        let later = later_choices(member, details, since).unwrap_or_else(|problem| {
            result.unreadable.push(problem);
            Vec::new()
        });
        let belongs = |choice: &Choice<'_>| {
            let is_in_time = preferred_from.is_none() || time_of(choice, details) <= preferred_from;
            is_preferred(member) || (is_in_time && is_same_cluster(member, anchor.member, details))
        };
        let (own, foreign): (Vec<_>, Vec<_>) = later.into_iter().rev().partition(belongs);
        result.choices.extend(own);
        if !foreign.is_empty() {
            let name = &member.name;
            result.warnings.push(format!(
                "later backups in {name} are left out, because they are backups of another cluster"
            ));
        }
    }
    // Points go on during a full backup, and have more than it.
    result.choices.sort_by_key(|choice| match &choice.point {
        Some(point) => Some(point.completed_at),
        None => {
            let run = details.summary(choice).and_then(|summary| summary.run);
            run.map(|run| run.start).or(choice.member.begun_at())
        }
    });
    if let Some(first) = selection.choice {
        result.choices.insert(0, first);
    }
    Ok(result)
}

fn later_choices<'a>(member: &'a Member, details: &impl Details, since: SystemTime) -> Result<Vec<Choice<'a>>, String> {
    let name = &member.name;
    if member.is_unlisted {
        return Err(format!("the folder {name} cannot be listed"));
    }
    let mut later =
        choices(member, details, None).map_err(|error| format!("the points of {name} cannot be listed: {error}"))?;
    later.retain(|choice| time_of(choice, details) > Some(since));
    Ok(later)
}

fn is_same_cluster(one: &Member, other: &Member, details: &impl Details) -> bool {
    let manifest_names = |top_level: &Member, member: &Member| {
        let summary = details.summary(&Choice::whole(top_level));
        summary.is_some_and(|summary| member.is_of(&summary.cluster))
    };
    match (one.is_top_level(), other.is_top_level()) {
        (true, false) => manifest_names(one, other),
        (false, true) => manifest_names(other, one),
        _ => one.cluster() == other.cluster(),
    }
}

//! Decides which backup to restore, and which chain to continue.

use std::collections::BTreeSet;
use std::io;
use std::time::SystemTime;

use super::listing::{Choice, Details, Listing, Member};
use crate::operations::backup::{BackupError, failed};

/// How many points of a chain are tried to learn how its cluster began. All of them say the same, and all may be archived.
const ORIGIN_ATTEMPTS: usize = 16;

/// The result of [`select`].
#[derive(Debug)]
pub(super) struct Selection<'a> {
    /// `None` if no backup was complete by the time.
    pub(super) choice: Option<Choice<'a>>,
    /// Why another one might have been expected.
    pub(super) warnings: Vec<String>,
}

/// The last backup or point that was complete by the time `at`. Another cluster's is taken only if `preferred_cluster` has none.
///
/// A damaged one is not passed over, as losing more data must be the operator's choice. So must the choice between two clusters
/// of which the later does not continue the earlier.
pub(super) fn select<'a>(
    listing: &'a Listing,
    details: &impl Details,
    at: Option<SystemTime>,
    preferred_cluster: Option<&str>,
) -> Result<Selection<'a>, BackupError> {
    let mut warnings = Vec::new();
    if let (None, Some(member)) = (at, listing.members.last())
        && !member.is_finished()
    {
        warnings.push(format!("the later backup {} is unfinished", member.name));
    }
    let is_preferred = |member: &Member| preferred_cluster.is_some_and(|cluster| member.is_of(cluster));
    let mut candidates = Vec::from_iter(listing.finished().rev());
    // The sort is stable.
    candidates.sort_by_key(|member| !is_preferred(member));
    for member in candidates {
        let mut own_choices = choices(member, details, at)?.into_iter();
        let Some(last) = own_choices.next() else { continue };
        if !is_preferred(member) {
            if is_interlude(listing, details, member, at) {
                warnings.push(describe_interlude(member));
                continue;
            }
            refuse_concurrent_cluster(listing, details, member, at)?;
            refuse_unrelated(listing, details, &last)?;
        }
        warnings.extend(selection_warnings(listing, details, member));
        let earlier = listing.before(member).iter().rev();
        let earlier = earlier.filter(|other| other.is_finished() && other.cluster() == member.cluster());
        let earlier_choices = earlier.flat_map(|other| choices(other, details, at).unwrap_or_default());
        let choice = Some(last_begun(details, last, own_choices.chain(earlier_choices)));
        return Ok(Selection { choice, warnings });
    }
    let choice = match &listing.top_level {
        Some(member) if member.is_finished() => choices(member, details, at)?.into_iter().next(),
        _ => None,
    };
    Ok(Selection { choice, warnings })
}

/// A member's points or its only backup, as far as they were complete by the time `at`. The last one comes first.
pub(super) fn choices<'a>(
    member: &'a Member,
    details: &impl Details,
    at: Option<SystemTime>,
) -> Result<Vec<Choice<'a>>, BackupError> {
    let mut choices = Vec::new();
    if member.is_chain {
        let points = details.points(member)?.into_iter().rev();
        choices.extend(points.map(|point| Choice {
            member,
            point: Some(point),
        }));
    }
    // Of a chain without points, reading the folder reports the damage.
    if choices.is_empty() {
        choices.push(Choice::whole(member));
    }
    if at.is_some() {
        choices.retain(|choice| time_of(choice, details) <= at);
    }
    Ok(choices)
}

/// When a backup or a point was complete. Where that is not recorded or cannot be read, its beginning stands in.
pub(super) fn time_of(choice: &Choice<'_>, details: &impl Details) -> Option<SystemTime> {
    if let Some(point) = &choice.point {
        return Some(point.completed_at);
    }
    match details.summary(choice) {
        Some(summary) => summary.completed_at.or(summary.begun_at),
        None => choice.member.begun_at(),
    }
}

/// Whether a member's cluster began empty, and an earlier cluster has gone on after its last backup. That is what a start without
/// the volumes leaves. What cannot be read counts as no.
pub(super) fn is_interlude(listing: &Listing, details: &impl Details, member: &Member, at: Option<SystemTime>) -> bool {
    let last_time = |cluster: Option<&str>| {
        let mut own = listing.finished().rev().filter(|other| other.cluster() == cluster);
        let last = own.find_map(|other| {
            choices(other, details, at)
                .map(|all| all.into_iter().next())
                .transpose()
        })?;
        time_of(&last.ok()?, details)
    };
    let earlier = listing
        .finished()
        .take_while(|other| other.cluster() != member.cluster());
    let earlier = BTreeSet::from_iter(earlier.map(Member::cluster));
    let Some(resumed_until) = earlier.into_iter().filter_map(last_time).max() else {
        return false;
    };
    last_time(member.cluster()).is_some_and(|end| end < resumed_until)
        && began_empty(listing, details, &Choice::whole(member)).is_ok_and(|began_empty| began_empty == Some(true))
}

pub(super) fn describe_interlude(member: &Member) -> String {
    format!(
        "a restore passes over {}: its cluster began empty, and an earlier cluster has gone on since",
        member.name
    )
}

/// Fails if another cluster has added points since the first backup of `selected`'s, as a copy's original does.
fn refuse_concurrent_cluster(
    listing: &Listing,
    details: &impl Details,
    selected: &Member,
    at: Option<SystemTime>,
) -> Result<(), BackupError> {
    let earlier = listing.before(selected);
    let is_own = |member: &&Member| member.cluster() == selected.cluster();
    let first = earlier.iter().find(is_own).unwrap_or(selected);
    for rival in earlier.iter().rev().filter(|member| member.is_chain && !is_own(member)) {
        let last_point = choices(rival, details, at)?.into_iter().find_map(|choice| choice.point);
        if last_point.map(|point| point.completed_at) > first.begun_at() && !is_interlude(listing, details, rival, at) {
            let problem = format!(
                "two clusters have written to it at the same time. Give one of its folders, such as {} or {}",
                rival.name, selected.name
            );
            return Err(refusal(listing, &problem));
        }
    }
    Ok(())
}

/// Fails unless a cluster is known to have replaced the one before it. A job follows nodes that have lost all their volumes, and a
/// copy for staging may run its original's job.
fn refuse_unrelated(listing: &Listing, details: &impl Details, selected: &Choice<'_>) -> Result<(), BackupError> {
    let Some(foreign) = last_foreign(listing, details, selected.member) else {
        return Ok(());
    };
    let summary = details.summary(selected).unwrap_or_default();
    let is_missing = |original: &String| {
        let top_level = listing
            .top_level
            .as_ref()
            .and_then(|member| details.summary(&Choice::whole(member)));
        !listing.finished().any(|member| member.is_of(original)) && top_level.is_none_or(|top| top.cluster != *original)
    };
    let cluster = match began_empty(listing, details, selected)? {
        Some(true) => "began empty, so it lacks the streams of the earlier clusters in this series",
        Some(false) if summary.is_of_copy => "is a copy, and was not promoted",
        Some(false) if summary.original.as_ref().is_some_and(is_missing) => {
            "was restored from one that has no backup in this series"
        }
        Some(false) => return Ok(()),
        None => "may not have the streams of the earlier clusters in this series",
    };
    let problem = format!(
        "{} belongs to a cluster that {cluster}. Give that folder explicitly, or an earlier backup such as {}",
        selected.member.name,
        listing.path.join(&foreign.name).display()
    );
    Err(refusal(listing, &problem))
}

/// Whether the cluster of `selected` began empty, if any of its readable backups says so.
fn began_empty(listing: &Listing, details: &impl Details, selected: &Choice<'_>) -> Result<Option<bool>, BackupError> {
    let says = |choice: &Choice<'_>| details.summary(choice)?.began_empty;
    if let Some(began_empty) = says(selected) {
        return Ok(Some(began_empty));
    }
    let own = listing
        .finished()
        .filter(|member| member.cluster() == selected.member.cluster());
    for member in own.rev() {
        let choices = choices(member, details, None)?;
        if let Some(began_empty) = choices.iter().take(ORIGIN_ATTEMPTS).find_map(says) {
            return Ok(Some(began_empty));
        }
    }
    Ok(None)
}

pub(super) fn refusal(listing: &Listing, problem: &str) -> BackupError {
    failed(&listing.path, io::Error::new(io::ErrorKind::InvalidInput, problem))
}

/// The last finished backup of another cluster before `member`, other than an interlude.
pub(super) fn last_foreign<'a>(listing: &'a Listing, details: &impl Details, member: &Member) -> Option<&'a Member> {
    foreign_folder(listing, details, member).or_else(|| foreign_top_level(listing, details, member))
}

pub(super) fn foreign_folder<'a>(listing: &'a Listing, details: &impl Details, member: &Member) -> Option<&'a Member> {
    let mut earlier = listing.before(member).iter();
    earlier.rfind(|other| {
        other.is_finished() && other.cluster() != member.cluster() && !is_interlude(listing, details, other, None)
    })
}

fn foreign_top_level<'a>(listing: &'a Listing, details: &impl Details, member: &Member) -> Option<&'a Member> {
    let top_level = listing.top_level.as_ref()?;
    let summary = details.summary(&Choice::whole(top_level))?;
    (!member.is_of(&summary.cluster)).then_some(top_level)
}

/// Why another backup than `selected` might have been expected.
fn selection_warnings(listing: &Listing, details: &impl Details, selected: &Member) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut earlier = listing.before(selected).iter();
    if let Some(Member { name, .. }) = earlier.find(|member| member.begun_at() > selected.begun_at()) {
        warnings.push(format!(
            "{name} has a later date, but was made earlier: a clock was wrong"
        ));
    }
    if let Some(Member { name, .. }) = foreign_folder(listing, details, selected) {
        warnings.push(format!(
            "the series also has backups of another cluster, the last of which is {name}"
        ));
    }
    if let Some(Member { name, .. }) = foreign_top_level(listing, details, selected) {
        warnings.push(format!("the series also has a backup of another cluster, {name}"));
    }
    if let Some(top_level) = &listing.top_level
        && top_level.has_manifest
        && details.summary(&Choice::whole(top_level)).is_none()
    {
        let name = &top_level.name;
        warnings.push(format!(
            "{name} at the top level of the series cannot be read, and may be a backup of another cluster"
        ));
    }
    warnings
}

/// A slow backup may end after others that began later, and so have more. Returns the one that began last, among `last` and the
/// `earlier` ones, which come in reverse order. Only times within one run are compared, so a wrong clock hardly matters.
fn last_begun<'a>(
    details: &impl Details,
    mut last: Choice<'a>,
    earlier: impl Iterator<Item = Choice<'a>>,
) -> Choice<'a> {
    let run_of = |choice: &Choice<'_>| details.summary(choice)?.run;
    let Some(mut last_run) = run_of(&last) else { return last };
    for other in earlier {
        match run_of(&other) {
            Some(run) if run.end < last_run.start || last_run.end < run.start => break,
            Some(run) if last_run.start < run.start => {
                last = other;
                last_run = run;
            }
            Some(_) => {}
            None => break,
        }
    }
    last
}

/// The chain that a job would continue.
pub(super) struct LastChain<'a> {
    pub(super) member: &'a Member,
    /// Why it must not be continued.
    pub(super) ended_by: Option<String>,
    /// When a later backup began that is still unfinished.
    pub(super) successor_begun_at: Option<SystemTime>,
}

/// A cluster's last finished backup, if that is a chain or points have been lost since.
pub(super) fn last_chain<'a>(listing: &'a Listing, cluster: &str) -> Option<LastChain<'a>> {
    let member = listing.finished().rfind(|member| member.is_of(cluster))?;
    let ended_by = if member.is_marked_damaged {
        Some(format!("an earlier verification has found damage in {}", member.name))
    } else if member.has_packs && !member.is_chain {
        Some(format!("the points of {} are missing", member.name))
    } else {
        // Continuing this chain would leave the gap without an end.
        let lost = listing.missing().find(|folder| Some(folder.number) > member.number);
        lost.map(|folder| format!("the folder {} is missing", folder.name))
    };
    if !member.is_chain && ended_by.is_none() {
        return None;
    }
    let own = listing.members.iter().rev().filter(|other| other.is_of(cluster));
    let successor_begun_at = own.take_while(|other| !other.is_finished()).find_map(Member::begun_at);
    Some(LastChain {
        member,
        ended_by,
        successor_begun_at,
    })
}

//! Decides which members of a series are removed, and why the others stay.

use std::io;
use std::time::{Duration, SystemTime};

use super::listing::{BackupState, Details, Listing, Member};
use super::retention::Policy;
use super::select::{choices, foreign_folder, time_of};
use crate::operations::backup::{BackupError, failed};

/// A cluster with a younger backup may still be running.
const MIN_SUPERSEDED_AGE: Duration = Duration::from_secs(86_400);

/// Why a member stays or is removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reason {
    /// The retention needs it.
    Retained,
    /// It stays, but is not one of the copies to keep, as it has this problem. An archived backup may be damaged too.
    Uncounted(String),
    /// It has expired, but stands in for an uncounted one.
    StandsIn,
    /// It is removed, as the later ones meet the retention.
    Expired,
    /// It is removed, as it was never finished, and a later one was.
    Interrupted,
}

impl Reason {
    pub(super) fn removes(&self) -> bool {
        matches!(self, Self::Expired | Self::Interrupted)
    }
}

/// The result of [`plan_prune`].
#[derive(Debug)]
pub(super) struct Plan<'a> {
    /// The latest comes first. Members that are not named stay.
    pub(super) members: Vec<(&'a Member, Reason)>,
    /// Why more stays than the retention asks for.
    pub(super) warnings: Vec<String>,
}

/// Decides on `newest` and its cluster's earlier backups. Those of other clusters always stay.
pub(super) fn plan_prune<'a>(
    listing: &'a Listing,
    details: &impl Details,
    newest: &'a Member,
    policy: Policy<'_>,
    now: SystemTime,
) -> Result<Plan<'a>, BackupError> {
    let own = listing.own_up_to(newest);
    let is_interrupted = |member: &Member| listing.was_never_finished(member);
    let oldest_if_intact = oldest_needed(&own, policy, now, |member| !is_interrupted(member));
    // A job prunes after every point, while checking a chain lists all its files. So that waits until something may be removed.
    let must_check = !newest.is_chain || oldest_if_intact > Some(0) || own.iter().copied().any(is_interrupted);
    let problem = |member: &Member| if must_check { problem_of(member, details) } else { None };
    if problem(newest).is_some() {
        return Err(incomplete(listing, &newest.name));
    }
    let oldest = oldest_needed(&own, policy, now, |member| problem(member).is_none());
    let mut members = Vec::new();
    for (position, member) in own.iter().copied().enumerate().rev() {
        let reason = if is_interrupted(member) {
            Reason::Interrupted
        } else if Some(position) < oldest {
            Reason::Expired
        } else if Some(position) < oldest_if_intact {
            Reason::StandsIn
        } else {
            problem(member).map_or(Reason::Retained, Reason::Uncounted)
        };
        members.push((member, reason));
    }
    let mut warnings = Vec::from_iter(explain_surplus(&members));
    for member in &listing.members {
        if member.is_unlisted && member.number.is_none() && member.cluster() == newest.cluster() {
            let name = &member.name;
            warnings.push(format!("{name} cannot be listed, so it is neither counted nor removed"));
        }
    }
    Ok(Plan { members, warnings })
}

pub(super) fn incomplete(listing: &Listing, newest: &str) -> BackupError {
    let refusal = io::Error::other("it is not complete, so no earlier backup is removed");
    failed(&listing.path.join(newest), refusal)
}

/// The position of the member from which on there are enough copies, which reach back far enough. `None` if all are too few.
fn oldest_needed(
    own: &[&Member],
    policy: Policy<'_>,
    now: SystemTime,
    counts: impl Fn(&Member) -> bool,
) -> Option<usize> {
    let since = policy
        .time
        .map(|time| now.checked_sub(time).unwrap_or(SystemTime::UNIX_EPOCH));
    let mut counted = 0;
    let mut reaches_back = false;
    for (position, member) in own.iter().enumerate().rev() {
        if !counts(member) {
            continue;
        }
        counted += 1;
        reaches_back |= since.is_none_or(|since| member.begun_at().is_some_and(|begun| begun <= since));
        if counted >= policy.copies && reaches_back {
            return Some(position);
        }
    }
    None
}

/// Why a member cannot be relied on.
fn problem_of(member: &Member, details: &impl Details) -> Option<String> {
    if !member.is_finished() {
        return Some("has no manifest".to_owned());
    }
    match details.state(member) {
        BackupState::Complete => None,
        BackupState::Unfinished => Some("is unfinished".to_owned()),
        BackupState::Damaged(problem) => Some(format!("is damaged: {problem}")),
        BackupState::Unreadable(problem) => Some(format!("cannot be read: {problem}")),
    }
}

/// Says which backup keeps expired ones from being removed.
fn explain_surplus(members: &[(&Member, Reason)]) -> Option<String> {
    let surplus = members.iter().filter(|(_, reason)| *reason == Reason::StandsIn).count();
    members.iter().find_map(|(member, reason)| match reason {
        Reason::Uncounted(problem) if surplus > 0 => Some(format!(
            "expired backups are kept, including their deleted data ({surplus} so far), because only complete backups \
             count towards --keep, and {} {problem}",
            member.name
        )),
        _ => None,
    })
}

/// The cluster directly before that of `newest`, if the retention needs none of its backups. Nothing records whether one cluster
/// was restored from the other, so removing them is left to the operator.
pub(super) fn superseded_cluster<'a>(
    listing: &'a Listing,
    details: &impl Details,
    newest: &'a Member,
    policy: Policy<'_>,
    now: SystemTime,
) -> Option<&'a str> {
    let previous = foreign_folder(listing, details, newest)?.cluster()?;
    let last_point = choices(newest, details, None).ok()?.into_iter().next()?;
    if details.summary(&last_point)?.began_empty? {
        return None;
    }
    let own = listing.own_up_to(newest);
    let oldest = oldest_needed(&own, policy, now, |member| problem_of(member, details).is_none())?;
    let end = own[oldest].begun_at()?.min(now.checked_sub(MIN_SUPERSEDED_AGE)?);
    // An original may go on beside its copy.
    let has_ended = |member: &Member| {
        let is_in_time = |choice| time_of(&choice, details) <= Some(end);
        !member.is_unlisted && choices(member, details, None).is_ok_and(|choices| choices.into_iter().all(is_in_time))
    };
    let mut members = listing.finished().filter(|member| member.is_of(previous));
    members.all(has_ended).then_some(previous)
}

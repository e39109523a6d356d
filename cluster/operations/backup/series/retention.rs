//! Decides how much a series keeps.
//!
//! A series with points records its retention, so that a run with other flags does not remove more by accident. The record is in a
//! cluster's last chain, and has a copy beside the chains in case that is lost. The copy may outlive the backups that it was meant
//! for, so it can only make a series keep more.

use std::time::Duration;

use thiserror::Error;

use super::listing::{Listing, Member};
use crate::operations::backup::names::Retention;

const DEFAULT_COPIES: usize = 7;

/// The retention of a run that takes points.
#[derive(Debug, Clone, Copy)]
pub enum Keep {
    /// The operator has given this one. It replaces the record.
    Given(Retention),
    /// The recorded one, or else this.
    Recorded(Retention),
}

impl Keep {
    pub(super) fn retention(self) -> Retention {
        let (Self::Given(retention) | Self::Recorded(retention)) = self;
        retention
    }
}

/// A run without `--keep` would remove backups that an operator has kept so far.
#[derive(Debug, Error)]
#[error("the series has {0} backups of this cluster: use --keep to say how many to keep")]
pub struct NeedsKeep(usize);

/// The run after which a series is pruned.
#[derive(Debug, Clone, Copy)]
pub(super) enum Run {
    FullBackup { copies: usize },
    Point(Keep),
}

/// What a prune goes by.
#[derive(Debug, Clone, Copy)]
pub(super) struct Policy<'a> {
    pub(super) copies: usize,
    /// `None` in a series without points, where no clock matters.
    pub(super) time: Option<Duration>,
    pub(super) record: Record<'a>,
}

/// What happens to the record.
#[derive(Debug, Clone, Copy)]
pub(super) enum Record<'a> {
    Leave,
    Write(Retention, &'a Member),
    /// The cluster has no chain any more, so the copy is removed.
    Forget,
}

/// What a job asks for before it takes a point. `last` is what it went by at its previous one, as it may outlast a restore, or the
/// loss of the series.
pub(super) fn for_job(
    listing: &Listing,
    cluster: &str,
    given_copies: Option<usize>,
    full_every: Duration,
    last: Option<Retention>,
) -> Result<Keep, NeedsKeep> {
    let of = |copies: usize| Retention {
        copies,
        time: full_every.saturating_mul(u32::try_from(copies.saturating_sub(1)).unwrap_or(u32::MAX)),
    };
    if let Some(copies) = given_copies {
        return Ok(Keep::Given(of(copies)));
    }
    let default = of(DEFAULT_COPIES);
    let (retention, uncovered) = inherited(listing, cluster, default.union(last.unwrap_or(default)));
    // A running job knows what the series has kept, and must not stop.
    if uncovered > retention.copies && last.is_none() {
        return Err(NeedsKeep(uncovered));
    }
    Ok(Keep::Recorded(retention))
}

/// The retention for a run without one, and how many of the cluster's finished backups no record covers.
///
/// Only the cluster's own record may keep less than `default`. Without one, the last other cluster counts too, as it may be the
/// original.
pub(super) fn inherited(listing: &Listing, cluster: &str, default: Retention) -> (Retention, usize) {
    let (own, others): (Vec<_>, Vec<_>) = listing.finished().partition(|member| member.is_of(cluster));
    if let Some(recorded) = last_record(&own) {
        return (raised(recorded, listing, cluster), 0);
    }
    let mut retention = default.union(last_record(&others).unwrap_or(default));
    if let Some(original) = others.last().and_then(|member| member.cluster()) {
        retention = raised(retention, listing, original);
    }
    (raised(retention, listing, cluster), own.len())
}

/// The policy once a run has finished `newest`. An operator may have recorded another retention since the run began.
pub(super) fn after<'a>(listing: &'a Listing, newest: &'a Member, run: Run) -> Policy<'a> {
    let cluster = newest.cluster().unwrap_or_default();
    let own = listing.own_up_to(newest);
    let retention = match run {
        Run::FullBackup { copies } => return after_full_backup(listing, cluster, &own, copies),
        Run::Point(Keep::Given(given)) => given,
        Run::Point(Keep::Recorded(default)) => raised(last_record(&own).unwrap_or(default), listing, cluster),
    };
    Policy {
        copies: retention.copies,
        time: Some(retention.time),
        record: Record::Write(retention, newest),
    }
}

/// A full backup can only raise what a job keeps.
fn after_full_backup<'a>(listing: &Listing, cluster: &str, own: &[&'a Member], copies: usize) -> Policy<'a> {
    let chain = own
        .iter()
        .copied()
        .rfind(|member| member.is_chain || member.retention().is_some());
    let may_have_lost_chain =
        listing.missing().any(|folder| folder.is_of(cluster)) || own.iter().any(|member| member.is_unlisted);
    let has_copy = listing.retention_copies(cluster).next().is_some();
    let has_job = chain.is_some() || (may_have_lost_chain && has_copy);
    if !has_job {
        return Policy {
            copies,
            time: None,
            record: Record::Forget,
        };
    }
    let given = Retention {
        copies,
        time: Duration::ZERO,
    };
    let recorded = last_record(own);
    let retention = raised(given.union(recorded.unwrap_or(given)), listing, cluster);
    let record = match (chain, recorded) {
        // A later point without `--keep` must not remove what this backup keeps.
        (Some(chain), Some(recorded)) if recorded != retention => Record::Write(retention, chain),
        _ => Record::Leave,
    };
    Policy {
        copies: retention.copies,
        time: Some(retention.time),
        record,
    }
}

fn last_record(members: &[&Member]) -> Option<Retention> {
    members.iter().rev().find_map(|member| member.retention())
}

fn raised(retention: Retention, listing: &Listing, cluster: &str) -> Retention {
    listing.retention_copies(cluster).fold(retention, Retention::union)
}

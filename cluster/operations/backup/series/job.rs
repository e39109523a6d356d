//! What a job that takes points decides before and after each of them.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use thiserror::Error;
use weir_bucket::Folder;

use super::inventory::Inventory;
use super::prune::superseded_cluster;
use super::retention::{self, Keep, NeedsKeep, Run};
use super::select::{describe_interlude, foreign_folder, is_interlude, last_foreign};
use super::write::Pruned;
use crate::operations::backup::BackupError;
use crate::operations::backup::latest::CLOCK_TOLERANCE;
use crate::operations::backup::names::Retention;
use crate::operations::backup::points::{Chain, Resumed};

const DEFAULT_FULL_EVERY: Duration = Duration::from_secs(86_400);

/// A job's settings, and what it remembers of its series from one point to the next.
#[derive(Debug)]
pub struct SeriesJob {
    series: Folder,
    full_every: Duration,
    given_copies: Option<usize>,
    /// That of the last point.
    retention: Option<Retention>,
    /// See [`Inventory::load_except`].
    pruned: BTreeSet<String>,
}

/// Why a job cannot begin a point.
#[derive(Debug, Error)]
pub enum ResumeError {
    /// The series cannot be read.
    #[error(transparent)]
    Folder(#[from] BackupError),
    /// See [`NeedsKeep`].
    #[error(transparent)]
    NeedsKeep(#[from] NeedsKeep),
}

/// The result of [`SeriesJob::finish_point`].
#[derive(Debug)]
pub struct AfterPoint {
    /// What was removed, and what the operator should know about the rest.
    pub pruned: Pruned,
    /// If the cluster began empty after another one, the last backup of that one. It may be the only copy of lost data.
    pub before_empty_cluster: Option<PathBuf>,
}

impl SeriesJob {
    /// Without `copies`, nothing is removed that the series has kept so far.
    #[must_use]
    pub fn new(series: Folder, full_every: Option<Duration>, copies: Option<usize>) -> Self {
        Self {
            series,
            full_every: full_every.unwrap_or(DEFAULT_FULL_EVERY),
            given_copies: copies,
            retention: None,
            pruned: BTreeSet::new(),
        }
    }

    /// Finds the chain for the next point, and the retention. `known` is the chain of the last attempt, which stays there if the
    /// series cannot be listed.
    ///
    /// # Errors
    /// [`ResumeError`].
    pub fn resume(&mut self, cluster: &str, known: &mut Option<Chain>) -> Result<(Resumed, Keep), ResumeError> {
        let inventory = Inventory::load_except(&self.series, &mut self.pruned)?;
        let keep = retention::for_job(
            &inventory.listing,
            cluster,
            self.given_copies,
            self.full_every,
            self.retention,
        )?;
        self.retention = Some(keep.retention());
        let resumed = match known.take() {
            // Its full copy is done, but its first point has failed.
            Some(chain) if !chain.has_points() && chain.cluster() == cluster && !chain.lacks_packs() => {
                Resumed::Chain(Box::new(chain))
            }
            known => inventory.resume_chain(cluster, known)?,
        };
        Ok((resumed, keep))
    }

    /// The seconds until a chain is to be replaced; negative if that is overdue.
    #[must_use]
    pub fn full_due_in(&self, chain: &Chain) -> i64 {
        // A chain from the future would never become due.
        let latest_start = SystemTime::now() + CLOCK_TOLERANCE;
        let Some(begun_at) = chain.begun_at().filter(|time| *time <= latest_start) else {
            return 0;
        };
        let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
        seconds(self.full_every) - seconds(begun_at.elapsed().unwrap_or_default())
    }

    /// Whether a run that takes one point makes a full copy. Under cron, an earlier run may still be making it.
    #[must_use]
    pub fn is_full_copy_due_in_single_run(&self, chain: &Chain) -> bool {
        let is_recent = |time: SystemTime| time.elapsed().unwrap_or_default() < self.full_every / 2;
        self.full_due_in(chain) <= 0 && !chain.successor_begun_at().is_some_and(is_recent)
    }

    /// Prunes the series after a point of `chain`. That needs a new listing, as the point may have taken hours.
    ///
    /// # Errors
    /// If the series cannot be listed, or the chain is not complete. Nothing is removed then.
    pub fn finish_point(&mut self, chain: &Chain, keep: Keep) -> Result<AfterPoint, BackupError> {
        let is_first = chain.next_number() == 2;
        // Once per chain, folders that only look pruned are found too.
        let inventory = if is_first {
            Inventory::load(&self.series)?
        } else {
            Inventory::load_except(&self.series, &mut self.pruned)?
        };
        let listing = &inventory.listing;
        let mut pruned = inventory.prune(chain.name(), Run::Point(keep))?;
        let before_empty = match listing.member(chain.name()) {
            Some(member) if chain.began_empty() && is_first => last_foreign(listing, &inventory, member),
            Some(member) if chain.began_empty() => foreign_folder(listing, &inventory, member),
            _ => None,
        };
        if is_first && before_empty.is_none() {
            let notes = describe_other_clusters(&inventory, chain, keep);
            pruned.warnings.extend(notes);
        }
        if before_empty.is_none() {
            pruned.warnings.extend(restore_warning(&inventory, chain));
        }
        Ok(AfterPoint {
            pruned,
            before_empty_cluster: before_empty.map(|member| listing.path.join(&member.name)),
        })
    }
}

/// Says if another cluster's backups are in the way of a restore, or will be. The operator must learn that before an emergency.
fn restore_warning(inventory: &Inventory, chain: &Chain) -> Option<String> {
    let listing = &inventory.listing;
    let foreign = listing.finished().rfind(|member| !member.is_of(chain.cluster()))?;
    if let Err(refusal) = inventory.latest_name() {
        return Some(format!("a restore cannot choose a backup from {refusal}"));
    }
    is_interlude(listing, inventory, foreign, None).then(|| {
        format!(
            "{}. Bring back any streams that you need from it, and then remove the folders and hidden files whose \
             names end in -{}. Otherwise a restore cannot choose once the earlier backups have expired",
            describe_interlude(foreign),
            foreign.cluster().unwrap_or_default()
        )
    })
}

/// Says of each other cluster whether its backups are still needed.
fn describe_other_clusters(inventory: &Inventory, chain: &Chain, keep: Keep) -> Vec<String> {
    let listing = &inventory.listing;
    let superseded = listing.member(chain.name()).and_then(|newest| {
        let policy = retention::after(listing, newest, Run::Point(keep));
        superseded_cluster(listing, inventory, newest, policy, SystemTime::now())
    });
    let mut described = BTreeSet::new();
    let mut notes = Vec::new();
    for member in listing.finished().rev() {
        if member.is_of(chain.cluster())
            || !described.insert(member.cluster())
            || is_interlude(listing, inventory, member, None)
        {
            continue;
        }
        let advice = match superseded {
            Some(other) if member.is_of(other) => format!(
                "This cluster's own backups cover the retention period. If this cluster was restored from the other \
                 cluster, you can remove the folders and hidden files whose names end in -{other}. They still contain \
                 deleted data"
            ),
            _ => "Keep them, as they may cover streams and times that this cluster's own backups do not".to_owned(),
        };
        let name = &member.name;
        notes.push(format!(
            "the series also has backups of another cluster, such as {name}. {advice}"
        ));
    }
    notes
}

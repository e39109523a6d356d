//! Changes a series: begins and resumes its members, and carries out the plan of a prune.

use std::io;
use std::time::{Duration, SystemTime};

use weir_bucket::Folder;

use super::inventory::Inventory;
use super::listing::Member;
use super::prune::{Plan, Reason, incomplete, plan_prune};
use super::retention::{self, Record, Run};
use super::select::{last_chain, refusal};
use crate::operations::backup::folder::{is_being_written, list_points, remove_backup, remove_file, subfolder};
use crate::operations::backup::names::{self, Indexed, Mark, Retention};
use crate::operations::backup::points::{Chain, Resumed};
use crate::operations::backup::{BackupError, Target, failed};

const NOT_THE_SERIES: &str =
    "it is a folder of a series. Give the location of the series itself, which is the parent folder";

/// What a prune has done.
#[derive(Debug, Default)]
pub struct Pruned {
    /// The names of the removed backups, the latest first.
    pub removed: Vec<String>,
    /// Why others stay, where an operator would not expect that.
    pub warnings: Vec<String>,
    /// What could not be removed or recorded. The next prune tries again.
    pub failures: Vec<BackupError>,
}

impl Inventory {
    /// Whether this is one folder of a series, rather than a series.
    #[must_use]
    pub fn is_member(&self) -> bool {
        let top_level = self.listing.top_level.as_ref();
        top_level.is_some_and(|member| member.is_chain || member.number.is_some())
    }

    /// Begins the next backup in a new folder, and returns that folder's name too.
    pub(super) fn begin(&self, cluster: &str, mut now: SystemTime) -> Result<(String, Target), BackupError> {
        let listing = &self.listing;
        if listing.top_level.as_ref().is_some_and(|member| member.is_chain) {
            return Err(refusal(listing, NOT_THE_SERIES));
        }
        let numbers = listing.members.iter().filter_map(|member| member.number);
        let indexed = listing.index.iter().map(|folder| folder.number);
        let mut last = numbers.chain(indexed).max().unwrap_or(0);
        for member in &listing.members {
            if !member.is_unlisted && member.number.is_none() {
                last = last.saturating_add(1);
                write_number(&self.folder_of(member)?, last)?;
            }
        }
        let name = loop {
            let name = names::member_name(cluster, &humantime::format_rfc3339_seconds(now).to_string());
            if self.entries.iter().all(|entry| entry.name != name) && listing.indexed(&name).is_none() {
                break name;
            }
            now += Duration::from_secs(1);
        };
        let target = Target::begin(subfolder(&self.folder, &name)?)?;
        write_number(target.folder(), last.saturating_add(1))?;
        Ok((name, target))
    }

    pub(super) fn resume_chain(&self, cluster: &str, known: Option<Chain>) -> Result<Resumed, BackupError> {
        if self.is_member() {
            return Err(refusal(&self.listing, NOT_THE_SERIES));
        }
        let Some(last) = last_chain(&self.listing, cluster) else {
            return Ok(Resumed::None);
        };
        if let Some(reason) = last.ended_by {
            return Ok(Resumed::Damaged(reason));
        }
        let folder = self.folder_of(last.member)?;
        Chain::resume(&last.member.name, folder, cluster, known, last.successor_begun_at)
    }

    /// Removes a cluster's interrupted full copies, and returns the name of one that is still running.
    pub(super) fn remove_interrupted(&self, cluster: &str) -> Result<Option<String>, BackupError> {
        let mut running = None;
        for member in &self.listing.members {
            if !member.is_of(cluster) || !self.listing.was_never_finished(member) {
                continue;
            }
            let folder = self.folder_of(member)?;
            if is_being_written(&folder) {
                running = Some(member.name.clone());
            } else if member.has_packs && list_points(&folder)?.is_empty() {
                // It may have been finished since the listing. Pruning reports what cannot be removed.
                let _ = remove_backup(&folder);
            }
        }
        Ok(running)
    }

    /// Adds `newest` to the index, records the retention, and removes what [`plan_prune`] says.
    pub(super) fn prune(&self, newest: &str, run: Run) -> Result<Pruned, BackupError> {
        let newest = self
            .listing
            .member(newest)
            .ok_or_else(|| incomplete(&self.listing, newest))?;
        self.add_to_index(newest);
        let policy = retention::after(&self.listing, newest, run);
        let recorded = self.record(newest, policy.record);
        let plan = plan_prune(&self.listing, self, newest, policy, SystemTime::now())?;
        let mut pruned = carry_out(&plan, |member, reason| self.remove(member, reason));
        pruned.failures.extend(recorded.err());
        if let Run::FullBackup { copies } = run
            && copies < policy.copies
        {
            let recorded = policy.copies;
            pruned.warnings.push(format!(
                "the series keeps {recorded} full copies, because a backup job that takes points has recorded this \
                 number"
            ));
        }
        Ok(pruned)
    }

    /// Each point does this, as a job may be killed after its first. Credentials that may not change the index must not stop
    /// backups, so errors are ignored.
    fn add_to_index(&self, newest: &Member) {
        if let Some(number) = newest.number
            && newest.is_finished()
            && self.listing.indexed(&newest.name).is_none()
            && self.listing.own_up_to(newest).iter().any(|member| member.is_chain)
        {
            let name = newest.name.clone();
            let _ = Mark::Indexed(Indexed { number, name }).write(&self.folder);
        }
    }

    fn record(&self, newest: &Member, record: Record<'_>) -> Result<(), BackupError> {
        match record {
            Record::Leave => {}
            Record::Forget => self.copy_record(newest, None),
            Record::Write(retention, chain) => {
                self.copy_record(chain, Some(retention));
                let folder = self.folder_of(chain)?;
                let old = chain.retentions.iter().copied().map(Mark::Retention);
                replace(&folder, old, Some(Mark::Retention(retention)))
                    .map_err(|source| failed(folder.path(), source))?;
            }
        }
        Ok(())
    }

    /// Replaces or removes the copy of the record for a member's cluster. As with the index, errors are ignored.
    fn copy_record(&self, member: &Member, retention: Option<Retention>) {
        let cluster = member.cluster().unwrap_or_default();
        let mark = |retention| Mark::RetentionCopy(retention, cluster.to_owned());
        let _ = replace(
            &self.folder,
            self.listing.retention_copies(cluster).map(mark),
            retention.map(mark),
        );
    }

    /// Takes a member out of the index first, with the lost folders before it, so that no gap is reported.
    fn remove(&self, member: &Member, reason: &Reason) -> Result<bool, BackupError> {
        if *reason != Reason::Interrupted {
            let cluster = member.cluster().unwrap_or_default();
            let lost = self
                .listing
                .missing()
                .filter(|lost| lost.is_of(cluster) && Some(lost.number) < member.number);
            let own = self.listing.index.iter().filter(|folder| folder.name == member.name);
            for folder in lost.chain(own) {
                let _ = self.folder.remove(&Mark::Indexed(folder.clone()).file());
            }
        }
        let folder = self.folder_of(member)?;
        remove_backup(&folder).map_err(|source| failed(folder.path(), source))
    }
}

/// A backup that cannot be removed, as under a bucket's retention period, does not keep the others.
pub(super) fn carry_out(
    plan: &Plan<'_>,
    mut remove: impl FnMut(&Member, &Reason) -> Result<bool, BackupError>,
) -> Pruned {
    let mut pruned = Pruned {
        warnings: plan.warnings.clone(),
        ..Pruned::default()
    };
    for (member, reason) in plan.members.iter().filter(|(_, reason)| reason.removes()) {
        match remove(member, reason) {
            Ok(true) => pruned.removed.push(member.name.clone()),
            Ok(false) => {}
            Err(error) => pruned.failures.push(error),
        }
    }
    pruned
}

fn write_number(folder: &Folder, number: u64) -> Result<(), BackupError> {
    let mark = Mark::Number(number);
    mark.write(folder)
        .map_err(|source| failed(&folder.path().join(mark.file()), source))
}

/// Writes the `new` mark unless it is among the `old` ones, and then removes the others.
fn replace(folder: &Folder, old: impl Iterator<Item = Mark>, new: Option<Mark>) -> io::Result<()> {
    // A name has only whole seconds, so different marks may have the same file.
    let new_file = new.as_ref().map(Mark::file);
    let (same, others): (Vec<_>, Vec<_>) = old
        .map(|mark| mark.file())
        .partition(|file| Some(file) == new_file.as_ref());
    if let Some(new) = new
        && same.is_empty()
    {
        new.write(folder)?;
    }
    others.iter().try_for_each(|file| remove_file(folder, file))
}

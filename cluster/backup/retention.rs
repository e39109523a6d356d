//! Records what a series with points keeps, so that a run with other flags does not remove more by accident.
//!
//! The record is the name of a file. It is in a cluster's last chain, and has a copy beside the chains in case that is lost. The
//! copy may outlive the backups that it was meant for, so it can only make a series keep more.

use std::io;
use std::time::Duration;

use weir_bucket::{Entry, Folder};

use super::manifest::failed;
use super::member::{Member, cluster_of, entries};
use super::prune::remove_file;
use super::{BackupError, Series, index};

const TEXT: &[u8] = b"The name of this file says how many full copies the series keeps, and for how long.\n";

/// What a series with points keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Retention {
    /// How many full copies. A wrong clock cannot remove these.
    pub copies: usize,
    /// How far back any time can be restored. Full copies after recoveries do not shorten this.
    pub time: Duration,
}

impl Retention {
    pub(super) fn parse(file: &str) -> Option<Self> {
        let (copies, seconds) = file.strip_prefix("keep-")?.strip_suffix('s')?.split_once('-')?;
        Some(Self {
            copies: copies.parse().ok()?,
            time: Duration::from_secs(seconds.parse().ok()?),
        })
    }

    fn file(self) -> String {
        format!("keep-{}-{}s", self.copies, self.time.as_secs())
    }

    /// Keeps whatever either keeps.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            copies: self.copies.max(other.copies),
            time: self.time.max(other.time),
        }
    }

    /// The one that the last of these members with any has recorded.
    pub(super) fn last_of(members: &[Member]) -> Option<Self> {
        let of = |member: &Member| member.file_names().filter_map(Self::parse).reduce(Self::union);
        members.iter().rev().find_map(of)
    }

    /// Raises this to the copy of the record that the series' listing has for a cluster.
    pub(super) fn raised(self, entries: &[Entry], cluster: &str) -> Self {
        records_beside(entries, cluster).fold(self, |retention, (_, copy)| retention.union(copy))
    }
}

/// The retention of a run that takes points.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Keep {
    /// The operator has given this one. It replaces the record.
    Given(Retention),
    /// The recorded one, or else this.
    Recorded(Retention),
}

impl Series {
    /// The retention for a run without one, and how many of the cluster's finished backups no record covers.
    ///
    /// Only the cluster's own record may keep less than `default`. Without one, the last other cluster counts too, as it may be
    /// the original.
    #[doc(hidden)]
    pub fn retention(&self, cluster: &str, default: Retention) -> Result<(Retention, usize), BackupError> {
        let entries = entries(&self.0)?;
        let members = self.members(&entries)?.into_iter();
        let finished = members.filter(|member| !member.is_unfinished());
        let (own, others): (Vec<_>, Vec<_>) = finished.partition(|member| member.is_of(cluster));
        if let Some(recorded) = Retention::last_of(&own) {
            return Ok((recorded.raised(&entries, cluster), 0));
        }
        let mut retention = default.union(Retention::last_of(&others).unwrap_or(default));
        if let Some(original) = others.last().and_then(|member| cluster_of(&member.name)) {
            retention = retention.raised(&entries, original);
        }
        Ok((retention.raised(&entries, cluster), own.len()))
    }

    /// Removes the copy of the record for a cluster. One that stays does no harm.
    pub(super) fn forget_retention(&self, entries: &[Entry], cluster: &str) {
        for (file, _) in records_beside(entries, cluster) {
            let _ = self.0.remove(file);
        }
    }

    pub(super) fn record(&self, retention: Retention, entries: &[Entry], chain: &Member) -> Result<(), BackupError> {
        let file = retention.file();
        if let Some(cluster) = cluster_of(&chain.name) {
            let old = records_beside(entries, cluster).map(|(file, _)| file);
            // As with the index, credentials that may not change this must not stop backups.
            let _ = replace(&self.0, old, &format!("{}{file}-{cluster}", index::PREFIX));
        }
        let old = chain.file_names().filter(|file| Retention::parse(file).is_some());
        replace(&chain.folder, old, &file).map_err(|source| failed(chain.folder.path(), source))
    }
}

/// The copies for a cluster, with their files.
fn records_beside<'a>(entries: &'a [Entry], cluster: &str) -> impl Iterator<Item = (&'a str, Retention)> {
    entries.iter().filter_map(move |entry| {
        let (record, start) = entry.name.strip_prefix(index::PREFIX)?.rsplit_once('-')?;
        let retention = Retention::parse(record)?;
        cluster.starts_with(start).then_some((entry.name.as_str(), retention))
    })
}

fn replace<'a>(folder: &Folder, old: impl Iterator<Item = &'a str>, new: &str) -> io::Result<()> {
    let (same, others): (Vec<_>, Vec<_>) = old.partition(|file| *file == new);
    if same.is_empty() {
        folder.write(new, TEXT)?;
    }
    others.into_iter().try_for_each(|file| remove_file(folder, file))
}

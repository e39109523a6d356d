//! Records what a series with points keeps, so that a run with other flags does not remove more by accident.
//!
//! The record is the name of a file. One is in a cluster's last chain and one beside it, so either may be lost.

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
    fn union(self, other: Self) -> Self {
        Self {
            copies: self.copies.max(other.copies),
            time: self.time.max(other.time),
        }
    }

    /// The one that is recorded for the clusters that `is_wanted` accepts, by the start of their ids.
    pub(super) fn recorded(entries: &[Entry], members: &[Member], is_wanted: impl Fn(&str) -> bool) -> Option<Self> {
        let inside = members
            .iter()
            .rev()
            .filter(|member| cluster_of(&member.name).is_some_and(&is_wanted))
            .find_map(|member| member.file_names().filter_map(Self::parse).reduce(Self::union));
        let outside = records_beside(entries, is_wanted).map(|(_, retention)| retention);
        outside.chain(inside).reduce(Self::union)
    }
}

impl Series {
    /// The retention that the series has recorded, for this cluster or else for another, such as its original. Also returns the
    /// number of the cluster's finished backups.
    #[doc(hidden)]
    pub fn retention(&self, cluster: &str) -> Result<(Option<Retention>, usize), BackupError> {
        let entries = entries(&self.0)?;
        let members = self.members(&entries)?;
        let own = Retention::recorded(&entries, &members, |start| cluster.starts_with(start));
        let recorded = own.or_else(|| Retention::recorded(&entries, &members, |_| true));
        let finished = members
            .iter()
            .filter(|member| member.is_of(cluster) && !member.is_unfinished());
        Ok((recorded, finished.count()))
    }

    pub(super) fn record(&self, retention: Retention, entries: &[Entry], chain: &Member) -> Result<(), BackupError> {
        let file = retention.file();
        if let Some(cluster) = cluster_of(&chain.name) {
            let old = records_beside(entries, |start| start == cluster).map(|(file, _)| file);
            // As with the index, credentials that may not change this must not stop backups.
            let _ = replace(&self.0, old, &format!("{}{file}-{cluster}", index::PREFIX));
        }
        let old = chain.file_names().filter(|file| Retention::parse(file).is_some());
        replace(&chain.folder, old, &file).map_err(|source| failed(chain.folder.path(), source))
    }
}

/// The records in the listing of a series, with their files.
fn records_beside(entries: &[Entry], is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = (&str, Retention)> {
    entries.iter().filter_map(move |entry| {
        let (record, cluster) = entry.name.strip_prefix(index::PREFIX)?.rsplit_once('-')?;
        let retention = Retention::parse(record)?;
        is_wanted(cluster).then_some((entry.name.as_str(), retention))
    })
}

fn replace<'a>(folder: &Folder, old: impl Iterator<Item = &'a str>, new: &str) -> io::Result<()> {
    let (same, others): (Vec<_>, Vec<_>) = old.partition(|file| *file == new);
    if same.is_empty() {
        folder.write(new, TEXT)?;
    }
    others.into_iter().try_for_each(|file| remove_file(folder, file))
}

//! Records which folders a series with points should have, so that the loss of one shows.
//!
//! Each finished folder has a file `.folder-NUMBER-NAME` beside it, which pruning removes first. The folders' numbers alone show
//! no loss, as an abandoned copy uses one up. A series without points has no index: there, removing the last backup is a way to
//! choose the one before.

use weir_bucket::Entry;

use super::Series;
use super::member::{Member, cluster_of};

pub(super) const PREFIX: &str = ".folder-";

const TEXT: &[u8] = b"The name of this file says that the series has this folder. If you remove one, remove both.\n";

/// A folder that the index names.
pub(super) struct Indexed<'a> {
    pub(super) file: &'a str,
    pub(super) number: u64,
    pub(super) name: &'a str,
}

/// The index, from the listing of a series.
pub(super) fn indexed(entries: &[Entry]) -> impl Iterator<Item = Indexed<'_>> {
    entries.iter().filter_map(|entry| {
        let (number, name) = entry.name.strip_prefix(PREFIX)?.split_once('-')?;
        cluster_of(name)?;
        Some(Indexed {
            file: &entry.name,
            number: number.parse().ok()?,
            name,
        })
    })
}

impl Indexed<'_> {
    pub(super) fn is_missing(&self, members: &[Member]) -> bool {
        members
            .iter()
            .all(|member| member.name != self.name || member.is_unfinished())
    }
}

// Credentials that may not change the index must not stop backups, so its errors are ignored.
impl Series {
    /// Adds the last of these members to the index. Each point does this, as a job may be killed after its first.
    pub(super) fn extend_index(&self, entries: &[Entry], members: &[Member]) {
        if let Some(last) = members.last().filter(|last| !last.is_unfinished())
            && let Some(number) = last.number
            && members.iter().any(Member::is_chain)
            && indexed(entries).all(|folder| folder.name != last.name)
        {
            let _ = self.0.write(&format!("{PREFIX}{number}-{}", last.name), TEXT);
        }
    }

    /// Removes a folder that is about to be pruned from the index, with its cluster's earlier ones.
    pub(super) fn prune_index(&self, entries: &[Entry], pruned: &Member) {
        for folder in indexed(entries) {
            let is_earlier = cluster_of(folder.name) == cluster_of(&pruned.name) && Some(folder.number) < pruned.number;
            if folder.name == pruned.name || is_earlier {
                let _ = self.0.remove(folder.file);
            }
        }
    }
}

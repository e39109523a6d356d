//! Finds the times for which a series has lost its points.
//!
//! Within a chain, the numbers of the points show a loss. The numbers of folders do not, as an abandoned copy uses one up. So
//! each chain has a file `follows-NAME` with the name of the chain before it.

use std::collections::HashMap;
use std::fmt;
use std::time::SystemTime;

use weir_bucket::Folder;

use super::manifest::{FILE, failed};
use super::member::{Member, begun_at, cluster_of, entries, entries_if_allowed};
use super::{BackupError, Series, points};

const FOLLOWS_PREFIX: &str = "follows-";

const FOLLOWS_TEXT: &[u8] = b"The name of this file says which folder has the points before these.\n";

/// Lost points between two that still exist.
#[derive(Debug, Clone)]
pub struct Gap {
    after: SystemTime,
    before: SystemTime,
    cause: String,
}

impl Gap {
    /// Whether a lost point may have been the last one by this time.
    pub(super) fn contains(&self, time: SystemTime) -> bool {
        (self.after..self.before).contains(&time)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = humantime::format_rfc3339_seconds(self.after);
        let before = humantime::format_rfc3339_seconds(self.before);
        write!(f, "the points between {after} and {before} are lost ({})", self.cause)
    }
}

impl Series {
    /// The gaps that listings show. Chains before a cluster's oldest one count as pruned.
    ///
    /// # Errors
    /// If the series cannot be listed.
    pub fn gaps(&self) -> Result<Vec<Gap>, BackupError> {
        if points::chain_of(&self.0).is_some() {
            return Ok(Vec::new());
        }
        if self.0.path().ends_with(FILE) {
            return self.0.parent().map_or(Ok(Vec::new()), |parent| Self(parent).gaps());
        }
        let entries = entries_if_allowed(&self.0)?.unwrap_or_default();
        let mut chains = self.members(&entries)?;
        chains.extend(self.top_level(entries));
        chains.retain(Member::is_chain);
        let mut gaps = Vec::new();
        let mut last_times = HashMap::new();
        for chain in &chains {
            let cluster = cluster_of(&chain.name);
            let mut lost_chain = lost_predecessor(chain, &chains).filter(|_| last_times.contains_key(&cluster));
            let mut next_number = 1;
            // An unreadable chain must not keep others from being restored. A listing of the series reports it.
            for point in points::list(&chain.folder, None).unwrap_or_default() {
                let last_time = last_times.insert(cluster, point.completed_at);
                let cause = match lost_chain.take() {
                    Some(name) => Some(format!("the folder {name} is missing")),
                    None if point.number > next_number => {
                        Some(format!("files of {} are missing", chain.folder.path().display()))
                    }
                    None => None,
                };
                if let (Some(cause), Some(after)) = (cause, last_time.or(begun_at(&chain.name))) {
                    let before = point.completed_at;
                    gaps.push(Gap { after, before, cause });
                }
                next_number = point.number.saturating_add(1);
            }
        }
        Ok(gaps)
    }

    /// Records in a new chain's folder which chain it follows.
    pub(super) fn record_predecessor(&self, cluster: &str, folder: &Folder) -> Result<(), BackupError> {
        let members = self.members(&entries(&self.0)?)?;
        let Some(last) = members
            .iter()
            .rfind(|member| member.is_of(cluster) && member.is_chain())
        else {
            return Ok(());
        };
        let name = format!("{FOLLOWS_PREFIX}{}", last.name);
        folder
            .write(&name, FOLLOWS_TEXT)
            .map_err(|source| failed(&folder.path().join(name), source))
    }
}

/// The chain that a file's name refers to.
pub(super) fn predecessor_of(file: &str) -> Option<&str> {
    file.strip_prefix(FOLLOWS_PREFIX)
        .filter(|name| cluster_of(name).is_some())
}

fn lost_predecessor<'a>(chain: &'a Member, chains: &[Member]) -> Option<&'a str> {
    let name = chain.file_names().find_map(predecessor_of)?;
    chains.iter().all(|other| other.name != name).then_some(name)
}

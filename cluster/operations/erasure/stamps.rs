//! When each part of a node was last erased. The stamps use the wall clock, as the deadline also runs while the cluster is shut
//! down.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use weir_consensus::blocking::blocking;
use weir_storage::Dropped;

use super::Eraser;
use crate::base::disk::{META_DIR, read, write_atomically};
use crate::replication::group::Group;

/// The stamps' file, in the meta state's directory. If it is lost, the node only erases sooner.
const FILE: &str = "erased.json";

/// How far a stamp may lie in the future.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// When the last complete erasures began, in milliseconds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Stamps {
    pub(super) journal_at: u64,
    /// When the last successful preparation began. Earlier releases have none.
    #[serde(default)]
    pub(super) prepared_at: Option<u64>,
    /// The stores' stamps, by group.
    pub(super) stores: BTreeMap<u64, StoreStamp>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct StoreStamp {
    pub(super) replica: u64,
    pub(super) at: u64,
    /// Only meaningful in the process that has erased the store.
    #[serde(skip)]
    pub(super) dropped: Dropped,
}

impl Stamps {
    pub(super) fn prepared_at(&self) -> u64 {
        self.prepared_at.unwrap_or(self.journal_at)
    }

    /// All stamps.
    pub(super) fn times(&self) -> impl Iterator<Item = u64> {
        let stores = self.stores.values().map(|stamp| stamp.at);
        stores.chain([self.journal_at, self.prepared_at()])
    }

    /// Keeps a stamp for each of these replicas, and no others. A new replica begins with the journal's stamp, as it may have
    /// replayed an old log.
    pub(super) fn track(&mut self, hosted: &[(Arc<Group>, u64)]) {
        let stamp = |(group, replica): &(Arc<Group>, u64)| {
            let existing = self.stores.get(&group.id()).filter(|stamp| stamp.replica == *replica);
            let new = StoreStamp {
                replica: *replica,
                at: self.journal_at,
                ..StoreStamp::default()
            };
            (group.id(), existing.copied().unwrap_or(new))
        };
        self.stores = hosted.iter().map(stamp).collect();
    }
}

/// Whether `age` has passed since `at`. A stamp in the future is from a wrong clock, and must not postpone an erasure.
pub(super) fn is_older(at: u64, now: u64, age: Duration) -> bool {
    let limit = if at > now { age.min(MAX_CLOCK_SKEW) } else { age };
    Duration::from_millis(now.abs_diff(at)) >= limit
}

impl Eraser {
    pub(super) async fn load_stamps(&self) -> Stamps {
        let stored = match self.repairs.files().map(Arc::clone) {
            Some(files) => blocking(move || read(&*files.disk, &files.dir.join(META_DIR).join(FILE)))
                .await
                .flatten(),
            None => Err(io::ErrorKind::NotFound.into()),
        };
        match stored {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A new node may get logs that are as old as the others'.
                let others = self.survey.latest().into_values().map(|node| node.erasure.erased_at);
                let stamps = Stamps {
                    journal_at: others.filter(|at| *at > 0).fold(self.wall_ms(), u64::min),
                    ..Stamps::default()
                };
                self.save_stamps(&stamps).await;
                stamps
            }
            stored => stored
                .ok()
                .and_then(|text| serde_json::from_slice(&text).ok())
                .unwrap_or_default(),
        }
    }

    pub(super) async fn save_stamps(&self, stamps: &Stamps) {
        if let (Some(files), Ok(text)) = (self.repairs.files().map(Arc::clone), serde_json::to_vec(stamps)) {
            let _ = blocking(move || write_atomically(&*files.disk, &files.dir.join(META_DIR), FILE, &text)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_stamp_postpones_nothing() {
        let now = 1 << 40;
        let day = Duration::from_secs(86_400);
        assert!(!is_older(now - 86_399_000, now, day) && is_older(now - 86_400_000, now, day));
        assert!(!is_older(now + 1000, now, day) && is_older(now + 60_000, now, day));
        assert!(is_older(now + 1, now, Duration::ZERO));
    }

    #[test]
    fn reads_file_of_earlier_release() {
        let text = r#"{"journal_at":7,"stores":{"1":{"replica":2,"at":9,"dropped_streams":3,"dropped_bytes":0}}}"#;
        let stamps: Stamps = serde_json::from_str(text).unwrap();
        assert_eq!(Vec::from_iter(stamps.times()), [9, 7, 7]);
    }
}

//! What may still have deleted data after a pass. A requested erasure fails if there is any.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_storage::features::tier;

use super::Eraser;
use crate::operations::repair::OldFiles;

/// How long the files of a replica that has left may take to be deleted.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_secs(1);

const INHERITED: &str = "some are from before a recovery, or from a copy of the cluster, and remain until you run \
     `weir cluster tier prune`";

impl Eraser {
    /// Describes each leftover. `groups` are those whose objects the pass has erased.
    pub(super) async fn leftovers(&self, groups: &[u64]) -> Vec<String> {
        let mut leftovers = self.inherited_objects(groups).await;
        leftovers.extend(self.old_files().await);
        leftovers.extend(self.former_replicas().await);
        leftovers
    }

    /// They are kept for an operator, as they may have the last copy of other data.
    async fn inherited_objects(&self, groups: &[u64]) -> Vec<String> {
        let mut leftovers = Vec::new();
        for group in groups.iter().filter_map(|group| self.manager.group(*group)) {
            let cause = match group.reader.read_after_barrier(tier::bucket_state).await {
                Ok(bucket) if bucket.unknown_objects == 0 => continue,
                Ok(_) => INHERITED.to_owned(),
                Err(fault) => fault.to_string(),
            };
            leftovers.push(format!("the objects of group {}: {cause}", group.id()));
        }
        leftovers
    }

    /// They are kept until the node that has replaced a damaged one is rebuilt.
    async fn old_files(&self) -> Option<String> {
        let files = Arc::clone(self.repairs.files()?);
        let dir = blocking(move || OldFiles::remaining(&files.disk, &files.dir))
            .await
            .ok()??;
        Some(format!("{} still has the files of a damaged node", dir.display()))
    }

    async fn former_replicas(&self) -> Vec<String> {
        let began = Instant::now();
        let former = || self.manager.former_replicas(&self.repairs.state());
        while !former().is_empty() && began.elapsed() < REMOVAL_TIMEOUT {
            sleep(REMOVAL_POLL_INTERVAL).await;
        }
        let dirs = former().into_iter().map(|(_, dir)| dir);
        dirs.map(|dir| {
            format!(
                "{} still has the files of a replica that has left this node",
                dir.display()
            )
        })
        .collect()
    }
}

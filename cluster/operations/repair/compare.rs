//! Compares a replica with the others of its group. A replica that differs takes itself out.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Repairs;
use crate::replication::group::Group;

/// How long a comparison is tried again, as during an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Repairs {
    /// Compares this node's replica of `group`, or of the meta group, unless that was done within `max_age`. Returns `false` if
    /// that failed. A replica that has a problem already is left out.
    pub(crate) async fn compare(&self, group: Option<&Group>, max_age: Duration) -> bool {
        let context = self.manager.context();
        // An attempt may wait for minutes while the leader hashes other states.
        let mut failed_since = None;
        let mut max_age = max_age;
        loop {
            let replica = match group {
                Some(group) if group.host.health_issue().is_some() => None,
                Some(group) => group.host.local().map(|local| Arc::clone(&local.replica)),
                None => Some(Arc::clone(&self.meta_replica)),
            };
            let Some(replica) = replica.filter(|replica| replica.observer.status().members.len() > 1) else {
                return true;
            };
            if context.standing.verdict().is_some() {
                return true;
            }
            let Err(error) = replica.comparer.compare(max_age).await else {
                return true;
            };
            if failed_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_TIMEOUT {
                tracing::warn!(group = replica.group(), %error, "comparing a replica with the others failed");
                return false;
            }
            drop(replica);
            // This replica may have missed the last one.
            max_age = Duration::ZERO;
            sleep(RETRY_PAUSE).await;
        }
    }
}

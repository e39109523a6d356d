//! Reacts at once to the issues of this node's replicas. `schedule` repairs them, which can take hours.

use std::time::Duration;

use weir_consensus::raft::rest;

use super::Repairs;
use crate::replication::group::{Group, HealthIssue};

const ROUND_PAUSE: Duration = Duration::from_millis(250);

impl Repairs {
    pub(super) async fn supervise(&self) {
        loop {
            rest(ROUND_PAUSE).await;
            for group in self.manager.groups() {
                let Some((replica, HealthIssue::Damaged(_))) = self.check_health(&group).await else {
                    continue;
                };
                if group.host.is_stopped_by_damage() {
                    self.copier.take_offline(&group, replica).await;
                } else {
                    self.copier.transfer_leadership(&group).await;
                }
            }
        }
    }

    /// Returns the health issue of a group's replica, and reports it if it has changed.
    pub(super) async fn check_health(&self, group: &Group) -> Option<(u64, HealthIssue)> {
        let id = group.id();
        let current = group.host.health_issue();
        let previous = self.reported.lock().insert(id, current.clone()).flatten();
        if previous == current {
            return current;
        }
        match &current {
            Some((replica, HealthIssue::Damaged(damage))) => {
                let file = self.store_path(id, *replica);
                let stream = damage.stream.as_ref().map(|name| name.as_str());
                tracing::error!(group = id, file = %file.display(), stream, cause = damage.cause, "replica is damaged");
                self.remove_stamp(group).await;
            }
            // `recovery/watch` reports it.
            Some((_, HealthIssue::Diverged(_))) => {}
            // The replica has logged it.
            Some((_, HealthIssue::Stopped(_))) => group.host.watchers().end_all(),
            Some((_, issue)) => {
                let is_disk_full = *issue == HealthIssue::DiskFull;
                tracing::warn!(
                    group = id,
                    is_disk_full,
                    "replica is behind its leader; reads go to other nodes"
                );
                // Live readers reconnect, and then wait on another replica.
                group.host.watchers().end_all();
            }
            None => {}
        }
        current
    }
}

//! What is wrong with a group's replica on this node.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use weir_consensus::blocking::has_threads;
use weir_storage::Damage;

use super::{Group, LocalReplica, StreamsState};

/// Shorter lags are part of normal operation, and are not reported.
const REPORTED_LAG: Duration = Duration::from_secs(10);

/// Why a replica is not healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HealthIssue {
    Damaged(Damage),
    DiskFull,
    Lagging,
}

/// A replica that is closed until its store is rebuilt. The journal keeps its vote and its log.
#[derive(Clone)]
pub(crate) struct Offline {
    pub(crate) replica: u64,
    pub(crate) issue: HealthIssue,
    /// The closed state machine. Its files must not be replaced while a task still uses it.
    pub(crate) machine: Weak<StreamsState>,
}

impl Group {
    pub(crate) fn offline(&self) -> Option<Offline> {
        self.offline.lock().clone()
    }

    pub(crate) fn set_offline(&self, offline: Option<Offline>) {
        *self.offline.lock() = offline;
    }

    /// The id of the replica on this node and its issue, unless it is healthy.
    pub(crate) fn health_issue(&self) -> Option<(u64, HealthIssue)> {
        let Some(local) = self.local() else {
            return self.offline().map(|offline| (offline.replica, offline.issue));
        };
        let issue = if let Some(damage) = local.machine.store().damage() {
            HealthIssue::Damaged(damage)
        } else if local.lag.is_disk_full() || local.machine.is_short() {
            HealthIssue::DiskFull
        } else if local.lag.duration()? >= REPORTED_LAG {
            HealthIssue::Lagging
        } else {
            return None;
        };
        Some((local.replica.id(), issue))
    }

    /// Whether other replicas could rebuild this one. Simulations run no repairs: damage there is a bug.
    pub(crate) fn can_be_rebuilt(&self) -> bool {
        has_threads() && !self.other_replicas().is_empty()
    }

    /// Whether a failure of `local` is left to the repair, and need not stop the node.
    pub(super) fn survives_failure(&self, local: &LocalReplica) -> bool {
        local.machine.store().damage().is_some() && self.can_be_rebuilt()
    }

    /// Whether damage keeps the local replica from applying or storing entries.
    pub(crate) fn is_stopped_by_damage(&self) -> bool {
        self.local().is_some_and(|local| {
            let has_failed = local.has_failed.load(Ordering::Relaxed) || local.replica.failure().is_some();
            has_failed && self.survives_failure(&local)
        })
    }
}

//! The health of a group's replica on this node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use weir_consensus::raft::ReplicatedState as _;
use weir_storage::{Damage, ScrubCursor};

use super::Host;
use super::replica::{HealthIssue, LocalReplica, Offline};

/// Shorter lags are part of normal operation, and are not reported.
const REPORTED_LAG: Duration = Duration::from_secs(10);

impl Host {
    /// Why the local replica has failed, if it has. A replica that was removed meanwhile has stopped, which is not a
    /// failure.
    pub(crate) fn failure(&self) -> Option<String> {
        let local = self.local()?;
        let failure = local.replica.failure()?;
        (self.is_current(&local) && !self.survives_failure(&local)).then_some(failure)
    }

    pub(crate) fn offline(&self) -> Option<Offline> {
        self.offline.lock().clone()
    }

    pub(crate) fn set_offline(&self, offline: Option<Offline>) {
        *self.offline.lock() = offline;
    }

    /// The id of the replica on this node and its issue, unless it is healthy.
    pub(crate) fn health_issue(&self) -> Option<(u64, HealthIssue)> {
        // A replica that needs a copy is offered no entries, so it refuses none for lack of space.
        let copy_lacks_room = || self.context.work.copy_lacks_room(self.id);
        let Some(local) = self.hosted() else {
            let offline = self.offline()?;
            let is_full = offline.issue == HealthIssue::Lagging && copy_lacks_room();
            let issue = if is_full { HealthIssue::DiskFull } else { offline.issue };
            return Some((offline.replica, issue));
        };
        let is_disk_full = || {
            local.lag.is_disk_full()
                || local.machine.is_waiting_for_space()
                || (local.replica.responder.needs_copy() && copy_lacks_room())
        };
        let issue = if let Some(violation) = local.replica.violation() {
            HealthIssue::Stopped(violation.clone())
        } else if let Some(cause) = local.replica.divergence() {
            HealthIssue::Diverged(cause)
        } else if let Some(damage) = local.damage() {
            HealthIssue::Damaged(damage)
        } else if is_disk_full() {
            HealthIssue::DiskFull
        } else if local.lag.duration()? >= REPORTED_LAG {
            HealthIssue::Lagging
        } else {
            return None;
        };
        Some((local.replica.id(), issue))
    }

    /// Whether a damaged replica is taken offline, and does not stop the node: other replicas could rebuild it, or a recovery
    /// could go on without it.
    pub(crate) fn may_go_offline(&self) -> bool {
        !self.other_replicas().is_empty() || self.context.standing.is_idle()
    }

    /// Whether a failure of `local` is left to the repair or to an operator, and need not stop the node.
    pub(crate) fn survives_failure(&self, local: &LocalReplica) -> bool {
        if local.replica.violation().is_some() {
            return true;
        }
        // A missing file may be the cause.
        local.verify_store_file();
        local.damage().is_some() && self.may_go_offline()
    }

    /// Has the local replica taken offline if it is damaged.
    pub(crate) fn stop_if_damaged(&self) {
        if let Some(local) = self.local()
            && local.damage().is_some()
        {
            local.has_failed.store(true, Ordering::Relaxed);
        }
    }

    /// Whether damage keeps the local replica from applying or storing entries.
    pub(crate) fn is_stopped_by_damage(&self) -> bool {
        self.local().is_some_and(|local| {
            let has_failed = local.has_failed.load(Ordering::Relaxed) || local.replica.failure().is_some();
            has_failed && self.survives_failure(&local)
        })
    }
}

impl LocalReplica {
    fn damage(&self) -> Option<Damage> {
        let log_damage = || self.replica.log_damage().map(Damage::new);
        self.machine.store().damage().or_else(log_damage)
    }

    /// Marks the store as damaged if its file was deleted or replaced. May block in that case.
    pub(crate) fn verify_store_file(&self) {
        if !self.machine.is_in_place() && self.damage().is_none() {
            // A snapshot replaces the file under this lock. A failure is left to the next scrub.
            let _ = self
                .machine
                .replace_file(|store| store.scrub(&mut ScrubCursor::default(), 1));
        }
    }
}

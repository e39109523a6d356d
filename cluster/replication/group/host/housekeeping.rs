//! Checkpoints, flushes and maintenance of the store.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use weir_consensus::blocking::{blocking, blocking_write};
use weir_consensus::raft::rest;
use weir_protocol::Fault;
use weir_storage::command::Command;
use weir_storage::features::split::Phase;
use weir_storage::{MemtableBudget, StorageError};

use super::Host;
use super::checkpoint_plan::{Facts, Haste, LastWrite, plan};
use super::reclaim::reclaim;
use super::replica::LocalReplica;
use crate::base::limits::{HOUSEKEEPING_INTERVAL, MAINTENANCE_INTERVAL, MAINTENANCE_PAUSE, WRITE_TIMEOUT};
use crate::replication::group::state::snapshot::io_error;

/// The groups' rounds are staggered over this many start times within an interval.
const PHASES: u32 = 4;

/// How many steps of maintenance run between two checkpoints. A step leaves its pages in the cache, and a checkpoint that had too
/// many to write would outlast the memtable's room.
const STEPS_PER_CHECKPOINT: u32 = 32;

/// A store counts on four times the space of what it has applied since its last checkpoint, and only a checkpoint frees the space
/// of deleted data. With less free space than this, checkpoints cannot be rare.
const ROOM_FOR_RARE_CHECKPOINTS: u64 = 2 << 30;

/// Whether a split is removing the streams that have moved to its child.
fn is_dropping(local: &LocalReplica) -> bool {
    local.machine.store().ownership().phase() == Some(Phase::Dropping)
}

fn haste(host: &Host, local: &LocalReplica) -> Haste {
    let disk = &host.context.disk;
    // When the disk runs out of space, write the stores out while that is still possible. A split's drop fills the memtable
    // with small entries, and a batch would have to flush it.
    if !host.has_space() || is_dropping(local) {
        Haste::AtOnce
    } else if disk.has_room_for(ROOM_FOR_RARE_CHECKPOINTS) && !host.context.cold_tier.wants_space(disk) {
        Haste::None
    } else {
        Haste::Soon
    }
}

/// Makes checkpoints periodically, until the group is dropped.
pub(crate) async fn make_checkpoints(host: Weak<Host>) {
    let mut checkpointed_at = None;
    let mut last_state = None;
    // Groups start together. Staggering them keeps their checkpoints from filling the disk's queue all at once.
    let id = host.upgrade().map_or(0, |host| host.id);
    let mut pause = HOUSEKEEPING_INTERVAL - HOUSEKEEPING_INTERVAL / PHASES * (id as u32 % PHASES);
    for round in 1 + id / u64::from(PHASES).. {
        rest(pause).await;
        pause = HOUSEKEEPING_INTERVAL;
        let Some(host) = host.upgrade() else {
            return;
        };
        let Some(local) = host.local() else {
            continue;
        };
        local.copies.end_idle();
        host.update_log_allowance(&local);
        let state = Some((local.replica.id(), local.replica.observer.view().applied));
        let last_write = if state == checkpointed_at {
            LastWrite::BeforeCheckpoint
        } else if state == last_state {
            LastWrite::BeforeThisRound
        } else {
            LastWrite::InThisRound
        };
        last_state = state;
        let checkpointer = &local.replica.checkpointer;
        let budget = local.machine.budget();
        let facts = Facts {
            round,
            last_write,
            haste: haste(&host, &local),
            keep_log_bytes: checkpointer.keep_log_bytes(),
            changed_streams: local.machine.with_replica_store(|store| store.changed_streams()),
            memtable_budget_bytes: budget.map_or(0, MemtableBudget::limit_bytes),
            stores: budget.map_or(1, MemtableBudget::stores),
        };
        let Some(min_bytes) = plan(&facts) else {
            continue;
        };
        let _flushing = local.flushing.lock().await;
        let made = checkpointer.checkpoint_from(min_bytes).await;
        if let Err(error) = made {
            if host.fail(&local, "a checkpoint failed", &std::io::Error::other(error)) {
                return;
            }
            continue;
        }
        if min_bytes == 0 {
            checkpointed_at = state;
        }
        local.checkpointed.notify_one();
    }
}

/// Maintains the store after checkpoints, until the group is dropped. This may take long, so it has a task of its own.
pub(crate) async fn maintain_store(host: Weak<Host>) {
    loop {
        let Some(local) = host.upgrade().map(|host| host.local()) else {
            return;
        };
        // Do not hold the replica while waiting: closing it waits until nothing holds it.
        match local.map(|local| Arc::clone(&local.checkpointed)) {
            // After a checkpoint, applied changes are in the file, and freed space can be reused.
            Some(checkpointed) => {
                let _ = tokio::time::timeout(MAINTENANCE_INTERVAL, checkpointed.notified()).await;
            }
            None => tokio::time::sleep(HOUSEKEEPING_INTERVAL).await,
        }
        let Some(host) = host.upgrade() else {
            return;
        };
        if let Some(local) = host.local()
            && let Err(error) = maintain(&host, &local).await
            && host.fail(&local, "the store's maintenance failed", &io_error(error))
        {
            return;
        }
    }
}

impl Host {
    /// Makes a checkpoint immediately, which also purges the log. A failure is left to the periodic one.
    pub(crate) async fn checkpoint(&self) {
        if let Some(local) = self.local() {
            let _flushing = local.flushing.lock().await;
            let _ = local.replica.checkpointer.checkpoint().await;
        }
    }

    /// Flushes a part of the local store's memtable, unless the store is being written. Returns whether it did.
    pub(crate) async fn flush(&self) -> bool {
        let Some(local) = self.local().filter(|local| !local.has_failed.load(Ordering::Relaxed)) else {
            return false;
        };
        let Ok(_flushing) = local.flushing.try_lock() else {
            return false;
        };
        let storage = local.machine.store();
        let flushed = blocking_write(move || {
            storage
                .replica()
                .map_or(Ok(false), |store| store.flush_partly())
                .map_err(io_error)
        })
        .await;
        flushed.flatten().unwrap_or_else(|error| {
            self.fail(&local, "a flush failed", &error);
            false
        })
    }

    /// Refuses a command of housekeeping that would meet damage in a group's only replica. Once it is in the log, it would stop
    /// the node at every start. With other replicas, it only takes the damaged one offline for its repair.
    ///
    /// An expiry is always rehearsed. That reads its many records now, when no write has to wait for them.
    pub(crate) async fn rehearse(&self, command: &Command) -> Result<(), Fault> {
        let is_housekeeping = matches!(
            command,
            Command::Expire(_)
                | Command::Retention(_)
                | Command::Install(_)
                | Command::Release(_)
                | Command::Tier(_)
                | Command::Bucket(_)
                | Command::Split(_)
        );
        let must_be_intact = is_housekeeping && !self.may_go_offline();
        let reads_much = matches!(command, Command::Expire(expire) if expire.limit > 0);
        if !must_be_intact && !reads_much {
            return Ok(());
        }
        // More streams may have expired by the time that the command is applied.
        let mut at = self.now();
        at.wall = at.wall.plus_seconds(WRITE_TIMEOUT.as_secs());
        let command = command.clone();
        // Boxed, as every write's future would otherwise have its size.
        match Box::pin(self.read_replica_store(move |store| store.rehearse(at, command))).await {
            Err(damage @ Fault::Damaged { .. }) if must_be_intact => Err(damage),
            // Applying the command reports any other failure.
            _ => Ok(()),
        }
    }

    /// Stops the node because a store failed. Returns `false`, and leaves the node running, if the replica was
    /// removed meanwhile or will be rebuilt.
    pub(crate) fn fail(&self, local: &Arc<LocalReplica>, what: &str, error: &std::io::Error) -> bool {
        local.has_failed.store(true, Ordering::Relaxed);
        local.replica.note_error(error);
        let is_failure = self.is_current(local) && !self.survives_failure(local);
        if is_failure {
            tracing::error!(group = self.id, error = error.to_string(), "{what}");
            self.context.supervisor.failed().send_replace(Some(error.to_string()));
        }
        is_failure
    }
}

async fn maintain(host: &Host, local: &Arc<LocalReplica>) -> Result<(), StorageError> {
    // A split drops streams by name. Freeing them afterwards, by id, rewrites each page only once.
    if is_dropping(local) && host.context.disk.has_plenty() {
        return Ok(());
    }
    let mut steps = 0_u32;
    while host.is_current(local) {
        let storage = local.machine.store();
        let step = blocking(move || storage.maintain()).await;
        match step.map_err(|error| StorageError::Failed(error.to_string()))? {
            Ok(true) => tokio::time::sleep(MAINTENANCE_PAUSE).await,
            // Writers get the error of a full disk; maintenance waits for space.
            Ok(false) | Err(StorageError::Full) => return reclaim(host, local).await,
            Err(error) => return Err(error),
        }
        steps += 1;
        if steps.is_multiple_of(STEPS_PER_CHECKPOINT) {
            host.checkpoint().await;
        }
    }
    Ok(())
}

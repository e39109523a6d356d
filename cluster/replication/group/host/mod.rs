//! This node's replica of a group, if it has one, and that replica's store.
//!
//! | file | contents |
//! |---|---|
//! | `replica` | an open replica, and what can be wrong with it |
//! | `lag` | whether, and why, a replica is behind its leader |
//! | `space` | whether the disk has space for writes and entries |
//! | `peers` | which of the nodes with the group's replicas work |
//! | `store` | reads of the local store, without a barrier |
//! | `time` | the time of reads and commands |
//! | `health` | whether a failure takes the replica offline |
//! | `copy` | the copies that other nodes are making: their views of the store, and the log that stays for them |
//! | `serve_copy` | responds to those nodes |
//! | `reclaim` | returning the store's free space to the disk |
//! | `housekeeping` | checkpoints, flushes and maintenance of the store |
//! | `checkpoint_plan` | when a checkpoint is due |

mod checkpoint_plan;
pub(super) mod copy;
mod health;
pub(super) mod housekeeping;
mod lag;
mod peers;
mod reclaim;
pub(super) mod replica;
pub(super) mod serve_copy;
mod space;
pub(super) mod store;
mod time;

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch as signal;

use self::replica::{LocalReplica, Offline};
use crate::replication::group::context::NodeContext;
use crate::replication::group::state::streams_state::Triggers;
use crate::replication::group::state::watch::Watchers;

/// This node as the host of one group's replica. It exists also while there is none.
pub(crate) struct Host {
    pub(super) id: u64,
    pub(super) context: Arc<NodeContext>,
    local: RwLock<Option<Arc<LocalReplica>>>,
    /// Set instead of `local` while the replica waits for a rebuild.
    offline: Mutex<Option<Offline>>,
    pub(super) watchers: Arc<Watchers>,
    /// Signalled when the replica is new or has fallen behind, and so has to catch up.
    pub(super) behind: signal::Sender<()>,
}

impl Host {
    pub(super) fn new(id: u64, context: Arc<NodeContext>) -> Self {
        Self {
            id,
            context,
            local: RwLock::default(),
            offline: Mutex::default(),
            watchers: Arc::default(),
            behind: signal::Sender::new(()),
        }
    }

    /// Whether the local replica leads, and should do a leader's work.
    pub(crate) fn leads(&self) -> bool {
        let is_leader = |local: Arc<LocalReplica>| local.replica.observer.is_leader() && local.has_switched();
        !self.context.standing.is_idle() && self.local().is_some_and(is_leader)
    }

    /// The index of the last entry that the local replica has applied.
    pub(crate) fn applied(&self) -> u64 {
        let applied = self.local().and_then(|local| local.replica.observer.view().applied);
        applied.map_or(0, |id| id.index)
    }

    pub(crate) fn watchers(&self) -> &Arc<Watchers> {
        &self.watchers
    }

    /// The local replica, unless it has diverged or violated an invariant.
    pub(crate) fn local(&self) -> Option<Arc<LocalReplica>> {
        self.hosted()
            .filter(|local| !local.replica.has_diverged() && local.replica.violation().is_none())
    }

    /// The local replica, also if it no longer serves. It then only waits for a recovery or a restart.
    pub(crate) fn hosted(&self) -> Option<Arc<LocalReplica>> {
        self.local.read().clone()
    }

    /// The local replica, if it can serve reads without a long wait.
    pub(crate) fn serving(&self) -> Option<Arc<LocalReplica>> {
        self.voting()
            .filter(|local| local.lag.duration().is_none() || local.replica.observer.is_leader())
    }

    /// The local replica, if it is a voter. A replica that was just added has almost no data, and may need minutes to get
    /// the rest.
    pub(super) fn voting(&self) -> Option<Arc<LocalReplica>> {
        self.local().filter(|local| local.replica.observer.is_voter())
    }

    /// Whether `local` is still the local replica. A replica is removed from here before it is closed and its files are
    /// deleted.
    pub(super) fn is_current(&self, local: &Arc<LocalReplica>) -> bool {
        self.local().is_some_and(|current| Arc::ptr_eq(&current, local))
    }

    /// Sets or removes the local replica.
    pub(crate) fn set_local(&self, local: Option<Arc<LocalReplica>>) {
        let is_new = local.is_some();
        if let Some(local) = &local {
            local.machine.set_triggers(Triggers {
                group: self.id,
                releases: Arc::clone(&self.context.releases),
                subscription_work: Arc::clone(&self.context.subscription_work),
                time: Arc::clone(&self.context.time),
            });
            if let Some(last) = local.machine.last_stamp() {
                self.context.time.advance_steady(last.at);
            }
            self.update_log_allowance(local);
            // Starts the clock.
            local.now(&self.context.time);
        }
        *self.local.write() = local;
        if is_new {
            self.behind.send_replace(());
        }
    }

    /// Forwards reads from now on, until `local` has caught up.
    pub(super) fn fall_behind(&self, local: &LocalReplica) {
        if local.lag.begin() {
            self.behind.send_replace(());
        }
    }
}

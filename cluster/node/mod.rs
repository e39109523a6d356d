//! The lifecycle of a node: open, bootstrap, background tasks, close.
//!
//! | file | contents |
//! |---|---|
//! | `options` | Options for opening a node, and errors |
//! | `open` | Opens a node, step by step |
//! | `data_directory` | The data directory, and the node's identity in it |
//! | `peer_endpoint` | The endpoint for other nodes |
//! | `peer_links` | The connections to other nodes |
//! | `dispatch` | Passes their requests to the groups, the features and the control plane |
//! | `bootstrap` | Bootstraps a cluster, or waits until an existing one registers the node |
//! | `rejoin` | Rejoins as a new node when the files are damaged |
//! | `restart` | Asks for a restart when the node's identity changes |
//! | `readmit` | Decides whether another damaged node may rejoin |
//! | `shared_port` | Lets a node start again on the same peer port |
//! | `journal` | Opens the journal |
//! | `journal_volume` | Watches over a journal that has a volume of its own |
//! | `memory_journal` | Keeps a journal small that is in memory |
//! | `meta_replica` | Opens the replica of the meta group |
//! | `memory` | Divides the node's memory among caches and queues |
//! | `flush` | Flushes memtables in the background |
//! | `disk_load` | Measures whether the disk keeps up with the stores |
//! | `tasks` | Background tasks |
//! | `announce` | Reports the node's addresses to the cluster |
//! | `force_new_cluster` | A recovery with this node alone, at its start |
//! | `platform`, `probe` | For simulations: what they replace, and what they inspect |

mod announce;
mod bootstrap;
mod data_directory;
mod disk_load;
mod dispatch;
mod flush;
mod force_new_cluster;
mod journal;
mod journal_volume;
mod memory;
mod memory_journal;
mod meta_replica;
mod open;
mod options;
mod peer_endpoint;
mod peer_links;
mod platform;
mod probe;
mod readmit;
mod rejoin;
mod restart;
mod shared_port;
mod tasks;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::sync::watch as signal;
use weir_consensus::blocking::blocking;
use weir_consensus::raft::Replica;
use weir_journal::Journal;
use weir_protocol::Clock;
use weir_protocol::api::StreamApi;
use weir_subscription::api::SubscriptionApi;

use crate::base::limits::LEADER_PAUSE;
use crate::base::time::ClusterTime;
use crate::control::MetaGroupState;
use crate::features::streams::{ClusterStreams, EpochStreams};
use crate::features::subscription::Service;
use crate::operations::admin::Admin;
use crate::operations::repair::RepairOptions;
use crate::replication::replicas::ReplicaManager;

pub use memory::MemoryBudget;
pub use options::{CloseError, NodeOptions, OpenError, RestoreHook};
pub use platform::{Platform, StepJournal, Threads};
pub use probe::{Probe, Replay, ReplayedProposal, SubscriptionWork};

/// A running node.
pub struct Node {
    streams: Arc<ClusterStreams>,
    subscriptions: Arc<Service>,
    time: Arc<ClusterTime>,
    admin: Admin,
    manager: Arc<ReplicaManager>,
    meta: Arc<Replica>,
    meta_machine: Arc<MetaGroupState>,
    journal: Arc<Journal>,
    failed: signal::Receiver<Option<String>>,
    restart: restart::Restart,
    /// Dropping it stops the node's tasks.
    stop: signal::Sender<bool>,
}

/// How long the transfer of leadership may take at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Replicas that close concurrently. Each syncs its store, and the disk coalesces concurrent syncs.
const CONCURRENT_CLOSES: usize = 32;

/// How long reads in flight may keep the stores open at shutdown.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

impl Node {
    /// The streams, for the HTTP front end.
    #[must_use]
    pub fn streams(&self) -> Arc<dyn StreamApi> {
        Arc::new(EpochStreams::new(Arc::clone(&self.streams), self.meta_machine.states()))
    }

    /// The subscriptions, for the HTTP front end.
    #[must_use]
    pub fn subscriptions(&self) -> Arc<dyn SubscriptionApi> {
        Arc::clone(&self.subscriptions) as Arc<dyn SubscriptionApi>
    }

    /// Replaces the default [`RepairOptions`].
    pub fn configure_repairs(&self, options: RepairOptions) {
        self.admin.local.repairs.configure(options);
        *self.admin.tier.cold_tier.scrub_interval.lock() = options.scrub_interval;
    }

    #[cfg(test)]
    pub(crate) fn cluster_streams(&self) -> &Arc<ClusterStreams> {
        &self.streams
    }

    /// The wall clock by which streams expire: the median of the nodes' clocks.
    #[must_use]
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.time) as Arc<dyn Clock>
    }

    /// The admin interface.
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.admin.clone()
    }

    /// Access for simulations.
    #[must_use]
    pub fn probe(&self) -> Probe {
        Probe::new(
            Arc::clone(&self.meta),
            Arc::clone(&self.meta_machine),
            Arc::clone(&self.manager),
            Arc::clone(&self.time),
            Arc::clone(&self.admin.tier.cold_tier),
            Arc::clone(&self.subscriptions),
        )
    }

    /// Waits until a store, a replica, the journal or an essential task fails, and returns the reason. The process should then
    /// exit. Nothing on its disk is lost.
    pub async fn failed(&self) -> String {
        let mut failed = self.failed.clone();
        let failure = match failed.wait_for(Option::is_some).await {
            Ok(failure) => (*failure).clone(),
            Err(_) => None,
        };
        failure.unwrap_or_else(|| "the node's background tasks have stopped".to_owned())
    }

    /// Whether [`Self::failed`] has returned only because the node's identity changes. It should then be closed, and be opened
    /// again in a new process.
    #[must_use]
    pub fn wants_restart(&self) -> bool {
        self.restart.is_requested()
    }

    /// Shuts down gracefully: transfers leadership, refuses new writes, responds to the queued ones, and makes everything
    /// durable.
    pub async fn close(&self) -> Result<(), CloseError> {
        self.admin.local.begin_shutdown();
        let transfer_leadership = || tokio::time::timeout(TRANSFER_TIMEOUT, self.admin.local.transfer_all_leadership());
        // Flush the renewals while other nodes are still up: if all nodes shut down together, soon no group accepts writes.
        let groups = self.manager.groups();
        let flushed = futures_util::future::join_all(groups.iter().map(|group| group.reader.propose_renewals()));
        let _ = tokio::join!(flushed, self.admin.local.announce_shutdown(), transfer_leadership());
        self.manager.end().await;
        let groups = self.manager.groups();
        futures_util::future::join_all(groups.iter().map(|group| group.close())).await;
        // The balancer may have transferred other groups' leadership to this node meanwhile.
        let _ = transfer_leadership().await;
        let closing = groups.iter().filter_map(|group| {
            let local = group.host.hosted()?;
            group.host.set_local(None);
            let machine = Arc::downgrade(&local.machine);
            Some(async move { (local.replica.close().await, machine) })
        });
        let closed: Vec<_> = stream::iter(closing)
            .buffer_unordered(CONCURRENT_CLOSES)
            .collect()
            .await;
        let (results, machines): (Vec<_>, Vec<_>) = closed.into_iter().unzip();
        let replicas_closed = results.into_iter().collect::<Result<(), _>>();
        // This precedes the close of the meta group, which the failure watcher would report as a failure.
        self.stop.send_replace(true);
        let meta_closed = self.meta.close().await;
        // Reads in flight end soon. After the last one, the next process can open the stores' files.
        let deadline = tokio::time::Instant::now() + RELEASE_TIMEOUT;
        while machines.iter().any(|machine| machine.strong_count() > 0) && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(LEADER_PAUSE / 5).await;
        }
        self.manager.context().standing.end_run().await;
        let journal = Arc::clone(&self.journal);
        let closed = blocking(move || journal.close()).await;
        closed.map_err(|error| CloseError(error.to_string()))?;
        replicas_closed
            .and(meta_closed)
            .map_err(|error| CloseError(error.to_string()))
    }
}

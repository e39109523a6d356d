//! Reads, from the local replica or another one.
//!
//! | file | contents |
//! |---|---|
//! | `barrier` | makes reads linearizable |
//! | `failover` | which replica serves a read |
//! | `read` | reads of a stream's messages and metadata |
//! | `cold_read` | reads that need blocks from the cold tier, or memory for a large message |
//! | `renew` | TTL renewals caused by reads |
//! | `list` | lists by name: all streams, one level of the hierarchy, and a stream's forks |
//! | `list_updated` | the most recently updated streams |
//! | `ownership` | the slots that the group owns |
//! | `queue` | waits for the streams of a worker subscription |
//! | `serve` | heads and watches for other nodes |

pub(super) mod barrier;
mod cold_read;
mod failover;
mod list;
mod list_updated;
mod ownership;
mod queue;
mod read;
pub(super) mod renew;
mod serve;

use std::sync::Arc;

use weir_budget::Client;
use weir_consensus::peer::Method;
use weir_mutant::Mutant;
use weir_proto::raft;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault, StreamName, TailWatch, Timestamp};
use weir_storage::StorageError;
use weir_storage::contract::{Export, Replication, Storage};

use self::barrier::ReadBarrier;
use crate::base::limits::READ_TIMEOUT;
use crate::replication::group::faults::NOT_SERVING;
use crate::replication::group::host::Host;
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::leader::LeaderTracker;
use crate::replication::group::remote::Remote;
use crate::replication::group::remote::watch::RemoteWatch;
use crate::replication::group::renewals::Renewals;
use crate::replication::group::writer::Writer;

/// Serves a group's reads with the consistency that they ask for.
pub(crate) struct Reader {
    host: Arc<Host>,
    leader: Arc<LeaderTracker>,
    /// Reads renew TTLs.
    writer: Arc<Writer>,
    remote: Arc<Remote>,
    pub(crate) barrier: Arc<ReadBarrier>,
    renewals: Arc<Renewals>,
}

impl Reader {
    pub(super) fn new(
        host: &Arc<Host>,
        leader: &Arc<LeaderTracker>,
        writer: &Arc<Writer>,
        remote: &Arc<Remote>,
        barrier: Arc<ReadBarrier>,
    ) -> Self {
        Self {
            host: Arc::clone(host),
            leader: Arc::clone(leader),
            writer: Arc::clone(writer),
            remote: Arc::clone(remote),
            barrier,
            renewals: host.context.renewals.add(host.id),
        }
    }

    /// Watches a stream's changes.
    pub(crate) fn watch(&self, name: &StreamName) -> Box<dyn TailWatch> {
        if self.host.serving().is_some() {
            let watch = self.host.watchers.watch(name);
            // Removing the replica notifies all watches. One made after that would never be notified.
            if self.host.local().is_some() {
                return Box::new(watch);
            }
        }
        Box::new(RemoteWatch::new(Arc::clone(&self.remote), name.clone()))
    }

    /// Exports the local store, including every write acknowledged before this call. `None` if the backend cannot export.
    pub(crate) async fn export(&self) -> Result<Option<Box<dyn Export>>, Fault> {
        let local = self.barrier.pass().await?;
        let exported = self
            .host
            .with_storage(&local, |storage| storage.replica().map(Replication::export));
        Ok(exported.await?.transpose()?)
    }

    /// Waits until the local replica may be read, and returns it. `None` if the read must go to another node.
    ///
    /// After a restart, the replica is at its last checkpoint, behind what it served before. So even eventually
    /// consistent reads wait once until it has caught up, and never go back in time.
    async fn readable(&self, consistency: Consistency) -> Result<Option<Arc<LocalReplica>>, Fault> {
        let Some(local) = self.host.serving() else {
            return Ok(None);
        };
        let must_wait =
            consistency == Consistency::Linearizable || !local.is_caught_up() || !self.barrier.forwarded.are_covered();
        if !must_wait || weir_mutant::is(Mutant::ReadWithoutBarrier) {
            return Ok(Some(local));
        }
        match self.barrier.pass().await {
            // The replica was removed from this node while the read waited.
            Err(_) if !self.host.is_current(&local) => Ok(None),
            Err(fault) if FaultReason::NotServing.caused(&fault) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Reads the local store linearizably.
    pub(crate) async fn read_after_barrier<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Fault> {
        let local = self.readable(Consistency::Linearizable).await?.ok_or(NOT_SERVING)?;
        Ok(self.host.with_storage(&local, read).await??)
    }

    /// The steady clock, for a deadline that this group will check. Asks the leader, unless the local replica has its time.
    pub(crate) async fn ask_steady(&self, client: &Client) -> Result<Timestamp, Fault> {
        let time = &self.host.context.time;
        if let Some(local) = self
            .host
            .serving()
            .filter(|local| self.leader.is_synced_with_leader(local))
        {
            return Ok(local.now(time).steady);
        }
        if self.host.leads() {
            return Ok(self.barrier.pass().await?.now(time).steady);
        }
        let vote = raft::CurrentVote::default();
        let reply: raft::ReadIndex = self.remote.ask(client, Method::ReadIndex, &vote, READ_TIMEOUT).await?;
        Ok(match reply.steady {
            // A new group's clock will start at the time of day.
            0 => time.wall(),
            steady => Timestamp::from_millis(steady),
        })
    }
}

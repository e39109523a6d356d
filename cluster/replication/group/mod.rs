//! One Raft group, as seen from this node: its local replica, if there is one, and access to the other replicas.
//!
//! A [`Group`] has five parts, each with its own state. Features keep their commands and reads in their own folders (`ops.rs`), and
//! build them from these methods:
//!
//! | to | call |
//! |---|---|
//! | write | [`Writer::propose`] |
//! | read the local store | [`Reader::read_after_barrier`], [`Reader::read_in`] |
//! | read it without a barrier | [`Host::read_store`], [`Host::peek`] |
//! | read payload | [`Reader::read`], [`Reader::read_tiered`] |
//! | read on another node | [`Reader::with_failover`] and [`Remote::ask`] here; [`held_reply`] or [`plain_reply`] there |
//! | get its state | [`Host::leads`], [`Host::now`], [`Host::rules`] |
//!
//! A module imports only from lower layers, and the files of a folder form no circle. `tests/source_rules` verifies both.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 6 | `reader` | reads, from the local replica or another one |
//! | 5 | `writer` | gets commands into a group's log |
//! | 5 | `remote` | requests to a group's replicas on other nodes |
//! | 4 | `leader` | who leads a group, and whether this node reaches it |
//! | 3 | `host` | this node's replica of a group, if it has one, and that replica's store |
//! | 2 | `memory` | the working memory of reads |
//! | 1 | `context` | what all groups of a node share |
//! | 1 | `state` | the replicated state machine |
//! | 0 | `clock` | the group's steady clock |
//! | 0 | `faults` | why a read or an attempt to write fails, and how another node is told |
//! | 0 | `renewals` | the TTL renewals that wait to be proposed |
//! | 0 | `needs_room` | which commands need disk space |
//! | 0 | `routing` | the routing table: slots, groups and replicas |
//! | 0 | `scope` | the slots that a read covers |
//! | 0 | `trace` | spans of forwarding, commit and apply |
//! | 0 | `wait` | waiting that ends when the situation changes |
//!
//! `tests/` runs groups with a simulated leader or a stalled disk.

mod clock;
mod context;
mod faults;
mod host;
mod leader;
mod memory;
mod needs_room;
mod reader;
mod remote;
mod renewals;
mod routing;
mod scope;
mod state;
#[cfg(test)]
mod tests;
mod trace;
mod wait;
mod writer;

use std::sync::Arc;

use bytes::Bytes;
use weir_consensus::chain::chained;
use weir_consensus::peer::{MemoryPermit, Method, Status};

use self::host::Host;
use self::host::housekeeping::{maintain_store, make_checkpoints};
use self::leader::LeaderTracker;
use self::leader::read_index::follow_leader;
use self::reader::Reader;
use self::reader::barrier::{ReadBarrier, catch_up};
use self::reader::renew::propose_collected;
use self::remote::Remote;
use self::writer::Writer;
use crate::base::background::Leadership;
use crate::base::codec::Malformed;

pub(crate) use context::{ColdTier, NodeContext};
pub(crate) use faults::{NOT_SERVING, ONE_GROUP, UNREACHABLE, held_reply, plain_reply};
#[cfg(test)]
pub(crate) use host::copy::CopySessions;
pub(crate) use host::replica::{HealthIssue, LocalReplica, Offline};
pub(crate) use host::serve_copy::MAX_COPIED_ROWS_BYTES;
pub(crate) use memory::Bounded;
pub(crate) use routing::{Routing, RoutingTable};
pub(crate) use scope::Scope;
pub(crate) use state::cascades::Cascades;
pub(crate) use state::leftovers::rebuild_file;
pub(crate) use state::store_kind::StoreKind;
pub(crate) use state::streams_state::{Prefetcher, Replies, StreamsState};
pub(crate) use state::watch::Watchers;

/// The parts of one group. Each uses only those before it.
pub(crate) struct Group {
    pub(crate) host: Arc<Host>,
    pub(crate) leader: Arc<LeaderTracker>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) remote: Arc<Remote>,
    pub(crate) reader: Arc<Reader>,
}

impl Leadership for Group {
    fn id(&self) -> u64 {
        self.host.id
    }

    fn leads(&self) -> bool {
        self.host.leads()
    }
}

impl Group {
    /// Starts the group's background tasks. They end when the last handle is dropped. Must be called within a runtime.
    pub(crate) fn start(id: u64, context: Arc<NodeContext>) -> Arc<Self> {
        let host = Arc::new(Host::new(id, context));
        let leader = Arc::new(LeaderTracker::new(&host));
        let (writer, proposals) = Writer::new(&host, &leader);
        let remote = Arc::new(Remote::new(&host, &leader));
        let (barrier, reads) = ReadBarrier::new(&host, &leader, &writer);
        let reader = Arc::new(Reader::new(&host, &leader, &writer, &remote, Arc::clone(&barrier)));

        let supervisor = &host.context.supervisor;
        let propose = writer::propose::run(Arc::downgrade(&writer), proposals);
        supervisor.spawn_critical("propose", chained(propose));
        supervisor.spawn_critical("read-barrier", reader::barrier::run(Arc::downgrade(&barrier), reads));
        supervisor.spawn_critical("checkpoint", make_checkpoints(Arc::downgrade(&host)));
        supervisor.spawn("renew", Arc::downgrade(&reader), reader::renew::run);
        supervisor.spawn("confirm", Arc::downgrade(&leader), leader::confirm::run);
        supervisor.spawn("clock", Arc::downgrade(&leader), follow_leader);
        supervisor.spawn("maintain", Arc::downgrade(&host), maintain_store);
        supervisor.spawn(
            "catch-up",
            (Arc::downgrade(&barrier), host.behind.subscribe()),
            catch_up,
        );
        Arc::new(Self {
            host,
            leader,
            writer,
            remote,
            reader,
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.host.id
    }

    pub(crate) fn context(&self) -> &NodeContext {
        &self.host.context
    }

    /// Refuses further writes, and waits until the queued ones have their response.
    pub(crate) async fn close(&self) {
        propose_collected(&self.reader).await;
        self.writer.close().await;
    }

    /// Serves a request for the group itself. `node/dispatch` serves the requests of features.
    pub(crate) async fn serve(
        &self,
        local: &LocalReplica,
        method: Method,
        body: Bytes,
        permit: &mut MemoryPermit,
    ) -> Result<(Status, Bytes), Malformed> {
        match method {
            Method::Propose => self.writer.serve_propose(local, body).await,
            Method::ReadIndex => self.leader.serve_read_index(local, body).await,
            Method::CopyNotice => Ok(self.host.serve_copy_notice(local, body).await),
            Method::Copy => self.host.serve_copy(local, body).await,
            Method::Head => self.reader.serve_head(body).await,
            Method::Ownership => Ok(self.reader.serve_ownership().await),
            Method::Wait => self.reader.serve_wait(body).await,
            Method::List => self.reader.serve_list(body, permit).await,
            Method::ListUpdated => self.reader.serve_list_updated(body, permit).await,
            Method::ListLevel => self.reader.serve_list_level(body, permit).await,
            Method::ForkNames => self.reader.serve_fork_names(body, permit).await,
            _ => Err(Malformed),
        }
    }
}

//! What all groups of a node share.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use weir_budget::Pool;
use weir_consensus::peer::Peers;
use weir_consensus::raft::Rounds;
use weir_consensus::version::Compatibility;
use weir_journal::Journal;
use weir_protocol::Fault;
use weir_protocol::feature::OLDEST_SERVED_VERSION;
use weir_protocol::reason::FaultReason;
use weir_storage::features::tier::{Blocks, Missing};

use super::renewals::RenewalsByGroup;
use super::routing::Routing;
use crate::base::background::{Supervisor, Trigger};
use crate::base::disk::DiskSpace;
use crate::base::health::HealthState;
use crate::base::history::Standing;
use crate::base::recent;
use crate::base::recent::Recent;
use crate::base::time::ClusterTime;
use crate::base::work::WorkBoard;

/// Shared by all groups of a node.
pub(crate) struct NodeContext {
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) versions: Arc<Compatibility>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) standing: Arc<Standing>,
    pub(crate) health: Arc<HealthState>,
    pub(crate) routing: Routing,
    pub(crate) renewals: RenewalsByGroup,
    pub(crate) rounds: Rounds,
    pub(crate) recent: Recent,
    /// The node's long work in progress.
    pub(crate) work: Arc<WorkBoard>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) disk: Arc<DiskSpace>,
    pub(crate) cold_tier: Arc<dyn ColdTier>,
    /// This node's id.
    pub(crate) node: u64,
    /// The id of this process in the deduplication tables. Each start draws a new one, as request ids start
    /// again at 1.
    pub(crate) proposer_id: u64,
    /// Whether reads may block for long enough to need a thread of their own.
    pub(crate) blocking_reads: bool,
    /// Limits concurrent reads. A read holds a permit while it runs.
    pub(crate) reads: Arc<Semaphore>,
    /// For large messages, lists and subscriptions, while they are read.
    pub(crate) working_memory: Arc<Pool>,
    /// For the large writes that this node has proposed.
    pub(crate) large_writes: Arc<Pool>,
    /// For the bodies of webhooks in flight.
    pub(crate) webhook_memory: Arc<Pool>,
    /// Raised when deleted forks may have to be released in other groups.
    pub(crate) releases: Arc<Trigger>,
    /// Raised when a group has work for subscriptions.
    pub(crate) subscription_work: Arc<Trigger>,
    /// For tasks that end when their group is dropped. Also notified when a store fails.
    pub(crate) supervisor: Supervisor,
}

impl NodeContext {
    /// Fails unless the node serves clients. Before the switch of older data, it would forward their requests to nodes of the last
    /// release, which apply them by older rules.
    pub(crate) fn require_serving(&self) -> Result<(), Fault> {
        self.standing.require_serving()?;
        if self.versions.running() < OLDEST_SERVED_VERSION {
            return Err(FaultReason::Switching.fault());
        }
        Ok(())
    }

    /// See [`Recent::gather`].
    pub(crate) async fn gather(&self, nodes: Vec<u64>, query: &recent::Query) -> BTreeMap<u64, Vec<recent::Entry>> {
        self.recent.gather(&self.peers, self.node, nodes, query).await
    }
}

/// A group's interface to the cold tier.
#[async_trait]
pub(crate) trait ColdTier: Send + Sync {
    /// Adds the blocks for a read of `max_bytes` to `blocks`. Returns whether any of them is lost.
    async fn load(
        &self,
        group: u64,
        missing: &Missing,
        max_bytes: u64,
        deadline: Instant,
        blocks: &mut Blocks,
    ) -> Result<bool, Fault>;

    /// Whether this node lacks the group's bucket, and the node of another replica has it.
    fn is_served_by_others(&self, other_replicas: &[(u64, u64)]) -> bool;

    /// Whether the pages that uploads free should return to the disk at once.
    fn wants_space(&self, disk: &DiskSpace) -> bool;
}

//! Finds unhealthy replicas on this node, and repairs them.
//!
//! | file | contents |
//! |---|---|
//! | `scrub` | verifies the stores, periodically and on request |
//! | `compare` | compares a replica with the others of its group |
//! | `scrub_bucket` | the cold tier's part of a requested scrub |
//! | `node_files` | scrubs and repairs the journal, the identity and the meta state |
//! | `old_files` | keeps a damaged node's files until its successor is rebuilt |
//! | `supervise` | reacts to a replica's issue: reports it, transfers leadership, or takes it offline |
//! | `schedule` | gets a new store for each replica that needs one, mostly by a [copy](crate::operations::copy) |
//! | `patch` | repairs a store in place, when no replica is healthy |

mod compare;
mod node_files;
mod old_files;
mod patch;
mod schedule;
mod scrub;
mod scrub_bucket;
mod supervise;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use weir_consensus::raft::Replica;
use weir_journal::Disk;
use weir_meta::plan::assuming_lost;
use weir_meta::{MetaState, NodeId};
use weir_proto::control::{self as pb, replica_problem::Kind};

use crate::base::background::{Requests, Supervisor};
use crate::base::history::{Isolation, RECOVER};
use crate::control::{MetaGroupState, ReplicaHealth, StillNeeded, Survey, check_majorities};
use crate::features::tier::Tier;
use crate::operations::copy::Copier;
use crate::replication::group::HealthIssue;
use crate::replication::replicas::{ReplicaManager, StorageKind, store_file};

pub(crate) use node_files::NodeFiles;
pub(crate) use old_files::OldFiles;
pub(crate) use scrub::scrub_step;

/// When a node scrubs, repairs and erases automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepairOptions {
    /// How often each store is scrubbed. Zero: only on request.
    pub scrub_interval: Duration,
    /// How long a node must be unreachable before its replicas are rebuilt on other nodes. Zero: never.
    pub replace_after: Duration,
    /// How soon deleted data is erased from files and objects. Zero: only on request.
    pub erase_within: Duration,
}

impl Default for RepairOptions {
    fn default() -> Self {
        Self {
            scrub_interval: Duration::from_secs(24 * 60 * 60),
            replace_after: Duration::from_secs(15 * 60),
            erase_within: Duration::from_secs(7 * 24 * 60 * 60),
        }
    }
}

/// The scrubs and repairs of one node.
pub(crate) struct Repairs {
    pub(crate) copier: Copier,
    manager: Arc<ReplicaManager>,
    meta: Arc<MetaGroupState>,
    meta_replica: Arc<Replica>,
    survey: Arc<Survey>,
    pub(crate) tier: Arc<Tier>,
    /// Unset on a node that keeps everything in memory.
    files: OnceLock<Arc<NodeFiles>>,
    options: Mutex<RepairOptions>,
    /// The failed repair attempts, by group.
    failures: Mutex<BTreeMap<u64, schedule::Failures>>,
    /// By group: the replica and issue that were last logged.
    reported: Mutex<BTreeMap<u64, Option<(u64, HealthIssue)>>>,
    /// The requested scrubs. Their progress does not include the replicas' problems.
    scrub_requests: Arc<Requests<pb::ScrubReply>>,
    repaired: AtomicU64,
    scrubbed_bytes: AtomicU64,
}

impl Repairs {
    pub(crate) fn new(
        copier: Copier,
        manager: Arc<ReplicaManager>,
        meta: Arc<MetaGroupState>,
        meta_replica: Arc<Replica>,
        survey: Arc<Survey>,
        tier: Arc<Tier>,
    ) -> Self {
        Self {
            copier,
            manager,
            meta,
            meta_replica,
            survey,
            tier,
            files: OnceLock::new(),
            options: Mutex::default(),
            failures: Mutex::default(),
            reported: Mutex::default(),
            scrub_requests: Arc::default(),
            repaired: AtomicU64::default(),
            scrubbed_bytes: AtomicU64::default(),
        }
    }

    pub(crate) fn configure(&self, options: RepairOptions) {
        *self.options.lock() = options;
    }

    pub(crate) fn options(&self) -> RepairOptions {
        *self.options.lock()
    }

    /// `None` on a node that keeps everything in memory.
    pub(crate) fn files(&self) -> Option<&Arc<NodeFiles>> {
        self.files.get()
    }

    /// Includes the node's own files in scrubs and repairs. Must precede the start of the background tasks.
    pub(crate) fn include(&self, files: NodeFiles) {
        self.files.get_or_init(|| Arc::new(files));
    }

    /// Starts the background work.
    pub(crate) fn spawn(self: &Arc<Self>, supervisor: &Supervisor) {
        let repairs = Arc::clone(self);
        supervisor.spawn_job(scrub::NodeFilesJob { repairs }, Arc::default());
        supervisor.spawn("health", Arc::clone(self), async |repairs| repairs.supervise().await);
        supervisor.spawn("node-files", Arc::clone(self), async |repairs| {
            repairs.maintain_node_files().await
        });
        // A repair closes a replica and replaces its files.
        let repairs = Arc::clone(self);
        supervisor.spawn_critical("repair", async move { repairs.run_repairs().await });
    }

    /// Starts the scrubs of the stores.
    pub(crate) fn spawn_scrubs(self: &Arc<Self>, supervisor: &Supervisor) {
        let repairs = Arc::clone(self);
        supervisor.spawn_job(scrub::ScrubJob { repairs }, Arc::clone(&self.scrub_requests));
    }

    /// How many replicas were repaired since the node started.
    pub(crate) fn repaired_replicas(&self) -> u64 {
        self.repaired.load(Ordering::Relaxed)
    }

    /// How many bytes were scrubbed since the node started.
    pub(crate) fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed_bytes.load(Ordering::Relaxed)
    }

    /// Whether this process has replaced a damaged node.
    pub(crate) fn has_rejoined(&self) -> bool {
        self.files.get().is_some_and(|files| files.has_rejoined())
    }

    /// Checks that the cluster can do without the files of `node`.
    pub(crate) async fn check_majorities(&self, state: &MetaState, node: NodeId) -> Result<(), StillNeeded> {
        let peers = &self.manager.context().peers;
        check_majorities(peers, &self.survey, self.problems(), state, node).await
    }

    /// Counts a repair, also for the last requested scrub, whose command waits for repairs.
    fn count_repair(&self) {
        self.repaired.fetch_add(1, Ordering::Relaxed);
        self.scrub_requests.update(|progress| progress.repaired += 1);
    }

    pub(crate) fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.meta.states().borrow())
    }

    fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.manager.options().disk)
    }

    fn store_path(&self, group: u64, replica: u64) -> PathBuf {
        let dir = self.manager.replica_dir(group, replica);
        if self.manager.options().kind == StorageKind::Redb {
            store_file(&dir)
        } else {
            dir
        }
    }

    /// This node's replicas that are not healthy.
    pub(crate) fn problems(&self) -> Vec<pb::ReplicaProblem> {
        let groups = self.manager.groups();
        let problems = groups.iter().filter_map(|group| {
            let (replica, issue) = group.host.health_issue()?;
            let (kind, stream, cause) = match issue {
                HealthIssue::Damaged(damage) => (Kind::Damaged, damage.stream, damage.cause),
                HealthIssue::Diverged(cause) => {
                    (Kind::Diverged, None, format!("{cause}. It keeps its files: {RECOVER}"))
                }
                HealthIssue::Stopped(violation) => (Kind::Stopped, None, violation.to_string()),
                HealthIssue::DiskFull => (
                    Kind::DiskFull,
                    None,
                    "the disk has no space for the group's writes".to_owned(),
                ),
                HealthIssue::Lagging => (Kind::Lagging, None, "the replica is far behind its leader".to_owned()),
            };
            Some(pb::ReplicaProblem {
                group: group.id(),
                kind: kind.into(),
                file: self.store_path(group.id(), replica).display().to_string(),
                stream: stream.map(|name| name.to_string()),
                cause,
                repair_error: self
                    .failures
                    .lock()
                    .get(&group.id())
                    .and_then(schedule::Failures::lasting_error),
            })
        });
        let files = self.files.get().map(|files| files.problems());
        let own = self.isolation().into_iter().chain(files.into_iter().flatten());
        own.chain(problems).collect()
    }

    /// Why this node takes no part in the cluster, if it does not.
    fn isolation(&self) -> Option<pb::ReplicaProblem> {
        let verdict = self.manager.context().standing.verdict()?;
        let (kind, advice) = match verdict.isolation {
            Isolation::RolledBack => (
                Kind::RolledBack,
                format!(
                    ". It rejoins once its groups have a healthy majority without it. If they cannot reach a \
                     majority, {RECOVER}"
                ),
            ),
            Isolation::Diverged => (Kind::Diverged, format!(". It keeps its files: {RECOVER}")),
            Isolation::Superseded => (Kind::Superseded, String::new()),
            Isolation::Interrupted => (Kind::Interrupted, format!(". Start all nodes, or {RECOVER}")),
        };
        let dir = self.manager.options().dir.parent();
        Some(pb::ReplicaProblem {
            kind: kind.into(),
            file: dir.map(|dir| dir.display().to_string()).unwrap_or_default(),
            cause: verdict.cause + &advice,
            ..pb::ReplicaProblem::default()
        })
    }

    /// The nodes that have been unreachable for `replace_after`.
    pub(crate) fn dead_nodes(&self, state: &MetaState) -> Vec<NodeId> {
        let replace_after = self.options.lock().replace_after;
        let reachability = self.manager.context().peers.reachability();
        let in_use = state.nodes().iter().filter(|(_, info)| info.state.in_use());
        let is_dead = |node: &NodeId| !replace_after.is_zero() && reachability.is_silent_for(node.0, replace_after);
        in_use.map(|(node, _)| *node).filter(is_dead).collect()
    }
}

impl ReplicaHealth for Repairs {
    fn problems(&self) -> Vec<pb::ReplicaProblem> {
        Self::problems(self)
    }

    fn space(&self) -> pb::SpaceReport {
        self.copier.space_report()
    }

    fn tier(&self) -> Option<pb::TierReport> {
        self.tier.report()
    }

    fn without_dead_nodes(&self, state: &Arc<MetaState>) -> Arc<MetaState> {
        match self.dead_nodes(state).as_slice() {
            [] => Arc::clone(state),
            dead => Arc::new(assuming_lost(state, dead)),
        }
    }
}

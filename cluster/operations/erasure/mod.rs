//! Erases deleted data from a node's files and from the bucket: by the deadline `erase_within`, and on request.
//!
//! | file | contents |
//! |---|---|
//! | `job` | when a pass runs, and what it reports |
//! | `pass` | one pass: prepares the groups, and erases each part that is due |
//! | `prepare` | has the groups remove all that they still keep of what is deleted |
//! | `pending` | waits until the groups have delivered their releases and notifications |
//! | `objects`, `store`, `logs` | the parts: one group's objects, one store, the journal |
//! | `leftovers` | what may still have deleted data after a pass |
//! | `stamps` | when each part was last erased |
//! | `caches` | copies a store, as an erasure does, to shrink its cache after a split |
//! | `error` | errors, and which of them are retried |

mod caches;
mod error;
mod job;
mod leftovers;
mod logs;
mod objects;
mod pass;
mod pending;
mod prepare;
mod stamps;
mod store;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use weir_consensus::raft::Replica;
use weir_proto::control as pb;

use self::error::{DAMAGED, EraseError};
use self::job::ErasureJob;
pub(crate) use self::pending::{await_releases, serve_pending_drops};
use self::stamps::is_older;
use crate::base::background::{Requests, Supervisor};
use crate::control::Survey;
use crate::features::subscription::Service;
use crate::operations::repair::Repairs;
use crate::replication::group::{Group, HealthIssue};
use crate::replication::lease::Leases;
use crate::replication::replicas::ReplicaManager;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a step may take without progress.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// How long an erasure waits for a split to end.
const SPLIT_TIMEOUT: Duration = Duration::from_secs(600);

/// How many groups are prepared, or have their objects erased, at once. That is mostly waiting.
const CONCURRENT_GROUPS: usize = 32;

/// A node's erasures.
pub(crate) struct Eraser {
    manager: Arc<ReplicaManager>,
    survey: Arc<Survey>,
    repairs: Arc<Repairs>,
    leases: Arc<Leases>,
    requests: Arc<Requests<pb::EraseReply>>,
    last_pass: Mutex<LastPass>,
    rewritten_bytes: AtomicU64,
    /// Held while a store is copied, which bounds the disk space for copies.
    copying: tokio::sync::Mutex<()>,
}

/// The state after the last pass.
#[derive(Default)]
struct LastPass {
    journal_at: u64,
    /// The stamps of all parts.
    times: Vec<u64>,
    error: Option<String>,
}

impl Eraser {
    pub(crate) fn new(
        manager: Arc<ReplicaManager>,
        survey: Arc<Survey>,
        repairs: Arc<Repairs>,
        leases: Arc<Leases>,
    ) -> Self {
        Self {
            manager,
            survey,
            repairs,
            leases,
            requests: Arc::default(),
            last_pass: Mutex::default(),
            rewritten_bytes: AtomicU64::default(),
            copying: tokio::sync::Mutex::default(),
        }
    }

    /// Starts the background work. `meta` is the meta group's replica, whose log has revoked tokens.
    pub(crate) fn spawn(self: &Arc<Self>, supervisor: &Supervisor, subscriptions: Arc<Service>, meta: Arc<Replica>) {
        let job = ErasureJob::new(Arc::clone(self), subscriptions, meta);
        supervisor.spawn_job(job, Arc::clone(&self.requests));
        supervisor.spawn("store-caches", Arc::clone(self), Self::shrink_caches);
    }

    /// Requests an erasure of everything unless this id is known, and reports its progress.
    pub(crate) fn erase(&self, request: pb::EraseRequest) -> pb::EraseReply {
        let request = self.requests.submit(request.id);
        pb::EraseReply {
            is_done: request.is_done,
            ..request.progress
        }
    }

    /// The deadline is missed by the time alone: a pass that hangs reports no error.
    pub(crate) fn report(&self) -> pb::ErasureReport {
        let within = self.erase_within();
        let now = self.wall_ms();
        let last = self.last_pass.lock();
        let mut report = pb::ErasureReport {
            erased_at: last.journal_at,
            overdue: String::new(),
        };
        if !within.is_zero() && last.times.iter().any(|at| is_older(*at, now, within)) {
            let cause = last.error.as_deref().unwrap_or("the erasure is still running");
            report.overdue = cause.to_owned();
        }
        report
    }

    /// What erasures have copied and uploaded since the node started.
    pub(crate) fn rewritten_bytes(&self) -> u64 {
        self.rewritten_bytes.load(Ordering::Relaxed)
    }

    fn count_rewritten(&self, bytes: u64) {
        self.rewritten_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn erase_within(&self) -> Duration {
        self.repairs.options().erase_within
    }

    fn wall_ms(&self) -> u64 {
        self.manager.context().time.wall().as_millis()
    }

    /// The groups with a replica on this node, with its id.
    fn hosted(&self) -> Vec<(Arc<Group>, u64)> {
        let hosted = self.manager.groups().into_iter().filter_map(|group| {
            let replica = match group.host.hosted() {
                Some(local) => local.replica.id(),
                None => group.host.offline()?.replica,
            };
            Some((group, replica))
        });
        hosted.collect()
    }
}

/// Waits until the local replica has all that is acknowledged now. Returns its position.
async fn catch_up(group: &Group) -> Result<u64, EraseError> {
    if let Some((_, HealthIssue::Damaged(_))) = group.host.health_issue() {
        return Err(DAMAGED);
    }
    group.reader.read_after_barrier(|_| Ok(())).await?;
    Ok(group.host.applied())
}

/// Runs one step for each group, and returns the results in any order.
async fn concurrently<F: Future>(steps: Vec<F>) -> Vec<F::Output> {
    stream::iter(steps).buffer_unordered(CONCURRENT_GROUPS).collect().await
}

//! The cold tier: leaders move old payload to a bucket, and any replica reads it from there. `README.md` follows an object through
//! its life. The index and its rules are in `src/storage/features/tier`.
//!
//! | file | contents |
//! |---|---|
//! | `plan/` | the decisions, without I/O: what to upload, repack, delete, or record as lost |
//! | `lead` | what a group's leader does, and when |
//! | `group` | a group's tier, as any of its replicas can work on it |
//! | `upload` | packs old payload into objects |
//! | `repack` | moves live blocks out of objects that are sparse, damaged, or have dropped payload |
//! | `recall` | brings payload back |
//! | `split` | copies objects for the child of a split |
//! | `delete` | deletes dead objects |
//! | `orphans` | deletes objects that no index has |
//! | `prune` | deletes the objects of other clusters on request |
//! | `recovered` | what a recovery does about the objects |
//! | `listing` | lists folders, and sets a listing beside the index |
//! | `scrub` | compares the bucket with the index, and verifies checksums |
//! | `verify_loss` | reads objects that may be missing or damaged, and records their loss |
//! | `restore_blocks` | puts lost blocks back, from other objects and from backups |
//! | `loss` | lost data, as operators see it |
//! | `owner` | the marker, which shows the right bucket and who owns its folder |
//! | `readers` | asks the other nodes to read it |
//! | `location` | the URL that the groups have recorded |
//! | `client` | requests to the bucket: their keys, time limits and counters; whether it works |
//! | `cache` | the blocks that reads need, with read-ahead |
//! | `cluster` | what the tier needs of the meta group and the other nodes |
//! | `ops`, `read` | commands and reads in one group; what the groups need of the tier |
//! | `monitor` | this node's report, and a check of the bucket |
//!
//! Invariants:
//! - No write, apply or snapshot waits for the bucket.
//! - Each upload has a new key. An object is published after it was read back whole, and never changes.
//! - An object is deleted only on a decision of `plan/delete`, and only while the folder's marker is this cluster's.
//! - A read gets verified bytes or fails.
//! - Data counts as lost only if the current index needs it, the bucket works and is that of every other node, and no
//!   unknown or dead object has it.
//! - Keys begin with the cluster's id, so clusters can share a bucket.

mod cache;
mod client;
mod cluster;
mod delete;
mod group;
mod lead;
mod listing;
mod location;
mod loss;
mod monitor;
mod ops;
mod orphans;
mod owner;
mod plan;
mod prune;
mod read;
mod readers;
mod recall;
mod recovered;
mod repack;
mod restore_blocks;
mod scrub;
mod split;
mod upload;
mod verify_loss;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Semaphore;
use weir_bucket::{Bucket, BucketError};
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::features::tier::UPLOAD_BITS;

use self::cache::Cache;
pub(crate) use self::client::{BucketClient, folder};
pub(crate) use self::cluster::Cluster;
pub(crate) use self::group::GroupTier;
pub(crate) use self::lead::spawn;
pub(crate) use self::location::Location;
pub(crate) use self::loss::{LOSS_ADVICE, losses, lost_from_pb, lost_to_pb, scan_lost};
pub(crate) use self::ops::{local_boundary, serve_local_boundary};
pub(crate) use self::owner::CONTESTED;
use self::owner::Owner;
use self::plan::ownership::Problem;
pub(crate) use self::recovered::begin_lineage;
pub(crate) use self::repack::OnUpload;
use self::scrub::Throttle;
use self::verify_loss::Verifications;
use crate::replication::replicas::{NO_GROUP, ReplicaManager};

/// Bounds of the default grace period.
pub(crate) const MIN_GRACE: Duration = Duration::from_secs(10);
const MAX_GRACE: Duration = Duration::from_secs(3600);

/// Objects that a node builds at once. Each is in memory twice while it is verified.
const CONCURRENT_OBJECTS: usize = 2;

/// Where and when a node moves old payload.
#[derive(Clone)]
pub struct TierOptions {
    /// The same on all nodes.
    pub bucket: Arc<dyn Bucket>,
    /// The age at which payload moves, unless a disk fills first.
    pub after: Duration,
    /// How long an object stays after it lost its last extent, for reads in flight and replicas that lag.
    pub grace: Duration,
    /// For tests without a copy of the cluster: replaces the time that a process waits for one to object before it deletes.
    pub wait_for_copies: Option<Duration>,
}

impl TierOptions {
    /// Options with a grace period of `after`, but from 10 s to an hour.
    #[must_use]
    pub fn new(bucket: Arc<dyn Bucket>, after: Duration) -> Self {
        Self {
            bucket,
            after,
            grace: after.clamp(MIN_GRACE, MAX_GRACE),
            wait_for_copies: None,
        }
    }
}

/// A node's part of the cold tier.
pub(crate) struct Tier {
    this: Weak<Self>,
    pub(crate) options: Option<TierOptions>,
    pub(crate) client: Arc<BucketClient>,
    pub(crate) cache: Arc<Cache>,
    /// Held while an object is built, or blocks are recalled.
    memory: Semaphore,
    /// The part of the report that `monitor` refreshes.
    last_report: Mutex<pb::TierReport>,
    /// Set when the background work starts.
    cluster: OnceLock<Cluster>,
    /// Has the group of a read that meets unreadable blocks. It is created after the tier.
    pub(crate) replicas: OnceLock<Weak<ReplicaManager>>,
    owner: Owner,
    /// The random part of the id of this process's last upload.
    last_upload: Mutex<Option<u64>>,
    /// The groups of which this process has once listed all live objects.
    listed_groups: Mutex<BTreeSet<u64>>,
    verifications: Verifications,
    /// How often a leader scrubs its group's objects. Zero: only on request.
    pub(crate) scrub_interval: Mutex<Duration>,
    throttle: Throttle,
}

impl Tier {
    pub(crate) fn new(
        options: Option<TierOptions>,
        cluster: String,
        cache_bytes: u64,
        scrub_interval: Duration,
    ) -> Arc<Self> {
        let bucket = options.as_ref().map(|options| Arc::clone(&options.bucket));
        let client = Arc::new(BucketClient::new(bucket, cluster));
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            options,
            cache: Arc::new(Cache::new(Arc::clone(&client), cache_bytes)),
            client,
            memory: Semaphore::new(CONCURRENT_OBJECTS),
            last_report: Mutex::default(),
            cluster: OnceLock::new(),
            replicas: OnceLock::new(),
            owner: Owner::default(),
            last_upload: Mutex::default(),
            listed_groups: Mutex::default(),
            verifications: Verifications::default(),
            scrub_interval: Mutex::new(scrub_interval),
            throttle: Throttle::default(),
        })
    }

    /// The report for other nodes and for operators. `None` if this node neither has a bucket nor has needed one.
    pub(crate) fn report(&self) -> Option<pb::TierReport> {
        let mut report = self.last_report.lock().clone();
        report.url = self.client.url();
        report.traffic = Some(self.client.traffic());
        let read_problem = self.read_problem(&report.problem);
        report.stops_only_uploads = read_problem.is_none();
        report.problem = read_problem.unwrap_or_default();
        match self.owner.problem() {
            Some(Problem::Contested) => report.is_contested = true,
            Some(problem) if report.problem.is_empty() => report.problem = problem.text(),
            _ => {}
        }
        (self.options.is_some() || !report.problem.is_empty()).then_some(report)
    }

    /// Why this node cannot read objects. A wrong bucket comes first, as it explains whatever else fails.
    fn read_problem(&self, monitored: &str) -> Option<String> {
        if !monitored.is_empty() {
            return Some(monitored.to_owned());
        }
        let problem = self.client.problem().or_else(|| self.verifications.problem());
        if !self.has_wrong_bucket() || self.client.is_down() {
            return problem;
        }
        let detail = problem.map(|problem| format!(". {problem}"));
        Some(Problem::Wrong.text() + &detail.unwrap_or_default())
    }

    fn has_wrong_bucket(&self) -> bool {
        self.owner.problem() == Some(Problem::Wrong)
    }

    fn cluster(&self) -> Result<&Cluster, Fault> {
        self.cluster.get().ok_or(NO_GROUP)
    }

    /// The random part of the next upload's id: see [`UPLOAD_BITS`].
    fn next_upload(&self) -> u64 {
        let mut last = self.last_upload.lock();
        let next = last.map(|last| last.wrapping_add(1));
        let next = next.filter(|next| next.trailing_zeros() < UPLOAD_BITS);
        *last.insert(next.unwrap_or_else(|| random() << UPLOAD_BITS))
    }

    /// Waits for the uploads that are in flight on this node.
    pub(crate) async fn wait_for_uploads(&self) {
        let _all = self.memory.acquire_many(CONCURRENT_OBJECTS as u32).await;
    }
}

fn random() -> u64 {
    // A UUID has fixed bits in both halves.
    uuid::Uuid::new_v4().as_u64_pair().0 ^ uuid::Uuid::new_v4().as_u64_pair().1
}

/// Why a step of the tier's work stopped. Repeating it is safe.
#[derive(Debug, Clone, Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Group(#[from] Fault),
    /// This node's bucket is not the group's.
    #[error("{0}")]
    Location(String),
    /// An object is missing or damaged.
    #[error("{0}")]
    Damaged(String),
}

impl TierError {
    fn is_unannounced(&self) -> bool {
        matches!(self, Self::Group(fault) if FaultReason::Unannounced.caused(fault))
    }

    fn is_marker_changed(&self) -> bool {
        matches!(self, Self::Group(fault) if FaultReason::MarkerChanged.caused(fault))
    }
}

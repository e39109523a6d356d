//! The cold tier: leaders move old payload to a bucket, and any replica reads it from there. The index and its rules are in
//! `src/storage/tier`.
//!
//! | file | contents |
//! |---|---|
//! | `client` | requests to the bucket: their keys, time limits and counters; whether it works |
//! | `cache` | the blocks that reads need, with read-ahead |
//! | `monitor` | this node's report: its disk, its groups' totals and losses, and a check of the bucket |
//! | `group` | a group's tier, as any of its replicas can work on it |
//! | `ops`, `read` | commands and reads in one group; what the groups need of the tier |
//! | `loss` | lost data, as operators see it |
//! | `location` | which bucket is the right one |
//! | `server` | whether this node's bucket is on the server that has the cluster's objects |
//! | `lead` | what a group's leader does, and when |
//! | `upload` | packs old payload into objects, and repacks them |
//! | `delete` | deletes dead objects and orphans; a forced new cluster's, when an operator says so |
//! | `erase` | rewrites the objects that have dropped payload |
//! | `split` | copies objects for the child of a split |
//! | `strays` | objects in folders that belong to no group |
//! | `recall` | brings payload back |
//! | `scrub` | compares the bucket with the index, and verifies its objects |
//! | `examine` | decides whether an object that cannot be read is lost, and records that |
//! | `salvage` | puts lost blocks back, from unknown objects and from backups |
//!
//! Invariants:
//! - No write, apply or snapshot waits for the bucket.
//! - Each upload has a new key. An object is published after it was read back whole, and never changes.
//! - Only what the log has made unreachable for good is deleted, so a deposed leader's deletes are safe as well. Objects from
//!   before a forced new cluster wait for an operator, as the old cluster may live on.
//! - A read gets verified bytes or fails.
//! - Data counts as lost only if the current index needs it, the bucket works and is that of every other node, and no
//!   unknown or dead object has it.
//! - Keys begin with the cluster's id, so clusters can share a bucket.

mod cache;
mod client;
mod delete;
mod erase;
mod examine;
mod group;
mod lead;
mod location;
mod loss;
mod monitor;
mod ops;
mod read;
mod recall;
mod salvage;
mod scrub;
mod server;
mod split;
mod strays;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Semaphore;
use weir_bucket::{Bucket, BucketError};
use weir_proto::control as pb;
use weir_protocol::Fault;

use self::cache::Cache;
pub(crate) use self::client::{Client, folder};
pub(crate) use self::delete::begin_lineage;
use self::examine::Examinations;
pub(crate) use self::group::GroupTier;
pub(crate) use self::lead::spawn;
pub(crate) use self::location::{Cluster, Location};
pub(crate) use self::loss::LOSS_ADVICE;
pub use self::loss::{LostRange, LostStream};
pub(crate) use self::monitor::{losses, lost_to_pb};
pub(crate) use self::ops::{local_boundary, propose_bucket, propose_tier, serve_local_boundary};
use self::scrub::Pace;
use self::server::Server;

/// Bounds of the default grace period.
const MIN_GRACE: Duration = Duration::from_secs(10);
const MAX_GRACE: Duration = Duration::from_secs(3600);

pub(crate) const BEING_SPLIT: Fault = Fault::Unavailable("a group is being split");

/// Objects that a node builds at once. Each is in memory twice while it is verified.
const CONCURRENT_OBJECTS: usize = 2;

/// Where and when a node moves old payload.
#[derive(Clone)]
#[non_exhaustive]
pub struct TierOptions {
    /// The same on all nodes.
    pub bucket: Arc<dyn Bucket>,
    /// The age at which payload moves, unless a disk fills first.
    pub after: Duration,
    /// How long an object stays after it lost its last extent, for reads in flight and replicas that lag.
    pub grace: Duration,
}

impl TierOptions {
    /// Options with a grace period of `after`, but from 10 s to an hour.
    #[must_use]
    pub fn new(bucket: Arc<dyn Bucket>, after: Duration) -> Self {
        Self {
            bucket,
            after,
            grace: after.clamp(MIN_GRACE, MAX_GRACE),
        }
    }
}

/// A node's part of the cold tier.
pub(crate) struct Tier {
    this: Weak<Self>,
    pub(crate) options: Option<TierOptions>,
    pub(crate) client: Arc<Client>,
    pub(crate) cache: Arc<Cache>,
    /// Held while an object is built, or blocks are recalled.
    memory: Semaphore,
    /// As `monitor` saw the node last.
    seen: Mutex<pb::TierReport>,
    /// Set when the background work starts.
    cluster: OnceLock<Cluster>,
    /// By group: why this node does not take its bucket for the one that has the group's objects.
    rejected: Mutex<BTreeMap<u64, String>>,
    /// The groups whose objects this node has found in its bucket, until cluster version 6 can record that.
    accepted: Mutex<BTreeSet<u64>>,
    server: Mutex<Server>,
    /// The groups whose live objects this process has looked for before it deleted any.
    compared: Mutex<BTreeSet<u64>>,
    suspension: Mutex<Option<delete::Suspension>>,
    examinations: Examinations,
    /// How often a leader scrubs its group's objects. Zero: only on request.
    pub(crate) scrub_interval: Mutex<Duration>,
    pace: Pace,
}

impl Tier {
    pub(crate) fn new(
        options: Option<TierOptions>,
        cluster: String,
        cache_bytes: u64,
        scrub_interval: Duration,
    ) -> Arc<Self> {
        let bucket = options.as_ref().map(|options| Arc::clone(&options.bucket));
        let client = Arc::new(Client::new(bucket, cluster));
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            options,
            cache: Arc::new(Cache::new(Arc::clone(&client), cache_bytes)),
            client,
            memory: Semaphore::new(CONCURRENT_OBJECTS),
            seen: Mutex::default(),
            cluster: OnceLock::new(),
            rejected: Mutex::default(),
            accepted: Mutex::default(),
            server: Mutex::default(),
            compared: Mutex::default(),
            suspension: Mutex::default(),
            examinations: Examinations::default(),
            scrub_interval: Mutex::new(scrub_interval),
            pace: Pace::default(),
        })
    }

    /// What this node tells the others and its operators. `None` if it neither has a bucket nor has needed one.
    pub(crate) fn report(&self) -> Option<pb::TierReport> {
        let mut report = self.seen.lock().clone();
        report.url = self.client.url();
        report.traffic = Some(self.client.traffic());
        // A wrong URL explains whatever else fails.
        let server = self.server.lock().clone();
        let wrong = server.problem().filter(|_| matches!(server, Server::Wrong(_)));
        let rejected = wrong.or_else(|| self.rejected.lock().values().next().cloned());
        let misplaced = rejected.or_else(|| Some(report.problem.clone()).filter(|problem| !problem.is_empty()));
        let unreadable = misplaced
            .or_else(|| self.client.problem())
            .or_else(|| self.examinations.problem());
        report.stops_only_uploads = unreadable.is_none();
        report.problem = unreadable
            .or_else(|| server.problem())
            .or_else(|| self.suspension_problem())
            .unwrap_or_default();
        (self.options.is_some() || !report.problem.is_empty()).then_some(report)
    }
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

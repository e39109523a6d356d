//! The cold tier: leaders move old payload to a bucket, and any replica reads it from there. The index and its rules are in
//! `src/storage/tier`.
//!
//! | file | contents |
//! |---|---|
//! | `client` | requests to the bucket: their keys, time limits and counters; what is wrong |
//! | `cache` | the blocks that reads need, with read-ahead |
//! | `monitor` | this node's report: its disk, its groups' totals, and a check of the bucket |
//! | `lead` | what a group's leader does, and when |
//! | `upload` | packs, stores, verifies and publishes objects |
//! | `delete` | deletes dead objects and orphans |
//! | `recall` | brings payload back |
//!
//! Invariants:
//! - No write, apply or snapshot waits for the bucket.
//! - Each upload has a new key. An object is published after it was read back whole, and never changes.
//! - Only what the log has made unreachable for good is deleted, so a deposed leader's deletes are safe as well.
//! - A read gets verified bytes or fails.
//! - Keys begin with the cluster's id, so clusters can share a bucket.

mod cache;
mod client;
mod delete;
mod lead;
mod monitor;
mod recall;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Semaphore;
use weir_bucket::{Bucket, BucketError};
use weir_proto::control as pb;
use weir_protocol::Fault;

use self::cache::Cache;
pub(crate) use self::client::{Client, folder};
pub(crate) use self::lead::spawn;

/// Bounds of the default grace period.
const MIN_GRACE: Duration = Duration::from_secs(10);
const MAX_GRACE: Duration = Duration::from_secs(3600);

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

/// A node's part of the cold tier. The default has no bucket.
pub(crate) struct Tier {
    pub(crate) options: Option<TierOptions>,
    pub(crate) client: Arc<Client>,
    pub(crate) cache: Arc<Cache>,
    /// Held while an object is built, or blocks are recalled.
    memory: Semaphore,
    /// As `monitor` saw the node last.
    seen: Mutex<pb::TierReport>,
}

impl Default for Tier {
    fn default() -> Self {
        Self::new(None, String::new(), 0)
    }
}

impl Tier {
    pub(crate) fn new(options: Option<TierOptions>, cluster: String, cache_bytes: u64) -> Self {
        let bucket = options.as_ref().map(|options| Arc::clone(&options.bucket));
        let client = Arc::new(Client::new(bucket, cluster));
        Self {
            options,
            cache: Arc::new(Cache::new(Arc::clone(&client), cache_bytes)),
            client,
            memory: Semaphore::new(CONCURRENT_OBJECTS),
            seen: Mutex::default(),
        }
    }

    /// What this node tells the others and its operators. `None` if it neither has a bucket nor has needed one.
    pub(crate) fn report(&self) -> Option<pb::TierReport> {
        let report = pb::TierReport {
            url: self
                .options
                .as_ref()
                .map(|options| options.bucket.url())
                .unwrap_or_default(),
            problem: self.client.problem().unwrap_or_default(),
            traffic: Some(self.client.traffic()),
            ..self.seen.lock().clone()
        };
        (self.options.is_some() || !report.problem.is_empty()).then_some(report)
    }
}

/// Why a step of background work stopped. The next round repeats it.
#[derive(Debug, Error)]
pub(crate) enum TierError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Group(#[from] Fault),
}

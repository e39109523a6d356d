//! When a node erases deleted data: by the deadline `erase_within`, and on request.
//!
//! Its journal, each of its stores and the objects of each group that it leads have the time at which their last complete
//! erasure began. They are due after three quarters of `erase_within`, which leaves a quarter for the work. It is the wall clock
//! that counts, as a deadline does not wait for a cluster that is shut down.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use weir_consensus::blocking::blocking;
use weir_consensus::raft::next_round;
use weir_proto::control as pb;
use weir_storage::{Dropped, RulesVersion, tier};

use super::erase::EraseError;
use super::{OldFiles, Repairs};
use crate::control::{read, write_atomically};
use crate::disk::META_DIR;
use crate::fork::await_releases;
use crate::group::Group;

/// How often a node looks for stores whose cache is too large since a split.
const FIT_INTERVAL: Duration = Duration::from_secs(1);

/// How long an erasure waits for a split to end.
const SPLIT_PATIENCE: Duration = Duration::from_secs(600);

/// Beside the meta state. Without it, a node only erases sooner.
const FILE: &str = "erased.json";

/// A node looks what is due this often, or eight times per `erase_within`.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a failure, the next attempt waits for so many times as long as this one took.
const PAUSES_PER_ATTEMPT: u32 = 4;

/// How often a part is tried in one pass, a second apart.
const ATTEMPTS: u32 = 10;

/// How many groups' objects are erased at once. That is mostly waiting.
const CONCURRENT_GROUPS: usize = 32;

/// How many requests a node remembers.
const REQUESTS: usize = 32;

/// A node's erasures.
#[derive(Default)]
pub(super) struct Erasures {
    /// By id, the oldest first.
    requests: Mutex<VecDeque<(u64, pb::EraseReply)>>,
    requested: Notify,
    report: Mutex<pb::ErasureReport>,
    rewritten_bytes: AtomicU64,
}

impl Erasures {
    pub(super) fn count(&self, bytes: u64) {
        self.rewritten_bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some((_, running)) = self.requests.lock().iter_mut().find(|(_, reply)| !reply.is_done) {
            running.rewritten_bytes += bytes;
        }
    }
}

/// When the last complete erasures began, in milliseconds.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Stamps {
    journal_at: u64,
    /// By group.
    stores: BTreeMap<u64, StoreStamp>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct StoreStamp {
    replica: u64,
    at: u64,
    dropped_streams: u64,
    dropped_bytes: u64,
}

impl StoreStamp {
    fn dropped(self) -> Dropped {
        let mut dropped = Dropped::default();
        (dropped.streams, dropped.bytes) = (self.dropped_streams, self.dropped_bytes);
        dropped
    }
}

/// Whether `age` has passed since a time. One in the future is from a wrong clock, and must not postpone an erasure.
fn is_older(at: u64, now: u64, age: Duration) -> bool {
    Duration::from_millis(now.abs_diff(at)) >= if at > now { age.min(CHECK_INTERVAL) } else { age }
}

async fn retried<T, F: Future<Output = Result<T, EraseError>>>(part: impl Fn() -> F) -> Result<T, EraseError> {
    for _ in 1..ATTEMPTS {
        match part().await {
            Err(error) if error.may_pass() => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
    part().await
}

impl Repairs {
    /// Begins an erasure of everything unless this request is known, and reports its progress.
    pub(crate) fn erase(&self, id: u64) -> pb::EraseReply {
        let mut requests = self.erasures.requests.lock();
        if let Some((_, reply)) = requests.iter().find(|(known, _)| *known == id) {
            return reply.clone();
        }
        // Beyond the limit, a request waits with its sender.
        if requests.len() < REQUESTS || requests.front().is_some_and(|(_, oldest)| oldest.is_done) {
            let excess = (requests.len() + 1).saturating_sub(REQUESTS);
            requests.drain(..excess);
            requests.push_back((id, pb::EraseReply::default()));
            self.erasures.requested.notify_one();
        }
        pb::EraseReply::default()
    }

    pub(crate) fn erasure_report(&self) -> pb::ErasureReport {
        self.erasures.report.lock().clone()
    }

    /// What erasures have copied and uploaded since the node started.
    pub(crate) fn erasure_bytes(&self) -> u64 {
        self.erasures.rewritten_bytes.load(Ordering::Relaxed)
    }

    pub(super) async fn run_erasures(&self) {
        let (mut stamps, mut checked_at, mut pause) = (None, Instant::now(), Duration::ZERO);
        let mut fitted_at = Instant::now();
        loop {
            let requested = self
                .erasures
                .requests
                .lock()
                .iter()
                .position(|(_, reply)| !reply.is_done);
            let within = self.options.lock().erase_within;
            let is_time = !within.is_zero() && checked_at.elapsed() >= pause.max(CHECK_INTERVAL.min(within / 8));
            let has_version =
                || RulesVersion::new(self.state().cluster_version()).is_ok_and(RulesVersion::has_bucket_state);
            if requested.is_none() && !(is_time && has_version()) {
                if fitted_at.elapsed() >= FIT_INTERVAL {
                    let began = Instant::now();
                    self.fit_caches().await;
                    fitted_at = Instant::now() + began.elapsed();
                }
                let _ = timeout_at(next_round(POLL_INTERVAL), self.erasures.requested.notified()).await;
                continue;
            }
            let stamps = match &mut stamps {
                Some(stamps) => stamps,
                none => none.insert(self.load_stamps().await),
            };
            let (began, age) = (Instant::now(), within / 4 * 3);
            let mut reply = self
                .erase_older(stamps, requested.map_or(age, |_| Duration::ZERO))
                .await;
            self.report_erasure(stamps, within, reply.errors.first()).await;
            checked_at = Instant::now();
            pause = began.elapsed() * PAUSES_PER_ATTEMPT * u32::from(!reply.errors.is_empty());
            if requested.is_some() {
                reply.errors.extend(self.kept_for_operator(&reply.buckets).await);
                let mut requests = self.erasures.requests.lock();
                if let Some((_, running)) = requests.iter_mut().find(|(_, reply)| !reply.is_done) {
                    (reply.is_done, reply.rewritten_bytes) = (true, running.rewritten_bytes);
                    *running = reply;
                }
            }
        }
    }

    fn wall_ms(&self) -> u64 {
        self.manager.context().time.wall().as_millis()
    }

    /// Erases the parts whose last erasure has this age. One that fails does not hold up the others.
    async fn erase_older(&self, stamps: &mut Stamps, age: Duration) -> pb::EraseReply {
        let (mut reply, now) = (pb::EraseReply::default(), self.wall_ms());
        if is_older(stamps.journal_at, now, age) {
            if !self.await_builds().await {
                reply
                    .errors
                    .push("a split is copying a store: `weir cluster split --cancel` ends it".to_owned());
                return reply;
            }
            await_releases(self.manager.groups()).await;
        }
        let mut due = self.led_buckets().await;
        due.retain(|(_, at)| age.is_zero() || at.is_some_and(|at| is_older(at, now, age)));
        let due = due
            .into_iter()
            .map(|(group, _)| async move { (group.id(), self.erase_between_splits(&group).await) });
        let results = stream::iter(Vec::from_iter(due)).buffer_unordered(CONCURRENT_GROUPS);
        for (group, result) in results.collect::<Vec<_>>().await {
            match result {
                Ok(()) => reply.buckets.push(group),
                Err(error) => reply.errors.push(format!("the objects of group {group}: {error}")),
            }
        }
        let groups = self.hosting(stamps);
        for (group, replica) in &groups {
            let (id, stamp) = (group.id(), stamps.stores[&group.id()]);
            if !is_older(stamp.at, now, age) {
                continue;
            }
            match retried(|| self.erase_store(group, stamp.dropped())).await {
                Ok(dropped) => {
                    let stamp = StoreStamp {
                        replica: *replica,
                        at: now,
                        dropped_streams: dropped.streams,
                        dropped_bytes: dropped.bytes,
                    };
                    stamps.stores.insert(id, stamp);
                    self.save_stamps(stamps).await;
                    reply.replicas.insert(id, *replica);
                }
                Err(error) => reply.errors.push(format!("the store of group {id}: {error}")),
            }
        }
        if is_older(stamps.journal_at, now, age) {
            match self.erase_logs(&groups).await {
                Ok(()) => {
                    stamps.journal_at = now;
                    self.save_stamps(stamps).await;
                }
                Err(error) => reply.errors.push(error),
            }
        }
        reply
    }

    /// Erases a group's objects, again after each split that gets in the way.
    async fn erase_between_splits(&self, group: &Arc<Group>) -> Result<(), EraseError> {
        let began = Instant::now();
        loop {
            let result = retried(|| self.erase_objects(group)).await;
            let splits = self.state().splits().current.is_some();
            let is_hindered = splits && result.as_ref().is_err_and(EraseError::may_pass);
            if !is_hindered || began.elapsed() >= SPLIT_PATIENCE || !self.await_builds().await {
                return result;
            }
        }
    }

    /// Waits until this node has no unopened store of a split's child, which no erasure would cover. One that is begun later
    /// has nothing that was dropped before. Returns `false` if that takes too long.
    async fn await_builds(&self) -> bool {
        let (began, first) = (
            Instant::now(),
            self.state().splits().current.as_ref().map(|split| split.id),
        );
        while first.is_some() && self.state().splits().current.as_ref().map(|split| split.id) == first {
            if began.elapsed() >= SPLIT_PATIENCE {
                return false;
            }
            sleep(POLL_INTERVAL / 10).await;
        }
        true
    }

    async fn erase_logs(&self, groups: &[(Arc<Group>, u64)]) -> Result<(), String> {
        if self.files.get().is_none() {
            return Ok(());
        }
        let (began, mut result) = (Instant::now(), Ok(()));
        for (group, _) in groups {
            let purged = retried(|| self.purge_log(group, began)).await;
            result = result.and(purged.map_err(|error| format!("the log of group {}: {error}", group.id())));
        }
        result.and(
            self.erase_journal()
                .await
                .map_err(|error| format!("the journal: {error}")),
        )
    }

    /// The groups with their replicas on this node, each of which has a stamp afterwards. A new replica begins with the journal's:
    /// it may have replayed an old log.
    fn hosting(&self, stamps: &mut Stamps) -> Vec<(Arc<Group>, u64)> {
        let hosted = self.manager.groups().into_iter().filter_map(|group| {
            let replica = (group.local().map(|local| local.replica.id())).or_else(|| Some(group.offline()?.replica))?;
            Some((group, replica))
        });
        let hosted = Vec::from_iter(hosted);
        let stamp = |(group, replica): &(Arc<Group>, u64)| {
            let known = stamps.stores.get(&group.id()).filter(|stamp| stamp.replica == *replica);
            let new = StoreStamp {
                replica: *replica,
                at: stamps.journal_at,
                ..StoreStamp::default()
            };
            (group.id(), known.copied().unwrap_or(new))
        };
        stamps.stores = hosted.iter().map(stamp).collect();
        hosted
    }

    /// The groups that this node leads, with the stamp of their objects if they have any.
    async fn led_buckets(&self) -> Vec<(Arc<Group>, Option<u64>)> {
        let mut led = Vec::new();
        for group in self.manager.groups().into_iter().filter(|group| group.leads()) {
            let bucket = group.read_store(tier::bucket_state).await.unwrap_or_default();
            led.push((group, (!bucket.location.is_empty()).then_some(bucket.erased_at)));
        }
        led
    }

    async fn report_erasure(&self, stamps: &Stamps, within: Duration, error: Option<&String>) {
        let buckets = self.led_buckets().await.into_iter().filter_map(|(_, at)| at);
        let mut times = buckets
            .chain(stamps.stores.values().map(|stamp| stamp.at))
            .chain([stamps.journal_at]);
        let is_overdue = !within.is_zero() && times.any(|at| is_older(at, self.wall_ms(), within));
        let overdue = error.filter(|_| is_overdue).cloned().unwrap_or_default();
        let mut report = self.erasures.report.lock();
        if !overdue.is_empty() && report.overdue.is_empty() {
            tracing::warn!(cause = overdue, "deleted data is not erased within erase_within");
        } else if let Some(cause) = error {
            tracing::debug!(cause, "an erasure failed");
        }
        (report.erased_at, report.overdue) = (stamps.journal_at, overdue);
    }

    /// What may have deleted data, and is kept as it may also have the last copy of other data.
    async fn kept_for_operator(&self, buckets: &[u64]) -> Vec<String> {
        let mut kept = Vec::new();
        for group in buckets.iter().filter_map(|group| self.manager.group(*group)) {
            let bucket = group.read_after_barrier(tier::bucket_state).await;
            let cause = match bucket {
                Ok(bucket) if bucket.unknown_objects == 0 => continue,
                Ok(_) => {
                    "some are from before a forced new cluster, and stay until `weir cluster tier prune`".to_owned()
                }
                Err(fault) => fault.to_string(),
            };
            kept.push(format!("the objects of group {}: {cause}", group.id()));
        }
        if let Some(dir) = self.files.get().map(|files| files.dir.clone())
            && let Ok(Some(dir)) = blocking(move || OldFiles::remaining(&dir)).await
        {
            kept.push(format!("{} still has the files of a damaged node", dir.display()));
        }
        kept
    }

    async fn load_stamps(&self) -> Stamps {
        let stored = match self.files.get().map(Arc::clone) {
            Some(files) => blocking(move || read(&*files.disk, &files.dir.join(META_DIR).join(FILE)))
                .await
                .flatten(),
            None => Err(io::ErrorKind::NotFound.into()),
        };
        match stored {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A new node may get logs that are as old as the others'.
                let others = self.survey.latest().into_values().map(|node| node.erasure.erased_at);
                let stamps = Stamps {
                    journal_at: others.filter(|at| *at > 0).fold(self.wall_ms(), u64::min),
                    ..Stamps::default()
                };
                self.save_stamps(&stamps).await;
                stamps
            }
            stored => (stored.ok().and_then(|text| serde_json::from_slice(&text).ok())).unwrap_or_default(),
        }
    }

    async fn save_stamps(&self, stamps: &Stamps) {
        if let (Some(files), Ok(text)) = (self.files.get().map(Arc::clone), serde_json::to_vec(stamps)) {
            let _ = blocking(move || write_atomically(&*files.disk, &files.dir.join(META_DIR), FILE, &text)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_the_future_postpones_nothing() {
        let (now, day) = (1 << 40, Duration::from_secs(86_400));
        assert!(!is_older(now - 86_399_000, now, day) && is_older(now - 86_400_000, now, day));
        assert!(!is_older(now + 1000, now, day) && is_older(now + 60_000, now, day));
        assert!(is_older(now + 1, now, Duration::ZERO));
    }
}

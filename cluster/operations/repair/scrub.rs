//! Verifies this node's stores, one at a time, and compares each with the other replicas. A store records the damage that is
//! found, and `supervise` reacts to it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_proto::control as pb;
use weir_storage::{ScrubCursor, Scrubbed, StorageError};

use super::Repairs;
use crate::base::background::{Job, RunResult};
use crate::base::work::{Wait, WorkKind, WorkProgress};
use crate::operations::copy::CopyError;
use crate::replication::group::{Group, HealthIssue};
use crate::replication::replicas::StorageKind;

/// How many bytes one step reads.
pub(super) const STEP_BYTES: u64 = 512 * 1024;

/// A scrub reads at most this much per second: 2.6 TiB a day.
const BYTES_PER_SECOND: u64 = 32 * 1024 * 1024;

/// A scrub pauses at least this many times as long as a step took, so it slows down on a busy disk or processor.
const PAUSES_PER_STEP: u32 = 19;
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Interval between checks for due scrubs. The first check also waits this long, as a starting node has other work.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// An empty file in a replica's directory. Its modification time is that of the last scrub that found no damage.
const STAMP_FILE: &str = "scrubbed";

const JOURNAL_STEP: &str = "verifying the journal";

/// Scrubs the node's own files. It is a job of its own, so that hours of scrubbing stores or objects do not delay it.
#[derive(Clone)]
pub(super) struct NodeFilesJob {
    pub(super) repairs: Arc<Repairs>,
}

impl Job for NodeFilesJob {
    type Progress = ();
    const NAME: &'static str = "node-files-scrub";
    const IS_CANCEL_SAFE: bool = true;

    /// A start verifies all these files, so the first interval counts from there.
    fn check_interval(&self) -> Option<Duration> {
        let interval = self.repairs.options().scrub_interval;
        (!interval.is_zero()).then_some(interval)
    }

    async fn run_due(&mut self) -> RunResult {
        self.run_all().await
    }

    async fn run_all(&mut self) -> RunResult {
        let work = self.repairs.queue_journal_scrub();
        work.step(JOURNAL_STEP);
        self.repairs.scrub_node_files(|bytes| work.advance(bytes)).await;
        RunResult::Done
    }
}

/// Scrubs the stores. A requested scrub also covers the node's own files and the bucket.
#[derive(Clone)]
pub(super) struct ScrubJob {
    pub(super) repairs: Arc<Repairs>,
}

/// A part that fails stays due, and must not delay the others. So no run counts as failed.
impl Job for ScrubJob {
    type Progress = pb::ScrubReply;
    const NAME: &'static str = "scrub";
    const IS_CANCEL_SAFE: bool = true;

    fn check_interval(&self) -> Option<Duration> {
        let interval = self.repairs.options().scrub_interval;
        (!interval.is_zero()).then(|| interval.min(CHECK_INTERVAL))
    }

    async fn run_due(&mut self) -> RunResult {
        let repairs = &self.repairs;
        let interval = repairs.options().scrub_interval;
        let mut due = Vec::new();
        for group in repairs.manager.groups() {
            if group.host.health_issue().is_none() && repairs.is_due(&group, interval).await {
                due.push(group);
            }
        }
        for (group, work) in queue_stores(due) {
            if group.host.health_issue().is_none() {
                repairs.scrub_and_stamp(&group, &work, |_| {}).await;
                repairs.compare(Some(&group), interval / 2).await;
                repairs.compare(None, interval / 2).await;
            }
        }
        RunResult::Done
    }

    async fn run_all(&mut self) -> RunResult {
        let repairs = &self.repairs;
        let began = Instant::now();
        let requests = &repairs.scrub_requests;
        let count_bytes = |bytes| requests.update(|progress| progress.bytes += bytes);
        let mut groups = repairs.manager.groups();
        groups.retain(|group| group.host.local().is_some());
        let mut with_objects = groups.clone();
        with_objects.retain(|group| repairs.scrubs_objects_of(group));
        requests.update(|progress| {
            progress.stores = groups.len() as u64;
            progress.stores_done = 0;
        });
        let stores = queue_stores(groups);
        let journal_work = repairs.queue_journal_scrub();
        let objects = repairs.queue_object_scrubs(with_objects).await;
        for (group, work) in stores {
            let is_scrubbed = repairs.scrub_and_stamp(&group, &work, count_bytes).await;
            if is_scrubbed && repairs.compare(Some(&group), began.elapsed()).await {
                requests.update(|progress| progress.stores_done += 1);
            }
        }
        journal_work.step(JOURNAL_STEP);
        let on_journal_bytes = |bytes| {
            count_bytes(bytes);
            journal_work.advance(bytes);
        };
        let has_node_files =
            repairs.scrub_node_files(on_journal_bytes).await && repairs.compare(None, began.elapsed()).await;
        drop(journal_work);
        for (group, work) in objects {
            repairs.scrub_objects(group, &work).await;
        }
        requests.update(|progress| {
            let has_stores = progress.stores_done == progress.stores;
            progress.is_complete = has_stores && has_node_files && progress.bucket_error.is_empty();
        });
        RunResult::Done
    }
}

/// About how much the scrub of a store reads. What it finds in the cache, it reads again from the file.
fn scrub_bytes(group: &Group) -> u64 {
    let store_bytes = group.host.store_bytes();
    let local = group.host.local();
    let cache_bytes = local.map_or(0, |local| local.machine.with_replica_store(|store| store.cache_bytes()));
    store_bytes + store_bytes.min(cache_bytes as u64)
}

fn queue_stores(groups: Vec<Arc<Group>>) -> Vec<(Arc<Group>, WorkProgress)> {
    let queue = |group: Arc<Group>| {
        let work = group.host.queue_work(WorkKind::Scrub, scrub_bytes(&group));
        (group, work)
    };
    groups.into_iter().map(queue).collect()
}

impl Repairs {
    /// Requests a scrub of everything if asked to. One that is running has passed some data already, so another follows it.
    /// Reports the progress of the running one, or else the result of the last.
    pub(crate) fn scrub(&self, request: pb::ScrubRequest) -> pb::ScrubReply {
        if request.start {
            // Resets the backoff of repairs: the operator may have fixed what made them fail.
            self.failures.lock().clear();
            self.scrub_requests.submit_next();
        }
        // The problems are read under the same lock, so that the reply has each problem that the scrub has found, or
        // counts its repair.
        self.scrub_requests.with_current(|current| {
            let mut reply = current.map(|current| current.progress.clone()).unwrap_or_default();
            reply.is_running = current.is_some_and(|current| !current.is_done);
            reply.problems = [self.problems(), reply.problems].concat();
            reply
        })
    }

    fn queue_journal_scrub(&self) -> WorkProgress {
        let context = self.manager.context();
        let stats = context.journal.stats();
        let segment_bytes = stats.disk_bytes / (stats.segments + stats.spare_segments).max(1);
        let work = context.work.begin(WorkKind::Scrub, None);
        work.set(0, stats.segments * segment_bytes);
        work.wait(Wait::Turn);
        work
    }

    fn stamp_file(&self, group: &Group) -> Option<PathBuf> {
        if self.manager.options().kind == StorageKind::Memory {
            return None;
        }
        let dir = self.manager.replica_dir(group.id(), group.host.local()?.replica.id());
        Some(dir.join(STAMP_FILE))
    }

    async fn is_due(&self, group: &Group, interval: Duration) -> bool {
        let Some(stamp) = self.stamp_file(group) else {
            return false;
        };
        let disk = self.disk();
        // A stamp from the future has no age, so a wrong clock cannot postpone scrubs.
        let read_age = blocking(move || disk.metadata(&stamp).ok()?.modified?.elapsed().ok());
        let Ok(age) = read_age.await else { return false };
        age.is_none_or(|age| age >= interval)
    }

    /// Makes the store due, so that its damage is found again soon after a restart.
    pub(super) async fn remove_stamp(&self, group: &Group) {
        if let Some(stamp) = self.stamp_file(group) {
            let disk = self.disk();
            let _ = blocking(move || disk.remove(&stamp)).await;
        }
    }

    /// Returns whether the scrub ran to its end. `work` then shows the comparison that follows, whose size is not known.
    async fn scrub_and_stamp(&self, group: &Group, work: &WorkProgress, on_bytes: impl Fn(u64)) -> bool {
        work.step("verifying");
        work.set(0, scrub_bytes(group));
        let on_step = |step: Scrubbed| {
            on_bytes(step.bytes);
            work.advance(step.bytes);
        };
        let scrubbed = self.scrub_store(group, on_step).await;
        work.step("comparing");
        work.set(0, 0);
        if let Some((_, HealthIssue::Damaged(_))) = group.host.health_issue() {
            return true;
        }
        if let Err(error) = &scrubbed {
            tracing::warn!(group = group.id(), %error, "scrub failed");
        } else if let Some(stamp) = self.stamp_file(group) {
            let disk = self.disk();
            // Without a stamp the store is only scrubbed sooner.
            let _ = blocking(move || disk.create(&stamp)).await;
        }
        scrubbed.is_ok()
    }

    /// Scrubs the group's store at a throttled pace. Ends early if the replica is closed.
    pub(super) async fn scrub_store(&self, group: &Group, mut on_step: impl FnMut(Scrubbed)) -> Result<(), CopyError> {
        let mut cursor = ScrubCursor::default();
        while !cursor.is_done()
            && let Some(step) = scrub_step(group, &mut cursor).await?
        {
            let scrubbed = step.result?;
            let pause = pause_after(scrubbed.bytes, step.took);
            self.scrubbed_bytes.fetch_add(scrubbed.bytes, Ordering::Relaxed);
            on_step(scrubbed);
            sleep(pause).await;
        }
        Ok(())
    }
}

/// One step of a store's scrub.
pub(crate) struct ScrubStep {
    pub(crate) result: Result<Scrubbed, StorageError>,
    pub(crate) took: Duration,
}

/// Verifies the next part of a group's store. `None` if the replica is closed.
pub(crate) async fn scrub_step(group: &Group, cursor: &mut ScrubCursor) -> io::Result<Option<ScrubStep>> {
    let Some(machine) = group.host.local().map(|local| Arc::clone(&local.machine)) else {
        return Ok(None);
    };
    let mut next = std::mem::take(cursor);
    let (step, next) = blocking(move || {
        let began = std::time::Instant::now();
        // A file that a snapshot has just replaced must not count as damaged.
        let result = machine.replace_file(|store| store.scrub(&mut next, STEP_BYTES));
        let took = began.elapsed();
        (ScrubStep { result, took }, next)
    })
    .await?;
    *cursor = next;
    Ok(Some(step))
}

/// The pause after a step that read `bytes`.
pub(super) fn pause_after(bytes: u64, took: Duration) -> Duration {
    let at_rate = Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND);
    at_rate.max(took * PAUSES_PER_STEP).min(MAX_PAUSE)
}

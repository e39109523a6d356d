//! Verifies this node's stores, one at a time. A store records the damage that is found, and `supervise` reacts to it.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_proto::control as pb;
use weir_storage::{ScrubCursor, Scrubbed};

use super::{RepairError, Repairs};
use crate::group::{Group, HealthIssue};
use crate::replicas::StorageKind;

/// How much one step reads.
pub(super) const STEP_BYTES: u64 = 512 * 1024;

/// A scrub reads at most this much per second: 2.6 TiB a day.
const BYTES_PER_SECOND: u64 = 32 * 1024 * 1024;

/// A scrub pauses at least this many times as long as a step took, so it slows down on a busy disk or processor.
const PAUSES_PER_STEP: u32 = 19;
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// How often to check whether a store is due. The first check also waits this long, as a starting node has other work.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// An empty file in a replica's directory. Its modification time is that of the last scrub that found no damage.
const STAMP_FILE: &str = "scrubbed";

/// The scrub of all stores that an operator asked for.
#[derive(Default)]
pub(super) struct RequestedScrub {
    /// The reply, but for the problems of replicas.
    pub(super) progress: Mutex<pb::ScrubReply>,
    requested: Notify,
}

impl Repairs {
    /// Starts a scrub of all stores if asked to and none is running, and reports its progress.
    pub(crate) fn scrub(&self, request: pb::ScrubRequest) -> pb::ScrubReply {
        let mut progress = self.requested_scrub.progress.lock();
        if request.start && !progress.is_running {
            *progress = pb::ScrubReply {
                is_running: true,
                ..pb::ScrubReply::default()
            };
            // What stood in the way of a repair may have been put right.
            self.failures.lock().clear();
            self.requested_scrub.requested.notify_one();
        }
        pb::ScrubReply {
            problems: [self.problems(), progress.problems.clone()].concat(),
            ..progress.clone()
        }
    }

    pub(super) async fn run_scrubs(&self) {
        // A requested scrub that a panic has ended begins again.
        if self.requested_scrub.progress.lock().is_running {
            self.requested_scrub.requested.notify_one();
        }
        loop {
            tokio::select! {
                () = self.requested_scrub.requested.notified() => self.scrub_all().await,
                () = self.scrub_periodically() => {}
            }
        }
    }

    async fn scrub_all(&self) {
        let progress = &self.requested_scrub.progress;
        let mut groups = self.manager.groups();
        groups.retain(|group| group.local().is_some());
        let with_objects = Vec::from_iter(groups.iter().filter(|group| self.scrubs_objects_of(group)).cloned());
        progress.lock().stores = groups.len() as u64;
        progress.lock().stores_done = 0;
        for group in groups {
            let is_done = self
                .scrub_and_stamp(&group, |step| progress.lock().bytes += step.bytes)
                .await;
            progress.lock().stores_done += u64::from(is_done);
        }
        let has_node_files = self.scrub_node_files(|bytes| progress.lock().bytes += bytes).await;
        for group in with_objects {
            self.scrub_objects(group).await;
        }
        let mut progress = progress.lock();
        let is_complete = has_node_files && progress.stores_done == progress.stores && progress.bucket_error.is_empty();
        progress.is_running = false;
        progress.is_complete = is_complete;
    }

    async fn scrub_periodically(&self) {
        let mut checked_at = Instant::now();
        loop {
            sleep(Duration::from_secs(1)).await;
            let interval = self.options.lock().scrub_interval;
            if interval.is_zero() || checked_at.elapsed() < interval.min(CHECK_INTERVAL) {
                continue;
            }
            for group in self.manager.groups() {
                if group.health_issue().is_none() && self.is_due(&group, interval).await {
                    self.scrub_and_stamp(&group, |_| {}).await;
                }
            }
            checked_at = Instant::now();
        }
    }

    fn stamp_file(&self, group: &Group) -> Option<PathBuf> {
        let local = group
            .local()
            .filter(|_| self.manager.options().kind != StorageKind::Memory)?;
        Some(
            self.manager
                .replica_dir(group.id(), local.replica.id())
                .join(STAMP_FILE),
        )
    }

    async fn is_due(&self, group: &Group, interval: Duration) -> bool {
        let Some(stamp) = self.stamp_file(group) else {
            return false;
        };
        // A stamp from the future has no age, so a wrong clock cannot postpone scrubs.
        let age = blocking(move || fs::metadata(stamp).ok()?.modified().ok()?.elapsed().ok());
        age.await.is_ok_and(|age| age.is_none_or(|age| age >= interval))
    }

    /// Makes the store due, so that its damage is found again soon after a restart.
    pub(super) async fn remove_stamp(&self, group: &Group) {
        if let Some(stamp) = self.stamp_file(group) {
            let _ = blocking(move || fs::remove_file(stamp)).await;
        }
    }

    /// Returns whether the scrub ran to its end.
    async fn scrub_and_stamp(&self, group: &Group, on_step: impl FnMut(Scrubbed)) -> bool {
        let scrubbed = self.scrub_store(group, on_step).await;
        if let Some((_, HealthIssue::Damaged(_))) = group.health_issue() {
            return true;
        }
        if let Err(error) = &scrubbed {
            tracing::warn!(group = group.id(), %error, "scrub failed");
        } else if let Some(stamp) = self.stamp_file(group) {
            // Without a stamp the store is only scrubbed sooner.
            let _ = blocking(move || fs::File::create(stamp)).await;
        }
        scrubbed.is_ok()
    }

    /// Scrubs the group's store at a throttled pace. Ends early if the replica is closed.
    pub(super) async fn scrub_store(
        &self,
        group: &Group,
        mut on_step: impl FnMut(Scrubbed),
    ) -> Result<(), RepairError> {
        let mut cursor = ScrubCursor::default();
        while !cursor.is_done() {
            let Some(machine) = group.local().map(|local| Arc::clone(&local.machine)) else {
                break;
            };
            let (step, took);
            (step, cursor, took) = blocking(move || {
                let began = std::time::Instant::now();
                // A file that a snapshot has just replaced must not count as damaged.
                let step = machine.replace_file(|store| store.scrub(&mut cursor, STEP_BYTES));
                (step, cursor, began.elapsed())
            })
            .await?;
            let step = step?;
            let pause = pause_after(step.bytes, took);
            self.scrubbed_bytes.fetch_add(step.bytes, Ordering::Relaxed);
            on_step(step);
            sleep(pause).await;
        }
        Ok(())
    }
}

/// The pause after a step that read `bytes`.
pub(super) fn pause_after(bytes: u64, took: Duration) -> Duration {
    let at_rate = Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND);
    at_rate.max(took * PAUSES_PER_STEP).min(MAX_PAUSE)
}

//! Erasure as a job: when a pass runs, and what it reports.

use std::sync::Arc;
use std::time::Duration;

use weir_consensus::raft::Replica;
use weir_proto::control as pb;

use super::pass::Pass;
use super::stamps::Stamps;
use super::{Eraser, LastPass};
use crate::base::background::{Job, RunResult};
use crate::features::subscription::Service;
use crate::features::tier::OnUpload;

/// Interval between checks for due erasures. A short `erase_within` has [`MIN_CHECKS`] of them.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const MIN_CHECKS: u32 = 32;

#[derive(Clone)]
pub(super) struct ErasureJob {
    eraser: Arc<Eraser>,
    subscriptions: Arc<Service>,
    meta: Arc<Replica>,
    /// Loaded before the first pass.
    stamps: Option<Stamps>,
    /// Whether the last pass has missed the deadline. That is logged once.
    is_overdue: bool,
}

impl Job for ErasureJob {
    type Progress = pb::EraseReply;
    const NAME: &'static str = "erasure";

    /// A cancelled upload could reach the bucket after the next pass has swept it.
    const IS_CANCEL_SAFE: bool = false;

    fn check_interval(&self) -> Option<Duration> {
        let within = self.eraser.erase_within();
        (!within.is_zero()).then(|| CHECK_INTERVAL.min(within / MIN_CHECKS))
    }

    async fn run_due(&mut self) -> RunResult {
        // This leaves a quarter of the time for the work.
        let age = self.eraser.erase_within() / 4 * 3;
        let eraser = Arc::clone(&self.eraser);
        let reply = self.run_pass(age, &|bytes| eraser.count_rewritten(bytes)).await;
        result_of(&reply)
    }

    async fn run_all(&mut self) -> RunResult {
        let eraser = Arc::clone(&self.eraser);
        let on_bytes = |bytes| {
            eraser.count_rewritten(bytes);
            eraser.requests.update(|progress| progress.rewritten_bytes += bytes);
        };
        let hosted = || Vec::from_iter(eraser.hosted().into_iter().map(|(_, replica)| replica));
        let mut reply = loop {
            let before = hosted();
            let reply = self.run_pass(Duration::ZERO, &on_bytes).await;
            // A replica that moves away during a pass fails it.
            if reply.errors.is_empty() || hosted() == before {
                break reply;
            }
        };
        let result = result_of(&reply);
        let leftovers = eraser.leftovers(&reply.buckets).await;
        reply.errors.extend(leftovers);
        eraser.requests.update(|progress| {
            reply.rewritten_bytes = progress.rewritten_bytes;
            *progress = reply;
        });
        result
    }
}

fn result_of(reply: &pb::EraseReply) -> RunResult {
    if reply.errors.is_empty() {
        RunResult::Done
    } else {
        RunResult::Failed
    }
}

impl ErasureJob {
    pub(super) fn new(eraser: Arc<Eraser>, subscriptions: Arc<Service>, meta: Arc<Replica>) -> Self {
        Self {
            eraser,
            subscriptions,
            meta,
            stamps: None,
            is_overdue: false,
        }
    }

    /// Erases the parts whose last erasure has this age.
    async fn run_pass(&mut self, age: Duration, on_bytes: OnUpload<'_>) -> pb::EraseReply {
        let mut stamps = match self.stamps.take() {
            Some(stamps) => stamps,
            None => {
                let stamps = self.eraser.load_stamps().await;
                self.record(&stamps, None).await;
                stamps
            }
        };
        let pass = Pass {
            eraser: &self.eraser,
            subscriptions: &self.subscriptions,
            meta: &self.meta,
            on_bytes,
            stamps: &mut stamps,
            age,
            now: self.eraser.wall_ms(),
            reply: pb::EraseReply::default(),
        };
        let reply = pass.run().await;
        let error = reply.errors.first();
        self.record(&stamps, error).await;
        self.log(error);
        self.stamps = Some(stamps);
        reply
    }

    /// Keeps what [`Eraser::report`] needs.
    async fn record(&self, stamps: &Stamps, error: Option<&String>) {
        let led = self.eraser.led_groups().await;
        let objects = led.into_iter().filter_map(|(_, erased_at)| erased_at);
        *self.eraser.last_pass.lock() = LastPass {
            journal_at: stamps.journal_at,
            times: objects.chain(stamps.times()).collect(),
            error: error.cloned(),
        };
    }

    fn log(&mut self, error: Option<&String>) {
        let overdue = self.eraser.report().overdue;
        if !overdue.is_empty() && !self.is_overdue {
            tracing::warn!(cause = overdue, "deleted data is not erased within erase_within");
        } else if let Some(cause) = error {
            tracing::debug!(cause, "an erasure failed");
        }
        self.is_overdue = !overdue.is_empty();
    }
}

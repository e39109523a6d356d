//! Erases deleted data from a node's files and from the bucket: by the deadline `erase_within`, and on request.
//!
//! | file | contents |
//! |---|---|
//! | `pass` | one pass: prepares the groups, and erases each part that is due |
//! | `pending` | waits until the groups have acted on all that was deleted |
//! | `parts` | erases one store, the journal, or one group's objects |
//! | `stamps` | when each part was last erased |
//!
//! A part is due after three quarters of `erase_within`, which leaves a quarter for the work.

mod parts;
mod pass;
mod pending;
mod stamps;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use weir_consensus::raft::{Replica, next_round};
use weir_proto::control as pb;
use weir_protocol::Feature;

use self::stamps::{Stamps, is_older};
use super::Repairs;
use crate::subscription::Service;

pub(crate) use pending::{await_releases, serve_pending_drops};

/// How often a node looks for stores whose cache is too large since a split.
const FIT_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between checks for due erasures. A short `erase_within` has 32 of them.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// After a failure, the next attempt waits for so many times as long as this one took.
const PAUSES_PER_ATTEMPT: u32 = 4;

/// How many requests a node remembers.
const REQUESTS: usize = 32;

/// What holds deleted data besides the stores and their logs.
#[derive(Clone)]
pub(crate) struct Holders {
    pub(crate) subscriptions: Arc<Service>,
    /// The meta group's replica, whose log has revoked tokens.
    pub(crate) meta: Arc<Replica>,
}

/// A node's erasures.
#[derive(Default)]
pub(super) struct Erasures {
    /// By id, the oldest first.
    requests: Mutex<VecDeque<(u64, pb::EraseReply)>>,
    requested: Notify,
    last_pass: Mutex<LastPass>,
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

/// The state after the last pass.
#[derive(Clone, Default)]
struct LastPass {
    journal_at: u64,
    /// The stamps of all parts.
    times: Vec<u64>,
    error: Option<String>,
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

    /// The deadline is missed by the time alone: a pass that hangs reports no error.
    pub(crate) fn erasure_report(&self) -> pb::ErasureReport {
        let within = self.options.lock().erase_within;
        let now = self.wall_ms();
        let last = self.erasures.last_pass.lock();
        let mut report = pb::ErasureReport {
            erased_at: last.journal_at,
            overdue: String::new(),
        };
        if !within.is_zero() && last.times.iter().any(|at| is_older(*at, now, within)) {
            report.overdue = last
                .error
                .as_deref()
                .unwrap_or("the erasure is still running")
                .to_owned();
        }
        report
    }

    /// What erasures have copied and uploaded since the node started.
    pub(crate) fn erasure_bytes(&self) -> u64 {
        self.erasures.rewritten_bytes.load(Ordering::Relaxed)
    }

    pub(super) async fn run_erasures(&self, holders: &Holders) {
        let mut stamps = None;
        let mut checked_at = Instant::now();
        let mut fitted_at = Instant::now();
        let mut pause = Duration::ZERO;
        let mut was_overdue = false;
        loop {
            let is_requested = self.erasures.requests.lock().iter().any(|(_, reply)| !reply.is_done);
            let within = self.options.lock().erase_within;
            let is_time = !within.is_zero() && checked_at.elapsed() >= pause.max(CHECK_INTERVAL.min(within / 32));
            let is_due = is_requested || is_time && self.state().has(Feature::Erasure);
            if !is_due {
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
                none => {
                    let loaded = self.load_stamps().await;
                    self.record_pass(&loaded, None).await;
                    none.insert(loaded)
                }
            };
            let began = Instant::now();
            let age = if is_requested { Duration::ZERO } else { within / 4 * 3 };
            let reply = self.erase_older(holders, stamps, age).await;
            self.record_pass(stamps, reply.errors.first()).await;
            was_overdue = self.log_pass(was_overdue, reply.errors.first());
            checked_at = Instant::now();
            pause = began.elapsed() * PAUSES_PER_ATTEMPT * u32::from(!reply.errors.is_empty());
            if is_requested {
                self.finish_request(holders, reply).await;
            }
        }
    }

    async fn finish_request(&self, holders: &Holders, mut reply: pb::EraseReply) {
        reply.errors.extend(self.leftovers(holders, &reply.buckets).await);
        let mut requests = self.erasures.requests.lock();
        if let Some((_, running)) = requests.iter_mut().find(|(_, reply)| !reply.is_done) {
            reply.is_done = true;
            reply.rewritten_bytes = running.rewritten_bytes;
            *running = reply;
        }
    }

    fn wall_ms(&self) -> u64 {
        self.manager.context().time.wall().as_millis()
    }

    async fn record_pass(&self, stamps: &Stamps, error: Option<&String>) {
        let buckets = self.led_buckets().await.into_iter().filter_map(|(_, at)| at);
        *self.erasures.last_pass.lock() = LastPass {
            journal_at: stamps.journal_at,
            times: buckets.chain(stamps.times()).collect(),
            error: error.cloned(),
        };
    }

    /// Returns whether the deadline is missed.
    fn log_pass(&self, was_overdue: bool, error: Option<&String>) -> bool {
        let overdue = self.erasure_report().overdue;
        if !overdue.is_empty() && !was_overdue {
            tracing::warn!(cause = overdue, "deleted data is not erased within erase_within");
        } else if let Some(cause) = error {
            tracing::debug!(cause, "an erasure failed");
        }
        !overdue.is_empty()
    }
}

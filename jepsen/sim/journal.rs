//! Runs a node's journal and its blocking calls step by step, because the simulation has no threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use weir_cluster::StepJournal;
use weir_journal::{Identity, Journal, Options, Prepared, Step, Stepper};

use crate::invariant::Durable;
use crate::node::Machine;
use crate::rng::Rng;

/// How long an idle journal waits before it does maintenance: it writes what is not urgent, and checks old segments.
const TIDY_INTERVAL: Duration = Duration::from_secs(1);

/// Polling interval for an idle journal.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The percentage of blocking calls that wait for the disk. The others only let the tasks that are ready run first.
const SLOW_CALLS: u64 = 10;

/// The journal settings, which depend on the seed.
#[derive(Debug, Clone)]
pub struct JournalPlan {
    /// Size of a segment.
    pub segment_bytes: u64,
    /// Size of the cache of entries.
    pub cache_bytes: u64,
    /// Number of segments before old records are moved.
    pub max_segments: usize,
    /// Maximum duration of a sync, in milliseconds.
    pub sync_ms: u64,
    /// How long a task that is ready seems to wait for a processor. A busy node proposes in rounds.
    pub scheduling_delay: Duration,
}

/// Runs the journals of one node's processes, one after the other.
pub struct Steps {
    node: usize,
    plan: JournalPlan,
    rng: Mutex<Rng>,
    journal: Mutex<Weak<Journal>>,
    /// The owner of the last journal.
    owner: Mutex<Option<Identity>>,
    durable: Arc<Durable>,
    /// Maximum duration of a sync, in milliseconds.
    sync_ms: Arc<AtomicU64>,
    /// How long the journal stands still before each step.
    stall: Arc<Mutex<Duration>>,
}

impl Steps {
    /// Creates the runner of one node.
    #[must_use]
    pub fn new(node: usize, plan: JournalPlan, rng: Rng, durable: Arc<Durable>) -> Self {
        Self {
            node,
            sync_ms: Arc::new(AtomicU64::new(plan.sync_ms)),
            stall: Arc::default(),
            plan,
            rng: Mutex::new(rng),
            journal: Mutex::default(),
            owner: Mutex::default(),
            durable,
        }
    }

    /// Sets the maximum duration of a sync. `None` restores the planned one.
    pub fn set_sync_ms(&self, sync_ms: Option<u64>) {
        self.sync_ms
            .store(sync_ms.unwrap_or(self.plan.sync_ms), Ordering::Relaxed);
    }

    /// Sets how long the journal stands still before each step. It also applies to the step that is waiting.
    pub fn set_stall(&self, stall: Duration) {
        *self.stall.lock() = stall;
    }

    /// Records what the node has on disk, before its process ends.
    pub fn keep(&self, machine: &Machine) {
        self.durable.keep(machine);
    }

    /// The journal of the running process.
    #[must_use]
    pub fn journal(&self) -> Option<Arc<Journal>> {
        self.journal.lock().upgrade()
    }
}

impl StepJournal for Steps {
    fn options(&self, mut options: Options) -> Options {
        // A node that has rejoined as a new one owes nothing.
        if self.owner.lock().replace(options.identity) != Some(options.identity) {
            self.durable.lose(self.node);
        }
        options.segment_bytes = self.plan.segment_bytes;
        options.cache_bytes = self.plan.cache_bytes;
        options.max_segments = self.plan.max_segments;
        options.frame_bytes = self.plan.segment_bytes;
        options
    }

    fn take(&self, journal: &Arc<Journal>, stepper: Stepper) {
        *self.journal.lock() = Arc::downgrade(journal);
        self.durable.recovered(self.node, journal);
        let rng = Rng::new(self.rng.lock().draw());
        tokio::spawn(run(stepper, rng, Arc::clone(&self.sync_ms), Arc::clone(&self.stall)));
    }

    fn run_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        let mut rng = self.rng.lock();
        let is_slow = rng.chance(SLOW_CALLS);
        let delay = Duration::from_millis(rng.below(self.sync_ms.load(Ordering::Relaxed) + 1));
        drop(rng);
        tokio::spawn(async move {
            if is_slow {
                tokio::time::sleep(delay).await;
            }
            call();
        });
    }

    fn scheduling_delay(&self) -> Duration {
        self.plan.scheduling_delay
    }
}

/// Alternates between the journal's writer and its preparer.
async fn run(mut stepper: Stepper, mut rng: Rng, sync_ms: Arc<AtomicU64>, stall: Arc<Mutex<Duration>>) {
    let mut tidied = tokio::time::Instant::now();
    let mut retry = tokio::time::Instant::now();
    loop {
        let began = tokio::time::Instant::now();
        while began.elapsed() < *stall.lock() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if tokio::time::Instant::now() >= retry {
            match stepper.prepare() {
                Prepared::Stopped => return finish(stepper),
                Prepared::Shortage => retry = tokio::time::Instant::now() + Duration::from_millis(500),
                Prepared::Worked | Prepared::Idle => {}
            }
        }
        let pause = match stepper.write() {
            Step::Stopped => return finish(stepper),
            Step::Worked => Duration::from_millis(rng.below(sync_ms.load(Ordering::Relaxed) + 1)),
            Step::Starved => POLL_INTERVAL,
            Step::NoSpace => Duration::from_millis(500),
            Step::Idle => {
                if tidied.elapsed() >= TIDY_INTERVAL {
                    tidied = tokio::time::Instant::now();
                    stepper.tidy();
                }
                POLL_INTERVAL
            }
        };
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }
}

/// Fails the requests that arrived after the end.
fn finish(mut stepper: Stepper) {
    let _ = stepper.write();
}

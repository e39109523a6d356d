//! Runs a node's journal and its blocking calls step by step, because the simulation has no threads.
//!
//! The disk does each read and write at once. Their time passes afterwards: before a blocking call's result is delivered, and before
//! the journal's next step. What else reads the disk, such as the checks of invariants, takes no time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use weir_cluster::StepJournal;
use weir_journal::{Identity, Journal, Options, Prepared, Step, Stepper};

use crate::bandwidth::Bandwidth;
use crate::disk::SimDisk;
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

/// A disk with its bandwidth.
#[derive(Clone)]
struct Device {
    disk: SimDisk,
    bandwidth: Arc<Bandwidth>,
}

impl Device {
    /// Runs `work`, and then waits for the time of its reads and writes.
    async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.disk.counters().transferred_bytes;
        let result = work();
        let bytes = self.disk.counters().transferred_bytes - before;
        self.bandwidth.transfer(bytes).await;
        result
    }
}

/// Runs the journals of one node's processes, one after the other.
pub struct Steps {
    node: usize,
    plan: JournalPlan,
    rng: Mutex<Rng>,
    device: Device,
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
    pub fn new(node: usize, plan: JournalPlan, rng: Rng, disk: SimDisk, durable: Arc<Durable>) -> Self {
        Self {
            node,
            device: Device {
                disk,
                bandwidth: Arc::default(),
            },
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

    /// Sets how many bytes the disk reads and writes in a second. `None` is unlimited.
    pub fn set_bandwidth(&self, bytes_per_s: Option<u64>) {
        self.device.bandwidth.set(bytes_per_s);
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
        let device = self.device.clone();
        tokio::spawn(run(
            stepper,
            device,
            rng,
            Arc::clone(&self.sync_ms),
            Arc::clone(&self.stall),
        ));
    }

    fn run_and_deliver(&self, call: Box<dyn FnOnce() -> Box<dyn FnOnce() + Send> + Send>) {
        let mut rng = self.rng.lock();
        let is_slow = rng.chance(SLOW_CALLS);
        let delay = Duration::from_millis(rng.below(self.sync_ms.load(Ordering::Relaxed) + 1));
        drop(rng);
        let device = self.device.clone();
        tokio::spawn(async move {
            if is_slow {
                tokio::time::sleep(delay).await;
            }
            let deliver = device.run(call).await;
            deliver();
        });
    }

    fn scheduling_delay(&self) -> Duration {
        self.plan.scheduling_delay
    }
}

/// Alternates between the journal's writer and its preparer.
async fn run(mut stepper: Stepper, device: Device, mut rng: Rng, sync_ms: Arc<AtomicU64>, stall: Arc<Mutex<Duration>>) {
    let mut tidied = tokio::time::Instant::now();
    let mut retry = tokio::time::Instant::now();
    loop {
        let began = tokio::time::Instant::now();
        while began.elapsed() < *stall.lock() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if tokio::time::Instant::now() >= retry {
            match device.run(|| stepper.prepare()).await {
                Prepared::Stopped => return finish(stepper),
                Prepared::Shortage => retry = tokio::time::Instant::now() + Duration::from_millis(500),
                Prepared::Worked | Prepared::Idle => {}
            }
        }
        let pause = match device.run(|| stepper.write()).await {
            Step::Stopped => return finish(stepper),
            Step::Worked => Duration::from_millis(rng.below(sync_ms.load(Ordering::Relaxed) + 1)),
            Step::Starved => POLL_INTERVAL,
            Step::NoSpace => Duration::from_millis(500),
            Step::Idle => {
                if tidied.elapsed() >= TIDY_INTERVAL {
                    tidied = tokio::time::Instant::now();
                    device.run(|| stepper.tidy()).await;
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

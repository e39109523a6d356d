//! Whether the process as a whole is short of memory.
//!
//! Budgets cannot count what libraries allocate, such as the buffers of connections. Nor can they refuse what a node must do
//! whoever has asked for it: a committed entry is applied and replicated, and may take several times its size meanwhile. Such
//! steps wait for [`room_for`], so that they run one at a time while memory is short.
//!
//! Nor do the budgets fit into a small node if all are full. So large work that may be refused waits for [`admission`].

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// A measurement is used for this long. There is no timer, so an idle node measures nothing.
const MAX_AGE: Duration = Duration::from_millis(10);

/// How long a step waits for other work to free memory, before it asks to exceed the threshold.
const PATIENCE: Duration = Duration::from_millis(100);

/// How long it then waits for its turn. The step before it may itself be waiting, as for disk space.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Less than this needs no admission. The budgets bound it well enough.
pub const ADMITTED_FROM_BYTES: u64 = 4 << 20;

/// More than the requests take that may still begin beyond the threshold.
const MIN_CRITICAL_MARGIN_BYTES: u64 = 40 << 20;

static OF_PROCESS: OnceLock<Pressure> = OnceLock::new();

/// Compares the process's memory with a threshold. It is never high outside Linux.
#[derive(Debug)]
pub struct Pressure {
    threshold_bytes: u64,
    measure: fn() -> Option<u64>,
    last: Mutex<Option<(Instant, u64)>>,
    /// What the steps and the admitted work in progress may still take.
    promised_bytes: AtomicU64,
    /// Held by the one step that may exceed the threshold.
    overdraft: Semaphore,
    /// Held by the first of those that wait for admission.
    admitting: Semaphore,
    /// How much admitted work is in progress.
    admitted: AtomicU64,
}

/// The memory of a step or of admitted work, until it is dropped.
#[derive(Debug)]
pub struct Room<'a> {
    pressure: &'a Pressure,
    bytes: u64,
    overdraft: Option<SemaphorePermit<'a>>,
    is_admitted: bool,
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        // The next step must see what this one has kept.
        *self.pressure.last.lock() = None;
        self.pressure.promised_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        if self.is_admitted {
            self.pressure.admitted.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Waits until the process has room for a step that takes `bytes`. Returns at once unless a [`Pressure`] is installed.
pub async fn room_for(bytes: u64) -> Option<Room<'static>> {
    Some(OF_PROCESS.get()?.room_for(bytes).await)
}

/// Waits until the process has room for new work that takes `bytes`, or until no other such work is in progress. The work
/// must not wait for a client, or for admission at another node.
pub async fn admission(bytes: u64) -> Option<Room<'static>> {
    if bytes < ADMITTED_FROM_BYTES {
        return None;
    }
    Some(Box::pin(OF_PROCESS.get()?.admit(bytes)).await)
}

impl Pressure {
    /// Pressure that is high from `threshold_bytes` on.
    #[must_use]
    pub fn new(threshold_bytes: u64) -> Self {
        Self::measured_by(threshold_bytes, anonymous_bytes)
    }

    fn measured_by(threshold_bytes: u64, measure: fn() -> Option<u64>) -> Self {
        Self {
            threshold_bytes,
            measure,
            last: Mutex::default(),
            promised_bytes: AtomicU64::new(0),
            overdraft: Semaphore::new(1),
            admitting: Semaphore::new(1),
            admitted: AtomicU64::new(0),
        }
    }

    /// Makes this the pressure of the process, unless that has one already.
    pub fn install(self) {
        OF_PROCESS.get_or_init(|| self);
    }

    /// The pressure that was installed.
    pub fn of_process() -> Option<&'static Self> {
        OF_PROCESS.get()
    }

    /// The memory from which it is high.
    pub fn threshold_bytes(&self) -> u64 {
        self.threshold_bytes
    }

    /// Whether the memory that the system cannot reclaim has reached the threshold.
    pub fn is_high(&self) -> bool {
        self.is_high_with(0)
    }

    /// Whether it would reach the threshold with so many bytes more.
    pub fn is_high_with(&self, bytes: u64) -> bool {
        self.used_bytes().saturating_add(bytes) >= self.threshold_bytes
    }

    /// Whether it has gone on growing beyond the threshold. Refusing new work is then not enough.
    pub fn is_critical(&self) -> bool {
        let margin_bytes = MIN_CRITICAL_MARGIN_BYTES.max(self.threshold_bytes / 8);
        self.used_bytes() >= self.threshold_bytes.saturating_add(margin_bytes)
    }

    fn used_bytes(&self) -> u64 {
        let mut last = self.last.lock();
        if let Some((at, bytes)) = *last
            && at.elapsed() < MAX_AGE
        {
            return bytes;
        }
        let bytes = (self.measure)().unwrap_or(0);
        *last = Some((Instant::now(), bytes));
        bytes
    }

    async fn room_for(&self, bytes: u64) -> Room<'_> {
        let fitting = async {
            while !self.try_promise(bytes) {
                sleep(MAX_AGE).await;
            }
        };
        let turn = async {
            sleep(PATIENCE).await;
            timeout(TURN_TIMEOUT, self.overdraft.acquire()).await.ok()?.ok()
        };
        let overdraft = tokio::select! {
            biased;
            () = fitting => None,
            permit = turn => {
                self.promised_bytes.fetch_add(bytes, Ordering::Relaxed);
                permit
            }
        };
        self.room(bytes, overdraft)
    }

    async fn admit(&self, bytes: u64) -> Room<'_> {
        let _first = self.admitting.acquire().await;
        let mut room = loop {
            if self.try_promise(bytes) {
                break self.room(bytes, None);
            }
            if self.admitted.load(Ordering::Relaxed) == 0 {
                break self.room_for(bytes).await;
            }
            sleep(MAX_AGE).await;
        };
        // The work will wait for steps, which need the overdraft.
        room.overdraft = None;
        room.is_admitted = true;
        self.admitted.fetch_add(1, Ordering::Relaxed);
        room
    }

    fn room<'a>(&'a self, bytes: u64, overdraft: Option<SemaphorePermit<'a>>) -> Room<'a> {
        Room {
            pressure: self,
            bytes,
            overdraft,
            is_admitted: false,
        }
    }

    fn try_promise(&self, bytes: u64) -> bool {
        let free_bytes = self.threshold_bytes.saturating_sub(self.used_bytes());
        let add = |promised: u64| (promised + bytes <= free_bytes).then_some(promised + bytes);
        let promised = self
            .promised_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        promised.is_ok()
    }
}

fn anonymous_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn steps_run_together_while_they_fit_and_then_one_at_a_time() {
        let pressure = Pressure::measured_by(100, || Some(60));
        let fitting = [20, 20].map(|bytes| pressure.room_for(bytes).now_or_never().unwrap());
        let began = Instant::now();
        let overdrawn = pressure.room_for(50).await;
        assert_eq!(began.elapsed(), PATIENCE);
        drop(fitting);

        let mut next = Box::pin(pressure.room_for(50));
        assert!(timeout(TURN_TIMEOUT / 2, &mut next).await.is_err());
        drop(overdrawn);
        drop(next.now_or_never().unwrap());
        assert!(pressure.room_for(40).now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn new_work_that_does_not_fit_waits_for_other_work_and_takes_turns_with_steps() {
        let pressure = Pressure::measured_by(100, || Some(60));
        let fitting = pressure.admit(20).now_or_never().unwrap();
        let step = pressure.room_for(50).await;
        let mut large = Box::pin(pressure.admit(50));
        assert!(timeout(TURN_TIMEOUT * 2, &mut large).await.is_err());
        drop(fitting);
        assert!(timeout(TURN_TIMEOUT / 2, &mut large).await.is_err());
        drop(step);
        let _admitted = large.now_or_never().unwrap();
        timeout(PATIENCE * 2, pressure.room_for(50)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn step_that_never_ends_only_delays_others() {
        let pressure = Pressure::measured_by(100, || Some(200));
        let _stuck = pressure.room_for(1).await;
        let began = Instant::now();
        pressure.room_for(1).await;
        assert_eq!(began.elapsed(), PATIENCE + TURN_TIMEOUT);
    }
}

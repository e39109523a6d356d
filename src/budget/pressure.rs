//! Measures the process, and lets large work wait for room.
//!
//! This cannot be a pool. A committed entry must be applied and replicated whoever has asked for it, and may take several times its
//! size meanwhile. Such steps are never refused, but run one at a time while memory is short. And the pools do not fit into a small
//! node if all are full, so large work waits for admission here after it has got its reservation.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

/// A measurement is used for this long. There is no timer, so an idle node measures nothing.
const MAX_AGE: Duration = Duration::from_millis(10);

/// Far below the threshold it is used for longer, as requests cannot take so much meanwhile.
const MAX_AGE_FAR_BELOW: Duration = Duration::from_millis(250);
const FAR_BELOW_BYTES: u64 = 2 << 30;

/// How long a step waits for other work to free memory, before it asks to exceed the threshold.
const PATIENCE: Duration = Duration::from_millis(100);

/// How long it then waits for its turn. The step before it may itself be waiting, as for disk space.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// Compares the process's memory with a threshold.
#[derive(Debug)]
pub(crate) struct Pressure {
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
pub struct MemoryRoom<'a> {
    pressure: &'a Pressure,
    bytes: u64,
    overdraft: Option<SemaphorePermit<'a>>,
    is_admitted: bool,
}

impl Drop for MemoryRoom<'_> {
    fn drop(&mut self) {
        // The next step must see what this one has kept.
        *self.pressure.last.lock() = None;
        self.pressure.promised_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        if self.is_admitted {
            self.pressure.admitted.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Pressure {
    pub(crate) fn new(threshold_bytes: u64, measure: fn() -> Option<u64>) -> Self {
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

    pub(crate) fn threshold_bytes(&self) -> u64 {
        self.threshold_bytes
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        let mut last = self.last.lock();
        if let Some((at, bytes)) = *last
            && at.elapsed() < self.max_age(bytes)
        {
            return bytes;
        }
        let bytes = (self.measure)().unwrap_or(0);
        *last = Some((Instant::now(), bytes));
        bytes
    }

    fn max_age(&self, used_bytes: u64) -> Duration {
        if used_bytes + FAR_BELOW_BYTES < self.threshold_bytes {
            MAX_AGE_FAR_BELOW
        } else {
            MAX_AGE
        }
    }

    pub(crate) async fn room_for(&self, bytes: u64) -> MemoryRoom<'_> {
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

    pub(crate) async fn admit(&self, bytes: u64) -> MemoryRoom<'_> {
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

    fn room<'a>(&'a self, bytes: u64, overdraft: Option<SemaphorePermit<'a>>) -> MemoryRoom<'a> {
        MemoryRoom {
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

/// The memory that the system cannot reclaim. `None` outside Linux.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    parse_status(&std::fs::read_to_string("/proc/self/status").ok()?)
}

fn parse_status(status: &str) -> Option<u64> {
    // Sandboxes such as gVisor report only the sum with the mapped files.
    let (_, rest) = status
        .split_once("\nRssAnon:")
        .or_else(|| status.split_once("\nVmRSS:"))?;
    let kib: u64 = rest.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn resident_memory_stands_in_where_anonymous_memory_is_not_reported() {
        assert_eq!(
            parse_status("Name:\tweir\nVmRSS:\t 9 kB\nRssAnon:\t 2 kB\n"),
            Some(2048)
        );
        assert_eq!(parse_status("Name:\tweir\nVmRSS:\t 1 kB\n"), Some(1024));
        assert_eq!(parse_status("Name:\tweir\n"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn steps_run_together_while_they_fit_and_then_one_at_a_time() {
        let pressure = Pressure::new(100, || Some(60));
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
        let pressure = Pressure::new(100, || Some(60));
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
        let pressure = Pressure::new(100, || Some(200));
        let _stuck = pressure.room_for(1).await;
        let began = Instant::now();
        pressure.room_for(1).await;
        assert_eq!(began.elapsed(), PATIENCE + TURN_TIMEOUT);
    }
}

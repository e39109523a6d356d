//! Collects latencies, errors and counts.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::{Mutex, MutexGuard};

/// Upper bound of recorded latencies, in microseconds: an hour.
const MAX_LATENCY_MICROS: u64 = 3_600_000_000;

/// The tally of one thread's clients. Only that thread takes the lock, and occasionally the progress bar.
#[derive(Debug, Default)]
pub(super) struct SharedTally(Mutex<Tally>);

impl SharedTally {
    /// Locks the tally. Every update leaves it valid, so a panic elsewhere does no harm.
    pub(super) fn lock(&self) -> MutexGuard<'_, Tally> {
        self.0.lock()
    }
}

/// The results of some clients.
#[derive(Debug)]
pub(super) struct Tally {
    /// Latencies in microseconds.
    pub(super) latency: Histogram<u64>,
    /// The operations that make up the throughput.
    pub(super) completed: u64,
    /// Bytes moved by those.
    pub(super) bytes: u64,
    /// Measured operations that failed, by status or cause.
    pub(super) errors: BTreeMap<Cow<'static, str>, u64>,
    /// Operations that failed before the measurement began.
    pub(super) warm_up_errors: u64,
    /// Other counts of this workload.
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// All operations, measured or not, for the progress bar.
    pub(super) seen: u64,
    /// When the last measured operation ended.
    pub(super) last_end: Option<Instant>,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            latency: histogram(),
            completed: 0,
            bytes: 0,
            errors: BTreeMap::new(),
            warm_up_errors: 0,
            counts: BTreeMap::new(),
            seen: 0,
            last_end: None,
        }
    }
}

fn histogram() -> Histogram<u64> {
    match Histogram::new_with_bounds(1, MAX_LATENCY_MICROS, 3) {
        Ok(histogram) => histogram,
        Err(error) => unreachable!("the bounds are constants: {error}"),
    }
}

impl Tally {
    /// Records a measured operation that succeeded.
    pub(super) fn done(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latency.saturating_record(micros.max(1));
    }

    /// Adds an operation to the throughput. In an open loop it must have ended in the measured time: counting those that were due
    /// would give the offered rate, however late they end.
    pub(super) fn complete(&mut self, bytes: u64) {
        self.completed += 1;
        self.bytes += bytes;
    }

    /// Records measured operations that failed.
    pub(super) fn failed(&mut self, why: Cow<'static, str>, operations: u64) {
        if operations > 0 {
            *self.errors.entry(why).or_default() += operations;
        }
    }

    /// Adds to another count.
    pub(super) fn count(&mut self, what: &'static str, more: u64) {
        *self.counts.entry(what).or_default() += more;
    }

    /// How many measured operations succeeded.
    pub(super) fn operations(&self) -> u64 {
        self.latency.len()
    }

    /// Adds the results of other clients.
    pub(super) fn add(&mut self, other: &Self) {
        if let Err(error) = self.latency.add(&other.latency) {
            unreachable!("all histograms have the same bounds: {error}");
        }
        self.completed += other.completed;
        self.bytes += other.bytes;
        self.warm_up_errors += other.warm_up_errors;
        self.seen += other.seen;
        self.last_end = self.last_end.max(other.last_end);
        for (why, count) in &other.errors {
            self.failed(why.clone(), *count);
        }
        for (what, count) in &other.counts {
            self.count(what, *count);
        }
    }
}

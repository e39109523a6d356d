//! How much disk space the journal takes: the size of new segments, and which entries are over the budget.

use std::sync::{Arc, atomic::Ordering};

use crate::{
    index::INDEX_BYTES_PER_ENTRY,
    journal::Journal,
    limits::Options,
    replica_log::{ReplicaLog, record_bytes},
    types::ReplicaKey,
};

/// The budget divided by this is shared among the replicas for their newest entries, however old those are. Without it, a
/// busy group would force the followers of a quiet one to install a snapshot for a few missing entries.
const FLOOR_DIVISOR: u64 = 64;

/// The most quiet periods that it takes for segments to become small.
const MAX_PERIODS_TO_SHRINK: u64 = 60;

/// What the logs of a journal take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// The disk space of the segments in use.
    pub segment_bytes: u64,
    /// The memory that locates the entries.
    pub index_bytes: u64,
}

/// Chooses the size of new segments by the recent load.
pub(crate) struct Load {
    small_bytes: u64,
    full_bytes: u64,
    /// Bytes submitted in the current period.
    period_bytes: u64,
    /// Quiet periods since the journal was opened or last busy.
    quiet_periods: u64,
    /// The number of quiet periods after which segments become small. Doubles each time, as new segments cost more
    /// to write than recycled ones.
    periods_to_shrink: u64,
    has_grown: bool,
    keeps_full_segments: bool,
}

impl Load {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            small_bytes: options.small_segment_bytes(),
            full_bytes: options.segment_bytes,
            period_bytes: 0,
            quiet_periods: 0,
            periods_to_shrink: 1,
            has_grown: false,
            keeps_full_segments: false,
        }
    }

    /// The size that new segments should have.
    pub(crate) fn segment_bytes(&self) -> u64 {
        if self.keeps_full_segments || self.has_grown {
            self.full_bytes
        } else {
            self.small_bytes
        }
    }

    pub(crate) fn is_resting(&self) -> bool {
        self.quiet_periods > 0
    }

    pub(crate) fn set_busy(&mut self) {
        self.quiet_periods = 0;
        self.has_grown = true;
    }

    /// Counts a submission. Returns whether it switched the journal to full segments.
    pub(crate) fn count(&mut self, bytes: u64) -> bool {
        self.period_bytes = self.period_bytes.saturating_add(bytes);
        let had_grown = self.has_grown;
        if self.period_bytes > self.small_bytes / 2 {
            self.set_busy();
        }
        self.has_grown != had_grown
    }

    fn end_period(&mut self) {
        // Half of what makes the journal busy, so that no steady load switches back and forth.
        if self.period_bytes < self.small_bytes / 4 {
            self.quiet_periods += 1;
        }
        self.period_bytes = 0;
        if self.has_grown && self.quiet_periods >= self.periods_to_shrink {
            self.has_grown = false;
            self.periods_to_shrink = MAX_PERIODS_TO_SHRINK.min(2 * self.periods_to_shrink);
        } else if self.quiet_periods > 2 * MAX_PERIODS_TO_SHRINK {
            self.periods_to_shrink = 1;
        }
    }
}

impl Journal {
    /// Puts the journal to rest if it took few entries since the last call. It then changes to small segments and keeps
    /// none for recycling, until it is busy again. The owner calls this periodically.
    pub fn rest_if_quiet(&self) {
        self.context.queue().load.end_period();
        self.context.wake_all();
    }

    /// Sets whether segments have their full size even at rest, for a disk that may lack the space to grow them later.
    pub fn keep_full_segments(&self, keeps: bool) {
        self.context.queue().load.keeps_full_segments = keeps;
        self.context.prepare.notify_all();
    }

    /// The index up to which a replica should purge its log, for the journal to stay within `budget_bytes`, or within
    /// [`Options::max_segments`] if that is more. The oldest entries of all replicas go first. A journal at rest needs
    /// less: only the entries after `replicated`, which is the last index that all of the group's members have.
    /// Entries in a damaged segment are over any budget.
    pub fn over_budget(&self, key: ReplicaKey, budget_bytes: u64, replicated: Option<u64>) -> Option<u64> {
        self.over_budget_until(key, budget_bytes, replicated, u64::MAX)
    }

    /// As [`Self::over_budget`], but at most `last`. The time that this takes does not grow with the entries after `last`.
    pub fn over_budget_until(
        &self,
        key: ReplicaKey,
        budget_bytes: u64,
        replicated: Option<u64>,
        last: u64,
    ) -> Option<u64> {
        let options = &self.context.options;
        let budget_bytes = budget_bytes.max(options.segment_bytes.saturating_mul(options.max_segments as u64 - 1));
        let floor_bytes = budget_bytes / FLOOR_DIVISOR / self.context.logs.read().len().max(1) as u64;
        let replicated = match replicated {
            Some(index) if self.context.queue().load.is_resting() => Some(index),
            _ => None,
        };
        let first_kept = self.oldest_segment_within(budget_bytes)?;
        let retired = self.context.queue().retired();
        let log = self.context.log(key)?;
        let log = log.lock();
        let bytes_from = |first: u32| log.disk.usage.range(first..).map(|(_, usage)| usage.bytes).sum::<u64>();
        let mut left_bytes = bytes_from(0);
        let recent_bytes = bytes_from(first_kept);
        let mut excess = None;
        let entries = || log.disk.index.iter_from(0).take_while(|(index, ..)| *index <= last);
        for (index, location, _) in entries() {
            let is_purgeable = left_bytes > recent_bytes || Some(index) <= replicated;
            if left_bytes <= floor_bytes || !is_purgeable {
                break;
            }
            left_bytes -= record_bytes(location.length as usize);
            excess = Some(index);
        }
        if log.disk.usage.range(..=retired).next().is_none() {
            return excess;
        }
        let in_retired = entries().filter(|(_, location, _)| location.segment <= retired);
        excess.max(in_retired.map(|(index, ..)| index).max())
    }

    /// The size of a replica's synced entries on disk.
    pub fn log_bytes(&self, key: ReplicaKey) -> u64 {
        let bytes = |log: Arc<ReplicaLog>| log.lock().disk.usage.values().map(|usage| usage.bytes).sum();
        self.context.log(key).map_or(0, bytes)
    }

    /// What the logs of all replicas take.
    pub fn extent(&self) -> Extent {
        let segment_bytes = self.context.segments.read().values().map(|segment| segment.bytes).sum();
        let logs = self.context.all_logs();
        let entries: u64 = logs.iter().map(|log| log.lock().disk.index.count()).sum();
        Extent {
            segment_bytes,
            index_bytes: entries * INDEX_BYTES_PER_ENTRY,
        }
    }

    fn oldest_segment_within(&self, budget_bytes: u64) -> Option<u32> {
        let mut bytes = 0;
        let segments = self.context.segments.read();
        let mut oldest = None;
        for segment in segments.values().rev() {
            // A change of size skips whole segments, which must not push entries out.
            bytes += segment.bytes - segment.skipped_bytes.load(Ordering::Relaxed);
            if bytes > budget_bytes {
                break;
            }
            oldest = Some(segment.number);
        }
        oldest
    }
}

//! The writer does group commit: it puts everything that is queued into one frame, writes and syncs it, and then runs
//! the callbacks.

mod fill;
#[cfg(any(test, feature = "mutants"))]
mod mutant;
mod output;

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;

use crate::{
    context::{Context, is_small},
    error::Failure,
    index::RecordLocation,
    limits::{KEPT_FRAME_BYTES, SEGMENT_HEADER_BYTES},
    pages::Pages,
    queue::{Change, Submission, Taken},
    replica_log::{ReplicaLog, record_bytes},
    segment::Segment,
    types::{Callback, LogId},
    watermark::Watermark,
};

use fill::{BuiltFrame, PlacedSubmission};
use output::WriteError;

/// Outcome of one step of the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The step did something. There may be more to do.
    Worked,
    /// There is nothing to do.
    Idle,
    /// The writer needs the next segment, and it is not ready.
    Starved,
    /// The file system refused a write for lack of space.
    NoSpace,
    /// The journal failed or was closed.
    Stopped,
}

/// The single writer of a journal.
pub(crate) struct Writer {
    pub(crate) context: Arc<Context>,
    pub(crate) current: Arc<Segment>,
    /// Offset of the next frame in the current segment.
    pub(crate) offset: u64,
    pub(crate) next_frame: u64,
    /// The oldest segment that recovery needs, as the next frame will record it.
    pub(crate) oldest: u32,
    /// The oldest segment not freed yet. It stays behind `oldest` until a frame that records `oldest` is synced.
    pub(crate) oldest_unfreed: u32,
    /// Submissions taken from the queue and not synced yet.
    pub(crate) backlog: VecDeque<Submission>,
    /// Number of entries of the first submission in the backlog that are already synced.
    pub(crate) synced_entries: usize,
    pub(crate) frame: Vec<u8>,
    /// The rest of the frame: the payload of a large entry.
    pub(crate) tail: Bytes,
    /// The frame again, laid out in pages for direct I/O.
    pub(crate) pages: Pages,
    /// Direct I/O has not been refused so far. Once it was, laying out pages is wasted work.
    pub(crate) uses_direct_io: bool,
    /// Old segments are due for a check.
    pub(crate) needs_gc_check: bool,
    pub(crate) plan: Plan,
    /// Time that writing and syncing the last frame took.
    pub(crate) last_write_time: Duration,
    /// Stamp of the last synced submission.
    pub(crate) synced_stamp: u64,
    /// Value of `next_frame` at the last call of `tidy`, to detect whether the writer has been idle since.
    pub(crate) frame_at_last_tidy: u64,
    pub(crate) watermark: Option<Watermark>,
}

/// The journal's own records, to be written with the next frame.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) states: Vec<Arc<ReplicaLog>>,
    pub(crate) moves: Vec<Move>,
    /// `oldest` advanced. The next frame is written even if it has no records, to record that.
    pub(crate) forces_frame: bool,
}

/// A live entry to be written again.
pub(crate) struct Move {
    pub(crate) log: Arc<ReplicaLog>,
    pub(crate) id: LogId,
    pub(crate) from: RecordLocation,
    pub(crate) payload: Bytes,
}

impl Writer {
    /// Whether the writer is done with everything it took from the queue.
    pub(crate) fn is_drained(&self) -> bool {
        self.backlog.is_empty() && !self.needs_gc_check && self.plan.is_empty()
    }

    /// Schedules a check of old segments. If nothing was written since the last call, also releases the memory of the
    /// cache and the buffers; reads then go to the disk. Runs once per [`crate::limits::IDLE_WAKE`] while idle.
    pub(crate) fn tidy(&mut self) {
        self.needs_gc_check = true;
        if self.frame_at_last_tidy == self.next_frame {
            self.context.cache.clear(self.synced_stamp);
            self.frame.clear();
            self.frame.shrink_to(KEPT_FRAME_BYTES);
            self.pages.shrink();
        }
        self.frame_at_last_tidy = self.next_frame;
    }

    /// Runs one step: at most one frame.
    pub(crate) fn step(&mut self) -> Step {
        let Taken {
            is_closing,
            is_starving,
            should_skip,
        } = {
            let mut queue = self.context.queue();
            if queue.failure().is_some() {
                drop(queue);
                self.fail_queued();
                return Step::Stopped;
            }
            let has_own_work = self.needs_gc_check || !self.backlog.is_empty() || !self.plan.is_empty();
            match queue.take(&mut self.backlog, has_own_work) {
                Some(taken) => taken,
                None => return Step::Idle,
            }
        };
        if should_skip && self.plan.moves.is_empty() {
            if self.has_frames() {
                return self.rotate();
            }
            self.plan.forces_frame = true;
        }
        if self.needs_gc_check && self.plan.is_empty() {
            self.make_plan();
        }
        let built = self.build(is_starving);
        if built.records == 0 && !self.plan.forces_frame {
            if self.backlog.is_empty() && self.plan.is_empty() {
                return match (self.needs_gc_check, is_closing) {
                    (true, _) => Step::Worked,
                    (false, true) => self.close(),
                    (false, false) => Step::Idle,
                };
            }
            if built.placed.is_empty() {
                // Records were held back, as no next segment was ready. One may be ready by now. Then they may fit here.
                if is_starving {
                    return Step::Starved;
                }
                if !self.has_frames() {
                    // The next record was accepted before the segments became small.
                    self.context.queue().load.set_busy();
                    self.plan.forces_frame = true;
                    return Step::Worked;
                }
                return self.rotate();
            }
        }
        if self.offset + self.frame_bytes() > self.current.bytes {
            // Only a frame without records gets here: not even the header fits.
            return self.rotate();
        }
        #[cfg(any(test, feature = "mutants"))]
        if weir_mutant::is(weir_mutant::Mutant::AnswerBeforeFsync) {
            let written = self.write_without_sync(&built);
            return self.finish(built, written);
        }
        let written = self.write(&built);
        self.finish(built, written)
    }

    /// Ends a step that tried to write a frame.
    fn finish(&mut self, built: BuiltFrame, written: Result<(), WriteError>) -> Step {
        match written {
            Ok(()) => {
                self.complete(built);
                self.tail = Bytes::new();
                if self.frame.len() as u64 > self.context.options.frame_bytes {
                    // It has grown for one large entry.
                    self.frame = Vec::new();
                }
                Step::Worked
            }
            Err(WriteError::NoSpace) => {
                self.context.queue().record_write_shortage();
                // The planned records were in the frame that was not written. Plan again.
                self.needs_gc_check = true;
                Step::NoSpace
            }
            Err(WriteError::Failed(failure)) => self.fail(failure),
        }
    }

    /// Updates the replicas with the synced frame, and runs the callbacks.
    fn complete(&mut self, built: BuiltFrame) {
        self.plan.forces_frame = false;
        let segment = self.current.number;
        for (log, meta) in built.states {
            log.lock().disk.set_meta(meta, segment);
        }
        Context::count(&self.context.counters.moved, built.moves.len() as u64);
        for (log, id, location) in built.moves {
            log.lock().disk.set_location(id, location);
        }
        let mut done = Vec::new();
        let mut bytes = 0;
        let mut stamp = None;
        let mut callers = 0_u32;
        for placed in built.placed {
            self.apply(&placed);
            if !placed.complete {
                self.synced_entries = placed.upto;
                break;
            }
            self.synced_entries = 0;
            if let Some(submission) = self.backlog.pop_front() {
                bytes += submission.bytes;
                stamp = Some(submission.stamp);
                if !matches!(submission.change, Change::Committed) {
                    callers += 1;
                }
                if let Some(callback) = submission.done {
                    done.push(callback);
                }
            }
        }
        let mut queue = self.context.queue();
        queue.record_synced(bytes, self.current.bytes - self.offset);
        let has_more_queued = queue.is_urgent();
        let has_waiting = queue.has_waiting();
        drop(queue);
        let has_single_caller = callers <= 1 && !has_more_queued && is_small(bytes);
        self.context
            .recent_frames
            .record(has_single_caller, self.last_write_time);
        // Notifying takes a system call even if nothing waits.
        if has_waiting {
            self.context.room.notify_all();
        }
        self.free_segments();
        run_callbacks(done, Ok(()));
        if let Some(stamp) = stamp {
            self.synced_stamp = stamp;
            self.context.cache.evict(stamp);
        }
    }

    /// Applies the synced part of the backlog's first submission to its replica's synced log.
    fn apply(&mut self, placed: &PlacedSubmission) {
        let Some(submission) = self.backlog.front() else { return };
        let mut inner = submission.log.lock();
        match &submission.change {
            Change::Append(entries) => {
                let mut offset = placed.offset;
                for entry in &entries[self.synced_entries..placed.upto] {
                    inner
                        .disk
                        .set_location(entry.id, self.location(offset, entry.payload.len()));
                    offset += record_bytes(entry.payload.len());
                }
            }
            Change::Truncate(keep) => {
                inner.disk.truncate(*keep);
                self.needs_gc_check = true;
            }
            Change::State(meta) => {
                inner.disk.set_meta(meta.clone(), self.current.number);
                self.needs_gc_check = true;
            }
            Change::Committed => inner.disk.meta.committed = placed.committed,
            Change::Remove => {
                inner.disk.clear();
                let freed = inner.submitted.clear_cache();
                self.context.cache.release(freed);
                drop(inner);
                self.context.logs.write().remove(&submission.log.key);
                self.needs_gc_check = true;
            }
        }
    }

    /// Whether the writer may leave the current segment. Recovery treats a segment without frames as lost.
    fn has_frames(&self) -> bool {
        self.offset > SEGMENT_HEADER_BYTES
    }

    /// Switches to the next segment, if it is ready.
    fn rotate(&mut self) -> Step {
        let next = self.context.queue().next_segment();
        self.context.prepare.notify_all();
        // The segments ahead may be larger now.
        self.context.room.notify_all();
        let Some(next) = next else { return Step::Starved };
        let skipped_bytes = self.current.bytes - self.offset;
        self.current.skipped_bytes.store(skipped_bytes, Ordering::Relaxed);
        self.context.segments.write().insert(next.number, next.clone());
        self.offset = next.bytes - next.usable();
        self.current = next;
        self.needs_gc_check = true;
        Step::Worked
    }

    /// Closes a journal with nothing left to write. An empty last frame marks a clean close, so that later damage to
    /// any frame with records is not mistaken for a torn write.
    fn close(&mut self) -> Step {
        if !self.context.queue().close() {
            return Step::Worked;
        }
        if self.frame_bytes() <= self.current.bytes - self.offset && self.next_frame > 1 {
            self.plan.forces_frame = true;
            // The marker is optional: the journal is complete without it.
            let _ = self.write(&BuiltFrame::default());
        }
        self.fail_queued();
        Step::Stopped
    }

    /// Stops the journal permanently.
    pub(crate) fn fail(&mut self, failure: Failure) -> Step {
        self.context.fail(failure);
        self.fail_queued();
        Step::Stopped
    }

    /// Fails everything that is still queued.
    fn fail_queued(&mut self) {
        let failure = {
            let mut queue = self.context.queue();
            queue.drain(&mut self.backlog);
            queue.failure().cloned().unwrap_or_else(Failure::closed)
        };
        self.context.wake_all();
        let done = self
            .backlog
            .drain(..)
            .filter_map(|submission| submission.done)
            .collect();
        run_callbacks(done, Err(failure));
    }
}

impl Drop for Writer {
    /// Fails the journal when the writer panics, so that no caller waits forever.
    fn drop(&mut self) {
        if self.context.queue().failure().is_none() || !self.backlog.is_empty() {
            self.fail(Failure::new("its writer stopped unexpectedly"));
        }
    }
}

impl Plan {
    pub(crate) fn is_empty(&self) -> bool {
        self.states.is_empty() && self.moves.is_empty() && !self.forces_frame
    }
}

fn run_callbacks(done: Vec<Callback>, result: Result<(), Failure>) {
    for callback in done {
        callback(result.clone());
    }
}

//! The writer's queue: submissions, and the segments that they will be written to. One lock guards all of it.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::{
    budget::Load,
    error::Failure,
    limits::{KEPT_SEGMENTS, Options, SPARE_SEGMENTS},
    replica_log::ReplicaLog,
    segment::Segment,
    types::{Callback, Entry, SpaceStatus},
};
use crate::{error::SubmitError, format::record::Meta};

/// One submission.
pub(crate) struct Submission {
    pub(crate) log: Arc<ReplicaLog>,
    pub(crate) change: Change,
    /// Counts up over all submissions.
    pub(crate) stamp: u64,
    /// Bytes reserved for it in the queue.
    pub(crate) bytes: u64,
    pub(crate) done: Option<Callback>,
}

/// What a submission changes.
pub(crate) enum Change {
    /// Entries at the end of the log; none for a submission that only waits for the ones before it.
    Append(Vec<Entry>),
    /// Keep entries up to the index, or none.
    Truncate(Option<u64>),
    /// A new vote or purge point.
    State(Meta),
    /// The committed position, read when it is written.
    Committed,
    /// The replica is gone.
    Remove,
}

/// Which thread writes a submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WrittenBy {
    /// The writer's thread, which is woken.
    Writer,
    /// A thread that is awake already: see [`crate::Journal::on_uncontended`].
    Inline,
    /// No thread is woken: the submission goes into the next frame.
    NextFrame,
}

/// The result of a request for room.
pub(crate) enum Reserved {
    Yes,
    /// There will be room once the writer has synced some more.
    NotYet,
}

/// The state of the queue when the writer drained it.
pub(crate) struct Taken {
    pub(crate) is_closing: bool,
    /// No further segment is ready.
    pub(crate) is_starving: bool,
    /// See [`Queue::should_skip`].
    pub(crate) should_skip: bool,
}

/// The queue.
pub(crate) struct Queue {
    pub(crate) load: Load,
    submissions: Vec<Submission>,
    /// Bytes of submissions that are not synced yet, those being submitted included.
    queued_bytes: u64,
    last_stamp: u64,
    /// Number of the segment being written.
    current: u32,
    /// Size of the current segment.
    current_bytes: u64,
    /// Bytes left in the current segment.
    remaining: u64,
    /// Segments ready to be written, in order.
    ready: VecDeque<Arc<Segment>>,
    /// The last segment that was found damaged, or 0. Segments up to this one are freed as soon as possible.
    retired: u32,
    /// The last segment whose file an erasure deletes, or 0. Live entries in segments up to this one are moved forward.
    erased: u32,
    /// Segments to recycle or delete.
    free: Vec<Arc<Segment>>,
    /// The last attempt to make a segment found no space.
    shortage: bool,
    /// The last write found no space, on a file system that does not overwrite in place.
    write_shortage: bool,
    /// A queued submission must be written now, not at the writer's next periodic wake-up.
    urgent: bool,
    closing: bool,
    failed: Option<Failure>,
    /// How many callers wait for room.
    waiting: u32,
}

impl Queue {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            load: Load::new(options),
            submissions: Vec::new(),
            queued_bytes: 0,
            last_stamp: 0,
            current: 0,
            retired: 0,
            erased: 0,
            current_bytes: 0,
            remaining: 0,
            ready: VecDeque::new(),
            free: Vec::new(),
            shortage: false,
            write_shortage: false,
            urgent: false,
            closing: false,
            failed: None,
            waiting: 0,
        }
    }
}

/// Methods for submitters.
impl Queue {
    /// Reserves room for entries. The first submission may exceed `limit`.
    pub(crate) fn reserve_entries(&mut self, bytes: u64, limit: u64) -> Result<Reserved, SubmitError> {
        if let Some(failure) = &self.failed {
            return Err(failure.clone().into());
        }
        let wanted = self.queued_bytes + bytes;
        if wanted <= self.capacity() && !self.write_shortage {
            if wanted <= limit || self.queued_bytes == 0 {
                self.queued_bytes = wanted;
                return Ok(Reserved::Yes);
            }
        } else if self.lacks_space() {
            return Err(SubmitError::StorageFull);
        }
        Ok(Reserved::NotYet)
    }

    /// Reserves room for anything but entries, in the reserve that entries leave.
    pub(crate) fn reserve_control(&mut self, bytes: u64, limit: u64) -> Result<Reserved, SubmitError> {
        if let Some(failure) = &self.failed {
            return Err(failure.clone().into());
        }
        if self.queued_bytes + bytes > limit {
            return Ok(Reserved::NotYet);
        }
        self.queued_bytes += bytes;
        Ok(Reserved::Yes)
    }

    /// Returns room that was reserved or written.
    pub(crate) fn release(&mut self, bytes: u64) {
        self.queued_bytes -= bytes;
    }

    /// Counts a caller that starts (1) or stops (-1) waiting for room.
    pub(crate) fn count_waiting(&mut self, change: i32) {
        self.waiting = self.waiting.saturating_add_signed(change);
    }

    /// The next submission's stamp.
    pub(crate) fn stamp(&mut self) -> Result<u64, SubmitError> {
        if let Some(failure) = &self.failed {
            return Err(failure.clone().into());
        }
        self.last_stamp += 1;
        Ok(self.last_stamp)
    }

    pub(crate) fn push(&mut self, submission: Submission) {
        self.submissions.push(submission);
    }

    /// Makes the writer's next step write the queued submissions. Wakes no thread.
    pub(crate) fn set_urgent(&mut self) {
        self.urgent = true;
    }

    pub(crate) fn is_urgent(&self) -> bool {
        self.urgent
    }
}

/// Methods for the writer.
impl Queue {
    /// Moves all submissions to the writer's `backlog`; `None` when there is nothing to do. Committed positions alone do
    /// not trigger a write: they go with the next submission, or at the next wake-up. Otherwise every append would be
    /// followed by a second sync.
    pub(crate) fn take(&mut self, backlog: &mut VecDeque<Submission>, has_own_work: bool) -> Option<Taken> {
        let has_work = self.urgent || self.closing || has_own_work || self.should_skip();
        if !has_work {
            return None;
        }
        self.urgent = false;
        self.drain(backlog);
        Some(Taken {
            is_closing: self.closing,
            is_starving: self.ready.is_empty(),
            should_skip: self.should_skip(),
        })
    }

    pub(crate) fn drain(&mut self, backlog: &mut VecDeque<Submission>) {
        backlog.extend(self.submissions.drain(..));
    }

    /// Records a synced frame, after which `remaining` bytes of the segment are left.
    pub(crate) fn record_synced(&mut self, bytes: u64, remaining: u64) {
        self.release(bytes);
        self.remaining = remaining;
        self.write_shortage = false;
    }

    pub(crate) fn record_write_shortage(&mut self) {
        self.write_shortage = true;
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// The next segment to be written.
    pub(crate) fn next_segment(&mut self) -> Option<Arc<Segment>> {
        let next = self.ready.pop_front()?;
        self.current = next.number;
        self.current_bytes = next.bytes;
        self.remaining = next.usable();
        Some(next)
    }

    /// Whether the writer should leave its segment early, to reach segments of another size, or because the segment is
    /// to be discarded. Skipping never uses up the reserve.
    fn should_skip(&self) -> bool {
        let needed = if self.current <= self.last_to_discard() {
            SPARE_SEGMENTS
        } else {
            SPARE_SEGMENTS + 1
        };
        self.ready.len() >= needed && self.queued_bytes <= self.ready[1].usable()
    }

    /// Size of the smallest segment that the writer is going to use.
    pub(crate) fn smallest_segment_bytes(&self) -> u64 {
        let sizes = self.ready.iter().map(|segment| segment.bytes);
        sizes.fold(self.load.segment_bytes(), u64::min)
    }

    /// Closes an empty queue permanently. False if something was submitted meanwhile.
    pub(crate) fn close(&mut self) -> bool {
        let is_empty = self.submissions.is_empty();
        if is_empty {
            self.failed = Some(Failure::closed());
        }
        is_empty
    }

    /// Whether the writer has nothing to do until it is woken.
    pub(crate) fn is_idle(&self) -> bool {
        !self.urgent && !self.should_skip() && self.is_open()
    }

    /// Whether the writer has to wait for a segment.
    pub(crate) fn is_starved(&self) -> bool {
        self.ready.is_empty() && self.failed.is_none() && !self.cannot_close()
    }

    /// Whether the journal is closing, and has no space for a segment for the queued submissions.
    pub(crate) fn cannot_close(&self) -> bool {
        self.closing && self.shortage && self.ready.is_empty()
    }
}

/// Methods for the preparer.
impl Queue {
    /// Initializes the queue with the recovered segments.
    pub(crate) fn begin(
        &mut self,
        tail: &Segment,
        offset: u64,
        ready: VecDeque<Arc<Segment>>,
        free: Vec<Arc<Segment>>,
    ) {
        // A restart keeps the size of the segments until the journal comes to rest.
        if ready.iter().any(|segment| segment.bytes > self.load.segment_bytes()) {
            self.load.set_busy();
        }
        self.current = tail.number;
        self.current_bytes = tail.bytes;
        self.remaining = tail.bytes - offset;
        self.ready = ready;
        self.free = free;
    }

    /// Whether another segment should be prepared: the current one and the spare ones should have the size for the load.
    pub(crate) fn wants_segment(&self) -> bool {
        let sizes = self
            .ready
            .iter()
            .rev()
            .map(|segment| segment.bytes)
            .chain([self.current_bytes]);
        sizes.take_while(|bytes| *bytes == self.load.segment_bytes()).count() <= SPARE_SEGMENTS
    }

    /// Whether a segment of any size is acceptable, as there is no space for one of the right size.
    pub(crate) fn takes_any_segment(&self) -> bool {
        self.shortage && self.ready.len() < SPARE_SEGMENTS
    }

    /// How many freed segments wait for recycling.
    fn kept_segments(&self) -> usize {
        let has_discarded = self.free.iter().any(|segment| segment.number <= self.last_to_discard());
        if self.wants_segment() || self.load.is_resting() || has_discarded {
            0
        } else {
            KEPT_SEGMENTS
        }
    }

    /// An old segment to be recycled, or deleted if no further one is wanted.
    pub(crate) fn take_free(&mut self) -> Option<Arc<Segment>> {
        if self.free.len() <= self.kept_segments() {
            return None;
        }
        self.free.pop()
    }

    /// Whether the preparer has nothing to do. During a `shortage` it makes no new segments.
    pub(crate) fn is_prepared(&self, shortage: bool) -> bool {
        let should_create = !shortage && self.wants_segment();
        let has_surplus = self.free.len() > self.kept_segments();
        !should_create && !has_surplus && self.failed.is_none()
    }

    pub(crate) fn add_segment(&mut self, segment: Arc<Segment>) {
        self.ready.push_back(segment);
        self.shortage = false;
    }

    pub(crate) fn add_free(&mut self, segments: impl IntoIterator<Item = Arc<Segment>>) {
        self.free.extend(segments);
    }

    pub(crate) fn set_shortage(&mut self, shortage: bool) {
        self.shortage = shortage;
    }
}

/// Methods for all threads.
impl Queue {
    /// Bytes of entries that may be in flight at once. The last segment that is ready is kept for votes, truncations,
    /// purges and for moving records; entries may use only the space before it.
    fn capacity(&self) -> u64 {
        match self.ready.len() {
            0 => 0,
            1 => self.remaining,
            // Queued entries fit into one segment, so they cannot reach into the reserve, wherever the current one ends.
            _ => self.ready[0].usable(),
        }
    }

    /// Whether the last attempt to create a segment, or the last write, found no space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.shortage || self.write_shortage
    }

    /// Bytes that can still be written without another segment.
    pub(crate) fn free_bytes(&self) -> u64 {
        let ready: u64 = self.ready.iter().map(|segment| segment.usable()).sum();
        (self.remaining + ready).saturating_sub(self.queued_bytes)
    }

    /// How much room there is for entries, of which `margin` bytes should be free.
    pub(crate) fn space(&self, margin: u64) -> SpaceStatus {
        if !self.lacks_space() {
            SpaceStatus::Ok
        } else if self.write_shortage || self.capacity() < self.queued_bytes + margin {
            SpaceStatus::Full
        } else {
            SpaceStatus::Low
        }
    }

    pub(crate) fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// Size of the segments that are ready or free.
    pub(crate) fn unused_bytes(&self) -> u64 {
        self.ready.iter().chain(&self.free).map(|segment| segment.bytes).sum()
    }

    pub(crate) fn ready_segments(&self) -> Vec<Arc<Segment>> {
        self.ready.iter().cloned().collect()
    }

    pub(crate) fn retire(&mut self, number: u32) {
        self.retired = self.retired.max(number);
    }

    pub(crate) fn retired(&self) -> u32 {
        self.retired
    }

    /// Marks all segments for erasure, including the one that the preparer may be recycling. Returns the last one's number.
    pub(crate) fn erase(&mut self) -> u32 {
        self.erased = 1 + self.ready.back().map_or(self.current, |segment| segment.number);
        self.erased
    }

    pub(crate) fn erased(&self) -> u32 {
        self.erased
    }

    /// The last retired or erased segment. The writer leaves all segments up to this one at once, and none is recycled.
    pub(crate) fn last_to_discard(&self) -> u32 {
        self.retired.max(self.erased)
    }

    pub(crate) fn spare_segments(&self) -> u64 {
        self.ready.len() as u64
    }

    /// Makes the writer close the journal once it has written all queued submissions.
    pub(crate) fn begin_close(&mut self) {
        self.closing = true;
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Whether the journal is neither closing nor stopped.
    pub(crate) fn is_open(&self) -> bool {
        !self.closing && self.failed.is_none()
    }

    /// Why the journal stopped. The first failure counts.
    pub(crate) fn failure(&self) -> Option<&Failure> {
        self.failed.as_ref()
    }

    pub(crate) fn fail(&mut self, failure: Failure) {
        self.failed.get_or_insert(failure);
    }
}

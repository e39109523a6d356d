//! Values that callers exchange with the journal.

use bytes::Bytes;

use crate::error::Failure;
use crate::limits::WRITE_TIME_BOUNDS_US;

/// One replica of one group: the unit that owns a log. Replica ids are never reused within a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// The Raft group.
    pub group: u64,
    /// The group's replica on this node.
    pub replica: u64,
}

/// The leader that proposed an entry: a Raft log id without its index. Opaque to the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Leader {
    /// Term of the leader.
    pub term: u64,
    /// Id of the leader within its group.
    pub node: u64,
}

/// Position of an entry, and the leader that proposed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LogId {
    /// The leader that proposed the entry.
    pub leader: Leader,
    /// Position in the log.
    pub index: u64,
}

impl LogId {
    /// A log id from its parts.
    pub fn new(term: u64, node: u64, index: u64) -> Self {
        LogId {
            leader: Leader { term, node },
            index,
        }
    }
}

/// One entry of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its position.
    pub id: LogId,
    /// Its content, opaque to the journal.
    pub payload: Bytes,
}

/// The state of one replica, apart from its entries.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaState {
    /// The last vote saved.
    pub vote: Option<Bytes>,
    /// The last purge point.
    pub last_purged: Option<LogId>,
    /// Index of the first entry held, if any entry is held.
    pub first_index: Option<u64>,
    /// The last entry held, or the purge point when none is held.
    pub last: Option<LogId>,
    /// The last committed position saved: a hint, possibly stale.
    pub committed: Option<LogId>,
}

/// Called once, when its submission is durable or has failed. Runs with the writer, so it must neither block nor submit
/// to the journal.
pub type Callback = Box<dyn FnOnce(Result<(), Failure>) + Send>;

/// Free space for entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpaceStatus {
    /// The next segments are ready or being made.
    Ok,
    /// The disk has no space for another segment. The segments in reserve still take entries.
    Low,
    /// Entries are refused. Votes, truncations and purges still go to the reserve.
    Full,
}

/// Counters and gauges of a journal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Segments that hold live records or are being written.
    pub segments: u64,
    /// Segments ready to be written.
    pub spare_segments: u64,
    /// Size of all segments, including those that are ready or kept for recycling.
    pub disk_bytes: u64,
    /// Bytes queued for the writer, and not synced yet.
    pub queued_bytes: u64,
    /// Bytes held by the entry cache, overhead included.
    pub cached_bytes: u64,
    /// Frames written and synced since the journal was opened.
    pub frames: u64,
    /// Bytes written in those frames.
    pub frame_bytes: u64,
    /// Total time spent writing and syncing them, in microseconds.
    pub write_time_us: u64,
    /// Histogram of those times. [`crate::WRITE_TIME_BOUNDS_US`] has the buckets.
    pub write_times: [u64; WRITE_TIME_BOUNDS_US.len() + 1],
    /// Live entries moved forward since the journal was opened.
    pub moved_entries: u64,
    /// Segment files reused since the journal was opened.
    pub recycled_segments: u64,
}

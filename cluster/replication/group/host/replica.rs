//! An open replica, and what can be wrong with it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use weir_consensus::raft::Replica;
use weir_protocol::invariant::Violation;
use weir_storage::{Damage, Moment};

use super::copy::CopySessions;
use super::lag::Lag;
use crate::base::limits::{MAX_ROUND_GAP, MIN_REUSABLE_BYTES};
use crate::replication::group::clock::GroupClock;
use crate::replication::group::state::streams_state::StreamsState;

/// The replica on this node.
pub(crate) struct LocalReplica {
    pub(crate) replica: Arc<Replica>,
    pub(crate) machine: Arc<StreamsState>,
    /// Whether the replica has caught up since it was opened: it has applied everything that a leader had acknowledged
    /// at some later time.
    pub(crate) caught_up: AtomicBool,
    /// Signalled after each checkpoint.
    pub(super) checkpointed: Arc<Notify>,
    /// Held during a checkpoint or a flush. One that began during the other would hold up all batches.
    pub(super) flushing: tokio::sync::Mutex<()>,
    pub(crate) lag: Lag,
    /// Whether a checkpoint or maintenance has failed.
    pub(super) has_failed: AtomicBool,
    pub(crate) copies: CopySessions,
    pub(crate) clock: GroupClock,
    pub(crate) availability: Availability,
}

impl LocalReplica {
    pub(crate) fn new(replica: Arc<Replica>, machine: Arc<StreamsState>) -> Self {
        Self {
            replica,
            machine,
            caught_up: AtomicBool::new(false),
            checkpointed: Arc::default(),
            flushing: tokio::sync::Mutex::default(),
            lag: Lag::default(),
            has_failed: AtomicBool::new(false),
            copies: CopySessions::default(),
            clock: GroupClock::default(),
            availability: Availability::default(),
        }
    }

    /// For how long the replica has been behind, if it is.
    pub(crate) fn lag(&self) -> Option<Duration> {
        self.lag.duration()
    }

    /// Whether the store has free pages that it has not returned to the disk.
    pub(super) fn can_reuse_space(&self) -> bool {
        self.machine
            .with_replica_store(|store| !store.lacks_space() && store.reusable_bytes() >= MIN_REUSABLE_BYTES)
    }

    /// Whether the replica has applied its group's switch to a version that this program serves. A new group begins without one.
    pub(crate) fn has_switched(&self) -> bool {
        self.machine.rules() >= weir_protocol::feature::OLDEST_SERVED_VERSION
    }

    /// Whether the replica has caught up since it was opened. See the field.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Relaxed)
    }
}

/// Why a replica is not healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum HealthIssue {
    Damaged(Damage),
    Diverged(String),
    DiskFull,
    Lagging,
    Stopped(Violation),
}

/// A replica that is closed until its store is rebuilt. The journal keeps its vote and its log.
#[derive(Clone)]
pub(crate) struct Offline {
    pub(crate) replica: u64,
    pub(crate) issue: HealthIssue,
    /// The closed state machine. Its files must not be replaced while a task still uses it.
    pub(crate) machine: Weak<StreamsState>,
}

/// The first and the last of the latest unbroken run of rounds in which a replica led its group with a majority.
#[derive(Default)]
pub(crate) struct Availability(Mutex<Option<(Instant, Instant)>>);

impl Availability {
    /// Records a leader's round. Returns for how long the group has taken writes.
    pub(crate) fn since(&self, lacks_majority: bool) -> Duration {
        let now = Instant::now();
        let mut rounds = self.0.lock();
        let first = match *rounds {
            Some((first, last)) if now - last < MAX_ROUND_GAP && !lacks_majority => first,
            _ => now,
        };
        *rounds = Some((first, now));
        now - first
    }
}

/// The time of a read.
#[derive(Clone, Copy)]
pub(crate) struct ReadTime {
    pub(crate) now: Moment,
    /// Whether no later leader's steady clock can be ahead of it.
    pub(crate) is_binding: bool,
}

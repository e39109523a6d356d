//! Gets commands into a group's log.
//!
//! | file | contents |
//! |---|---|
//! | `propose` | queues a command, and waits for its reply |
//! | `batch` | what goes into a batch |
//! | `late_waker` | lets writes that are ready together share a batch |
//! | `attempt` | sends a batch to the leader, and retries |
//! | `serve` | batches from other nodes |
//! | `upgrade` | switching to a new version |
//! | `expire` | a leader's own commands: removing expired streams, and logging the time |

mod attempt;
pub(super) mod batch;
mod expire;
mod late_waker;
pub(super) mod propose;
mod serve;
mod upgrade;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{mpsc, watch as signal};
use tokio::time::Instant;
use weir_budget::{Kind, Pool};

use self::batch::{LargeWriteWindow, Proposal, batch_bytes};
use crate::base::limits::MAX_WAITING_PROPOSALS;
use crate::replication::group::host::Host;
use crate::replication::group::leader::LeaderTracker;

/// Gets commands into a group's log, and returns their replies.
pub(crate) struct Writer {
    host: Arc<Host>,
    leader: Arc<LeaderTracker>,
    /// `None` once the group is closed.
    queue: Mutex<Option<mpsc::Sender<Box<Proposal>>>>,
    /// The places in the queue, which the clients share.
    places: Arc<Pool>,
    window: LargeWriteWindow,
    /// Becomes true when the last batch has its response.
    ended: signal::Receiver<bool>,
    /// Deadline of all writes, set when the node shuts down.
    end_by: OnceLock<Instant>,
    /// Whether the last batch was refused for lack of disk space.
    was_refused_for_space: AtomicBool,
    /// Held while the group switches to a new version.
    upgrading: tokio::sync::Mutex<()>,
}

impl Writer {
    pub(super) fn new(host: &Arc<Host>, leader: &Arc<LeaderTracker>) -> (Arc<Self>, Proposals) {
        // It also has room for the budget's margin.
        let (sender, queue) = mpsc::channel(2 * MAX_WAITING_PROPOSALS);
        let (end, ended) = signal::channel(false);
        let writer = Self {
            host: Arc::clone(host),
            leader: Arc::clone(leader),
            queue: Mutex::new(Some(sender)),
            places: Pool::new(Kind::GroupQueue, MAX_WAITING_PROPOSALS as u64, 0),
            window: LargeWriteWindow::new(batch_bytes()),
            ended,
            end_by: OnceLock::new(),
            was_refused_for_space: AtomicBool::new(false),
            upgrading: tokio::sync::Mutex::default(),
        };
        (Arc::new(writer), Proposals { queue, end })
    }

    /// Sets a deadline for all writes, for shutdown. If all nodes shut down together, no leader is left to take them,
    /// so waiting longer is useless.
    pub(crate) fn end_by(&self, at: Instant) {
        self.end_by.get_or_init(|| at);
    }

    /// Refuses further writes, and waits until all queued ones have their response.
    pub(super) async fn close(&self) {
        self.queue.lock().take();
        // An error means that the task has ended, which is what this waits for.
        let _ = self.ended.clone().wait_for(|ended| *ended).await;
    }
}

/// The receiving end of a [`Writer`].
pub(crate) struct Proposals {
    queue: mpsc::Receiver<Box<Proposal>>,
    end: signal::Sender<bool>,
}

//! The read barrier makes reads linearizable. It waits until the local replica has applied everything that was
//! acknowledged before the read began.
//!
//! One read index from the leader serves all waiting reads. Reads that arrive during a round wait for the next one.
//!
//! No read passes before the group has switched to a version that this program serves. Every replica runs the barrier after it
//! is opened, so the one that leads proposes the switch from here.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot, watch as signal};
use tokio::time::Instant;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;

use crate::base::limits::{LEADER_PAUSE, MAX_READ_LAG, MAX_WAITING_READS, READ_TIMEOUT};
use crate::replication::group::faults::NOT_SERVING;
use crate::replication::group::host::Host;
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::leader::LeaderTracker;
use crate::replication::group::trace::Spans;
use crate::replication::group::wait::until_changed;
use crate::replication::group::writer::Writer;

const NO_READ_INDEX: Fault = FaultReason::NoReadIndex.fault();

/// The reads that wait for a read index.
pub(crate) struct ReadBarrier {
    host: Arc<Host>,
    leader: Arc<LeaderTracker>,
    writer: Arc<Writer>,
    waiters: mpsc::Sender<Waiter>,
    pub(super) forwarded: ForwardedReads,
}

type Waiter = oneshot::Sender<Result<Arc<LocalReplica>, Fault>>;

/// Keeps a node's eventually consistent reads monotonic: after another replica has served a read, the local one must pass the
/// read barrier again.
#[derive(Debug, Default)]
pub(super) struct ForwardedReads {
    count: AtomicU64,
    /// The count at the start of the barrier's last successful round.
    covered: AtomicU64,
}

impl ForwardedReads {
    pub(super) fn add(&self) {
        self.count.fetch_add(1, Ordering::SeqCst);
    }

    fn count(&self) -> u64 {
        self.count.load(Ordering::SeqCst)
    }

    fn cover(&self, count: u64) {
        self.covered.fetch_max(count, Ordering::SeqCst);
    }

    pub(super) fn are_covered(&self) -> bool {
        self.covered.load(Ordering::SeqCst) == self.count()
    }
}

impl ReadBarrier {
    pub(crate) fn new(
        host: &Arc<Host>,
        leader: &Arc<LeaderTracker>,
        writer: &Arc<Writer>,
    ) -> (Arc<Self>, mpsc::Receiver<Waiter>) {
        let (waiters, waiting) = mpsc::channel(MAX_WAITING_READS);
        let barrier = Self {
            host: Arc::clone(host),
            leader: Arc::clone(leader),
            writer: Arc::clone(writer),
            waiters,
            forwarded: ForwardedReads::default(),
        };
        (Arc::new(barrier), waiting)
    }

    /// Waits until the local replica has applied everything that was acknowledged before this call. Returns that
    /// replica, as another may have replaced it meanwhile.
    pub(crate) async fn pass(&self) -> Result<Arc<LocalReplica>, Fault> {
        let forwarded = self.forwarded.count();
        let is_current = |local: &Arc<LocalReplica>| local.has_switched() && local.replica.reader.is_up_to_date();
        if let Some(local) = self.host.local().filter(is_current) {
            self.record_passed(&local, forwarded).await;
            return Ok(local);
        }
        let (waiter, passed) = oneshot::channel();
        let _spans = Spans::current().step("read barrier", self.host.id);
        self.waiters.try_send(waiter).map_err(|_| Fault::Overloaded)?;
        match tokio::time::timeout(READ_TIMEOUT, passed).await {
            Ok(Ok(result)) => result,
            _ => Err(NO_READ_INDEX),
        }
    }

    /// Gets a read index from the leader, and waits until `local` has applied it.
    async fn round(&self, local: &Arc<LocalReplica>) -> Result<(), Fault> {
        let deadline = Instant::now() + READ_TIMEOUT;
        let forwarded = self.forwarded.count();
        // Removing the replica waits until nothing holds it, so a round ends when that begins.
        while self.host.is_current(local) {
            // The vote for the leader that is asked, or for an earlier one.
            let vote = local.replica.observer.view().vote;
            if let Some(index) = self.leader.read_index(local).await {
                let applied = until_changed(local.replica.observer.until_applied(index), || {
                    local.replica.observer.view().vote != vote
                });
                let may_forward = local.lag.duration().is_none() && !local.replica.observer.is_leader();
                let limit = if may_forward {
                    Instant::now() + MAX_READ_LAG
                } else {
                    deadline
                };
                match tokio::time::timeout_at(limit, applied).await {
                    Ok(Some(Ok(()))) => {
                        if self.switch(local).await {
                            self.record_passed(local, forwarded).await;
                            return Ok(());
                        }
                    }
                    // The index may be that of an entry that the new leader does not have. It would then never be
                    // applied.
                    Ok(None) => continue,
                    // Too slow, or stopped by damage.
                    _ if may_forward => {
                        self.host.fall_behind(local);
                        return Err(NOT_SERVING);
                    }
                    _ => return Err(NO_READ_INDEX),
                }
            }
            if Instant::now() + LEADER_PAUSE >= deadline {
                return Err(NO_READ_INDEX);
            }
            match self.leader.current() {
                // A replica without a vote is not trusted to know the leader, so the node must look for it.
                None if !local.replica.observer.is_voter() => self.leader.wait_for_leader().await,
                None => local.replica.observer.leader_changed(LEADER_PAUSE * 10).await,
                Some(_) => tokio::time::sleep(LEADER_PAUSE).await,
            }
        }
        Err(NO_READ_INDEX)
    }

    /// Proposes the group's switch, if that is due and `local` leads. Returns whether `local` has applied it.
    async fn switch(&self, local: &LocalReplica) -> bool {
        if !local.has_switched() && local.replica.observer.is_leader() {
            self.host.context.time.until_compared().await;
            // If this fails, the round tries again.
            let _ = self.writer.upgrade(local).await;
        }
        local.has_switched()
    }

    /// Records that `local` has reached a read index, which was requested after `forwarded` reads had gone to other nodes.
    async fn record_passed(&self, local: &LocalReplica, forwarded: u64) {
        local.caught_up.store(true, Ordering::Relaxed);
        local.lag.end();
        self.forwarded.cover(forwarded);
        // The read must not take the time of day from this machine's clock alone, which may be wrong.
        self.host.context.time.until_compared().await;
    }
}

/// Runs the read barrier until a new or lagging local replica has caught up, even without reads.
async fn until_caught_up(barrier: &Weak<ReadBarrier>) {
    while let Some(barrier) = barrier.upgrade() {
        let is_done = barrier
            .host
            .local()
            .is_none_or(|local| local.is_caught_up() && local.lag.duration().is_none());
        if is_done {
            return;
        }
        if barrier.pass().await.is_err() {
            drop(barrier);
            tokio::time::sleep(LEADER_PAUSE).await;
        }
    }
}

/// Runs rounds until the group is dropped.
pub(crate) async fn run(barrier: Weak<ReadBarrier>, mut waiting: mpsc::Receiver<Waiter>) {
    while let Some(first) = waiting.recv().await {
        let mut waiters = vec![first];
        while let Ok(next) = waiting.try_recv() {
            waiters.push(next);
        }
        waiters.retain(|waiter| !waiter.is_closed());
        if waiters.is_empty() {
            continue;
        }
        let Some(barrier) = barrier.upgrade() else {
            return;
        };
        let result = match barrier.host.local() {
            Some(local) => tokio::select! {
                biased;
                result = barrier.round(&local) => result.map(|()| local),
                fault = barrier.leader.until_outage() => Err(fault),
            },
            None => Err(NO_READ_INDEX),
        };
        if FaultReason::NotServing.failed(&result) {
            // The next round waits until the replica has caught up.
            waiters.extend(std::iter::from_fn(|| waiting.try_recv().ok()));
        }
        for waiter in waiters {
            let _ = waiter.send(result.clone());
        }
    }
}

/// Lets the replica catch up whenever its host reports that it is behind, until the group is dropped.
pub(crate) async fn catch_up((barrier, mut behind): (Weak<ReadBarrier>, signal::Receiver<()>)) {
    while behind.changed().await.is_ok() {
        until_caught_up(&barrier).await;
    }
}

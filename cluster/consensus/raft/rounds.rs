//! Group commit across all groups that a node leads.
//!
//! Replicating entries costs about the same for one as for many, and several times as much as the rest of a small write.
//! So a busy node proposes in rounds: commands wait for the previous round, and then share its successor's append requests,
//! packets and syncs. The writers that got their responses in a round send again a moment later, so the next round also waits
//! for them, twice as long as the last one took at most. Otherwise they would split into two rounds of half the size.
//!
//! Waiting only helps while CPU time is short. It is therefore limited in proportion to the scheduling delay: how long a ready
//! task waits to be run. A node with CPU time to spare does not wait, however slow its disk or network is. Where even the
//! shortest round is spent on those, waiting costs a write milliseconds, so only a node that is far behind does it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::errors::Fatal;
use openraft::type_config::alias::WriteResponderOf;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use super::gate::Gate;
use super::handle::{Handle, WeirRaft};
use super::observer::Observer;
use super::types::{Command, LeaderId, TypeConfig};
use crate::chain::chained;

/// The limit on waiting, as a multiple of the scheduling delay.
const DELAYS_PER_ROUND: u32 = 200;

/// With a shorter scheduling delay, a node has CPU time to spare.
const BUSY_DELAY: Duration = Duration::from_micros(25);

/// A round that is never shorter than this waits for disks and links. The client packages have the same threshold.
const SLOW_ROUND: Duration = Duration::from_micros(1500);

/// Where rounds are that slow, a node counts as busy only from this scheduling delay on. One pause of the process causes less.
const BUSY_DELAY_OF_SLOW_ROUNDS: Duration = Duration::from_micros(400);

/// The longest that a slow group, or one without a quorum, delays the next round.
const MAX_WAIT: Duration = Duration::from_millis(20);

/// On a node that is starved of CPU time, as by a quota, every round takes longer than that. Rounds that overlap are smaller, and
/// cost yet more. So the limit is at least this multiple of the scheduling delay, up to [`MAX_STARVED_WAIT`].
const DELAYS_PER_STARVED_ROUND: u32 = 40;
const MAX_STARVED_WAIT: Duration = Duration::from_millis(120);

/// The part of the usual size that suffices. Writers move between groups, and so between leaders.
const MIN_FILL_RATIO: f64 = 0.8;

/// The cost of a command of this size is in its bytes, so it gains nothing from sharing a round.
const LARGE_COMMAND_BYTES: usize = 32 * 1024;

/// The rounds of one node.
pub struct Rounds {
    /// Bounded by the batches that each node may have in flight.
    queue: mpsc::UnboundedSender<Queued>,
    /// Has one more reference for each command in flight.
    in_flight: Arc<()>,
    recent: Arc<Recent>,
}

/// What the last rounds were like.
#[derive(Default)]
struct Recent {
    /// Whether the last one had several commands.
    is_dense: AtomicBool,
    /// The shortest time that a command has taken, in microseconds. Longer ones let it grow slowly.
    shortest_us: AtomicU64,
}

impl Recent {
    fn record(&self, took: Duration) {
        let before = self.shortest_us.load(Ordering::Relaxed);
        let grown = before + before / 64 + 1;
        let shortest_us = u128::from(grown).min(took.as_micros()) as u64;
        self.shortest_us.store(shortest_us, Ordering::Relaxed);
    }

    /// The scheduling delay from which rounds wait for each other.
    fn busy_delay(&self) -> Duration {
        if Duration::from_micros(self.shortest_us.load(Ordering::Relaxed)) >= SLOW_ROUND {
            BUSY_DELAY_OF_SLOW_ROUNDS
        } else {
            BUSY_DELAY
        }
    }
}

/// A command on its way to a replica's log.
pub(super) struct Proposal {
    /// The only leader that may append it, if it matters.
    pub(super) leader: Option<LeaderId>,
    pub(super) command: Command,
    pub(super) responder: WriteResponderOf<TypeConfig>,
}

impl Proposal {
    pub(super) async fn send(self, raft: &WeirRaft, gate: &Gate) -> Result<(), Fatal<TypeConfig>> {
        let mut write = raft.write(self.command).responder(self.responder);
        if let Some(leader) = self.leader {
            write = write.with_leader(leader);
        }
        gate.pass(write.into_future()).await.flatten()
    }
}

struct Queued {
    group: u64,
    raft: WeirRaft,
    gate: Gate,
    has_followers: bool,
    proposal: Proposal,
    /// Closed with the command's [`Ticket`].
    done: oneshot::Receiver<()>,
}

/// Counts a command as in flight until it is dropped.
pub(super) struct Ticket {
    _in_flight: Arc<()>,
    done: Option<oneshot::Sender<()>>,
    proposed_at: Instant,
    recent: Arc<Recent>,
}

impl Ticket {
    /// Ends a command that was applied. One that has failed says nothing about the time of a round.
    pub(super) fn finish(self) {
        self.recent.record(self.proposed_at.elapsed());
    }
}

impl Rounds {
    /// Also returns the task that the caller must run. It ends when the rounds are dropped. `unseen_delay` is a scheduling delay
    /// that the clock does not show.
    pub fn new(unseen_delay: Duration) -> (Self, impl Future<Output = ()> + Send) {
        let (queue, queued) = mpsc::unbounded_channel();
        let recent = Arc::default();
        let task = chained(run(queued, Arc::clone(&recent), unseen_delay));
        let rounds = Self {
            queue,
            in_flight: Arc::default(),
            recent,
        };
        (rounds, task)
    }

    /// Proposes a command with the next round, or at once if it is alone. If the replica has stopped, its responder is
    /// dropped, which the caller sees as an error.
    pub(super) async fn propose(&self, handle: &Handle, observer: &Observer, proposal: Proposal) -> Ticket {
        let is_alone = Arc::strong_count(&self.in_flight) == 1 && !self.recent.is_dense.load(Ordering::Relaxed);
        let mut ticket = Ticket {
            _in_flight: Arc::clone(&self.in_flight),
            done: None,
            proposed_at: Instant::now(),
            recent: Arc::clone(&self.recent),
        };
        if is_alone {
            let _ = proposal.send(&handle.raft, &handle.gate).await;
            return ticket;
        }
        let (sender, done) = oneshot::channel();
        handle.log.backlog().expect_entries();
        let _ = self.queue.send(Queued {
            group: handle.group,
            raft: handle.raft.clone(),
            gate: handle.gate.clone(),
            has_followers: !observer.is_alone(),
            proposal,
            done,
        });
        ticket.done = Some(sender);
        ticket
    }
}

async fn run(mut queue: mpsc::UnboundedReceiver<Queued>, recent: Arc<Recent>, unseen_delay: Duration) {
    let mut scheduling_delay = Duration::ZERO;
    // `usual_commands` is a moving average of one round plus what was queued meanwhile: all writers that are active.
    let mut usual_commands = 0.0;
    let mut last_commands = 0;
    let mut fill_until = None;
    while let Some(first) = queue.recv().await {
        let yielded_at = Instant::now();
        tokio::task::yield_now().await;
        // One long pause does not make a node busy for many rounds.
        let delay = yielded_at.elapsed().min(MAX_STARVED_WAIT / DELAYS_PER_STARVED_ROUND);
        scheduling_delay = (scheduling_delay * 7 + delay) / 8;
        let mut round = vec![first];
        round.extend(std::iter::from_fn(|| queue.try_recv().ok()));
        usual_commands = (usual_commands * 7.0 + (last_commands + round.len()) as f64) / 8.0;
        if let Some(deadline) = fill_until.take() {
            let wanted = (usual_commands * MIN_FILL_RATIO) as usize;
            fill(&mut round, &mut queue, wanted, deadline).await;
        }
        last_commands = round.len();
        recent.is_dense.store(round.len() > 1, Ordering::Relaxed);
        let is_large = round
            .iter()
            .any(|queued| queued.proposal.command.0.len() >= LARGE_COMMAND_BYTES);
        let limit = if is_large {
            None
        } else {
            wait_limit(scheduling_delay + unseen_delay, recent.busy_delay())
        };
        // Without followers, a round costs less than the wait for a fuller one.
        let should_fill = round.len() > 1 && round.iter().any(|queued| queued.has_followers);
        let began = Instant::now();
        // openraft merges the commands that it finds in its queue together. The sort is stable.
        round.sort_by_key(|queued| queued.group);
        let mut in_flight = Vec::with_capacity(round.len());
        for queued in round {
            let _ = queued.proposal.send(&queued.raft, &queued.gate).await;
            in_flight.push(queued.done);
        }
        if let Some(limit) = limit {
            let all_done = async {
                for done in in_flight.into_iter().rev() {
                    let _ = done.await;
                }
            };
            let has_ended = timeout(limit, all_done).await.is_ok();
            if has_ended && should_fill {
                fill_until = Some(Instant::now() + fill_time(began.elapsed(), limit));
            }
        }
    }
}

/// Adds commands until the round has as many as `wanted`, or until `deadline`.
async fn fill<T>(round: &mut Vec<T>, queue: &mut mpsc::UnboundedReceiver<T>, wanted: usize, deadline: Instant) {
    let filled = async {
        while round.len() < wanted {
            let received = queue.recv_many(round, usize::MAX).await;
            if received == 0 {
                break;
            }
        }
    };
    // Even a timer that is due may wait for the next millisecond.
    if Instant::now() < deadline {
        let _ = timeout_at(deadline, filled).await;
    }
}

/// How long the next round may wait for the writers of one that `took` so long. On a busy node, their responses and next
/// requests take longer than the round itself: waiting half a round cost three saturated nodes an eighth of their appends.
fn fill_time(took: Duration, limit: Duration) -> Duration {
    (took * 2).min(limit)
}

/// How long the next round may wait for the current one.
fn wait_limit(scheduling_delay: Duration, busy_delay: Duration) -> Option<Duration> {
    let max_wait = (scheduling_delay * DELAYS_PER_STARVED_ROUND).clamp(MAX_WAIT, MAX_STARVED_WAIT);
    (scheduling_delay >= busy_delay).then(|| max_wait.min(scheduling_delay * DELAYS_PER_ROUND))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_bounded_and_only_on_busy_node() {
        let limit = |micros| wait_limit(Duration::from_micros(micros), BUSY_DELAY);
        assert_eq!(limit(5), None);
        assert_eq!(limit(300), Some(MAX_WAIT));
        assert_eq!(limit(1000), Some(2 * MAX_WAIT));
        assert_eq!(limit(10_000), Some(MAX_STARVED_WAIT));
    }

    #[test]
    fn rounds_that_are_always_slow_wait_only_on_a_node_that_is_far_behind() {
        let recent = Recent::default();
        let limit = |micros| wait_limit(Duration::from_micros(micros), recent.busy_delay());
        (0..1000).for_each(|_| recent.record(Duration::from_millis(3)));
        assert_eq!((limit(300), limit(500)), (None, Some(MAX_WAIT)));
        // A quick one shows that the others were spent in queues.
        recent.record(Duration::from_micros(500));
        (0..50).for_each(|_| recent.record(Duration::from_millis(3)));
        assert_eq!(limit(300), Some(MAX_WAIT));
    }

    #[test]
    fn writers_get_longer_than_their_round_but_only_up_to_the_limit() {
        assert_eq!(fill_time(Duration::from_millis(3), MAX_WAIT), Duration::from_millis(6));
        assert_eq!(fill_time(Duration::from_millis(15), MAX_WAIT), MAX_WAIT);
    }

    #[tokio::test(start_paused = true)]
    async fn fill_waits_until_full_or_timeout() {
        let (sender, mut queue) = mpsc::unbounded_channel();
        let mut round = vec![1];
        let began = Instant::now();
        (2..=4).for_each(|command| sender.send(command).unwrap());
        fill(&mut round, &mut queue, 3, began + MAX_WAIT).await;
        assert_eq!((round.len(), began.elapsed()), (4, Duration::ZERO));
        fill(&mut round, &mut queue, 5, began + MAX_WAIT).await;
        assert_eq!((round.len(), began.elapsed()), (4, MAX_WAIT));
        fill(&mut round, &mut queue, 5, began + MAX_WAIT).await;
        assert_eq!(began.elapsed(), MAX_WAIT, "a later command does not wait");
    }
}

//! Batches of proposals: their contents and limits.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use weir_budget::{Governor, Reservation};
use weir_consensus::peer::is_large;
use weir_proto::entry as pb;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, Payload};
use weir_storage::command::{Command, Reply};

use crate::base::limits::{
    BATCHES_IN_FLIGHT, BATCHES_PER_THRESHOLD, LARGE_BATCHES_IN_FLIGHT, MAX_BATCH_BYTES, MAX_BATCH_COMMANDS,
};
use crate::replication::group::needs_room::{batch_needs_room, needs_room};
use crate::replication::group::trace::Spans;

/// The response to a write that was not applied.
pub(crate) const NO_LEADER: Fault = FaultReason::NoLeader.fault();

/// A write in flight.
pub(crate) struct Proposal {
    /// The command. It gets its request id when it joins a batch.
    pub(crate) message: pb::Proposal,
    /// See [`encoded_bytes`].
    pub(crate) bytes: u64,
    pub(crate) response: oneshot::Sender<Result<Reply, Fault>>,
    pub(crate) deadline: Instant,
    pub(crate) spans: Spans,
    /// Its place in the queue.
    pub(crate) _place: Reservation,
    /// The share of a large write in its group's [`LargeWriteWindow`].
    pub(crate) window_share: Option<OwnedSemaphorePermit>,
}

impl Proposal {
    /// Returns the proposal if its caller still waits. If its deadline has passed, responds that it was not applied.
    pub(crate) fn if_awaited(self: Box<Self>) -> Option<Box<Self>> {
        if self.response.is_closed() {
            return None;
        }
        if Instant::now() >= self.deadline {
            let _ = self.response.send(Err(NO_LEADER));
            return None;
        }
        Some(self)
    }
}

/// The next proposal in the queue whose caller still waits.
fn next_awaited(queue: &mut mpsc::Receiver<Box<Proposal>>) -> Option<Box<Proposal>> {
    std::iter::from_fn(|| queue.try_recv().ok()).find_map(Proposal::if_awaited)
}

/// Ids of the requests in flight. The lowest one is this client's low watermark.
#[derive(Default)]
pub(crate) struct RequestIds {
    last: u64,
    /// The first id of each batch.
    waiting: BTreeSet<u64>,
}

impl RequestIds {
    /// Numbers the proposals of a new batch.
    fn begin(&mut self, proposals: &mut [pb::Proposal]) {
        self.waiting.insert(self.last + 1);
        for proposal in proposals {
            self.last += 1;
            proposal.id = self.last;
        }
    }

    /// The lowest id that is in flight or will be used next.
    pub(crate) fn low_watermark(&self) -> u64 {
        self.waiting.first().copied().unwrap_or(self.last + 1)
    }

    /// Removes a batch that has got its responses.
    pub(crate) fn end(&mut self, proposals: &[pb::Proposal]) {
        if let Some(first) = proposals.first() {
            self.waiting.remove(&first.id);
        }
    }
}

/// Proposals that go into one log entry.
pub(crate) struct Batch {
    pub(crate) message: pb::Batch,
    pub(crate) responses: Vec<oneshot::Sender<Result<Reply, Fault>>>,
    /// Size of all payloads.
    pub(crate) bytes: u64,
    /// Whether it is a single [large](is_large) write.
    pub(crate) is_large_write: bool,
    /// Held here, as the write stays in flight when its caller gives up.
    _window_share: Option<OwnedSemaphorePermit>,
    pub(crate) deadline: Instant,
    pub(crate) spans: Spans,
}

impl Batch {
    /// Its size, if it counts among the batches in flight. Large writes have a window of their own, and must not take the places of
    /// others while they wait.
    pub(crate) fn counted_bytes(&self) -> Option<u64> {
        (!self.is_large_write).then_some(self.bytes)
    }
}

/// The size at which a batch is full. Every replica copies it several times without admission, so a small node keeps it small.
pub(crate) fn batch_bytes() -> u64 {
    let threshold_bytes = Governor::of_process().threshold_bytes();
    MAX_BATCH_BYTES.min(threshold_bytes / BATCHES_PER_THRESHOLD)
}

/// Limits the large writes that this node has in flight to one group. Their leader has those of all nodes in its memory.
pub(crate) struct LargeWriteWindow {
    free_bytes: Arc<Semaphore>,
    batch_bytes: u64,
}

impl LargeWriteWindow {
    pub(crate) fn new(batch_bytes: u64) -> Self {
        let free_bytes = Arc::new(Semaphore::new(LARGE_BATCHES_IN_FLIGHT * batch_bytes as usize));
        Self {
            free_bytes,
            batch_bytes,
        }
    }

    /// Waits until a write fits. It counts as one full batch at most.
    pub(crate) async fn enter(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let share = bytes.min(self.batch_bytes) as u32;
        // The semaphore is never closed.
        Arc::clone(&self.free_bytes).acquire_many_owned(share).await.ok()
    }
}

/// Limits of a batch.
pub(crate) struct Limits {
    pub(crate) max_bytes: u64,
    /// Whether commands that need disk space and those that do not go into separate batches.
    pub(crate) one_kind: bool,
}

/// Builds a batch from `first` and the proposals queued behind it. Also returns a proposal that was taken from the
/// queue but may not join the batch.
pub(crate) fn gather(
    mut first: Box<Proposal>,
    queue: &mut mpsc::Receiver<Box<Proposal>>,
    request_ids: &Mutex<RequestIds>,
    client: u64,
    limits: Limits,
) -> (Batch, Option<Box<Proposal>>) {
    // `None` if the batch may mix commands that need disk space with those that do not.
    let first_needs_room = limits.one_kind.then(|| needs_room(&first.message));
    // A large write may wait for its leader's memory or for a narrow link, and no other one should wait with it.
    let is_large_write = is_large(first.bytes as usize);
    let may_join = |candidate: &Proposal| {
        let is_other_kind = first_needs_room.is_some_and(|first| first != needs_room(&candidate.message));
        !is_other_kind && !is_large_write && !is_large(candidate.bytes as usize)
    };
    let mut bytes = 0;
    let deadline = first.deadline;
    let window_share = first.window_share.take();
    // Proposals are large, and more arrive meanwhile. So they stay in their boxes until their number is known.
    let mut taken = Vec::with_capacity(MAX_BATCH_COMMANDS.min(1 + queue.len()));
    let mut next = Some(first);
    while let Some(proposal) = next {
        bytes += proposal.bytes;
        taken.push(proposal);
        let has_room = taken.len() < MAX_BATCH_COMMANDS && bytes < limits.max_bytes;
        next = if has_room { next_awaited(queue) } else { None };
        if let Some(candidate) = &next
            && !may_join(candidate)
        {
            break;
        }
    }
    let mut batch = Batch {
        message: pb::Batch {
            client,
            proposals: Vec::with_capacity(taken.len()),
            ..pb::Batch::default()
        },
        responses: Vec::with_capacity(taken.len()),
        bytes,
        is_large_write,
        _window_share: window_share,
        deadline,
        spans: Spans::default(),
    };
    for proposal in taken {
        batch.message.proposals.push(proposal.message);
        batch.spans.add(proposal.spans);
        batch.responses.push(proposal.response);
        batch.deadline = batch.deadline.max(proposal.deadline);
    }
    request_ids.lock().begin(&mut batch.message.proposals);
    (batch, next)
}

/// The error for each write of a batch that has failed. A full disk takes those that add no data once they come without the others.
pub(crate) fn faults_of(batch: &pb::Batch, fault: Fault) -> impl Iterator<Item = Fault> {
    let lacks_room = fault == Fault::StorageFull && batch_needs_room(batch);
    batch.proposals.iter().map(move |proposal| {
        if lacks_room && !needs_room(proposal) {
            FaultReason::BatchLacksRoom.fault()
        } else {
            fault.clone()
        }
    })
}

/// Approximate size of a command in a log entry.
pub(crate) fn encoded_bytes(command: &Command) -> u64 {
    match command {
        Command::Create(create) => payload_bytes(&create.request.payload),
        Command::Append(append) => payload_bytes(&append.request.payload),
        Command::Import(import) => payload_bytes(&import.part.payload),
        Command::Subscription(command) => command.encoded_len() as u64,
        Command::Retention(command) => command.encoded_len() as u64,
        Command::Install(install) => install.policies.encoded_len() as u64,
        Command::Tier(command) => command.encoded_len() as u64,
        Command::Bucket(update) => update.encoded_len() as u64,
        Command::Delete(_) | Command::Trim(_) | Command::CancelImport(_) | Command::Touch(_) | Command::Expire(_) => 0,
        Command::Retain(_) | Command::Release(_) | Command::Acknowledge(_) | Command::Probe(_) => 0,
        Command::Attach(_) | Command::Detach(_) | Command::Split(_) | Command::Upgrade(_) => 0,
    }
}

fn payload_bytes(payload: &Payload) -> u64 {
    payload.stored_bytes() + payload.lengths().packed().len() as u64
}

/// The batches in flight, each with its payload size unless it is a large write. There are so few that all are polled whenever
/// one wakes the task.
/// (`FuturesUnordered` wakes its own task after it has polled all its futures, and the runtime wakes another thread for a
/// task that is woken while it runs.)
#[derive(Default)]
pub(crate) struct Batches(Vec<(BoxFuture<'static, ()>, Option<u64>)>);

impl Batches {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a batch with [`Batch::counted_bytes`].
    pub(crate) fn push(&mut self, drive: impl Future<Output = ()> + Send + 'static, bytes: Option<u64>) {
        self.0.push((Box::pin(drive), bytes));
    }

    /// Whether another batch may start.
    pub(crate) fn can_start_another(&self) -> bool {
        let counted = || self.0.iter().filter_map(|(_, bytes)| *bytes);
        let limit = if counted().sum::<u64>() < batch_bytes() {
            BATCHES_IN_FLIGHT
        } else {
            LARGE_BATCHES_IN_FLIGHT
        };
        counted().count() < limit
    }

    /// Waits for `work`, and polls the batches meanwhile. One of them may hold a lock that `work` needs, such as the one for
    /// switching the group to another version.
    pub(crate) async fn poll_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let polled = work.as_mut().poll(cx);
            if polled.is_pending() {
                self.0.retain_mut(|(batch, _)| batch.as_mut().poll(cx).is_pending());
            }
            polled
        })
        .await
    }

    /// Waits until a batch is done. Returns `None` if there is none.
    pub(crate) async fn next(&mut self) -> Option<()> {
        if self.0.is_empty() {
            return None;
        }
        poll_fn(|cx| {
            let mut batches = self.0.iter_mut();
            let Some(index) = batches.position(|(batch, _)| batch.as_mut().poll(cx).is_ready()) else {
                return Poll::Pending;
            };
            drop(self.0.swap_remove(index));
            Poll::Ready(Some(()))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use weir_proto::entry::proposal::Op;

    use super::*;

    #[test]
    fn keep_alive_beside_refused_create_may_be_retried() {
        let ops = [Op::Create(Default::default()), Op::Append(Default::default())];
        let proposals = ops.map(|op| pb::Proposal {
            op: Some(op),
            ..pb::Proposal::default()
        });
        let mut batch = pb::Batch {
            proposals: proposals.into(),
            ..pb::Batch::default()
        };
        let faults = Vec::from_iter(faults_of(&batch, Fault::StorageFull));
        assert!(matches!(faults[..], [Fault::StorageFull, Fault::Unavailable(_)]));
        batch.proposals.remove(0);
        assert!(faults_of(&batch, Fault::StorageFull).eq([Fault::StorageFull]));
    }
}

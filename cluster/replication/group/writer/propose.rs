//! Writes. A task per group batches them into few log entries, sends the batches to the leader, and returns the
//! outcomes.
//!
//! `batch` decides what goes into a batch, and `attempt` gets it applied.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::{Instant, timeout};
use weir_budget::{Client, Reservation};
use weir_consensus::limits::COPIES_OF_WRITE;
use weir_consensus::peer::is_large;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, Timestamp};
use weir_storage::command::{Command, Operation, Refusal, Reply};
use weir_storage::features::split;

use super::batch::{Batches, Limits, Proposal, RequestIds, batch_bytes, encoded_bytes, gather};
use super::late_waker::LateWaker;
use super::{Proposals, Writer};
use crate::base::codec::{proposal_to_pb, restore_kind};
use crate::base::limits::{BATCH_OVERHEAD_BYTES, MAX_BATCH_BYTES, WRITE_TIMEOUT};
use crate::replication::group::trace::Spans;

/// This node knows the new cluster version, and the group's leader does not yet.
const SWITCHING: Fault = FaultReason::Switching.fault();

impl Writer {
    /// Proposes an operation. Returns after a majority has it on disk and the leader has applied it.
    pub(crate) async fn propose<O: Operation>(&self, client: &Client, operation: O) -> O::Output {
        O::output(self.propose_at(client, &operation.into(), None).await)
    }

    /// Proposes a borrowed command, as [`Self::propose`] does. `at` backdates it to an event that happened earlier.
    pub(crate) async fn propose_at(
        &self,
        client: &Client,
        command: &Command,
        at: Option<Timestamp>,
    ) -> Result<Reply, Fault> {
        self.host.rehearse(command).await?;
        let bytes = encoded_bytes(command);
        // A write is copied on its way, also on other nodes. It waits here, where it holds up no small one.
        let (_reservation, window_share) = if is_large(bytes as usize) {
            let reserved = Box::pin(timeout(WRITE_TIMEOUT, self.reserve_for_write(client, bytes)));
            let (reservation, window_share) = reserved.await.map_err(|_| Fault::Overloaded)?;
            (Some(reservation), window_share)
        } else {
            (None, None)
        };
        let receiver = self.enqueue(client, command, bytes, at, window_share)?;
        // Without a response, the task ended while it had this write.
        let mut response = receiver.await.map_err(|_| Fault::OutcomeUnknown)?;
        match &mut response {
            Ok(Reply::Refused(Refusal::WrongGroup)) => return Err(split::WRONG_GROUP),
            Ok(Reply::Refused(Refusal::Unsupported)) => return Err(SWITCHING),
            Ok(reply) => restore_kind(reply, command),
            Err(_) => {}
        }
        response
    }

    /// A write needs admission only at its leader. Two nodes would otherwise wait for each other's.
    async fn reserve_for_write(&self, client: &Client, bytes: u64) -> (Reservation, Option<OwnedSemaphorePermit>) {
        let mut reservation = self.host.context.large_writes.reserve(client, bytes).await;
        let window_share = self.window.enter(bytes).await;
        if self
            .host
            .local()
            .is_some_and(|local| local.replica.observer.is_leader())
        {
            reservation = reservation.admitted(bytes * COPIES_OF_WRITE).await;
        }
        (reservation, window_share)
    }

    /// Reduces a limit where the journal's segments are small, as in simulations.
    fn fit_to_journal(&self, limit: u64) -> u64 {
        limit.min(self.host.context.journal.max_append_bytes() / 4)
    }

    fn enqueue(
        &self,
        client: &Client,
        command: &Command,
        bytes: u64,
        at: Option<Timestamp>,
        window_share: Option<OwnedSemaphorePermit>,
    ) -> Result<oneshot::Receiver<Result<Reply, Fault>>, Fault> {
        const CLOSED: Fault = FaultReason::ShuttingDown.fault();
        // A batch may take one more command after it reaches its limit, and must still fit one submission to the
        // journal.
        let rest_of_batch = self.fit_to_journal(MAX_BATCH_BYTES) + self.fit_to_journal(BATCH_OVERHEAD_BYTES);
        if bytes + rest_of_batch > self.host.context.journal.max_append_bytes() {
            return Err(Fault::TooLarge);
        }
        let queue = self.queue.lock().clone().ok_or(CLOSED)?;
        if let Some(fault) = self.leader.outage(Duration::ZERO) {
            return Err(fault);
        }
        let place = self.places.try_reserve(client, 1).map_err(|_| Fault::Overloaded)?;
        let (response, receiver) = oneshot::channel();
        let mut proposal = Box::new(Proposal {
            message: proposal_to_pb(command),
            bytes,
            response,
            deadline: Instant::now() + WRITE_TIMEOUT,
            spans: Spans::current(),
            _place: place,
            window_share,
        });
        proposal.message.at = at.map(Timestamp::as_millis);
        queue.try_send(proposal).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Fault::Overloaded,
            mpsc::error::TrySendError::Closed(_) => CLOSED,
        })?;
        Ok(receiver)
    }
}

/// Builds batches until the group is closed or dropped. One task also drives all batches: they need hardly any CPU
/// time, and waking another task on another thread would only add latency.
pub(crate) async fn run(writer: Weak<Writer>, proposals: Proposals) {
    let Proposals { mut queue, end } = proposals;
    let request_ids: Arc<Mutex<RequestIds>> = Arc::default();
    let mut in_flight = Batches::default();
    let mut was_uncontended = true;
    let mut held_back = None;
    let late_waker = LateWaker::of_task().await;
    loop {
        // Writers that are ready at the same time, such as the items of a bulk request, should share a batch. A single writer
        // does not pay for this.
        let expects_others = !was_uncontended || !in_flight.is_empty();
        let next = next_proposal(&mut held_back, &mut queue);
        let first = tokio::select! {
            biased;
            Some(()) = in_flight.next() => continue,
            first = late_waker.wait(next, expects_others), if in_flight.can_start_another() => first,
        };
        let (Some(first), Some(writer)) = (first, writer.upgrade()) else {
            break;
        };
        let limits = Limits {
            max_bytes: writer.fit_to_journal(batch_bytes()),
            // After a refusal, commands that need no space go in batches of their own, which the leader accepts.
            one_kind: writer.was_refused_for_space.load(Ordering::Relaxed),
        };
        let (mut batch, leftover) = gather(first, &mut queue, &request_ids, writer.host.context.proposer_id, limits);
        held_back = leftover;
        was_uncontended = batch.responses.len() == 1;
        // Awaited here, so that batches reach the leader in the order in which they were built.
        let attempt = in_flight.poll_during(writer.attempt(&mut batch, &request_ids)).await;
        let request_ids = Arc::clone(&request_ids);
        let bytes = batch.counted_bytes();
        let drive = async move { writer.retry_until_done(batch, attempt, &request_ids).await };
        in_flight.push(drive, bytes);
    }
    while in_flight.next().await.is_some() {}
    end.send_replace(true);
}

/// The proposal held back from the last batch, or else the next one in the queue that still has a waiting caller.
/// Cancel-safe.
async fn next_proposal(
    held_back: &mut Option<Box<Proposal>>,
    queue: &mut mpsc::Receiver<Box<Proposal>>,
) -> Option<Box<Proposal>> {
    if let Some(first) = held_back.take() {
        return Some(first);
    }
    loop {
        if let Some(proposal) = queue.recv().await?.if_awaited() {
            return Some(proposal);
        }
    }
}

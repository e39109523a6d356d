//! Attempts to get a batch applied, by the local replica if it leads or else by the remote leader.
//!
//! A batch keeps its request ids across attempts, so it is applied once however often it is sent. If it was certainly
//! not applied, the error says so. If it may have been applied, it is sent again until its deadline, but not to a
//! replica that has it in its log and still leads. That leader will commit it, and a second copy would only slow it
//! down.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;
use weir_consensus::blocking::encoded;
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_consensus::peer::{Address, CallError, Method, Status, TrafficClass};
use weir_consensus::raft::{ApplyResult, LeaderHint, WriteError};
use weir_proto::entry as pb;
use weir_protocol::Fault;
use weir_storage::features::split;

use super::Writer;
use super::batch::{Batch, NO_LEADER, RequestIds, faults_of};
use crate::base::codec::reply_from_pb;
use crate::base::limits::{UNACKNOWLEDGED_GRACE, WRITE_TIMEOUT};
use crate::replication::group::faults::{AttemptError, attempt_error};
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::leader::hint::decode_hint;
use crate::replication::group::needs_room::batch_needs_room;
use crate::replication::group::state::streams_state::Replies;
use crate::replication::group::trace::{Commit, Spans};

impl Writer {
    /// Whether to stop retrying writes that no leader has taken.
    fn should_give_up(&self, deadline: Instant) -> bool {
        let time_left = deadline.saturating_duration_since(Instant::now());
        let waited = WRITE_TIMEOUT.saturating_sub(time_left);
        let is_past_shutdown_deadline = self.end_by.get().is_some_and(|at| Instant::now() >= *at);
        time_left.is_zero() || is_past_shutdown_deadline || self.leader.outage(waited).is_some()
    }

    /// Waits until [`Self::should_give_up`] returns true.
    async fn until_giving_up(&self, deadline: Instant) {
        loop {
            tokio::time::sleep_until(deadline.min(Instant::now() + LEADER_CHECK_INTERVAL)).await;
            if self.should_give_up(deadline) {
                return;
            }
        }
    }

    /// Starts an attempt with the current leader.
    pub(super) async fn attempt(&self, batch: &mut Batch, request_ids: &Mutex<RequestIds>) -> Attempt {
        batch.message.low_watermark = request_ids.lock().low_watermark();
        let local_leader = self.host.local().filter(|local| local.replica.observer.is_leader());
        if let Some(local) = local_leader {
            return match self.propose_here(&local, &mut batch.message, &batch.spans).await {
                Ok(response) => Attempt::Local(Box::pin(response)),
                Err(failure) => Attempt::Ended(failure),
            };
        }
        match self.leader.current() {
            Some((replica, node)) if node != self.host.context.node => {
                let address = Address {
                    node,
                    group: self.host.id,
                    from: 0,
                    to: replica,
                };
                let Ok(body) = encoded(&[], &batch.message).await else {
                    return Attempt::Ended(AttemptError::NotDone);
                };
                let time_left = batch.deadline.saturating_duration_since(Instant::now());
                let peers = &self.host.context.peers;
                let spans = batch.spans.forward(&address);
                let class = if batch.is_large_write {
                    TrafficClass::LargeWrite
                } else {
                    TrafficClass::Client
                };
                let call = peers.start(address, class, Method::Propose, spans.inject(body), time_left);
                Attempt::Forwarded(address, spans.during(Box::pin(call)))
            }
            _ => Attempt::Ended(AttemptError::NotLeader(LeaderHint::default())),
        }
    }

    /// Stamps a batch with the time and appends it to the log of the local replica, if that leads. The returned future
    /// waits for the result only while the replica keeps leading.
    pub(super) async fn propose_here(
        &self,
        local: &LocalReplica,
        batch: &mut pb::Batch,
        spans: &Spans,
    ) -> Result<impl Future<Output = Result<ApplyResult, WriteError>> + Send + use<>, AttemptError> {
        self.host.context.disk.until_journal_is_small().await;
        let has_space = if batch_needs_room(batch) {
            self.host.has_space() && !self.host.is_majority_full()
        } else {
            self.host.has_minimal_space()
        };
        if !has_space {
            return Err(AttemptError::StorageFull);
        }
        self.host.context.time.until_compared().await;
        self.upgrade(local).await?;
        let leader = local.lead_clock(&self.host.context.time).await?;
        local.stamp(&self.host.context.time, batch);
        let replica = &local.replica;
        let term = replica.observer.leads_in();
        let commit = local.machine.commits.begin(self.host.id, batch, spans);
        let response = replica
            .writer
            .propose_as(Some(leader), batch, Some(&self.host.context.rounds))
            .await
            .map_err(|error| attempt_error(&error))?;
        let replica = Arc::downgrade(replica);
        let is_acknowledged = move || {
            let replica = replica.upgrade()?;
            (replica.observer.leads_in()? == term?).then(|| replica.observer.is_acknowledged())
        };
        Ok(while_leading(is_acknowledged, response, commit))
    }

    /// Retries a batch until it has a response or reaches its deadline.
    pub(super) async fn retry_until_done(
        &self,
        mut batch: Batch,
        mut attempt: Attempt,
        request_ids: &Mutex<RequestIds>,
    ) {
        let mut is_unknown = false;
        let result = loop {
            let finished = tokio::select! {
                biased;
                finished = self.finish(attempt, &batch) => finished,
                () = self.until_giving_up(batch.deadline) => Err(AttemptError::Unknown),
            };
            let failure = match finished {
                Ok(replies) => break Ok(replies),
                Err(failure) => failure,
            };
            match failure {
                AttemptError::StorageFull if !is_unknown => break Err(Fault::StorageFull),
                AttemptError::NotLeader(hint) => self.leader.note(hint),
                AttemptError::Unknown
                    if weir_mutant::is(weir_mutant::Mutant::RerouteUnknown)
                        && self
                            .host
                            .serving()
                            .is_some_and(|local| local.machine.store().ownership().split.is_some()) =>
                {
                    break Err(split::WRONG_GROUP);
                }
                AttemptError::Unknown => is_unknown = true,
                AttemptError::NotDone | AttemptError::StorageFull => {}
            }
            // A batch that nobody waits for would only hold up the others.
            let is_abandoned = batch.responses.iter().all(|response| response.is_closed());
            if is_abandoned || self.should_give_up(batch.deadline) {
                break Err(if is_unknown { Fault::OutcomeUnknown } else { NO_LEADER });
            }
            // Boxed, so that retries do not enlarge the future of every write.
            attempt = Box::pin(async {
                self.leader.wait_for_leader().await;
                self.attempt(&mut batch, request_ids).await
            })
            .await;
        };
        request_ids.lock().end(&batch.message.proposals);
        if batch_needs_room(&batch.message) {
            let is_refused = matches!(result, Err(Fault::StorageFull));
            self.was_refused_for_space.store(is_refused, Ordering::Relaxed);
        }
        match result {
            Ok(replies) => {
                for (response, reply) in batch.responses.into_iter().zip(replies) {
                    // Callers that are gone need no response.
                    let _ = response.send(reply.ok_or(Fault::OutcomeUnknown));
                }
            }
            Err(fault) => {
                for (response, fault) in batch.responses.into_iter().zip(faults_of(&batch.message, fault)) {
                    let _ = response.send(Err(self.host.context.disk.explain(fault)));
                }
            }
        }
    }

    async fn finish(&self, attempt: Attempt, batch: &Batch) -> Result<Replies, AttemptError> {
        let replies = match attempt {
            Attempt::Ended(failure) => return Err(failure),
            Attempt::Local(response) => match response.await {
                Ok(result) => result.downcast::<Replies>().ok_or(AttemptError::Unknown)?,
                Err(error) => return Err(attempt_error(&error)),
            },
            Attempt::Forwarded(asked, call) => remote_replies(self.leader.response_of(asked, call).await)?,
        };
        if replies.len() == batch.responses.len() {
            Ok(replies)
        } else {
            Err(AttemptError::Unknown)
        }
    }
}

/// An attempt in progress.
pub(super) enum Attempt {
    /// The batch is in the log of the local replica.
    Local(BoxFuture<'static, Result<ApplyResult, WriteError>>),
    /// The batch was sent to this replica, on another node.
    Forwarded(Address, BoxFuture<'static, Result<Bytes, CallError>>),
    /// The attempt failed at once.
    Ended(AttemptError),
}

/// The result of an entry in the log of a replica that leads. Stops waiting when that replica loses its
/// leadership: the new leader decides what becomes of the entry, and can be asked. The old one may learn of that late
/// or, if partitioned, never.
///
/// `is_acknowledged` returns `None` once the replica no longer leads in the entry's term.
async fn while_leading(
    is_acknowledged: impl Fn() -> Option<bool>,
    response: impl Future<Output = Result<ApplyResult, WriteError>>,
    _commit: Option<Arc<Commit>>,
) -> Result<ApplyResult, WriteError> {
    let mut response = std::pin::pin!(response);
    let mut unacknowledged_for = Duration::ZERO;
    while unacknowledged_for <= UNACKNOWLEDGED_GRACE {
        if let Ok(response) = tokio::time::timeout(LEADER_CHECK_INTERVAL, &mut response).await {
            return response;
        }
        match is_acknowledged() {
            Some(true) => unacknowledged_for = Duration::ZERO,
            Some(false) => unacknowledged_for += LEADER_CHECK_INTERVAL,
            None => break,
        }
    }
    Err(WriteError::Unknown(LeaderHint::default()))
}

fn remote_replies(response: Result<Bytes, CallError>) -> Result<Replies, AttemptError> {
    match response {
        Ok(body) => {
            let reply = pb::Reply::decode(body).map_err(|_| AttemptError::Unknown)?;
            let replies = reply.outcomes.into_iter().map(reply_from_pb);
            replies.collect::<Result<_, _>>().map_err(|_| AttemptError::Unknown)
        }
        Err(CallError::Refused {
            status: Status::NotLeader,
            body,
        }) => Err(AttemptError::NotLeader(decode_hint(&body))),
        Err(CallError::Refused {
            status: Status::StorageFull,
            ..
        }) => Err(AttemptError::StorageFull),
        Err(error) if error.is_certain() => Err(AttemptError::NotLeader(LeaderHint::default())),
        Err(_) => Err(AttemptError::Unknown),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entry_outwaits_lost_heartbeats_but_not_a_lost_majority() {
        // One check each: `.` is acknowledged, `x` is not, and after the last one the replica no longer leads.
        for (checks, unused) in [(".xxxxxxxx.xxxxxxxx.", ""), (".xxxxxxxxx..", "..")] {
            let checks = Mutex::new(checks.chars());
            let is_acknowledged = || checks.lock().next().map(|check| check == '.');
            let result = while_leading(is_acknowledged, std::future::pending(), None).await;
            assert!(matches!(result, Err(WriteError::Unknown(_))));
            assert_eq!(checks.lock().as_str(), unused);
        }
    }
}

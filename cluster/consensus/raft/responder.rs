//! Messages from other replicas.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use openraft::errors::RaftError;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::mpsc;
use weir_proto::peer::Frame;
use weir_proto::raft as pb;

use super::acks::Acks;
use super::compare::Comparer;
use super::encode::{self, Malformed};
use super::gate::Gate;
use super::handle::{Handle, WeirRaft};
use super::observer::Observer;
use super::reader::Reader;
use super::replicated_state::ReplicatedState;
use super::snapshot::{Received, SnapshotReceiver};
use super::state_machine::{SnapshotData, is_full};
use super::topics::Topics;
use super::types::{LogId, SnapshotMeta, TypeConfig, Vote};
use crate::blocking::blocking;
use crate::chain::chained;
use crate::peer::{Method, Reply, Status, TrafficClass};

type Response = (Status, Bytes);

/// Limits on the append requests of one leader: how many may be queued, and how many may wait for their response.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    waiting: usize,
    held_back: usize,
    /// See [`Acks`].
    may_delay_acks: bool,
}

/// For log entries.
const ENTRIES: Bounds = Bounds {
    waiting: 256,
    // More than openraft takes before it has responded.
    held_back: 128,
    may_delay_acks: true,
};

/// For heartbeats. With a full or stalled disk, none of them gets its response. Heartbeats of all groups share a stream
/// with votes and read indexes, which must still get through.
const HEARTBEATS: Bounds = Bounds {
    waiting: 3,
    held_back: 2,
    // The next heartbeat waits for the response.
    may_delay_acks: false,
};

/// Append requests of one stream between two nodes, in order for each replica.
pub struct Appends {
    bounds: Bounds,
    /// By group and sending replica: the gate of the local replica, and its queue. A node may close its replica of a group,
    /// and later open it again, or another one.
    queues: BTreeMap<(u64, u64), (Gate, Queue)>,
}

type Queue = mpsc::Sender<(pb::AppendRequest, Reply)>;

impl Appends {
    /// The append requests of a stream of this traffic class, which determines the limits.
    pub fn by(class: TrafficClass) -> Self {
        Self {
            bounds: if class == TrafficClass::Control {
                HEARTBEATS
            } else {
                ENTRIES
            },
            queues: BTreeMap::new(),
        }
    }

    /// Queues an append request for the replica of `responder`. If the queue is full, the request is dropped, and its sender retries. The
    /// sender also retries if `has_space` refuses the request.
    pub fn take(
        &mut self,
        responder: &Responder,
        frame: Frame,
        reply: Reply,
        has_space: impl FnOnce(&pb::AppendRequest) -> bool,
    ) {
        let Ok(request) = pb::AppendRequest::decode(frame.body) else {
            tokio::spawn(reply.send(Status::Malformed, Bytes::new()));
            return;
        };
        let entries = request.entries.iter().map(|entry| &entry.log_id);
        let known = [&request.prev_log_id, &request.leader_commit]
            .into_iter()
            .chain(entries);
        if !responder.may_follow(request.vote.as_ref(), known.flatten()) {
            tokio::spawn(reply.send(Status::WrongReplica, Bytes::new()));
            return;
        }
        if !request.entries.is_empty() && !has_space(&request) {
            tokio::spawn(reply.send(Status::StorageFull, Bytes::new()));
            return;
        }
        let replica = &responder.handle;
        if replica.gate.is_closed() {
            tokio::spawn(reply.send(Status::Failed, Bytes::from_static(b"the replica is closed")));
            return;
        }
        replica.log.needs.note_wanted(request.wanted_after);
        let key = (replica.group, frame.from);
        if self.queues.get(&key).is_some_and(|(gate, _)| gate.is_closed()) {
            self.queues.remove(&key);
        }
        let mut waiting = (request, reply);
        for _ in 0..2 {
            // The task holds Raft's handle, not the replica: that would keep its files open for as long as the stream
            // lasts.
            let (_, queue) = self.queues.entry(key).or_insert_with(|| {
                let machine = Arc::downgrade(&responder.machine);
                let queue = start(replica.raft.clone(), replica.gate.clone(), machine, self.bounds);
                (replica.gate.clone(), queue)
            });
            match queue.try_send(waiting) {
                Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => return,
                // The task ended after a conflict, as it should. Later requests need a new one.
                Err(mpsc::error::TrySendError::Closed(unsent)) => {
                    waiting = unsent;
                    self.queues.remove(&key);
                }
            }
        }
    }
}

/// Starts a task that feeds append requests to a replica in order, without waiting until each is durable.
fn start(raft: WeirRaft, gate: Gate, machine: Weak<dyn ReplicatedState>, bounds: Bounds) -> Queue {
    let (queue, waiting) = mpsc::channel(bounds.waiting);
    tokio::spawn(chained(async move {
        let (to_responder, mut pending_replies) = mpsc::unbounded_channel();
        let intake = Intake {
            waiting,
            to_responder,
            held_back: VecDeque::new(),
            max_held_back: bounds.held_back,
        };
        let requests = stream::unfold(intake, |mut intake| async move {
            let request = intake.next().await?;
            Some((request, intake))
        });
        let request_gate = gate.clone();
        let requests = requests.take_while(move |_| std::future::ready(!request_gate.is_closed()));
        let Ok(responses) = gate.pass::<TypeConfig, _>(async { raft.stream_append(requests) }).await else {
            return;
        };
        let mut responses = std::pin::pin!(responses);
        let mut acks = Acks::new();
        loop {
            let response = match acks.during(gate.pass(responses.next())).await {
                Ok(Some(response)) => response,
                Ok(None) => return,
                Err(fatal) => Err(fatal),
            };
            let Some(pending) = pending_replies.recv().await else {
                return;
            };
            let is_fatal = response.is_err();
            if let Some(reply) = pending.settle() {
                let watched = machine.upgrade().map_or(Topics::ALL, |machine| machine.watched());
                match response {
                    Ok(result) if bounds.may_delay_acks => {
                        let matched = result.as_ref().ok().copied().flatten();
                        acks.send(matched, reply.send(Status::Done, append_reply(result, watched)))
                            .await;
                    }
                    Ok(result) => reply.send(Status::Done, append_reply(result, watched)).await,
                    Err(fatal) => reply.send(Status::Failed, Bytes::from(fatal.to_string())).await,
                }
            }
            if is_fatal {
                return;
            }
        }
    }));
    queue
}

/// A response that was not sent yet. The first call of `settle` gets to send it.
#[derive(Clone)]
struct PendingReply(Arc<Mutex<Option<Reply>>>);

impl PendingReply {
    fn new(reply: Reply) -> Self {
        Self(Arc::new(Mutex::new(Some(reply))))
    }

    fn settle(&self) -> Option<Reply> {
        self.0.lock().take()
    }
}

/// Takes requests from the queue.
struct Intake {
    waiting: mpsc::Receiver<(pb::AppendRequest, Reply)>,
    /// To the task that sends the responses.
    to_responder: mpsc::UnboundedSender<PendingReply>,
    /// The latest pending replies, at most `max_held_back`. Some may be settled already.
    held_back: VecDeque<PendingReply>,
    max_held_back: usize,
}

impl Intake {
    /// The next request. Returns `None` once the responses are no longer taken: openraft keeps polling for requests
    /// after its last response, and must not consume those of a later stream.
    async fn next(&mut self) -> Option<AppendEntriesRequest<TypeConfig>> {
        loop {
            let (request, reply) = tokio::select! {
                biased;
                () = self.to_responder.closed() => return None,
                next = self.waiting.recv() => next?,
            };
            match append_request(request) {
                Ok(request) => {
                    let pending = PendingReply::new(reply);
                    self.hold_back(pending.clone());
                    self.to_responder.send(pending).ok()?;
                    return Some(request);
                }
                Err(Malformed) => reply.send(Status::Malformed, Bytes::new()).await,
            }
        }
    }

    /// Adds a pending reply. If there are too many, drops the oldest one: its sender gets an unknown outcome, and
    /// stopped waiting long ago.
    fn hold_back(&mut self, pending: PendingReply) {
        if self.held_back.len() == self.max_held_back
            && let Some(oldest) = self.held_back.pop_front()
        {
            drop(oldest.settle());
        }
        self.held_back.push_back(pending);
    }
}

fn append_request(request: pb::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    let entries = request.entries.into_iter().map(encode::entry_from_pb);
    Ok(AppendEntriesRequest {
        vote: encode::vote_from_pb(request.vote.as_ref())?,
        prev_log_id: encode::maybe_log_id(request.prev_log_id.as_ref())?,
        leader_commit: encode::maybe_log_id(request.leader_commit.as_ref())?,
        entries: entries.collect::<Result<_, _>>()?,
    })
}

/// Encodes the response. It has the last index at which the logs match, which after a full success is the last one
/// sent.
fn append_reply(result: AppendResult<TypeConfig>, watched: Topics) -> Bytes {
    use pb::append_reply::Reply;
    let reply = match result {
        Ok(log_id) => Reply::PartialSuccess(pb::Matched {
            log_id: log_id.as_ref().map(encode::log_id_to_pb),
        }),
        Err(AppendError::Conflict { .. }) => Reply::Conflict(pb::Blank {}),
        Err(AppendError::HigherVote(vote)) => Reply::HigherVote(encode::vote_to_pb(&vote)),
    };
    let reply = pb::AppendReply {
        reply: Some(reply),
        unwatched: !watched.0,
    };
    reply.encode_to_vec().into()
}

/// The response of a replica that takes no part in the sender's history.
const OTHER_HISTORY: Response = (Status::WrongReplica, Bytes::new());

/// Responds to the messages that a replica gets from the others.
pub struct Responder {
    handle: Handle,
    reader: Reader,
    comparer: Arc<Comparer>,
    machine: Arc<dyn ReplicatedState>,
    receiving: Arc<Mutex<SnapshotReceiver>>,
}

impl Responder {
    pub(super) fn new(
        handle: &Handle,
        observer: &Observer,
        comparer: Arc<Comparer>,
        machine: Arc<dyn ReplicatedState>,
    ) -> Self {
        Self {
            handle: handle.clone(),
            reader: Reader::new(handle, observer),
            comparer,
            machine,
            receiving: Arc::default(),
        }
    }

    /// Checks a leader's request, which shows these entries of its log. If they conflict with a committed one, this replica has
    /// diverged.
    fn may_follow<'a>(&self, vote: Option<&pb::Vote>, entries: impl Iterator<Item = &'a pb::LogId>) -> bool {
        let history = self.handle.log.history();
        let Some(vote) = vote else {
            // It is refused as malformed.
            return true;
        };
        if history.is_obsolete(vote.leader.unwrap_or_default().term) {
            return false;
        }
        if let Some(cause) = history.find_conflict(vote, entries) {
            self.handle.diverge(cause);
        }
        !history.has_diverged()
    }

    /// Responds to any of Raft's messages but append requests.
    pub async fn respond(&self, method: Method, body: Bytes) -> (Status, Bytes) {
        let history = self.handle.log.history();
        let (term, _) = history.voted_for();
        let response = match method {
            _ if history.has_diverged() => Ok(OTHER_HISTORY),
            Method::CurrentVote if history.is_obsolete(term) => Ok(OTHER_HISTORY),
            Method::Compare => self.comparer.respond_to_compare(body).await,
            Method::CommittedBounds => Ok((Status::Done, history.committed_bounds().encode_to_vec().into())),
            Method::Vote => self.respond_to_vote(body, false).await,
            Method::PreVote => self.respond_to_vote(body, true).await,
            Method::CurrentVote => Ok((Status::Done, self.reader.current_vote().encode_to_vec().into())),
            Method::TransferLeader => self.respond_to_transfer(body).await,
            Method::Snapshot => self.respond_to_snapshot(body).await,
            Method::CopyNotice => self.respond_to_copy_notice(body).await,
            _ => Err(Malformed),
        };
        response.unwrap_or_else(|Malformed| (Status::Malformed, Bytes::new()))
    }

    /// Whether the leader's log does not reach back to this replica's, so that its node must fetch a copy of the state.
    pub fn needs_copy(&self) -> bool {
        let log = &self.handle.log;
        log.copy_notices.is_too_short(|| log.bounds().1)
    }

    async fn respond_to_vote(&self, body: Bytes, is_pre_vote: bool) -> Result<Response, Malformed> {
        let request = pb::VoteRequest::decode(body)?;
        let (last_term, _) = request.last_log_id.unwrap_or_default().leader_rank();
        if self.handle.log.history().is_obsolete(last_term) {
            return Ok(OTHER_HISTORY);
        }
        // The request does not say which leader has allowed the transfer. No read rests on a lease, so any one may be overridden.
        let mut leadership_transfer_from = None;
        if request.leadership_transfer {
            let own_vote = self.handle.raft.with_raft_state(|state| *state.vote_ref());
            leadership_transfer_from = self.handle.pass(own_vote).await.flatten().ok();
        }
        let request = VoteRequest {
            vote: encode::vote_from_pb(request.vote.as_ref())?,
            last_log_id: encode::maybe_log_id(request.last_log_id.as_ref())?,
            leadership_transfer_from,
        };
        let response = if is_pre_vote {
            self.handle.pass(self.handle.raft.pre_vote(request)).await
        } else {
            self.handle.pass(self.handle.raft.vote(request)).await
        };
        Ok(match response.map_err(RaftError::Fatal).flatten() {
            Ok(response) => (Status::Done, vote_reply(&response)),
            Err(error) => failed(&error),
        })
    }

    async fn respond_to_transfer(&self, body: Bytes) -> Result<Response, Malformed> {
        use pb::transfer_reply::Reply;
        let request = pb::TransferRequest::decode(body)?;
        let from: Vote = encode::vote_from_pb(request.from_leader.as_ref())?;
        let last: Option<LogId> = encode::maybe_log_id(request.last_log_id.as_ref())?;
        let request = TransferLeaderRequest::new(from, request.to, last);
        let response = self.handle.pass(self.handle.raft.handle_transfer_leader(request)).await;
        let reply = match response.flatten() {
            Ok(Ok(())) => Reply::Done(pb::Blank {}),
            Ok(Err(TransferLeaderError::VoteChanged { actual, .. })) => Reply::VoteChanged(encode::vote_to_pb(&actual)),
            Ok(Err(TransferLeaderError::LogNotFlushed { actual, .. })) => {
                Reply::NotFlushed(actual.as_ref().map(encode::log_id_to_pb).unwrap_or_default())
            }
            Err(error) => return Ok(failed(&error)),
        };
        let reply = pb::TransferReply { reply: Some(reply) };
        Ok((Status::Done, reply.encode_to_vec().into()))
    }

    async fn respond_to_copy_notice(&self, body: Bytes) -> Result<Response, Malformed> {
        let notice = pb::CopyNotice::decode(body)?;
        let vote = notice.vote.ok_or(Malformed)?;
        if !self.may_follow(Some(&vote), notice.term_bounds.iter()) {
            return Ok(OTHER_HISTORY);
        }
        let log = &self.handle.log;
        let (own_term, _) = log.history().voted_for();
        if vote.leader.unwrap_or_default().term < own_term {
            // The leader learns of its successor by its heartbeats, and that one may have a longer log.
            return Ok((Status::Unavailable, Bytes::new()));
        }
        let committed = log.history().committed();
        match committed {
            Some(committed) if committed.index >= notice.log_begin => {
                log.copy_notices.set_too_short(None);
                log.history().note_snapshot(notice.term_bounds, committed.index);
                // The leader counts the entries as stored here.
                if let Err(error) = log.barrier().await {
                    return Ok(failed(&error));
                }
            }
            _ => log.copy_notices.set_too_short(Some(log.bounds().1)),
        }
        Ok((Status::Done, pb::CopyNoticeReply { committed }.encode_to_vec().into()))
    }

    async fn respond_to_snapshot(&self, body: Bytes) -> Result<Response, Malformed> {
        let mut chunk = pb::SnapshotChunk::decode(body)?;
        let term_bounds = std::mem::take(&mut chunk.term_bounds);
        if !self.may_follow(chunk.vote.as_ref(), term_bounds.iter().chain(&chunk.last_log_id)) {
            return Ok(OTHER_HISTORY);
        }
        let last_index = chunk.last_log_id.map_or(0, |id| id.index);
        let vote: Vote = encode::vote_from_pb(chunk.vote.as_ref())?;
        let meta = SnapshotMeta {
            last_log_id: encode::maybe_log_id(chunk.last_log_id.as_ref())?,
            last_membership: encode::stored_from_pb(&chunk.membership.clone().unwrap_or_default())?,
        };
        let mut reply = pb::SnapshotReply {
            vote: Some(encode::vote_to_pb(&vote)),
            ..pb::SnapshotReply::default()
        };
        let receiving = Arc::clone(&self.receiving);
        let machine = Arc::clone(&self.machine);
        match blocking(move || receiving.lock().take(&*machine, chunk))
            .await
            .flatten()
        {
            Ok(Received::More(received)) => reply.received = received,
            Ok(Received::Complete(staged)) => {
                let snapshot = openraft::storage::Snapshot {
                    meta,
                    snapshot: SnapshotData::Incoming(staged),
                };
                let installed = self
                    .handle
                    .pass(self.handle.raft.install_full_snapshot(vote, snapshot))
                    .await;
                match installed.flatten() {
                    Ok(SnapshotResponse { vote }) => {
                        // The sender has committed these entries, even if it no longer leads.
                        self.handle.log.history().note_snapshot(term_bounds, last_index);
                        // openraft responds at once when the replica has all these entries, also those that are not on its
                        // disk yet; the leader then counts them as stored here.
                        if let Err(error) = self.handle.log.barrier().await {
                            return Ok(failed(&error));
                        }
                        reply.vote = Some(encode::vote_to_pb(&vote));
                        reply.installed = true;
                    }
                    Err(fatal) => return Ok(failed(&fatal)),
                }
            }
            Err(error) if is_full(&error) => return Ok((Status::StorageFull, Bytes::new())),
            Err(error) => return Ok(failed(&error)),
        }
        Ok((Status::Done, reply.encode_to_vec().into()))
    }
}

fn vote_reply(response: &VoteResponse<TypeConfig>) -> Bytes {
    let reply = pb::VoteReply {
        vote: Some(encode::vote_to_pb(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(encode::log_id_to_pb),
    };
    reply.encode_to_vec().into()
}

fn failed(error: &impl std::error::Error) -> Response {
    (Status::Failed, Bytes::from(error.to_string()))
}

//! openraft's network: messages to other replicas, over the links between nodes.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, Either};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use openraft::{EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use prost::Message;
use weir_mutant::Mutant;
use weir_proto::raft as pb;

use super::encode::{self, Malformed};
use super::gate::Gate;
use super::log_store::LogStore;
use super::pipeline::{Responses, Sent};
use super::replicated_state::SnapshotSource;
use super::snapshot_sender::{SendError, send_snapshot};
use super::state_machine::SnapshotData;
use super::topics::{SharedTopics, Topics};
use super::types::{LogId, Member, SnapshotMeta, TypeConfig, Vote};
use crate::limits::FULL_RETRY_PAUSE;
use crate::peer::{Address, CallError, Method, Peers, Status, TrafficClass};

/// How long a follower may take to store the entries of a request that has arrived. It gets another second for so many bytes,
/// as a retry would only add to the load.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
const APPEND_BYTES_PER_SECOND: usize = 4 * 1024 * 1024;

/// How long a follower may take to store a chunk of a snapshot.
const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a follower that needs a copy is told so, and how long it may take to respond.
const NOTICE_INTERVAL: Duration = Duration::from_millis(500);
const NOTICE_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates connections from one replica to the others of its group.
pub(super) struct Network {
    pub(super) gate: Gate,
    pub(super) log: LogStore,
    pub(super) peers: Arc<Peers>,
    pub(super) group: u64,
    pub(super) replica: u64,
}

impl Network {
    fn connect(&self, target: u64, member: &Member, class: TrafficClass) -> Connection {
        Connection {
            gate: self.gate.clone(),
            log: self.log.clone(),
            peers: Arc::clone(&self.peers),
            class,
            watched: Arc::default(),
            is_absent: Arc::default(),
            address: Address {
                node: member.node,
                group: self.group,
                from: self.replica,
                to: target,
            },
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &Member) -> Connection {
        self.connect(target, node, TrafficClass::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Connection {
        self.connect(target, node, TrafficClass::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> Connection {
        self.connect(target, node, TrafficClass::Snapshot)
    }
}

/// A connection to another replica. The underlying links are shared by all replicas of a node.
pub(super) struct Connection {
    gate: Gate,
    log: LogStore,
    peers: Arc<Peers>,
    class: TrafficClass,
    address: Address,
    /// What its readers watch, by its last response.
    watched: Arc<SharedTopics>,
    /// Whether its node has responded last that it has no such replica. A node that has replaced a lost one does so for a whole rebuild.
    is_absent: Arc<AtomicBool>,
}

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

fn unreachable(error: &(impl std::error::Error + 'static)) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

fn rpc_error(peers: &Peers, node: u64, error: &CallError) -> RPCError<TypeConfig> {
    match error {
        CallError::Refused {
            status: Status::StorageFull,
            ..
        } => {
            peers.reachability().note_full(node);
            unreachable(error)
        }
        // The connection may be fine. Only this response is missing.
        CallError::Timeout => RPCError::Network(NetworkError::new(error)),
        _ => unreachable(error),
    }
}

impl Connection {
    /// Sends a request at once, unless the replica has diverged or is muted. The returned future waits for the response.
    fn start(
        &self,
        method: Method,
        class: TrafficClass,
        body: (Bytes, Bytes),
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        if self.log.history().has_diverged() || self.gate.is_muted() || self.log.invariants.violation().is_some() {
            let error = CallError::Unreachable("this replica has diverged or is muted".to_owned());
            return Either::Left(std::future::ready(Err(error)));
        }
        Either::Right(self.peers.start_with_tail(self.address, class, method, body, timeout))
    }

    async fn call<R: Message + Default>(
        &self,
        method: Method,
        class: TrafficClass,
        request: &impl Message,
        timeout: Duration,
    ) -> Rpc<R> {
        let body = Bytes::from(request.encode_to_vec());
        let call = self.start(method, class, (body, Bytes::new()), timeout);
        let response = call
            .await
            .map_err(|error| rpc_error(&self.peers, self.address.node, &error))?;
        R::decode(response).map_err(|error| unreachable(&error))
    }

    /// Sends an append request at once. The returned future waits for the response.
    ///
    /// An absent replica gets no entries, as every retry would carry a full batch over a link that a copy may need.
    fn start_append(
        &self,
        mut request: AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> impl Future<Output = Rpc<AppendResult<TypeConfig>>> + use<> {
        let is_absent = Arc::clone(&self.is_absent);
        let withholds_entries = is_absent.load(Ordering::Relaxed) && !request.entries.is_empty();
        if withholds_entries {
            request.entries.clear();
        }
        let prev = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(prev);
        let assumes_success = weir_mutant::is(Mutant::AnswerBeforeQuorum) && !request.entries.is_empty();
        let timeout = timeout + Duration::from_secs((payload_bytes(&request) / APPEND_BYTES_PER_SECOND) as u64);
        let body = encode::append_request(self.append_to_pb(request));
        let response = self.start(Method::Append, self.class, body, timeout);
        let peers = Arc::clone(&self.peers);
        let node = self.address.node;
        let watched = Arc::clone(&self.watched);
        async move {
            if assumes_success {
                tokio::spawn(response);
                return Ok(Ok(last));
            }
            let response = response.await;
            let is_refused = matches!(
                response,
                Err(CallError::Refused {
                    status: Status::WrongReplica,
                    ..
                })
            );
            is_absent.store(is_refused, Ordering::Relaxed);
            let response = response.map_err(|error| rpc_error(&peers, node, &error))?;
            if withholds_entries {
                let error = std::io::Error::other("the replica is back, and gets the entries with the next request");
                return Err(RPCError::Network(NetworkError::new(&error)));
            }
            let reply = pb::AppendReply::decode(response).map_err(|error| unreachable(&error))?;
            watched.set(Topics(!reply.unwatched));
            append_reply(reply, prev, last).map_err(|error| unreachable(&error))
        }
    }

    /// Whether a request has no entries because the next one cannot be read.
    fn replaces_damaged_entry(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let next = request.prev_log_id.map_or(0, |prev| prev.index + 1);
        self.class == TrafficClass::Bulk && request.entries.is_empty() && self.log.damage().take_skipped(next)
    }

    fn append_to_pb(&self, request: AppendEntriesRequest<TypeConfig>) -> pb::AppendRequest {
        // The follower may serve these entries before openraft records in the leader's own log that they are committed.
        self.log.vote_and_commit().note_committed(request.leader_commit);
        pb::AppendRequest {
            vote: Some(encode::vote_to_pb(&request.vote)),
            prev_log_id: request.prev_log_id.as_ref().map(encode::log_id_to_pb),
            leader_commit: request.leader_commit.as_ref().map(encode::log_id_to_pb),
            entries: request.entries.into_iter().map(encode::entry_to_pb).collect(),
            wanted_after: self.log.needs.wanted_after(),
        }
    }
}

fn payload_bytes(request: &AppendEntriesRequest<TypeConfig>) -> usize {
    let bytes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        _ => 0,
    });
    bytes.sum()
}

/// Decodes the response to a request that has the entries after `prev`, up to `last`.
fn append_reply(
    reply: pb::AppendReply,
    prev: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<TypeConfig>, Malformed> {
    use pb::append_reply::Reply;
    Ok(match reply.reply.ok_or(Malformed)? {
        Reply::Success(_) => Ok(last),
        Reply::PartialSuccess(matched) => Ok(encode::maybe_log_id(matched.log_id.as_ref())?),
        Reply::Conflict(_) => Err(AppendError::Conflict {
            log_id: prev.ok_or(Malformed)?,
            hint: None,
        }),
        Reply::HigherVote(vote) => Err(AppendError::HigherVote(encode::vote_from_pb(Some(&vote))?)),
    })
}

fn vote_to_pb(request: &VoteRequest<TypeConfig>) -> pb::VoteRequest {
    pb::VoteRequest {
        vote: Some(encode::vote_to_pb(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(encode::log_id_to_pb),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

fn vote_reply(reply: &pb::VoteReply) -> Result<VoteResponse<TypeConfig>, Malformed> {
    let last_log_id: Option<LogId> = encode::maybe_log_id(reply.last_log_id.as_ref())?;
    let vote: Vote = encode::vote_from_pb(reply.vote.as_ref())?;
    Ok(VoteResponse::new(vote, last_log_id, reply.granted))
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotData;

    fn backoff(&self) -> Option<Backoff> {
        let peers = Arc::clone(&self.peers);
        let node = self.address.node;
        let pause = move |usual| {
            if peers.reachability().is_full(node) {
                FULL_RETRY_PAUSE
            } else {
                usual
            }
        };
        Some(Backoff::new(openraft::Config::default().build_backoff().map(pause)))
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        self.start_append(rpc, option.hard_ttl()).await
    }

    /// Pipelines append requests: each is sent without waiting for earlier responses.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        // openraft allows one heartbeat interval, which a busy disk may need for entries. A heartbeat gets two, so that a slow
        // network deposes no idle leader. The next one is sent only after it has ended, and an election timeout may be three.
        let timeout = match self.class {
            TrafficClass::Control => option.hard_ttl() * 2,
            _ => option.hard_ttl().max(APPEND_TIMEOUT),
        };
        let connection = &*self;
        let requests = self.log.backlog().defer_commits(input, Arc::clone(&self.watched));
        let requests = requests.map(move |request| Sent {
            bytes: payload_bytes(&request),
            response: if connection.replaces_damaged_entry(&request) {
                let error =
                    std::io::Error::other("the next log entry is damaged; a Raft snapshot will be sent instead");
                Either::Left(std::future::ready(Err(unreachable(&error))))
            } else {
                Either::Right(connection.start_append(request, timeout))
            },
        });
        // A request that its link refuses is read again after a long pause.
        let max_bytes = self.peers.link_bytes() / 4;
        let responses =
            Responses::new(requests, max_bytes).take_while(|_| std::future::ready(!connection.gate.is_closed()));
        Box::pin(async move { Ok(responses.boxed()) })
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> Rpc<VoteResponse<TypeConfig>> {
        let request = vote_to_pb(&rpc);
        let reply = self
            .call(Method::Vote, TrafficClass::Control, &request, option.hard_ttl())
            .await?;
        vote_reply(&reply).map_err(|error| unreachable(&error))
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> Rpc<VoteResponse<TypeConfig>> {
        let request = vote_to_pb(&rpc);
        let reply = self
            .call(Method::PreVote, TrafficClass::Control, &request, option.hard_ttl())
            .await?;
        vote_reply(&reply).map_err(|error| unreachable(&error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let send = std::pin::pin!(async {
            match snapshot.snapshot {
                SnapshotData::Outgoing(source) => self.send_snapshot(vote, &snapshot.meta, source).await,
                SnapshotData::Pulled => self.await_copy(vote, snapshot.meta.last_log_id).await,
                SnapshotData::Incoming(_) => {
                    let error = std::io::Error::other("a received Raft snapshot cannot be forwarded");
                    Err(unreachable(&error))
                }
            }
        });
        let cancel = std::pin::pin!(cancel);
        match futures_util::future::select(send, cancel).await {
            Either::Left((Ok(response), _)) => Ok(response),
            Either::Left((Err(RPCError::Network(error)), _)) => Err(StreamingError::Network(error)),
            Either::Left((Err(error), _)) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let message = pb::TransferRequest {
            from_leader: Some(encode::vote_to_pb(request.from_leader())),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().map(encode::log_id_to_pb),
        };
        let call = self.call(
            Method::TransferLeader,
            TrafficClass::Control,
            &message,
            option.hard_ttl(),
        );
        let reply: pb::TransferReply = call.await?;
        transfer_reply(&request, &reply).map_err(|error| unreachable(&error))
    }
}

fn transfer_reply(
    request: &TransferLeaderRequest<TypeConfig>,
    reply: &pb::TransferReply,
) -> Result<TransferLeaderResponse<TypeConfig>, Malformed> {
    use pb::transfer_reply::Reply;
    Ok(match reply.reply.as_ref().ok_or(Malformed)? {
        Reply::Done(_) => Ok(()),
        Reply::VoteChanged(vote) => Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: encode::vote_from_pb(Some(vote))?,
        }),
        Reply::NotFlushed(log_id) => Err(TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: Some(encode::log_id_from_pb(log_id)?),
        }),
    })
}

impl Connection {
    /// Sends [notices](super::copy_notice) until the follower has a copy. Succeeds if openraft has asked for a snapshot at the
    /// follower's entry. Otherwise openraft asks again at once, and then gets that one.
    async fn await_copy(&self, vote: Vote, asked_for: Option<LogId>) -> Rpc<SnapshotResponse<TypeConfig>> {
        let notices = &self.log.copy_notices;
        let _notified = notices.begin(self.address.to);
        let committed = loop {
            if let Some(committed) = self.send_notice(vote).await {
                break committed;
            }
            tokio::time::sleep(NOTICE_INTERVAL).await;
        };
        if asked_for != Some(committed) {
            notices.set_reported(encode::log_id_to_pb(&committed));
            let error = std::io::Error::other("the follower has a copy at another entry");
            return Err(RPCError::Network(NetworkError::new(&error)));
        }
        // openraft takes the success for an acknowledgement of this leader, which only an append request can get.
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: Some(committed),
            leader_commit: None,
            entries: Vec::new(),
        };
        match self.start_append(request, APPEND_TIMEOUT).await? {
            Ok(_) => Ok(SnapshotResponse::new(vote)),
            Err(AppendError::HigherVote(higher)) => Ok(SnapshotResponse::new(higher)),
            Err(AppendError::Conflict { .. }) => {
                let error = std::io::Error::other("the follower lacks the entry that it has reported");
                Err(unreachable(&error))
            }
        }
    }

    /// Returns the follower's last committed entry, if the log continues it.
    async fn send_notice(&self, vote: Vote) -> Option<LogId> {
        let notice = pb::CopyNotice {
            vote: Some(encode::vote_to_pb(&vote)),
            log_begin: self.log.needs.begin(),
            term_bounds: self.log.history().term_bounds(),
        };
        let call = self.call(Method::CopyNotice, TrafficClass::Control, &notice, NOTICE_TIMEOUT);
        let reply: pb::CopyNoticeReply = call.await.ok()?;
        let committed = encode::log_id_from_pb(&reply.committed?).ok()?;
        (committed.index >= notice.log_begin && self.log.continues(&committed)).then_some(committed)
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        meta: &SnapshotMeta,
        source: Arc<dyn SnapshotSource>,
    ) -> Rpc<SnapshotResponse<TypeConfig>> {
        let hold = self.log.needs.hold();
        hold.advance(meta.last_log_id.map_or(0, |id| id.index));
        let head = pb::SnapshotChunk {
            vote: Some(encode::vote_to_pb(&vote)),
            last_log_id: meta.last_log_id.as_ref().map(encode::log_id_to_pb),
            membership: Some(encode::stored_to_pb(&meta.last_membership)),
            term_bounds: self.log.history().term_bounds(),
            ..pb::SnapshotChunk::default()
        };
        let send_chunk = |chunk: Bytes| {
            let body = (chunk, Bytes::new());
            self.start(Method::Snapshot, TrafficClass::Snapshot, body, SNAPSHOT_CHUNK_TIMEOUT)
        };
        match send_snapshot(head, source, send_chunk).await {
            Ok(reply) => {
                let their_vote = encode::vote_from_pb(reply.vote.as_ref()).map_err(|error| unreachable(&error))?;
                Ok(SnapshotResponse::new(their_vote))
            }
            Err(SendError::Call(error)) => {
                let error = rpc_error(&self.peers, self.address.node, &error);
                if self.peers.reachability().is_full(self.address.node) {
                    tokio::time::sleep(FULL_RETRY_PAUSE).await;
                }
                Err(error)
            }
            Err(error) => Err(unreachable(&error)),
        }
    }
}

//! Dispatches the requests of other nodes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prost::Message as _;
use tokio::time::timeout;
use weir_consensus::chain::chained;
use weir_consensus::peer::{
    ClusterName, Dispatch, Incoming, MemoryPermit, Method, PeerFilter, Reply, Status, TrafficClass,
};
use weir_consensus::raft::{Appends, ExpectedMembership, Replica, WriteError};
use weir_consensus::version::Compatibility;
use weir_meta::{Command, GroupId, MetaError, MetaState, NewNode, NodeId, NodeState, Registered};
use weir_proto::control as pb;
use weir_proto::peer::Frame;
use weir_protocol::Timestamp;

use crate::base::health::HealthState;
use crate::base::history::Standing;
use crate::base::limits::{READ_TIMEOUT, SURVEY_TIMEOUT};
use crate::base::time::ClusterTime;
use crate::control::{CommandError, Commands, MetaGroupState, OwnSettings, Process};
use crate::features::streams::ClusterStreams;
use crate::features::tier::{self, Tier};
use crate::features::{fork, retention, subscription};
use crate::operations::erasure::{self, Eraser};
use crate::operations::recovery::Recoverer;
use crate::operations::repair::Repairs;
use crate::replication::lease::Leases;
use crate::replication::replicas::calls::status_to_pb;
use crate::replication::replicas::{ReplicaManager, addresses};

/// This node's description of itself.
#[derive(Debug, Clone, Default)]
pub(super) struct Hello {
    pub(super) uuid: String,
    pub(super) peer_address: String,
    pub(super) client_address: String,
    pub(super) admin_address: String,
    pub(super) zone: String,
}

/// Dispatches requests to the components that handle them. Until the node belongs to a cluster, it responds to `Hello`
/// only.
pub(super) struct Dispatcher {
    pub(super) hello: Hello,
    /// The cluster that this node belongs to.
    pub(super) cluster: ClusterName,
    /// This node's id in the cluster.
    pub(super) node: AtomicU64,
    pub(super) process: Process,
    /// See [`Dispatch::response_bytes`].
    pub(super) response_bytes: u32,
    pub(super) versions: Arc<Compatibility>,
    pub(super) time: Arc<ClusterTime>,
    pub(super) health: Arc<HealthState>,
    pub(super) standing: Arc<Standing>,
    pub(super) settings: OwnSettings,
    pub(super) member: OnceLock<MemberParts>,
}

/// The components that a node has once it belongs to a cluster.
pub(super) struct MemberParts {
    pub(super) cluster: String,
    /// Whether other nodes may join.
    pub(super) can_replicate: bool,
    pub(super) commands: Arc<Commands>,
    pub(super) machine: Arc<MetaGroupState>,
    pub(super) manager: Arc<ReplicaManager>,
    pub(super) repairs: Arc<Repairs>,
    pub(super) eraser: Arc<Eraser>,
    pub(super) leases: Arc<Leases>,
    pub(super) tier: Arc<Tier>,
    pub(super) splitter: Arc<crate::operations::split::Splitter>,
    pub(super) streams: Arc<ClusterStreams>,
    pub(super) recoverer: Arc<Recoverer>,
    /// Held while a damaged node's request to rejoin is decided.
    pub(super) rejoining: tokio::sync::Mutex<()>,
}

impl MemberParts {
    pub(super) fn state(&self) -> Arc<MetaState> {
        Arc::clone(&self.machine.states().borrow())
    }

    /// The response to a node that has been registered.
    pub(super) fn joined(&self, registered: Registered) -> pb::JoinReply {
        pb::JoinReply {
            cluster: self.cluster.clone(),
            node: registered.node.0,
            meta_replica: registered.meta_replica.0,
            peers: addresses(&self.state()).collect(),
            refused: String::new(),
        }
    }
}

type Response = (Status, Bytes);

/// Handles the requests of one stream.
struct Stream {
    dispatcher: Arc<Dispatcher>,
    /// The calling node.
    node: u64,
    appends: Appends,
}

/// Gives each stream of another node a reference to the [`Dispatcher`].
pub(super) struct SharedDispatcher(pub(super) Arc<Dispatcher>);

impl Dispatch for SharedDispatcher {
    fn response_bytes(&self) -> u32 {
        self.0.response_bytes
    }

    fn filter(&self) -> Arc<dyn PeerFilter> {
        Arc::clone(&self.0.standing) as Arc<dyn PeerFilter>
    }

    fn accept(&self, node: u64, class: TrafficClass) -> Box<dyn Incoming> {
        if node != 0 {
            self.0.standing.note_member_call();
        }
        Box::new(Stream {
            dispatcher: Arc::clone(&self.0),
            node,
            appends: Appends::by(class),
        })
    }
}

impl Incoming for Stream {
    fn take(&mut self, method: Method, frame: Frame, mut reply: Reply) {
        if !self.dispatcher.is_sender(&frame, self.node) {
            tokio::spawn(reply.send(Status::WrongReplica, EMPTY_BODY));
            return;
        }
        if method == Method::Append {
            match self.dispatcher.replica(&frame) {
                Some(replica) => {
                    let group = self
                        .dispatcher
                        .member
                        .get()
                        .and_then(|parts| parts.manager.group(frame.group));
                    self.appends.take(&replica.responder, frame, reply, |request| {
                        group.is_none_or(|group| group.host.admits_entries(request))
                    });
                }
                None => {
                    tokio::spawn(reply.send(Status::WrongReplica, EMPTY_BODY));
                }
            }
            return;
        }
        let dispatcher = Arc::clone(&self.dispatcher);
        let node = self.node;
        let respond = async move {
            let (status, body) = match method {
                Method::Hello => {
                    let request = pb::HelloRequest::decode(frame.body).unwrap_or_default();
                    if node == 0 {
                        dispatcher.standing.note_visitor(&request.caller_address);
                    } else {
                        dispatcher.standing.note_caller(&request.caller_address);
                    }
                    if request.is_stopping {
                        dispatcher.health.note_stopping(node);
                    }
                    let hello = dispatcher.hello(node, request.wants_settings);
                    (Status::Done, hello.encode_to_vec().into())
                }
                _ => dispatcher.handle(method, frame, reply.permit()).await,
            };
            reply.send(status, body).await;
        };
        if method == Method::Propose {
            tokio::spawn(chained(respond));
        } else {
            tokio::spawn(respond);
        }
    }
}

fn leader_address(parts: &MemberParts) -> Option<String> {
    let (_, node) = parts.commands.replica().observer.leader().leader?;
    parts.manager.context().peers.address(node)
}

const EMPTY_BODY: Bytes = Bytes::new();

impl Dispatcher {
    /// Whether `node` hosts the replica that a frame names as its sender. Refuses replicas that were removed from the state.
    /// Accepts replicas that are newer than the state.
    fn is_sender(&self, frame: &Frame, node: u64) -> bool {
        if frame.from == 0 {
            return true;
        }
        let Some(parts) = self.member.get() else {
            return true;
        };
        let state = Arc::clone(&parts.machine.states().borrow());
        let host = if frame.group == 0 {
            // A removed node may still have a majority of the former members, but must not become this node's leader.
            let mut nodes = state
                .nodes()
                .iter()
                .filter(|(_, info)| info.state != NodeState::Removed);
            let owner = nodes.find(|(_, info)| info.meta_replica.0 == frame.from);
            owner.map(|(id, _)| id.0)
        } else {
            let info = state.group(GroupId(frame.group));
            let mut replicas = info
                .into_iter()
                .flat_map(|info| info.replicas.iter().copied().chain(info.incoming()));
            let replica = replicas.find(|replica| replica.id.0 == frame.from);
            replica.map(|replica| replica.node.0)
        };
        match host {
            Some(host) => host == node,
            None => frame.from > state.last_replica_id(),
        }
    }

    /// The local replica that a frame is addressed to. If the frame names no replica id, any replica of the group will do.
    fn replica(&self, frame: &Frame) -> Option<Arc<Replica>> {
        let parts = self.member.get()?;
        let replica = match frame.group {
            0 => Arc::clone(parts.commands.replica()),
            group => Arc::clone(&parts.manager.group(group)?.host.local()?.replica),
        };
        (frame.to == 0 || frame.to == replica.id()).then_some(replica)
    }

    fn is_catching_up(&self, group: u64) -> bool {
        let local = self
            .member
            .get()
            .and_then(|parts| parts.manager.group(group)?.host.local());
        local.is_some_and(|local| !local.is_caught_up())
    }

    async fn handle(&self, method: Method, frame: Frame, permit: &mut MemoryPermit) -> Response {
        match method {
            Method::Join => self.join(frame.body).await,
            // Its state is stale, and the request may be its own, sent to another name of this node.
            Method::Rejoin if self.standing.verdict().is_some() => (Status::Unavailable, EMPTY_BODY),
            Method::Rejoin => match self.member.get() {
                Some(parts) => match super::readmit::serve(parts, frame.body).await {
                    Some(reply) => (Status::Done, reply.encode_to_vec().into()),
                    None => (Status::Malformed, EMPTY_BODY),
                },
                None => (Status::Unavailable, EMPTY_BODY),
            },
            Method::Hello | Method::Append => (Status::Malformed, EMPTY_BODY),
            Method::Meta => match self.member.get() {
                Some(parts) => parts.commands.serve(frame.body).await,
                None => (Status::Unavailable, EMPTY_BODY),
            },
            Method::Scrub => match (self.member.get(), pb::ScrubRequest::decode(frame.body)) {
                (Some(parts), Ok(request)) => (Status::Done, parts.repairs.scrub(request).encode_to_vec().into()),
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::Erase => match (self.member.get(), pb::EraseRequest::decode(frame.body)) {
                (Some(parts), Ok(request)) => (Status::Done, parts.eraser.erase(request).encode_to_vec().into()),
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::CompareBucket => match (self.member.get(), pb::CompareBucket::decode(frame.body)) {
                (Some(parts), Ok(request)) => match parts.tier.compare_bucket(request).await {
                    Some(reply) => (Status::Done, reply.encode_to_vec().into()),
                    None => (Status::Unavailable, EMPTY_BODY),
                },
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::Recent => match (self.member.get(), crate::base::recent::Query::decode(frame.body)) {
                (Some(parts), Ok(query)) => (
                    Status::Done,
                    parts.manager.context().recent.find(&query).encode_to_vec().into(),
                ),
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::Split => match (self.member.get(), pb::SplitRequest::decode(frame.body)) {
                (Some(parts), Ok(request)) => {
                    (Status::Done, parts.splitter.serve(request).await.encode_to_vec().into())
                }
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::Recover => match (self.member.get(), pb::RecoverRequest::decode(frame.body)) {
                (Some(parts), Ok(request)) => (
                    Status::Done,
                    parts.recoverer.serve(request).await.encode_to_vec().into(),
                ),
                (None, _) => (Status::Unavailable, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::Copy | Method::CopyNotice => self.group_request(method, frame, permit).await,
            Method::Vote
            | Method::PreVote
            | Method::CurrentVote
            | Method::TransferLeader
            | Method::Snapshot
            | Method::CommittedBounds
            | Method::Compare => match self.replica(&frame) {
                Some(replica) => replica.responder.respond(method, frame.body).await,
                None => (Status::WrongReplica, EMPTY_BODY),
            },
            Method::GroupStatus => match self.replica(&frame) {
                Some(replica) => {
                    let reply = status_to_pb(&replica.observer.status(), self.is_catching_up(frame.group));
                    (Status::Done, reply.encode_to_vec().into())
                }
                None => (Status::WrongReplica, EMPTY_BODY),
            },
            Method::ChangeMembers => match self.replica(&frame) {
                Some(replica) => change_members(&replica, frame.body).await,
                None => (Status::WrongReplica, EMPTY_BODY),
            },
            Method::StartTransfer => match (self.replica(&frame), pb::StartTransfer::decode(frame.body)) {
                (Some(replica), Ok(request)) => status_of(replica.elections.transfer_leadership(request.to).await),
                (None, _) => (Status::WrongReplica, EMPTY_BODY),
                (_, Err(_)) => (Status::Malformed, EMPTY_BODY),
            },
            Method::ReadIndex
            | Method::Propose
            | Method::Read
            | Method::Head
            | Method::Wait
            | Method::List
            | Method::Fetch
            | Method::LocalBoundary
            | Method::ConfirmIntact
            | Method::PendingDrops
            | Method::Policies
            | Method::Usage
            | Method::Ownership
            | Method::ListLevel
            | Method::ListUpdated
            | Method::ChildTotals
            | Method::ForkNames
            | Method::Subscription => self.request_with_timeout(method, frame, permit).await,
        }
    }

    async fn request_with_timeout(&self, method: Method, frame: Frame, permit: &mut MemoryPermit) -> Response {
        let response = self.response_within_budget(method, frame, permit);
        if !method.is_read() {
            return response.await;
        }
        // The caller waits no longer than this, so the request need not hold its slot for longer.
        timeout(READ_TIMEOUT, response)
            .await
            .unwrap_or((Status::Unavailable, EMPTY_BODY))
    }

    /// A read returns whole messages, so a response may be larger than requested. If there is no memory for the excess, the
    /// response is dropped, and built again once there is.
    async fn response_within_budget(&self, method: Method, frame: Frame, permit: &mut MemoryPermit) -> Response {
        loop {
            let response = self.group_request(method, frame.clone(), permit).await;
            let bytes = response.1.len() as u64;
            if !permit.is_refused() && permit.resize(bytes) {
                return response;
            }
            drop(response);
            if permit.is_refused() || permit.acquire(bytes).await.is_err() {
                return (Status::Unavailable, EMPTY_BODY);
            }
        }
    }

    async fn group_request(&self, method: Method, frame: Frame, permit: &mut MemoryPermit) -> Response {
        let target = self.member.get().and_then(|parts| {
            let group = parts.manager.group(frame.group)?;
            Some((group.host.local()?, group, parts))
        });
        let Some((local, group, parts)) = target else {
            return (Status::WrongReplica, EMPTY_BODY);
        };
        if frame.to != 0 && frame.to != local.replica.id() {
            return (Status::WrongReplica, EMPTY_BODY);
        }
        // A replica that would have to forward the read refuses it: the others might forward it back.
        let reads_store = method.is_read() || method == Method::Wait;
        if reads_store && group.host.serving().is_none() {
            return (Status::WrongReplica, EMPTY_BODY);
        }
        let response = match method {
            Method::Read => parts.streams.serve_read(&group, frame.body, permit).await,
            Method::Fetch => fork::serve_fetch(&group, frame.body, permit).await,
            Method::LocalBoundary => tier::serve_local_boundary(&group, frame.body).await,
            Method::Subscription => subscription::serve_subscription(&group, frame.body).await,
            Method::ConfirmIntact => Ok(parts.tier.serve_confirm_intact(&group).await),
            Method::PendingDrops => erasure::serve_pending_drops(&group, frame.body).await,
            Method::Policies => retention::serve_policies(&group, frame.body).await,
            Method::Usage => crate::features::streams::serve_usage(&group, frame.body).await,
            Method::ChildTotals => retention::serve_child_totals(&group, frame.body).await,
            _ => group.serve(&local, method, frame.body, permit).await,
        };
        response.unwrap_or((Status::Malformed, EMPTY_BODY))
    }

    /// The response to a `Hello` from the node `asker`, which is 0 if the caller belongs to no cluster.
    pub(super) fn hello(&self, asker: u64, wants_settings: bool) -> pb::HelloReply {
        let state = self
            .member
            .get()
            .map(|parts| Arc::clone(&parts.machine.states().borrow()));
        let peers = self.member.get().map(|parts| &parts.manager.context().peers);
        let asker_is_silent = peers.is_some_and(|peers| peers.reachability().is_silent(asker));
        let asker_info = state.as_ref().and_then(|state| state.node(NodeId(asker)));
        // Only members of the cluster get the reports.
        let reporter = if asker_info.is_some() { self.member.get() } else { None };
        let hello = self.hello.clone();
        let versions = self.versions.known();
        let surveyed = if wants_settings { reporter } else { None };
        if let Some((parts, state)) = surveyed.zip(state.as_ref()) {
            // A survey decides whether the cluster is settled, and the last diagnosis may be a second old.
            crate::control::assess(state, &parts.manager);
        }
        pb::HelloReply {
            uuid: hello.uuid,
            // Set before the node is fully open, as the caller may be about to bootstrap another cluster.
            cluster: self.cluster.read().clone(),
            peer_address: hello.peer_address,
            client_address: hello.client_address,
            admin_address: hello.admin_address,
            zone: hello.zone,
            oldest_version: versions.oldest,
            newest_version: versions.newest,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            wall: self.time.system_time().as_millis(),
            agreed_wall: self.time.agreed().map_or(0, Timestamp::as_millis),
            steady: self.time.known_steady().map_or(0, Timestamp::as_millis),
            trouble: self.health.diagnosis().trouble().unwrap_or_default().to_owned(),
            starting: self.health.is_starting(),
            health: reporter.map(|_| self.health.report(asker)),
            node: self.node.load(Ordering::Relaxed),
            process: self.process.id,
            running_ms: self.process.running_ms(),
            problems: reporter.map_or_else(Vec::new, |parts| parts.repairs.problems()),
            tier: reporter.and_then(|parts| parts.tier.report()),
            erasure: reporter.map(|parts| parts.eraser.report()),
            waits: reporter.map_or_else(Vec::new, |parts| parts.leases.waits()),
            work: surveyed.map_or_else(Vec::new, |parts| parts.manager.context().work.report()),
            space: surveyed.map(|parts| parts.repairs.copier.space_report()),
            settings: surveyed.and_then(|parts| self.settings.report(&parts.cluster)),
            kept_replicas: surveyed.map_or_else(Vec::new, |parts| parts.manager.kept.paths()),
            history: self.standing.history(),
            is_isolated: self.standing.verdict().is_some(),
            tenure: Some(self.standing.tenure(self.time.system_time())),
            asker_is_silent,
            leader_address: reporter.and_then(leader_address).unwrap_or_default(),
            removed: asker_info.is_some_and(|asker| asker.state == NodeState::Removed),
            asker_address: asker_info.map_or_else(String::new, |asker| asker.addresses.peer.to_string()),
        }
    }

    /// Registers a new node. Any member of the cluster can do that.
    async fn join(&self, body: Bytes) -> Response {
        let Some(parts) = self.member.get() else {
            return (Status::Unavailable, EMPTY_BODY);
        };
        // New nodes would serve in its place, and take the other cluster's addresses.
        if self.standing.successor().is_some() {
            return (Status::Unavailable, EMPTY_BODY);
        }
        if !parts.can_replicate {
            let reply = pb::JoinReply {
                refused: "its backend cannot be replicated: only redb can".to_owned(),
                ..pb::JoinReply::default()
            };
            return (Status::Done, reply.encode_to_vec().into());
        }
        let Ok(Command::RegisterNode(new)) = Command::decode(&body) else {
            return (Status::Malformed, EMPTY_BODY);
        };
        if let Some(holder) = running_holder(&parts.manager, &parts.state(), &new).await {
            let taken = MetaError::AddressTaken(holder);
            let reply = pb::JoinReply {
                refused: format!("{taken}, and is running: give each node its own peer_advertise"),
                ..pb::JoinReply::default()
            };
            return (Status::Done, reply.encode_to_vec().into());
        }
        // The holder of the address would be marked as lost. Without a majority, the command would take effect only when that
        // returns, which may be this very holder with its own disk.
        let has_holder = parts.state().node_at(&new.addresses.peer).is_some();
        if has_holder && !parts.commands.confirm_state().await {
            return (Status::Unavailable, EMPTY_BODY);
        }
        let reply = match parts.commands.run(new).await {
            Ok(outcome) => parts.joined(outcome.reply),
            // The first node has not finished yet. A retry will succeed.
            Err(CommandError::Refused(MetaError::NotBootstrapped) | CommandError::NoLeader) => {
                return (Status::Unavailable, EMPTY_BODY);
            }
            Err(CommandError::Refused(error)) => pb::JoinReply {
                refused: error.to_string(),
                ..pb::JoinReply::default()
            },
        };
        (Status::Done, reply.encode_to_vec().into())
    }
}

/// The member that has a new node's peer address, if it still responds there. The new node then does not replace a lost disk.
async fn running_holder(manager: &ReplicaManager, state: &MetaState, new: &NewNode) -> Option<NodeId> {
    let holder = state.node_at(&new.addresses.peer)?;
    let uuid = state.node(holder).filter(|info| info.uuid != new.uuid)?.uuid;
    let address = new.addresses.peer.to_string();
    let peers = &manager.context().peers;
    let response = peers.call_at(&address, Method::Hello, EMPTY_BODY, SURVEY_TIMEOUT).await;
    let hello = pb::HelloReply::decode(response.ok()?).ok()?;
    (hello.node == holder.0 && hello.uuid == uuid.to_string()).then_some(holder)
}

async fn change_members(replica: &Replica, body: Bytes) -> Response {
    use pb::change_members::Change;
    let Ok(request) = pb::ChangeMembers::decode(body) else {
        return (Status::Malformed, EMPTY_BODY);
    };
    let expected = ExpectedMembership(request.membership);
    let replica_ids = |set: pb::ReplicaSet| set.replicas.into_iter().collect();
    status_of(match request.change {
        Some(Change::AddLearner(new)) => replica.members.add_learner(new.replica, new.node, expected).await,
        Some(Change::SetVoters(voters)) => replica.members.set_voters(replica_ids(voters), expected).await,
        Some(Change::RemoveLearners(learners)) => {
            replica.members.remove_learners(replica_ids(learners), expected).await
        }
        None => return (Status::Malformed, EMPTY_BODY),
    })
}

fn status_of(result: Result<(), WriteError>) -> Response {
    match result {
        Ok(()) => (Status::Done, EMPTY_BODY),
        Err(WriteError::NotLeader(_)) => (Status::NotLeader, EMPTY_BODY),
        Err(WriteError::Refused(why)) => (Status::Unavailable, Bytes::from(why)),
        Err(error) => (Status::Unknown, Bytes::from(error.to_string())),
    }
}

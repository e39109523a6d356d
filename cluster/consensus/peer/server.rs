//! The server's side of a link. Requests arrive in order, and responses leave as they become ready.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::metadata::MetadataMap;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Streaming};
use weir_budget::{Governor, MemoryRoom};
use weir_proto::peer::peer_server::{Peer, PeerServer};
use weir_proto::peer::{Frame, Frames, Sender};

use super::connection::{ReceiptDue, WatchedConnection};
use super::filter::{self, PeerFilter, no_filter};
use super::link::{CLUSTER_HEADER, NODE_HEADER, RUNNING_HEADER, TRAFFIC_CLASS_HEADER, VERSIONS_HEADER};
use super::memory_permit::{Budgets, MemoryPermit};
use super::method::{Method, Status, TrafficClass};
use super::pieces::{self, Joiner, Packed};
use crate::chain::chained;
use crate::limits::{
    COPIES_OF_WRITE, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_PING_TIMEOUT, MAX_FRAMES_BYTES, MAX_MESSAGE_BYTES,
    MAX_RESPONSE_BYTES, MAX_WAITING_REFUSALS,
};
use crate::peer::{Connection, PeerListener};
use crate::version::{Compatibility, PeerVersions};

/// Handles the requests of all streams.
pub trait Dispatch: Send + Sync + 'static {
    /// Accepts a stream from `node`, which is 0 if that belongs to no cluster yet.
    fn accept(&self, node: u64, class: TrafficClass) -> Box<dyn Incoming>;

    /// The size of each of a stream's memory budgets for responses.
    fn response_bytes(&self) -> u32 {
        MAX_RESPONSE_BYTES
    }

    /// Judges every message of a member.
    fn filter(&self) -> Arc<dyn PeerFilter> {
        no_filter()
    }
}

/// Handles the requests of one stream, in order.
pub trait Incoming: Send {
    /// Handles a request. Must not block: slow work runs elsewhere, and sends the response when it is done.
    fn take(&mut self, method: Method, frame: Frame, reply: Reply);
}

/// A response that is ready to be sent.
struct QueuedReply {
    frame: Frame,
    /// The request counts as in flight until this is packed into a message.
    _slot: OwnedSemaphorePermit,
    _permit: MemoryPermit,
}

/// Sends the response to one request. If it is dropped without a response, it sends [`Status::Unknown`], as the caller
/// holds resources until it gets one.
pub struct Reply {
    id: u64,
    /// The response queue, and the slot of this request. `None` once the response is sent.
    queue: Option<(mpsc::Sender<QueuedReply>, OwnedSemaphorePermit)>,
    permit: MemoryPermit,
    /// The memory of a large write.
    room: Option<Box<MemoryRoom<'static>>>,
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.respond(Status::Unknown, Bytes::new());
    }
}

impl Reply {
    /// The memory permit of the response.
    pub fn permit(&mut self) -> &mut MemoryPermit {
        &mut self.permit
    }

    /// Sends the response.
    pub async fn send(mut self, status: Status, body: Bytes) {
        self.respond(status, body);
    }

    fn respond(&mut self, status: Status, body: Bytes) {
        let Some((responses, slot)) = self.queue.take() else {
            return;
        };
        let frame = Frame {
            id: self.id,
            status: status as u32,
            body,
            ..Frame::default()
        };
        // The queue has a place for each request that holds a slot. It is closed once the stream has ended, and the
        // response is then dropped.
        let _ = responses.try_send(QueuedReply {
            frame,
            _slot: slot,
            _permit: std::mem::take(&mut self.permit),
        });
    }
}

/// The cluster that this node belongs to. Empty until it belongs to one.
pub type ClusterName = Arc<RwLock<String>>;

struct Service<D> {
    dispatch: Arc<D>,
    cluster: ClusterName,
    versions: Arc<Compatibility>,
    stopped: watch::Receiver<bool>,
    /// Whether a node was refused for its version. That is logged once, as nodes reconnect ten times a second.
    refused: AtomicBool,
}

/// Serves peers on `listener` until `stopped` is true. Open streams end then, too.
pub async fn serve<D: Dispatch>(
    listener: PeerListener,
    cluster: ClusterName,
    versions: Arc<Compatibility>,
    dispatch: Arc<D>,
    stopped: watch::Receiver<bool>,
) -> Result<(), tonic::transport::Error> {
    let mut stop = stopped.clone();
    let service = PeerServer::new(Service {
        dispatch,
        cluster,
        versions,
        stopped,
        refused: AtomicBool::new(false),
    })
    .max_decoding_message_size(MAX_MESSAGE_BYTES)
    .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let server = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_PING_TIMEOUT))
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20)
        .add_service(service);
    let stop = async move {
        let _ = stop.wait_for(|stopped| *stopped).await;
    };
    let incoming = match listener {
        PeerListener::Tcp(listener) => {
            // The server's own setting applies only to listeners that it opens itself. Without TCP_NODELAY, responses
            // wait up to 40 ms for the acknowledgement of earlier ones.
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            incoming
                .map_ok(|stream| Box::new(stream) as Box<dyn Connection>)
                .boxed()
        }
        PeerListener::Other(incoming) => incoming,
    };
    let incoming = incoming.map_ok(WatchedConnection::new);
    server.serve_with_incoming_shutdown(incoming, stop).await
}

fn header<'a>(headers: &'a MetadataMap, name: &str) -> &'a str {
    headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

#[tonic::async_trait]
impl<D: Dispatch> Peer for Service<D> {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<Frames, tonic::Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<Frames>>,
    ) -> Result<Response<Self::ExchangeStream>, tonic::Status> {
        let theirs = header(request.metadata(), CLUSTER_HEADER).to_owned();
        let node = header(request.metadata(), NODE_HEADER).parse().unwrap_or_default();
        let ours = self.cluster.read().clone();
        // A node without a cluster may connect, to ask for this node's identity or to join. A node of another cluster
        // may not.
        if !theirs.is_empty() && !ours.is_empty() && theirs != ours {
            return Err(tonic::Status::permission_denied(format!(
                "this node belongs to cluster {ours}, not to {theirs}"
            )));
        }
        let running = header(request.metadata(), RUNNING_HEADER);
        let supported = header(request.metadata(), VERSIONS_HEADER);
        let admitted = match PeerVersions::parse(running, supported, !theirs.is_empty()) {
            Some(versions) => self.versions.admit(node, versions),
            None => Err(format!("node {node} does not report its supported versions")),
        };
        if let Err(reason) = admitted {
            let was_logged = self.refused.swap(true, Ordering::Relaxed);
            if !was_logged {
                tracing::error!(reason, "rejected a node because of its version of Weir");
            }
            return Err(tonic::Status::failed_precondition(reason));
        }
        let class = header(request.metadata(), TRAFFIC_CLASS_HEADER);
        // A later version may have more traffic classes.
        let class = TrafficClass::from_name(class).unwrap_or(TrafficClass::Bulk);
        let incoming = self.dispatch.accept(node, class);
        let (admission, ready) = Admission::new(class.slots(), self.dispatch.response_bytes());
        let caller = Caller {
            cluster: theirs,
            node,
            ours: Arc::clone(&self.cluster),
            filter: self.dispatch.filter(),
        };
        let introduction = caller.describe();
        let outbox = Outbox {
            ready,
            receiver: caller.clone(),
            receipt_due: request.extensions().get::<ReceiptDue>().cloned().unwrap_or_default(),
        };
        let mut stopped = self.stopped.clone();
        tokio::spawn(chained(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => {}
                () = receive(request.into_inner(), class, incoming, admission, caller) => {}
            }
        }));
        // The transport takes messages here, one at a time, as fast as it can send them.
        let messages = stream::unfold(outbox, |mut outbox| async move { Some((outbox.next().await?, outbox)) });
        let messages = messages.flat_map(|packed| stream::iter(packed.cut()));
        let mut response = Response::new(messages.map(Ok).fuse().boxed());
        pieces::announce(response.metadata_mut());
        if let Some(sender) = introduction {
            filter::write_header(response.metadata_mut(), &sender);
        }
        Ok(response)
    }
}

/// What a stream has to send.
struct Outbox {
    ready: mpsc::Receiver<QueuedReply>,
    receiver: Caller,
    receipt_due: ReceiptDue,
}

impl Outbox {
    /// The next message: responses, or a receipt.
    async fn next(&mut self) -> Option<Packed> {
        let frames = tokio::select! {
            biased;
            first = self.ready.recv() => pack(first?, &mut self.ready).await,
            () = self.receipt_due.notified() => Vec::new(),
        };
        // Described last, so that the journal's position covers the entries that these responses acknowledge.
        let sender = self.receiver.describe();
        let message = Frames {
            frames,
            sender,
            piece: None,
        };
        let tail = Bytes::new();
        Some(Packed { message, tail })
    }
}

/// The node at the other end of a stream.
#[derive(Clone)]
struct Caller {
    /// The cluster that it named. Empty if it belongs to none.
    cluster: String,
    node: u64,
    ours: ClusterName,
    filter: Arc<dyn PeerFilter>,
}

impl Caller {
    /// What this node sends with a message to the caller.
    fn describe(&self) -> Option<Sender> {
        if self.is_member() {
            self.filter.describe(self.node)
        } else {
            None
        }
    }

    /// Whether the caller belongs to this node's cluster. Checked for each message, as this node may join a cluster
    /// meanwhile.
    fn is_member(&self) -> bool {
        let ours = self.ours.read();
        !self.cluster.is_empty() && *ours == self.cluster
    }
}

/// Admission control for requests. A request holds a slot until its response is packed into a message. The response
/// queue has a place for each slot.
struct Admission {
    responses: mpsc::Sender<QueuedReply>,
    slots: Arc<Semaphore>,
    /// Slots for refusals, used when no regular slot is free.
    refusals: Arc<Semaphore>,
    budgets: Budgets,
}

impl Admission {
    fn new(slots: usize, response_bytes: u32) -> (Self, mpsc::Receiver<QueuedReply>) {
        let (responses, ready) = mpsc::channel(slots + MAX_WAITING_REFUSALS);
        let admission = Self {
            responses,
            slots: Arc::new(Semaphore::new(slots)),
            refusals: Arc::new(Semaphore::new(MAX_WAITING_REFUSALS)),
            budgets: Budgets::new(response_bytes),
        };
        (admission, ready)
    }

    /// Admits a request, and returns the handle for its response. If no slot is free, refuses the request at once and
    /// returns `None`: requests in flight may take long, and must not block the ones behind them. A refusal waits for
    /// the connection at most.
    async fn admit(&self, frame: &Frame) -> Option<Reply> {
        let reply = |slot, permit| Reply {
            id: frame.id,
            queue: Some((self.responses.clone(), slot)),
            permit,
            room: None,
        };
        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            let method = Method::from_number(frame.method);
            let permit = method.map(|method| self.budgets.permit(method)).unwrap_or_default();
            return Some(reply(slot, permit));
        }
        let slot = Arc::clone(&self.refusals).acquire_owned().await.ok()?;
        reply(slot, MemoryPermit::default())
            .send(Status::Unavailable, Bytes::new())
            .await;
        None
    }
}

/// Receives requests until the stream ends.
async fn receive(
    mut requests: Streaming<Frames>,
    class: TrafficClass,
    mut incoming: Box<dyn Incoming>,
    admission: Admission,
    caller: Caller,
) {
    let mut joiner = Joiner::default();
    let mut room = None;
    while let Ok(Some(message)) = requests.message().await {
        if class == TrafficClass::LargeWrite
            && let Some(bytes) = joiner.begun_by(&message)
        {
            // Flow control keeps the other pieces at the sender meanwhile.
            room = Governor::of_process()
                .admission(bytes * COPIES_OF_WRITE)
                .await
                .map(Box::new);
        }
        let message = match joiner.join(message) {
            Ok(Some(message)) => message,
            Ok(None) => continue,
            Err(_) => return,
        };
        let is_member = caller.is_member();
        let is_screened = is_member && !caller.filter.admits(message.sender.as_ref());
        for frame in message.frames {
            let Some(mut reply) = admission.admit(&frame).await else {
                continue;
            };
            reply.room = room.take();
            match Method::from_number(frame.method) {
                Some(method) if is_screened && !method.passes_filters() => {
                    reply.send(Status::WrongReplica, Bytes::new()).await;
                }
                Some(method) if is_member || method.is_for_non_members() => incoming.take(method, frame, reply),
                Some(_) => reply.send(Status::Unavailable, Bytes::new()).await,
                // Probes rely on this response.
                None => reply.send(Status::Malformed, Bytes::new()).await,
            }
        }
    }
}

/// Packs responses that are ready at the same time into one message, and releases their slots and memory permits.
async fn pack(first: QueuedReply, ready: &mut mpsc::Receiver<QueuedReply>) -> Vec<Frame> {
    // Each unanswered request holds a sender, as does `Admission`. Yielding lets those that are nearly done join in.
    if ready.sender_strong_count() > 1 {
        tokio::task::yield_now().await;
    }
    let mut bytes = first.frame.body.len();
    let mut frames = vec![first.frame];
    while bytes < MAX_FRAMES_BYTES
        && let Ok(next) = ready.try_recv()
    {
        bytes += next.frame.body.len();
        frames.push(next.frame);
    }
    frames
}

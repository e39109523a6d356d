//! One stream to one node: packing frames, matching responses to requests, reconnecting.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;
use weir_proto::peer::peer_client::PeerClient;
use weir_proto::peer::{Frame, Frames};

use super::connection::{Connector, ReceiptDue, WatchedConnection};
use super::filter::{self, PeerFilter};
use super::method::{CallError, Method, Status, TrafficClass};
use super::names::Names;
use super::pieces::{self, Joiner, Packed};
use crate::chain::{self, chained};
use crate::limits::{
    CONNECT_TIMEOUT, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_PING_TIMEOUT, MAX_FRAMES_BYTES, MAX_FRAMES_IN_FLIGHT,
    MAX_MESSAGE_BYTES, RECONNECT_PAUSE,
};
use crate::peer::Network;
use crate::version::Compatibility;

/// Headers with which a node introduces itself.
pub(super) const CLUSTER_HEADER: &str = "weir-cluster";
pub(super) const NODE_HEADER: &str = "weir-node";
pub(super) const TRAFFIC_CLASS_HEADER: &str = "weir-lane";
/// The cluster version, as far as the node knows it.
pub(super) const RUNNING_HEADER: &str = "weir-rules";
pub(super) const VERSIONS_HEADER: &str = "weir-versions";

/// Why a connection to a last known address is given up.
const OUTDATED: &str = "DNS has a new address for its name";

/// The identity that a node sends when it connects, and the means to connect.
#[derive(Clone)]
pub(super) struct Introduction {
    /// The cluster's id. Empty before the node belongs to one.
    pub(super) cluster: String,
    pub(super) node: u64,
    pub(super) versions: Arc<Compatibility>,
    /// How this node opens connections.
    pub(super) network: Network,
    pub(super) names: Arc<Names>,
    /// Notified when a connection breaks.
    pub(super) broken: Arc<Notify>,
    pub(super) filter: Arc<dyn PeerFilter>,
}

/// Receives the response to a request. Fails if the stream breaks.
pub(super) type PendingResponse = oneshot::Receiver<Result<Bytes, CallError>>;

/// A request in the queue.
struct Outgoing {
    frame: Frame,
    /// Follows the frame's body.
    tail: Bytes,
    response: oneshot::Sender<Result<Bytes, CallError>>,
    /// Its share of the queue's bytes. A probe has none.
    permit: Option<OwnedSemaphorePermit>,
}

/// A stream to one node, which reconnects whenever it breaks. Its task ends when the last handle is dropped.
pub(super) struct Link {
    queue: mpsc::Sender<Outgoing>,
    permit: Arc<Semaphore>,
    max_bytes: usize,
}

impl Link {
    /// Opens a link for up to `max_bytes` of unanswered requests. Must be called within a runtime.
    pub(super) fn open(location: &str, class: TrafficClass, introduction: Introduction, max_bytes: usize) -> Self {
        let (queue, outgoing) = mpsc::channel(class.slots());
        tokio::spawn(chained(run(location.to_owned(), class, introduction, outgoing)));
        Self {
            queue,
            permit: Arc::new(Semaphore::new(max_bytes)),
            max_bytes,
        }
    }

    /// Queues a request whose body ends with `tail`. That is empty or [large](pieces::is_large), and is not copied.
    pub(super) fn start(&self, frame: Frame, tail: Bytes) -> Result<PendingResponse, CallError> {
        // A request of any size fits, and leaves room for small ones.
        let most = self.max_bytes - self.max_bytes / 4;
        let bytes = u32::try_from((frame.body.len() + tail.len()).clamp(1, most)).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.permit).try_acquire_many_owned(bytes);
        let permit = permit.map_err(|_| CallError::Overloaded)?;
        let (response, receiver) = oneshot::channel();
        let outgoing = Outgoing {
            frame,
            tail,
            response,
            permit: Some(permit),
        };
        self.queue.try_send(outgoing).map_err(|_| CallError::Overloaded)?;
        Ok(receiver)
    }

    /// Waits until all earlier requests have arrived, and all responses that were ready by then, or until the stream breaks.
    ///
    /// A probe is a request without a method, which every release refuses at once. Both directions keep their order.
    pub(super) fn probe(&self) -> impl Future<Output = ()> + use<> {
        let queue = self.queue.clone();
        async move {
            let (response, refusal) = oneshot::channel();
            let probe = Outgoing {
                frame: Frame::default(),
                tail: Bytes::new(),
                response,
                permit: None,
            };
            let _ = queue.send(probe).await;
            // A sender would keep the link's task running.
            drop(queue);
            let _ = refusal.await;
        }
    }
}

/// Runs a link until its last handle is dropped.
async fn run(
    location: String,
    class: TrafficClass,
    introduction: Introduction,
    mut outgoing: mpsc::Receiver<Outgoing>,
) {
    while let Some(first) = outgoing.recv().await {
        if let Err(error) = exchange(&location, class, &introduction, first, &mut outgoing).await {
            tracing::debug!(location, class = class.name(), %error, "connection to a peer lost");
            // During the pause, requests fail at once instead of waiting for their deadlines.
            let pause = tokio::time::sleep(RECONNECT_PAUSE);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    next = outgoing.recv() => match next {
                        Some(next) => refuse(next, error.clone()),
                        None => return,
                    },
                }
            }
        }
    }
}

fn refuse(outgoing: Outgoing, error: CallError) {
    let _ = outgoing.response.send(Err(error));
}

/// Why there is no connection. If only the process has ended, its machine refuses the connection. If the machine is down or
/// cut off, there is no response at all.
fn connect_error(error: io::Error) -> CallError {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => CallError::Absent(error.to_string()),
        _ => unreachable(error),
    }
}

fn unreachable(reason: impl ToString) -> CallError {
    CallError::Unreachable(reason.to_string())
}

/// Connects and exchanges frames, starting with `first`, until the stream breaks.
async fn exchange(
    location: &str,
    class: TrafficClass,
    introduction: &Introduction,
    first: Outgoing,
    outgoing: &mut mpsc::Receiver<Outgoing>,
) -> Result<(), CallError> {
    let Introduction { names, network, .. } = introduction;
    let (frames, sent) = mpsc::channel::<Packed>(4);
    let opening = async {
        let resolved = names.resolve(network, location).await.map_err(unreachable)?;
        let connecting = async {
            let connection = network.connect_any(&resolved.addresses).await.map_err(connect_error)?;
            open(WatchedConnection::new(connection), location, class, introduction, sent).await
        };
        let opened = tokio::select! {
            biased;
            opened = tokio::time::timeout(CONNECT_TIMEOUT, connecting) => opened,
            () = names.until_outdated(network, location, &resolved) => return Err(unreachable(OUTDATED)),
        };
        let stream = opened.map_err(|_| unreachable("connecting timed out"))??;
        Ok((stream, resolved))
    };
    let (stream, resolved) = match opening.await {
        Ok(opened) => opened,
        Err(error) => {
            refuse(first, error.clone());
            return Err(error);
        }
    };
    let waiting = PendingCalls::new(Arc::clone(&introduction.filter), stream.node);
    let ended = tokio::select! {
        biased;
        () = names.until_outdated(network, location, &resolved) => Err(OUTDATED.to_owned()),
        ended = exchange_frames(frames, stream, waiting, first, outgoing) => ended,
    };
    if ended.is_err() {
        introduction.broken.notify_one();
    }
    ended.map_err(CallError::Unreachable)
}

/// Exchanges frames on an open stream.
async fn exchange_frames(
    frames: mpsc::Sender<Packed>,
    stream: OpenStream,
    mut waiting: PendingCalls,
    first: Outgoing,
    outgoing: &mut mpsc::Receiver<Outgoing>,
) -> Result<(), String> {
    let mut responses = stream.responses;
    let mut receipt_due = std::pin::pin!(stream.receipt_due.notified());
    let mut next = Some(first);
    let mut was_shared = false;
    loop {
        if let Some(first) = next.take() {
            // On a busy link, other groups are about to send as well. Yielding lets them share the message. One open call
            // does not make it busy: that is usually a commit index, whose acknowledgement is delayed.
            if was_shared || waiting.calls.len() > 1 {
                tokio::task::yield_now().await;
            }
            let packed = waiting.pack(first, outgoing);
            was_shared = packed.message.frames.len() > 1;
            tokio::select! {
                sent = frames.send(packed) => sent.map_err(|_| "the peer connection was closed".to_owned())?,
                // Receive responses even while sending is blocked. If both sides only waited to send, neither would
                // ever continue.
                received = waiting.receive_while_blocked(&mut responses) => received?,
            }
            continue;
        }
        tokio::select! {
            queued = outgoing.recv() => match queued {
                Some(queued) => next = Some(queued),
                None => return Ok(()),
            },
            response = responses.message() => waiting.complete_calls(response)?,
            () = &mut receipt_due => {
                receipt_due.set(stream.receipt_due.notified());
                // If the queue is full, its messages serve as well.
                let _ = frames.try_send(waiting.receipt());
            }
        }
    }
}

type Responses = tonic::Streaming<Frames>;

/// A stream that the other node has accepted.
struct OpenStream {
    responses: Responses,
    /// The node at the other end, or 0 if that has not named itself.
    node: u64,
    receipt_due: ReceiptDue,
}

/// Opens a stream on a new connection.
async fn open(
    connection: WatchedConnection,
    location: &str,
    class: TrafficClass,
    introduction: &Introduction,
    sent: mpsc::Receiver<Packed>,
) -> Result<OpenStream, CallError> {
    let uri = format!("http://{location}");
    let endpoint = Endpoint::from_shared(uri.clone()).map_err(unreachable)?;
    let endpoint = endpoint
        .executor(chain::Executor)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20);
    let receipt_due = connection.receipt_due();
    let channel = endpoint.connect_with_connector(Connector(Some(connection))).await;
    let channel = channel.map_err(unreachable)?;
    let mut client = PeerClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let cut = |packed: Packed| stream::iter(packed.cut());
    let mut request = Request::new(ReceiverStream::new(sent).flat_map(cut));
    pieces::announce(request.metadata_mut());
    let versions = introduction.versions.introduce();
    let headers = [
        (CLUSTER_HEADER, introduction.cluster.clone()),
        (NODE_HEADER, introduction.node.to_string()),
        (TRAFFIC_CLASS_HEADER, class.name().to_owned()),
        (RUNNING_HEADER, versions.running.to_string()),
        (VERSIONS_HEADER, versions.known.to_string()),
    ];
    for (name, value) in headers {
        let value = value.parse::<AsciiMetadataValue>();
        let value = value.map_err(|_| CallError::Unreachable(format!("{name} is not a valid header value")))?;
        request.metadata_mut().insert(name, value);
    }
    let response = client.exchange(request).await.map_err(|status| {
        let reason = status.message().to_owned();
        // Logged once, as the link reconnects ten times a second.
        if status.code() == tonic::Code::FailedPrecondition && introduction.versions.note_refusal(&reason) {
            tracing::error!(uri, reason, "another node rejects this node");
        }
        CallError::Unreachable(reason)
    })?;
    introduction.versions.note_admission();
    // The first request must not leave a node that this one has seen further on.
    let sender = filter::read_header(response.metadata());
    introduction.filter.admits(sender.as_ref());
    Ok(OpenStream {
        responses: response.into_inner(),
        node: sender.map_or(0, |sender| sender.node),
        receipt_due,
    })
}

/// Requests that were sent and have no response yet. Dropping this fails all of them as broken.
struct PendingCalls {
    calls: BTreeMap<u64, PendingCall>,
    last_id: u64,
    /// Number of calls that still had a waiting caller at the last cleanup.
    live_calls: usize,
    joiner: Joiner,
    filter: Arc<dyn PeerFilter>,
    /// The node at the other end, or 0.
    node: u64,
}

struct PendingCall {
    response: oneshot::Sender<Result<Bytes, CallError>>,
    passes_filters: bool,
    _permit: Option<OwnedSemaphorePermit>,
}

impl PendingCalls {
    fn new(filter: Arc<dyn PeerFilter>, node: u64) -> Self {
        Self {
            calls: BTreeMap::new(),
            last_id: 0,
            live_calls: 0,
            joiner: Joiner::default(),
            filter,
            node,
        }
    }

    /// A message without frames, which shows the other node that its bytes arrive.
    fn receipt(&self) -> Packed {
        let message = Frames {
            sender: self.filter.describe(self.node),
            ..Frames::default()
        };
        Packed {
            message,
            tail: Bytes::new(),
        }
    }

    /// Packs `first` and the requests queued behind it into one message.
    fn pack(&mut self, first: Outgoing, outgoing: &mut mpsc::Receiver<Outgoing>) -> Packed {
        let mut packed = Packed {
            message: Frames::default(),
            tail: Bytes::new(),
        };
        let mut bytes = self.add(first, &mut packed);
        while bytes < MAX_FRAMES_BYTES {
            let Ok(next) = outgoing.try_recv() else {
                break;
            };
            bytes += self.add(next, &mut packed);
        }
        // Calls that timed out leave their entry here. The cleanup runs when the number of entries has doubled since
        // the last one, so its cost per entry is constant.
        if self.calls.len() > MAX_FRAMES_IN_FLIGHT.max(2 * self.live_calls) {
            self.calls.retain(|_, call| !call.response.is_closed());
            self.live_calls = self.calls.len();
        }
        packed.message.sender = self.filter.describe(self.node);
        packed
    }

    fn add(&mut self, outgoing: Outgoing, packed: &mut Packed) -> usize {
        let Outgoing {
            mut frame,
            tail,
            response,
            permit,
        } = outgoing;
        if response.is_closed() {
            // The caller timed out while the request was queued, so it is not sent.
            return 0;
        }
        let passes_filters = Method::from_number(frame.method).is_some_and(Method::passes_filters);
        if !passes_filters && self.filter.is_isolated() {
            let _ = response.send(Err(CallError::Unreachable("this node is isolated".to_owned())));
            return 0;
        }
        self.last_id += 1;
        frame.id = self.last_id;
        let bytes = frame.body.len() + tail.len();
        let call = PendingCall {
            response,
            passes_filters,
            _permit: permit,
        };
        self.calls.insert(frame.id, call);
        packed.message.frames.push(frame);
        packed.tail = tail;
        bytes
    }

    /// Passes each response in a message to its caller.
    fn complete_calls(&mut self, message: Result<Option<Frames>, tonic::Status>) -> Result<(), String> {
        let message = message.map_err(|status| status.message().to_owned())?;
        let message = message.ok_or_else(|| "the other node closed the connection".to_owned())?;
        let Some(message) = self.joiner.join(message).map_err(|error| error.to_string())? else {
            return Ok(());
        };
        let is_admitted = self.filter.admits(message.sender.as_ref());
        if let Some(sender) = message.sender {
            self.node = sender.node;
        }
        for frame in message.frames {
            let Some(call) = self.calls.remove(&frame.id) else {
                continue;
            };
            let result = match Status::from_number(frame.status) {
                Status::Done if is_admitted || call.passes_filters => Ok(frame.body),
                Status::Done => Err(CallError::Broken),
                status => Err(CallError::Refused {
                    status,
                    body: frame.body,
                }),
            };
            let _ = call.response.send(result);
        }
        Ok(())
    }

    /// Receives responses until the stream breaks. Never returns successfully.
    async fn receive_while_blocked(&mut self, responses: &mut Responses) -> Result<(), String> {
        loop {
            let message = responses.message().await;
            self.complete_calls(message)?;
        }
    }
}

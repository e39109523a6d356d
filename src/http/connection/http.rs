//! Serves HTTP/1.1 or HTTP/2 on one connection.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures_util::TryFutureExt as _;
use http::{Method, Request, Version};
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower::Service;
use weir_budget::Kind;

use super::arrival::drive;
use super::busy_body::BusyBody;
use super::fragment::MAX_HEAD_BYTES;
use super::guarded_io::GuardedIo;
use super::head_timer::HeadTimer;
use super::peer::is_local_connection;
use super::peer::{Peer, Remote};
use super::shutdown::ShutdownSignal;
use super::socket::Socket;
use super::table::{Connection, Open};

/// The most header fields in an HTTP/1.1 request.
const MAX_HEADER_FIELDS: usize = 100;

/// The largest header list of an HTTP/2 request, in bytes.
const MAX_H2_HEADER_LIST_BYTES: u32 = 32 * 1024;

/// The most open HTTP/2 streams per connection.
pub(crate) const MAX_H2_STREAMS: u32 = 128;

/// HTTP/2 receive windows, of one stream and of the whole connection, in bytes.
pub(crate) const H2_STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
const H2_CONNECTION_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// How often the server pings an HTTP/2 connection, and how long it waits for the reply.
const H2_PING_INTERVAL: Duration = Duration::from_secs(20);
const H2_PING_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a client may read almost nothing of its responses before its connection is cut.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A read keeps the buffers that its headers were decoded in, which have up to so many times their size.
const COPIES_OF_HEADERS: u64 = 3;

/// How long a connection beyond the maximum may take for its first request.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits of connections.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// The most open connections. A few dozen more may open for a moment. The service refuses their requests, unless
    /// it closes a connection of a client that has more.
    pub max_connections: usize,
    /// How long the head of an HTTP/1.1 request may take to arrive, and how long a connection may be idle. Then the
    /// connection is closed without a response.
    pub header_timeout: Duration,
    /// How long a client may read nothing of its responses before its connection is cut. A client that reads very
    /// little may last twice as long.
    pub stall_timeout: Duration,
    /// How long requests in flight may take to finish during shutdown.
    pub drain_timeout: Duration,
    /// Whether requests carry their client's address. Without it, all clients that do not log in count as one.
    pub tells_address: bool,
}

/// Serves HTTP on connections whose TLS handshake, if any, is complete.
#[derive(Clone)]
pub(super) struct Http<S> {
    builder: auto::Builder<TokioExecutor>,
    service: S,
    shutdown: ShutdownSignal,
    limits: ConnectionLimits,
}

impl<S> Http<S>
where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    pub(super) fn new(service: S, shutdown: ShutdownSignal, limits: ConnectionLimits) -> Self {
        Self {
            builder: builder(limits.header_timeout),
            service,
            shutdown,
            limits,
        }
    }

    /// Where a connection comes from. Fails if the client has reset it.
    pub(super) fn remote(&self, stream: &TcpStream) -> io::Result<Remote> {
        let address = stream.peer_addr()?.ip();
        Ok(Remote {
            address: self.limits.tells_address.then_some(address),
            is_local: is_local_connection(address, stream.local_addr()?.ip()),
        })
    }

    /// Serves one connection until it ends.
    pub(super) fn connection(
        &self,
        socket: Socket,
        remote: Remote,
        open: Open,
    ) -> impl Future<Output = ()> + Send + use<S> {
        let limits = self.limits;
        let io = GuardedIo::new(socket, Arc::clone(&open.0), limits.header_timeout, limits.stall_timeout);
        let peer = Arc::new(Peer::new(Arc::clone(&open.0), remote));
        let mut http_11 = Peer::new(Arc::clone(&open.0), remote);
        http_11.half_close = Some(io.half_close());
        http_11.writer = io.writer();
        let http_11 = Arc::new(http_11);
        let fragments = io.fragments();
        let arrival = io.arrival();
        let service = TowerToHyperService::new(self.service.clone());
        let request_arrival = Arc::clone(&arrival);
        let service = service_fn(move |mut request: Request<Incoming>| {
            request_arrival.end();
            let is_http_11 = request.version() == Version::HTTP_11;
            request
                .extensions_mut()
                .insert(Arc::clone(if is_http_11 { &http_11 } else { &peer }));
            fragments.mark(&mut request);
            let busy = peer.connection.begin_request(read_bytes(&request));
            let respond = |response: Response| response.map(|body| BusyBody { body, busy });
            service.call(request).map_ok(respond)
        });
        let mut builder = self.builder.clone();
        builder.http1().timer(HeadTimer::default());
        let connection = builder.serve_connection(TokioIo::new(io), service).into_owned();
        let abort = async move {
            tokio::select! {
                () = closing(&open.0) => {
                    tracing::debug!("closed a connection to make room for other connections");
                }
                () = open.0.backlog.stalled(limits.stall_timeout) => tracing::debug!("a client stopped reading"),
            }
            drop(open);
        };
        let connection = drive(Box::pin(connection), self.shutdown.clone(), arrival, abort);
        async move {
            if let Some(Err(error)) = connection.await {
                tracing::debug!(%error, "a connection broke");
            }
        }
    }
}

/// The memory that a read keeps while it waits; 0 for any other request.
fn read_bytes(request: &Request<Incoming>) -> u64 {
    if request.method() != Method::GET {
        return 0;
    }
    let headers = request
        .headers()
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len());
    let bytes = headers.sum::<usize>() + request.uri().query().map_or(0, str::len);
    Kind::LiveReads.unit_bytes() + COPIES_OF_HEADERS * bytes as u64
}

/// Completes when the table closes a connection, or when it has stayed beyond the maximum for too long.
pub(super) async fn closing(connection: &Connection) {
    if !connection.is_admitted() {
        let is_closing = timeout(REFUSAL_TIMEOUT, connection.closing()).await.is_ok();
        if is_closing || !connection.is_admitted() {
            return;
        }
    }
    connection.closing().await;
}

pub(super) fn builder(header_timeout: Duration) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        // A client that has closed its sending side may still wait for its response.
        .half_close(true)
        .header_read_timeout(header_timeout)
        .max_headers(MAX_HEADER_FIELDS)
        .max_buf_size(MAX_HEAD_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(H2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(H2_CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(MAX_H2_STREAMS)
        // A gateway may cancel all its requests before a busy node has begun them. That must not end its connection.
        .max_pending_accept_reset_streams(MAX_H2_STREAMS as usize)
        .max_header_list_size(MAX_H2_HEADER_LIST_BYTES)
        .keep_alive_interval(H2_PING_INTERVAL)
        .keep_alive_timeout(H2_PING_TIMEOUT);
    builder
}

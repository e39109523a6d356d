//! Serves HTTP/1.1 and HTTP/2 on one port, and shuts down gracefully.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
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
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_rustls::server::TlsStream;
use tower::Service;
use weir_budget::Pressure;
use weir_tls::ClientsTls;

use crate::client::{ClientAddress, ClientName, Network};
use crate::connection::accept_queue::AcceptQueue;
use crate::connection::arrival::drive;
use crate::connection::busy_body::BusyBody;
use crate::connection::guarded_io::GuardedIo;
use crate::connection::head_timer::HeadTimer;
use crate::connection::shutdown::ShutdownSignal;
use crate::connection::socket::Socket;
use crate::connection::table::{Connection, ConnectionTable, Open};
use crate::limits::{
    ACCEPT_RETRY_PAUSE, ACCEPTS_PER_YIELD, COPIES_OF_HEADERS, H2_CONNECTION_WINDOW_BYTES, H2_PING_INTERVAL,
    H2_PING_TIMEOUT, H2_STREAM_WINDOW_BYTES, HANDSHAKE_TIMEOUT, LAST_REFUSALS_TIME, LAST_REQUEST_TIME,
    MAX_H2_HEADER_LIST_BYTES, MAX_H2_STREAMS, MAX_HEAD_BYTES, MAX_HEADER_FIELDS, MAX_TLS_BUFFER_BYTES,
    MIN_TLS_BUFFER_BYTES, READ_BYTES, REFUSAL_TIMEOUT, SHED_INTERVAL, TLS_BUFFERS_PER_THRESHOLD,
};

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

/// [`serve`] for the client port. It is not generic, so that this crate compiles it, at the same time as the cluster's.
pub fn serve_clients(
    listener: TcpListener,
    tls: Option<ClientsTls>,
    service: crate::Observed<crate::Drained<crate::FrontEnd>>,
    shutdown: ShutdownSignal,
    limits: ConnectionLimits,
) -> futures_util::future::BoxFuture<'static, io::Result<()>> {
    Box::pin(serve(listener, tls, service, shutdown, limits))
}

/// Serves `service` until `shutdown` fires. Then it accepts no more connections, and responds to all requests that have
/// arrived or are arriving. After the drain timeout it refuses requests whose bodies are still arriving, closes the
/// remaining connections, and returns. With `tls`, every connection is encrypted.
///
/// # Errors
/// Only if the listener itself is unusable. The failure of a connection is no error.
pub async fn serve<S>(
    listener: TcpListener,
    tls: Option<ClientsTls>,
    service: S,
    shutdown: ShutdownSignal,
    limits: ConnectionLimits,
) -> io::Result<()>
where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    listener.local_addr()?;
    let mut connections = Connections {
        http: Http {
            builder: builder(limits.header_timeout),
            service,
            shutdown: shutdown.clone(),
            limits,
        },
        tls,
        table: ConnectionTable::new(limits.max_connections),
        shutdown,
        open: JoinSet::new(),
    };
    connections.accept_from(&listener).await;
    for stream in AcceptQueue::of(listener)? {
        connections.serve(stream);
    }
    let open = connections.open.len();
    let drained = timeout(limits.drain_timeout, join_all(&mut connections.open)).await;
    if drained.is_err() {
        let left = connections.open.len();
        tracing::warn!(open, left, "aborted the requests that were still in flight");
        connections.shutdown.refuse_late_bodies();
        let _ = timeout(LAST_REFUSALS_TIME, join_all(&mut connections.open)).await;
    }
    connections.open.shutdown().await;
    Ok(())
}

/// Waits until all connections have ended.
async fn join_all(open: &mut JoinSet<()>) {
    while open.join_next().await.is_some() {}
}

/// The connections of one listener.
struct Connections<S> {
    http: Http<S>,
    tls: Option<ClientsTls>,
    table: Arc<ConnectionTable>,
    shutdown: ShutdownSignal,
    open: JoinSet<()>,
}

impl<S> Connections<S>
where
    S: Service<Request<Incoming>, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    /// Accepts and serves connections until the signal fires.
    async fn accept_from(&mut self, listener: &TcpListener) {
        let shutdown = self.shutdown.clone();
        let mut end = pin!(shutdown.fired());
        let mut count = 0_u64;
        // Writes at other nodes may fill the memory while all connections are silent.
        let mut checks = interval(SHED_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((stream, _)) => self.serve(stream),
                    Err(error) => {
                        tracing::warn!(%error, "accepting a connection failed");
                        sleep(ACCEPT_RETRY_PAUSE).await;
                    }
                },
                // Removes tasks when they end, so that the set has only open connections.
                Some(_) = self.open.join_next() => continue,
                _ = checks.tick(), if !self.open.is_empty() && Pressure::of_process().is_some() => {
                    self.table.sweep_under_pressure();
                    self.table.shed_readers_if_critical();
                    continue;
                }
                () = &mut end => return,
            }
            count += 1;
            // In a flood, new connections then wait in the kernel. As tasks, they would hold up every step of the open ones,
            // and Raft's heartbeats.
            if count.is_multiple_of(ACCEPTS_PER_YIELD) {
                yield_now().await;
            }
        }
    }

    fn serve(&mut self, stream: TcpStream) {
        let address = self.http.client_address(&stream);
        let Some(open) = self.table.open(ClientName::Address(Network::at(address)).client()) else {
            return;
        };
        set_nodelay(&stream);
        limit_unsent_bytes(&stream);
        let Some(tls) = self.tls.clone() else {
            self.open.spawn(self.http.connection(stream.into(), address, open));
            return;
        };
        let http = self.http.clone();
        let shutdown = self.shutdown.clone();
        self.open.spawn(async move {
            let shutdown_deadline = async {
                shutdown.fired().await;
                sleep(LAST_REQUEST_TIME).await;
            };
            let stream = tokio::select! {
                stream = tls_handshake(&tls, stream) => stream,
                () = closing(&open.0) => None,
                () = shutdown_deadline => None,
            };
            let Some(stream) = stream else { return };
            tokio::select! {
                biased;
                reason = tls.distrusted(&stream) => tracing::debug!(reason, "a client's connection was closed"),
                () = http.connection(stream.into(), address, open) => {}
            }
        });
    }
}

/// Completes when the table closes a connection, or when it has stayed beyond the maximum for too long.
async fn closing(connection: &Connection) {
    if !connection.is_admitted() {
        let is_closing = timeout(REFUSAL_TIMEOUT, connection.closing()).await.is_ok();
        if is_closing || !connection.is_admitted() {
            return;
        }
    }
    connection.closing().await;
}

/// Does the handshake of a new connection, within its deadline.
async fn tls_handshake(tls: &ClientsTls, stream: TcpStream) -> Option<TlsStream<TcpStream>> {
    let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await;
    match accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(mut stream) => {
            // One append may fill the buffers of all live readers at once.
            let threshold_bytes = Pressure::of_process().map_or(u64::MAX, Pressure::threshold_bytes);
            let bytes = (threshold_bytes / TLS_BUFFERS_PER_THRESHOLD).clamp(MIN_TLS_BUFFER_BYTES, MAX_TLS_BUFFER_BYTES);
            stream.get_mut().1.set_buffer_limit(usize::try_from(bytes).ok());
            Some(stream)
        }
        Err(error) => {
            tracing::debug!(%error, "a TLS handshake failed");
            None
        }
    }
}

/// Serves HTTP on connections whose TLS handshake, if any, is complete.
#[derive(Clone)]
struct Http<S> {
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
    /// The address of a connection's client, if requests are to carry it.
    fn client_address(&self, stream: &TcpStream) -> Option<ClientAddress> {
        if !self.limits.tells_address {
            return None;
        }
        let address = stream.peer_addr().ok()?;
        Some(ClientAddress(address.ip()))
    }

    /// Serves one connection until it ends.
    fn connection(
        &self,
        socket: Socket,
        address: Option<ClientAddress>,
        open: Open,
    ) -> impl Future<Output = ()> + Send + use<S> {
        let limits = self.limits;
        let io = GuardedIo::new(socket, Arc::clone(&open.0), limits.header_timeout, limits.stall_timeout);
        let writer = io.writer();
        let half_close = io.half_close();
        let fragments = io.fragments();
        let arrival = io.arrival();
        let service = TowerToHyperService::new(self.service.clone());
        let request_arrival = Arc::clone(&arrival);
        let connection = Arc::clone(&open.0);
        // Handlers of reads may bypass hyper and write to the socket themselves, if theirs is the only response on the
        // connection and it is sent in chunks. Appends do not need this, and avoid its cost.
        let service = service_fn(move |mut request: Request<Incoming>| {
            request_arrival.end();
            if request.method() == Method::GET {
                request.extensions_mut().insert(Arc::clone(&connection.backlog));
                if request.version() == Version::HTTP_11 {
                    if let Some(writer) = &writer {
                        request.extensions_mut().insert(Arc::clone(writer));
                    }
                    request.extensions_mut().insert(Arc::clone(&half_close));
                }
            }
            if let Some(address) = address {
                request.extensions_mut().insert(address);
            }
            fragments.mark(&mut request);
            request.extensions_mut().insert(Arc::clone(&connection));
            let busy = connection.begin_request(read_bytes(&request));
            let respond = |response: Response| response.map(|body| BusyBody { body, busy });
            service.call(request).map_ok(respond)
        });
        let mut builder = self.builder.clone();
        builder.http1().timer(HeadTimer::default());
        let connection = builder.serve_connection(TokioIo::new(io), service).into_owned();
        let abort = async move {
            tokio::select! {
                () = closing(&open.0) => tracing::debug!("a connection gave way to others"),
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
    READ_BYTES + COPIES_OF_HEADERS * bytes as u64
}

/// Disables Nagle's algorithm: a client waits for each of the small responses.
fn set_nodelay(stream: &TcpStream) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY could not be set");
    }
}

/// The kernel would keep megabytes for each client that does not read, and they count against a container's limit.
#[cfg(target_os = "linux")]
fn limit_unsent_bytes(stream: &TcpStream) {
    let Some(pressure) = Pressure::of_process() else {
        return;
    };
    let bytes = pressure.threshold_bytes() / crate::limits::STALLED_SOCKETS_PER_THRESHOLD;
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes) {
        tracing::debug!(%error, "TCP_NOTSENT_LOWAT could not be set");
    }
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent_bytes(_: &TcpStream) {}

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

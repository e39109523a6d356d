//! Accepts the connections of one port, and shuts down gracefully.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use http::Request;
use hyper::body::Incoming;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_rustls::server::TlsStream;
use tower::Service;
use weir_budget::Governor;
use weir_tls::ClientsTls;

use super::accept_queue::AcceptQueue;
use super::arrival::LAST_REQUEST_TIME;
use super::http::{ConnectionLimits, Http, closing};
use super::peer::Network;
use super::shutdown::ShutdownSignal;
use super::table::ConnectionTable;

/// How long a TLS handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after a failed `accept`, which mostly means that file descriptors have run out.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// After so many connections, a listener lets all other tasks run.
const ACCEPTS_PER_YIELD: u64 = 8;

/// After the drain timeout, the time to refuse requests whose bodies are still arriving.
const LAST_REFUSALS_TIME: Duration = Duration::from_secs(2);

/// The interval between two checks of the memory.
const SHED_INTERVAL: Duration = Duration::from_millis(100);

/// The unsent bytes of so many sockets amount to the threshold at which memory is short.
#[cfg(target_os = "linux")]
const STALLED_SOCKETS_PER_THRESHOLD: u64 = 4096;

/// So do the unsent records of so many connections with TLS, within these bounds in bytes. The upper one is rustls's default.
const TLS_BUFFERS_PER_THRESHOLD: u64 = 16 * 1024;
const MIN_TLS_BUFFER_BYTES: u64 = 4 * 1024;
const MAX_TLS_BUFFER_BYTES: u64 = 64 * 1024;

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
        http: Http::new(service, shutdown.clone(), limits),
        tls,
        table: ConnectionTable::new(limits.max_connections, Governor::of_process()),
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
                _ = checks.tick(), if !self.open.is_empty() && self.table.governor.is_limited() => {
                    self.table.sweep_if_short();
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
        // Its request may have waited through a long pause of this process, and its client has moved on.
        let Ok(remote) = self.http.remote(&stream) else {
            return;
        };
        let Some(open) = self.table.open(Network::at(remote.address).account()) else {
            return;
        };
        set_nodelay(&stream);
        let governor = self.table.governor;
        limit_unsent_bytes(&stream, governor);
        let Some(tls) = self.tls.clone() else {
            self.open.spawn(self.http.connection(stream.into(), remote, open));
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
                stream = tls_handshake(&tls, stream, governor) => stream,
                () = closing(&open.0) => None,
                () = shutdown_deadline => None,
            };
            let Some(stream) = stream else { return };
            tokio::select! {
                biased;
                reason = tls.distrusted(&stream) => tracing::debug!(reason, "a client's connection was closed"),
                () = http.connection(stream.into(), remote, open) => {}
            }
        });
    }
}

/// Does the handshake of a new connection, within its deadline.
async fn tls_handshake(tls: &ClientsTls, stream: TcpStream, governor: &Governor) -> Option<TlsStream<TcpStream>> {
    let accepted = timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await;
    match accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(mut stream) => {
            // One append may fill the buffers of all live readers at once.
            let threshold_bytes = governor.threshold_bytes();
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

/// Disables Nagle's algorithm: a client waits for each of the small responses.
fn set_nodelay(stream: &TcpStream) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY could not be set");
    }
}

/// The kernel would keep megabytes for each client that does not read, and they count against a container's limit.
#[cfg(target_os = "linux")]
fn limit_unsent_bytes(stream: &TcpStream, governor: &Governor) {
    if !governor.is_limited() {
        return;
    }
    let bytes = governor.threshold_bytes() / STALLED_SOCKETS_PER_THRESHOLD;
    let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes) {
        tracing::debug!(%error, "TCP_NOTSENT_LOWAT could not be set");
    }
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent_bytes(_: &TcpStream, _: &Governor) {}

//! Accepts connections from other nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use weir_cluster::{Connection, PeerListener};
use weir_http::callers::is_local_connection;
use weir_tls::{MembersTls, begins_tls};

use super::connection::Trusted;
use super::trust::{Trust, ended, withdrawn};
use crate::failure_log::FailureLog;

/// How long another node may take for its first bytes and the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent handshakes. Further connections are closed at once.
const MAX_HANDSHAKES: usize = 1024;
/// How many accepted connections may wait for the node to take them.
const QUEUE_CAPACITY: usize = 16;
/// The pause after a failed `accept`, which mostly means that file descriptors have run out.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The first byte of HTTP/2's preface, with which a node without a proof begins.
const PREFACE_BYTE: u8 = b'P';

/// When a connection was last refused that began like a node's.
pub(super) type LastRefusal = Arc<Mutex<Option<Instant>>>;

/// The connections that `trust` admits.
pub(super) fn listen(listener: TcpListener, trust: watch::Receiver<Trust>, refused: LastRefusal) -> PeerListener {
    let (accepted, queue) = mpsc::channel(QUEUE_CAPACITY);
    tokio::spawn(accept(listener, trust, refused, accepted));
    let incoming = stream::unfold(queue, |mut queue| async move { Some((Ok(queue.recv().await?), queue)) });
    PeerListener::Other(Box::pin(incoming))
}

async fn admit(
    trust: watch::Receiver<Trust>,
    stream: TcpStream,
    refused: &LastRefusal,
    log: impl Fn(&io::Error),
) -> io::Result<Box<dyn Connection>> {
    stream.set_nodelay(true)?;
    let is_local = is_local_connection(stream.peer_addr()?.ip(), stream.local_addr()?.ip());
    let current = trust.borrow().clone();
    let is_tls = begins_tls(&stream).await?;
    if current.admits_unproven(is_local) && (current.proofs.is_empty() || !is_tls) {
        if is_tls {
            // The response in plain text tells the caller that this node runs, and that only TLS is in the way.
            *refused.lock() = Some(Instant::now());
            log(&io::Error::other("this node has neither"));
        }
        let ended = ended(trust, move |trust| trust.admits_unproven(is_local));
        return Ok(Trusted::boxed(stream, ended, None));
    }
    let mut first = [0];
    let is_of_node = is_tls || (stream.peek(&mut first).await? == 1 && first == [PREFACE_BYTE]);
    let proven = MembersTls::accept_any(&current.proofs, stream).await;
    if proven.is_err() && is_of_node {
        *refused.lock() = Some(Instant::now());
    }
    let (proof, stream) = proven?;
    let stream = stream.into();
    let withdrawn = withdrawn(trust, proof, &stream);
    Ok(Trusted::boxed(stream, withdrawn, None))
}

/// Accepts connections until the node closes. Handshakes run concurrently.
async fn accept(
    listener: TcpListener,
    trust: watch::Receiver<Trust>,
    refused: LastRefusal,
    accepted: mpsc::Sender<Box<dyn Connection>>,
) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    let refusals = Arc::new(FailureLog::default());
    loop {
        let (stream, from) = tokio::select! {
            connected = listener.accept() => match connected {
                Ok(connected) => connected,
                Err(error) => {
                    tracing::warn!(%error, "accepting a peer connection failed");
                    sleep(ACCEPT_RETRY_PAUSE).await;
                    continue;
                }
            },
            () = accepted.closed() => return,
        };
        let Ok(permit) = Arc::clone(&handshakes).try_acquire_owned() else {
            continue;
        };
        let trust = trust.clone();
        let refusals = Arc::clone(&refusals);
        let accepted = accepted.clone();
        let refused = Arc::clone(&refused);
        tokio::spawn(async move {
            let _permit = permit;
            let what = "rejected a peer connection without a certificate of this cluster; all nodes need the same \
                        auth_token_file, or certificates from the same CA";
            let log = |error: &io::Error| refusals.record(what, &from.ip().to_string(), error);
            let admitted = timeout(HANDSHAKE_TIMEOUT, admit(trust, stream, &refused, &log)).await;
            match admitted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(connection) => {
                    // This only fails while the node is closing.
                    let _ = accepted.send(connection).await;
                }
                Err(error) => log(&error),
            }
        });
    }
}

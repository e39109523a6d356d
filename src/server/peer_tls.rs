//! Mutual TLS for connections between nodes.
//!
//! A running cluster can migrate to it: during the intermediate steps, its nodes accept both kinds of connections.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsStream;
use weir_cluster::{Connect, Connection, Network, PeerListener};
use weir_tls::{MemberFiles, MembersTls, TlsError, begins_tls};

use crate::config::{Config, PeerTls};
use crate::failure_log::FailureLog;

/// How long another node may take for its first bytes and the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent handshakes. Further connections are closed at once.
const MAX_HANDSHAKES: usize = 1024;
/// How many accepted connections may wait for the node to take them.
const QUEUE_CAPACITY: usize = 16;
/// The pause after a failed `accept`, which mostly means that file descriptors have run out.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How this node reaches other nodes, and how they reach it.
///
/// # Errors
/// When the files cannot be used.
pub(crate) fn open(config: &Config, listener: TcpListener) -> Result<(Network, PeerListener), TlsError> {
    if config.peer_tls == PeerTls::Off {
        return Ok((Network::Tcp, listener.into()));
    }
    let file = |path: &Option<_>| Option::clone(path).unwrap_or_default();
    let files = MemberFiles {
        certificate: file(&config.peer_tls_cert),
        key: file(&config.peer_tls_key),
        authorities: file(&config.peer_tls_ca),
    };
    let tls = MembersTls::open(files, &config.peer_tls_name)?;
    let (accepted, queue) = mpsc::channel(QUEUE_CAPACITY);
    let admission = Admission {
        tls: tls.clone(),
        allows_plain: config.peer_tls != PeerTls::Require,
        refusals: FailureLog::default(),
    };
    tokio::spawn(accept(listener, Arc::new(admission), accepted));
    let incoming = stream::unfold(queue, |mut queue| async move { Some((Ok(queue.recv().await?), queue)) });
    let network = match config.peer_tls {
        PeerTls::Off | PeerTls::Accept => Network::Tcp,
        PeerTls::Use | PeerTls::Require => Network::Other(Arc::new(Dialer {
            tls,
            refusals: Arc::default(),
        })),
    };
    Ok((network, PeerListener::Other(Box::pin(incoming))))
}

/// Opens encrypted connections.
struct Dialer {
    tls: MembersTls,
    refusals: Arc<FailureLog>,
}

impl Connect for Dialer {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let tls = self.tls.clone();
        let refusals = Arc::clone(&self.refusals);
        let address = address.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(&address).await?;
            stream.set_nodelay(true)?;
            match tls.connect(stream).await {
                Ok(stream) => Ok(Encrypted::boxed(&tls, stream.into(), Some((refusals, address)))),
                Err(error) => {
                    refusals.record("TLS connection to another node failed", &address, &error);
                    Err(error)
                }
            }
        })
    }

    fn look_up(&self, address: &str) -> Option<BoxFuture<'static, io::Result<Vec<SocketAddr>>>> {
        Network::Tcp.look_up(address)
    }

    fn fails_on_tls(&self, address: &str) -> BoxFuture<'static, bool> {
        let tls = self.tls.clone();
        let address = address.to_owned();
        Box::pin(async move {
            // The other node refuses a certificate after the handshake. Otherwise it begins with its settings of HTTP/2.
            let first_byte = async { tls.connect(TcpStream::connect(&address).await?).await?.read_u8().await };
            // A proxy in front of a node that is gone closes the connection instead.
            let first_byte = first_byte.await;
            first_byte.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
        })
    }
}

/// A connection with another node. It fails once that node's certificate is no longer trusted.
struct Encrypted {
    stream: TlsStream<TcpStream>,
    /// Completes when the other node's certificate is no longer trusted. `None` after that.
    distrusted: Option<BoxFuture<'static, String>>,
    /// Present until the first read, if this node opened the connection. The other node checks this node's certificate only
    /// after the handshake, so a refusal arrives then.
    refusals: Option<(Arc<FailureLog>, String)>,
}

impl Encrypted {
    fn boxed(
        tls: &MembersTls,
        stream: TlsStream<TcpStream>,
        refusals: Option<(Arc<FailureLog>, String)>,
    ) -> Box<dyn Connection> {
        Box::new(Self {
            distrusted: Some(Box::pin(tls.distrusted(&stream))),
            stream,
            refusals,
        })
    }

    /// Only reads check this: HTTP/2 always has one pending.
    fn check_trust(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Some(distrusted) = &mut self.distrusted {
            let Poll::Ready(reason) = distrusted.as_mut().poll(cx) else {
                return Ok(());
            };
            tracing::debug!(reason, "a connection with another node was closed");
            self.distrusted = None;
        }
        Err(io::Error::other("the other node's certificate is no longer trusted"))
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_trust(cx)?;
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let Poll::Ready(result) = &read
            && let Some((refusals, address)) = self.refusals.take()
            && let Err(error) = result
        {
            refusals.record("another node rejects this node's certificate", &address, error);
        }
        read
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Decides which connections this node accepts.
struct Admission {
    tls: MembersTls,
    allows_plain: bool,
    refusals: FailureLog,
}

impl Admission {
    async fn admit(&self, stream: TcpStream) -> io::Result<Box<dyn Connection>> {
        stream.set_nodelay(true)?;
        if self.allows_plain && !begins_tls(&stream).await? {
            return Ok(Box::new(stream));
        }
        let stream = self.tls.accept(stream).await?;
        Ok(Encrypted::boxed(&self.tls, stream.into(), None))
    }
}

/// Accepts connections until the node closes. Handshakes run concurrently.
async fn accept(listener: TcpListener, admission: Arc<Admission>, accepted: mpsc::Sender<Box<dyn Connection>>) {
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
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
        let admission = Arc::clone(&admission);
        let accepted = accepted.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let admitted = timeout(HANDSHAKE_TIMEOUT, admission.admit(stream)).await;
            match admitted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(connection) => {
                    // This only fails while the node is closing.
                    let _ = accepted.send(connection).await;
                }
                Err(error) => {
                    let what = "rejected a peer connection without a certificate of this cluster";
                    admission.refusals.record(what, &from.ip().to_string(), &error);
                }
            }
        });
    }
}

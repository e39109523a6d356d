//! The nodes' connections over the simulated network.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};
use weir_cluster::{Connect, Connection, PeerListener};
use weir_tls::MembersTls;

use crate::paced::Paced;
use crate::{encryption, trace};

/// The port for other nodes.
pub const PEER_PORT: u16 = 4436;
/// The port for clients.
pub const CLIENT_PORT: u16 = 4437;
/// The port of the admin API.
pub const ADMIN_PORT: u16 = 4439;

/// After this time, TCP repeats an unanswered request for a connection.
const SYN_INTERVAL: Duration = Duration::from_secs(1);

/// A host's name.
#[must_use]
pub fn node_name(node: usize) -> String {
    format!("n{node}")
}

/// Connects to other nodes, with or without encryption.
pub struct SimNetwork {
    /// Set if it encrypts.
    pub tls: Option<MembersTls>,
    /// What is added to the number in a node's name, to get its host. The copy of a cluster has the same names on other hosts.
    pub offset: usize,
}

impl SimNetwork {
    fn resolve(&self, address: &str) -> Option<String> {
        let (number, port) = address.strip_prefix('n')?.split_once(':')?;
        let host = node_name(number.parse::<usize>().ok()? + self.offset);
        Some(format!("{host}:{port}"))
    }
}

impl Connect for SimNetwork {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let address = self.resolve(address);
        let tls = self.tls.clone();
        Box::pin(async move {
            let stream = Paced::new(connect(address.ok_or(io::ErrorKind::NotFound)?).await?)?;
            match tls {
                None => Ok(Box::new(Traced(stream)) as Box<dyn Connection>),
                Some(tls) => encryption::connect(&tls, stream).await,
            }
        })
    }
}

/// Sets whether a node tries again when its connection is refused. turmoil refuses connections over a broken link, as if the other
/// process had ended, whereas a real link is silent.
pub(crate) fn hide_refusals(hides: bool) {
    HIDES_REFUSALS.set(hides);
}

async fn connect(address: String) -> io::Result<TcpStream> {
    loop {
        match TcpStream::connect(address.clone()).await {
            Err(_) if HIDES_REFUSALS.get() => tokio::time::sleep(SYN_INTERVAL).await,
            connected => return connected,
        }
    }
}

/// Listens for other nodes.
///
/// # Errors
/// When the port is in use.
pub async fn listen_for_peers(tls: Option<MembersTls>) -> io::Result<PeerListener> {
    let listener = TcpListener::bind(("0.0.0.0", PEER_PORT)).await?;
    if let Some(tls) = tls {
        return Ok(encryption::listen(listener, tls));
    }
    let incoming = stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await.and_then(|(stream, _)| Paced::new(stream));
        let stream = accepted.map(|stream| Box::new(Traced(stream)) as Box<dyn Connection>);
        Some((stream, listener))
    });
    Ok(PeerListener::Other(Box::pin(incoming)))
}

thread_local! {
    static HIDES_REFUSALS: Cell<bool> = const { Cell::new(false) };
    static SENT: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
}

/// How many packets and bytes all [`Traced`] connections have sent.
pub(crate) fn sent() -> (u64, u64) {
    SENT.get()
}

/// A connection whose bytes enter the trace's hash.
pub struct Traced<S>(pub S);

/// A connection with a port on this host.
pub trait Local {
    /// The port, or 0 if the connection is closed.
    fn port(&self) -> u16;
}

impl Local for TcpStream {
    fn port(&self) -> u16 {
        self.local_addr().map_or(0, |address| address.port())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Traced<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Local + Unpin> AsyncWrite for Traced<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.0).poll_write(cx, bytes);
        if let Poll::Ready(Ok(length)) = written {
            SENT.set((sent().0 + 1, sent().1 + length as u64));
            trace::hash(200, bytes.get(..length).unwrap_or_default(), u64::from(self.0.port()));
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

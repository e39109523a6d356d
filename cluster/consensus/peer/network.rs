//! The connections between nodes: TCP, or others that the caller provides.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, FuturesUnordered};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::timeout;

use crate::limits::CONNECT_TIMEOUT;

/// The first byte of a TLS alert, with which a server that requires TLS responds to anything else.
const TLS_ALERT: u8 = 21;

/// How long an attempt to connect runs alone, before a name's next address is tried as well (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// A look-up of the addresses of a name.
pub(super) type LookUp = BoxFuture<'static, io::Result<Vec<SocketAddr>>>;

/// How to reach other nodes.
#[derive(Clone)]
pub enum Network {
    /// Over TCP.
    Tcp,
    /// Over other connections, such as encrypted or simulated ones.
    Other(Arc<dyn Connect>),
}

impl Network {
    /// See [`Connect::look_up`].
    pub fn look_up(&self, address: &str) -> Option<LookUp> {
        match self {
            Self::Tcp => {
                let look_up = lookup_host(address.to_owned());
                Some(Box::pin(async move { Ok(look_up.await?.collect()) }))
            }
            Self::Other(network) => network.look_up(address),
        }
    }

    /// Connects to the first of `addresses` that accepts. The caller sets a deadline.
    pub(super) async fn connect_any(&self, addresses: &[String]) -> io::Result<Box<dyn Connection>> {
        let mut untried = addresses.iter();
        let mut attempts = FuturesUnordered::new();
        let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
        loop {
            if let Some(address) = untried.next() {
                attempts.push(self.connect(address));
            }
            match timeout(ATTEMPT_DELAY, attempts.next()).await {
                Ok(Some(Ok(connection))) => return Ok(connection),
                // A refusal shows that the process has ended, even if the other address family has no route.
                Ok(Some(Err(error))) if failure.kind() != io::ErrorKind::ConnectionRefused => failure = error,
                Ok(None) => return Err(failure),
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
    }

    async fn connect(&self, address: &str) -> io::Result<Box<dyn Connection>> {
        match self {
            Self::Tcp => {
                let stream = TcpStream::connect(address).await?;
                stream.set_nodelay(true)?;
                Ok(Box::new(stream))
            }
            Self::Other(network) => network.connect(address).await,
        }
    }

    /// Whether a process at `address` responds, but with a TLS error.
    pub(super) async fn fails_on_tls(&self, address: &str) -> bool {
        let probe = async {
            match self {
                Self::Tcp => requires_tls(address).await.unwrap_or(false),
                Self::Other(network) => network.fails_on_tls(address).await,
            }
        };
        timeout(CONNECT_TIMEOUT, probe).await.unwrap_or(false)
    }
}

async fn requires_tls(address: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
    Ok(stream.read_u8().await? == TLS_ALERT)
}

/// Opens connections.
pub trait Connect: Send + Sync + 'static {
    /// Connects to `address`, given as `host:port`.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;

    /// Resolves `address`, given as `host:port`. The node remembers the results for times when DNS is slow or fails, and
    /// passes them to the other methods. With `None`, which is the default, those get the name.
    fn look_up(&self, _address: &str) -> Option<LookUp> {
        None
    }

    /// Whether a process at `address` responds, but with a TLS error. The caller sets a deadline.
    fn fails_on_tls(&self, _address: &str) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }
}

/// A connection between two nodes.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

/// Accepts connections from other nodes.
pub enum PeerListener {
    /// Over TCP.
    Tcp(TcpListener),
    /// From other connections, such as encrypted or simulated ones.
    Other(BoxStream<'static, io::Result<Box<dyn Connection>>>),
}

impl From<TcpListener> for PeerListener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

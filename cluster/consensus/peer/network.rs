//! The connections between nodes: TCP, or others that the caller provides.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::limits::CONNECT_TIMEOUT;

/// The first byte of a TLS alert, with which a server that requires TLS responds to anything else.
const TLS_ALERT: u8 = 21;

/// How to reach other nodes.
#[derive(Clone)]
pub enum Network {
    /// Over TCP.
    Tcp,
    /// Over other connections, such as encrypted or simulated ones.
    Other(Arc<dyn Connect>),
}

impl Network {
    /// Whether a process at `address` responds, but with a TLS error.
    pub(super) async fn fails_on_tls(&self, address: &str) -> bool {
        let probe = async {
            match self {
                Self::Tcp => requires_tls(address).await.unwrap_or(false),
                Self::Other(network) => network.fails_on_tls(address).await,
            }
        };
        tokio::time::timeout(CONNECT_TIMEOUT, probe).await.unwrap_or(false)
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

//! The connections between nodes: TCP, or others that the caller provides.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;

/// How to reach other nodes.
#[derive(Clone)]
pub enum Network {
    /// Over TCP.
    Tcp,
    /// Over other connections, such as encrypted or simulated ones.
    Other(Arc<dyn Connect>),
}

/// Opens connections.
pub trait Connect: Send + Sync + 'static {
    /// Connects to `address`, given as `host:port`.
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>>;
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

//! How clients connect to nodes: over TCP, or over a simulated network.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A connection to a node.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Connection for T {}

/// A connection being opened.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Connection>>> + Send>>;

/// Opens connections.
pub trait Connect: Send + Sync + 'static {
    /// Connects to a node. Nodes are numbered from 1.
    fn connect(&self, node: u32) -> Connecting;

    /// What precedes all names: nothing, or a root and a slash.
    fn root(&self) -> &str {
        ""
    }
}

/// Clients of a root.
pub(crate) struct Below(pub(crate) String, pub(crate) Tcp);

impl Connect for Below {
    fn connect(&self, node: u32) -> Connecting {
        self.1.connect(node)
    }

    fn root(&self) -> &str {
        &self.0
    }
}

/// TCP connections to nodes at these addresses.
pub(crate) struct Tcp(pub(crate) Vec<SocketAddr>);

impl Connect for Tcp {
    fn connect(&self, node: u32) -> Connecting {
        let address = self.0.get(node as usize - 1).copied();
        Box::pin(async move {
            let stream = TcpStream::connect(address.ok_or(io::ErrorKind::NotFound)?).await?;
            // Without it, requests are only slower.
            let _ = stream.set_nodelay(true);
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }
}

//! A relay between `restore-streams` and a node. It finds a moment between two parts, however fast or slow the machine is.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// How the response begins to a part that leaves its import unfinished.
const UNFINISHED: &[u8] = b"HTTP/1.1 202 ";

/// Passes connections on to `node`. Returns when that has accepted so many parts, and withholds the last response.
pub(super) async fn until_part(listener: TcpListener, node: SocketAddr, parts: u32) {
    let remaining = Arc::new(AtomicU32::new(parts));
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                if let Ok((command, _)) = accepted {
                    connections.spawn(relay(command, node, Arc::clone(&remaining)));
                }
            }
            Some(ended) = connections.join_next() => {
                if matches!(ended, Ok(Ok(true))) {
                    return;
                }
            }
        }
    }
}

/// Returns whether the last of the parts came on this connection.
async fn relay(mut command: TcpStream, node: SocketAddr, remaining: Arc<AtomicU32>) -> io::Result<bool> {
    let mut node = TcpStream::connect(node).await?;
    node.set_nodelay(true)?;
    command.set_nodelay(true)?;
    let (mut from_command, mut to_command) = command.split();
    let (mut from_node, mut to_node) = node.split();
    let responses = async {
        let mut bytes = Vec::with_capacity(1 << 16);
        while from_node.read_buf(&mut bytes).await? > 0 {
            if bytes.starts_with(UNFINISHED) && remaining.fetch_sub(1, Ordering::Relaxed) == 1 {
                return Ok(true);
            }
            to_command.write_all(&bytes).await?;
            bytes.clear();
        }
        Ok(false)
    };
    tokio::select! {
        _ = tokio::io::copy(&mut from_command, &mut to_node) => Ok(false),
        has_last_part = responses => has_last_part,
    }
}

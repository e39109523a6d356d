//! A greedy tenant. It stalls large uploads, and asks for large responses that it does not read.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::keeper::noise;
use crate::cluster::{Cluster, plain};

const MESSAGE_BYTES: u64 = 4 << 20;
const CONNECTIONS: usize = 32;

/// For how long it holds its connections to one node.
const HOLD_TIME: Duration = Duration::from_secs(10);

/// Nodes without authentication tell clients apart by their addresses.
const OWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Presses one node after the other until the round has `ended`. Refusals and faults only make it go on with the next.
pub(super) async fn run(cluster: &Cluster, root: &str, ended: &watch::Receiver<bool>) {
    let stream = format!("{root}greedy");
    let message = Bytes::from_iter(noise(0, MESSAGE_BYTES));
    let head = |method| format!("{method} /v1/stream/{stream} HTTP/1.1\r\nhost: weir\r\ncontent-type: text/plain\r\n");
    let read = format!("{}\r\n", head("GET")).into_bytes();
    let mut upload = format!("{}content-length: {MESSAGE_BYTES}\r\n\r\n", head("POST")).into_bytes();
    upload.extend(&message[..message.len() / 2]);
    let mut exists = false;
    for id in (1..=cluster.size()).cycle() {
        if *ended.borrow() {
            return;
        }
        let node = cluster.node(id);
        if !exists {
            let response = plain::send(node, Method::PUT, &stream, &[], message.clone()).await;
            exists = response.is_ok_and(|response| response.head.status.is_success());
        }
        let mut held = Vec::new();
        let press = async {
            for request in [&read, &upload].into_iter().cycle().take(CONNECTIONS) {
                held.push(send(node.addresses.client, request).await);
            }
            sleep(HOLD_TIME).await;
        };
        let _ = timeout(HOLD_TIME, press).await;
    }
}

async fn send(address: SocketAddr, request: &[u8]) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    if address.ip().is_loopback() {
        socket.bind((OWN_ADDRESS, 0).into())?;
    }
    let mut connection = socket.connect(address).await?;
    connection.write_all(request).await?;
    Ok(connection)
}

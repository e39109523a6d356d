//! A network in memory, for tests with paused time: 2 Mbit/s behind deep buffers, and DNS that the test controls.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::{StreamExt as _, stream};
use parking_lot::{Mutex, RwLock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::watch;
use tokio::time::sleep;
use weir_proto::peer::Frame;

use crate::peer::network::LookUp;
use crate::peer::{
    Address, Addresses, CallError, Connect, Connection, Dispatch, Incoming, Method, Network, PeerListener, Peers,
    Reply, Status, TrafficClass, serve,
};

pub(super) const NAME: &str = "node.test:1";
pub(super) const FIRST_ADDRESS: &str = "127.0.0.1:1";
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The buffers take 8 s to drain.
const BUFFER_BYTES: usize = 2 << 20;
const BYTES_PER_SECOND: u32 = 250_000;

#[derive(Default)]
pub(super) struct Conditions {
    pub(super) is_cut: bool,
    /// What [`NAME`] resolves to. Without it, look-ups fail.
    pub(super) address: Option<&'static str>,
    pub(super) look_up_time: Duration,
    pub(super) look_ups: usize,
}

#[derive(Clone)]
struct Wire(Arc<Mutex<Conditions>>);

impl Wire {
    /// Like a socket, it makes room for further writes in large steps.
    async fn carry(self, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let bytes @ 1.. = from.read(&mut buffer).await? {
            for packet in buffer[..bytes].chunks(32 * 1024) {
                sleep(Duration::from_secs(packet.len() as u64) / BYTES_PER_SECOND).await;
                if self.0.lock().is_cut {
                    return std::future::pending().await;
                }
                to.write_all(packet).await?;
            }
        }
        to.shutdown().await
    }
}

impl Connect for Wire {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let (client, near) = duplex(BUFFER_BYTES);
        let (server, far) = duplex(BUFFER_BYTES);
        let (near, far) = (split(near), split(far));
        tokio::spawn(self.clone().carry(near.0, far.1));
        tokio::spawn(self.clone().carry(far.0, near.1));
        let accepted = stream::iter([Ok(Box::new(server) as Box<dyn Connection>)]);
        let listener = PeerListener::Other(accepted.chain(stream::pending()).boxed());
        let node = Arc::new(Node(address.to_owned()));
        tokio::spawn(async move {
            let (_stop, stopped) = watch::channel(false);
            let cluster = Arc::new(RwLock::new("ours".to_owned()));
            serve(listener, cluster, Arc::default(), node, stopped).await
        });
        Box::pin(ready(Ok(Box::new(client) as Box<dyn Connection>)))
    }

    fn look_up(&self, _address: &str) -> Option<LookUp> {
        let mut conditions = self.0.lock();
        conditions.look_ups += 1;
        let (time, address) = (conditions.look_up_time, conditions.address);
        Some(Box::pin(async move {
            sleep(time).await;
            let address = address.ok_or_else(|| io::Error::other("no server"))?;
            Ok(vec![address.parse::<SocketAddr>().unwrap()])
        }))
    }
}

/// Responds to `Hello` with its address, to `Wait` never, and to any other request with its body.
#[derive(Clone)]
struct Node(String);

impl Dispatch for Node {
    fn accept(&self, _node: u64, _class: TrafficClass) -> Box<dyn Incoming> {
        Box::new(self.clone())
    }
}

impl Incoming for Node {
    fn take(&mut self, method: Method, frame: Frame, reply: Reply) {
        let address = self.0.clone();
        tokio::spawn(async move {
            let body = match method {
                Method::Hello => address.into(),
                Method::Wait => std::future::pending().await,
                _ => frame.body,
            };
            sleep(Duration::from_millis(10)).await;
            reply.send(Status::Done, body).await;
        });
    }
}

/// A node that calls another one by its name.
pub(super) struct Caller {
    pub(super) peers: Peers,
    pub(super) conditions: Arc<Mutex<Conditions>>,
}

impl Caller {
    pub(super) fn new() -> Self {
        let conditions = Arc::new(Mutex::new(Conditions {
            address: Some(FIRST_ADDRESS),
            ..Conditions::default()
        }));
        let addresses = Addresses::default();
        addresses.update([(2, NAME.to_owned())]);
        let network = Network::Other(Arc::new(Wire(Arc::clone(&conditions))));
        let peers = Peers::new("ours".to_owned(), 1, Arc::new(addresses), network, Arc::default());
        Self { peers, conditions }
    }

    pub(super) fn call(
        &self,
        class: TrafficClass,
        method: Method,
        bytes: usize,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        self.peers
            .start(Address::of_node(2), class, method, vec![0; bytes].into(), TIMEOUT)
    }
}

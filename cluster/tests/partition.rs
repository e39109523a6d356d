//! A network in which connections between nodes can be cut.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::sync::watch;
use weir_cluster::{Connect, Connection, Network};

/// Whether connections from one address to another fail.
type Cut = Box<dyn Fn(&str, &str) -> bool + Send + Sync>;

#[derive(Clone, Default)]
pub(crate) struct Partition(watch::Sender<Option<Cut>>);

impl Partition {
    /// The network of the node at `address`.
    pub(crate) fn network_of(&self, address: &str) -> Network {
        Network::Other(Arc::new(Endpoint(address.to_owned(), self.clone())))
    }

    pub(crate) fn isolate(&self, address: &str) {
        let address = address.to_owned();
        self.cut(Box::new(move |from, to| from == address || to == address));
    }

    /// The connections that the node opens itself still work.
    pub(crate) fn block_port(&self, address: &str) {
        let address = address.to_owned();
        self.cut(Box::new(move |_, to| to == address));
    }

    pub(crate) fn break_link(&self, one: &str, other: &str) {
        let (one, other) = (one.to_owned(), other.to_owned());
        self.cut(Box::new(move |from, to| {
            (from == one && to == other) || (from == other && to == one)
        }));
    }

    fn cut(&self, cut: Cut) {
        self.0.send_replace(Some(cut));
    }

    pub(crate) fn heal(&self) {
        self.0.send_replace(None);
    }
}

struct Endpoint(String, Partition);

impl Connect for Endpoint {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Connection>>> {
        let (to, mut isolated) = (address.to_owned(), self.1.0.subscribe());
        let (source, target) = (self.0.clone(), to.clone());
        let is_cut = move |cut: &Option<Cut>| cut.as_ref().is_some_and(|cut| cut(&source, &target));
        Box::pin(async move {
            if is_cut(&isolated.borrow()) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let mut stream = TcpStream::connect(to).await?;
            stream.set_nodelay(true)?;
            let (near, mut far) = tokio::io::duplex(1 << 16);
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = isolated.wait_for(is_cut) => {}
                    _ = tokio::io::copy_bidirectional(&mut far, &mut stream) => {}
                }
            });
            Ok(Box::new(near) as Box<dyn Connection>)
        })
    }
}

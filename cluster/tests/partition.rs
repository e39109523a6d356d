//! A network in which one node can be cut off from the others.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::sync::watch;
use weir_cluster::{Connect, Connection, Network};

/// The node that is cut off.
struct Cut {
    address: String,
    is_inbound_only: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Partition(watch::Sender<Option<Cut>>);

impl Partition {
    /// The network of the node at `address`.
    pub(crate) fn network_of(&self, address: &str) -> Network {
        Network::Other(Arc::new(Endpoint(address.to_owned(), self.clone())))
    }

    pub(crate) fn isolate(&self, address: &str) {
        self.cut(address, false);
    }

    /// The connections that the node opens itself still work.
    pub(crate) fn block_port(&self, address: &str) {
        self.cut(address, true);
    }

    fn cut(&self, address: &str, is_inbound_only: bool) {
        let address = address.to_owned();
        self.0.send_replace(Some(Cut {
            address,
            is_inbound_only,
        }));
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
        let is_cut = move |cut: &Option<Cut>| {
            cut.as_ref()
                .is_some_and(|cut| cut.address == target || (cut.address == source && !cut.is_inbound_only))
        };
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

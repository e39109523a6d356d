//! Lets a node start more than once with one setup, and so on one peer port.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use weir_consensus::peer::{Connection, PeerListener};

use super::options::{NodeOptions, NodeSetup, OpenError};

/// Provides a setup for each attempt to open the node.
pub(super) struct Attempts {
    setup: NodeSetup,
    port: Port,
}

enum Port {
    Tcp(std::net::TcpListener),
    Other(Arc<Mutex<SharedIncoming>>),
}

/// The incoming connections, shared by all attempts.
struct SharedIncoming {
    /// The only attempt that gets connections, as a stream wakes only the task that polled it last.
    latest_attempt: u32,
    incoming: BoxStream<'static, io::Result<Box<dyn Connection>>>,
}

fn port_error(error: io::Error) -> OpenError {
    OpenError::Replica(format!("the peer port cannot be used: {error}"))
}

impl Attempts {
    pub(super) fn new(mut setup: NodeSetup) -> Result<Self, OpenError> {
        let placeholder = PeerListener::Other(stream::empty().boxed());
        let listener = std::mem::replace(&mut setup.options.peer_listener, placeholder);
        let port = match listener {
            PeerListener::Tcp(listener) => Port::Tcp(listener.into_std().map_err(port_error)?),
            PeerListener::Other(incoming) => Port::Other(Arc::new(Mutex::new(SharedIncoming {
                latest_attempt: 0,
                incoming,
            }))),
        };
        Ok(Self { setup, port })
    }

    pub(super) fn options(&self) -> &NodeOptions {
        &self.setup.options
    }

    /// The setup for the next attempt. Only the first one may restore a backup.
    pub(super) fn next_setup(&mut self) -> Result<NodeSetup, OpenError> {
        let options = &self.setup.options;
        let options = NodeOptions {
            peer_listener: self.port.listener().map_err(port_error)?,
            data_dir: options.data_dir.clone(),
            clock: Arc::clone(&options.clock),
            peer_address: options.peer_address.clone(),
            client_address: options.client_address.clone(),
            admin_address: options.admin_address.clone(),
            zone: options.zone.clone(),
            nodes: options.nodes.clone(),
            join: options.join.clone(),
            platform: options.platform.clone(),
            ..*options
        };
        Ok(NodeSetup {
            options,
            tier: self.setup.tier.clone(),
            restore: self.setup.restore.take(),
            settings: self.setup.settings.clone(),
            discover: self.setup.discover.clone(),
            ..self.setup
        })
    }
}

impl Port {
    fn listener(&self) -> io::Result<PeerListener> {
        match self {
            Self::Tcp(listener) => tokio::net::TcpListener::from_std(listener.try_clone()?).map(PeerListener::Tcp),
            Self::Other(shared) => {
                let shared = Arc::clone(shared);
                let attempt = shared.lock().latest_attempt + 1;
                shared.lock().latest_attempt = attempt;
                let incoming = stream::poll_fn(move |context| {
                    let mut shared = shared.lock();
                    if shared.latest_attempt == attempt {
                        shared.incoming.poll_next_unpin(context)
                    } else {
                        Poll::Ready(None)
                    }
                });
                Ok(PeerListener::Other(incoming.boxed()))
            }
        }
    }
}

//! Lets a node make several attempts to start on one peer port.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use weir_consensus::peer::{Connection, PeerListener};

use super::options::OpenError;

/// Provides a listener for each attempt.
pub(super) enum SharedPort {
    Tcp(std::net::TcpListener),
    Other(Arc<Mutex<SharedIncoming>>),
}

/// The incoming connections, shared by all attempts.
pub(super) struct SharedIncoming {
    /// The only attempt that gets connections, as a stream wakes only the task that polled it last.
    latest_attempt: u32,
    incoming: BoxStream<'static, io::Result<Box<dyn Connection>>>,
}

fn port_error(error: io::Error) -> OpenError {
    OpenError::Replica(format!("the peer port cannot be used: {error}"))
}

impl SharedPort {
    pub(super) fn new(listener: PeerListener) -> Result<Self, OpenError> {
        Ok(match listener {
            PeerListener::Tcp(listener) => Self::Tcp(listener.into_std().map_err(port_error)?),
            PeerListener::Other(incoming) => Self::Other(Arc::new(Mutex::new(SharedIncoming {
                latest_attempt: 0,
                incoming,
            }))),
        })
    }

    pub(super) fn listener(&self) -> Result<PeerListener, OpenError> {
        match self {
            Self::Tcp(listener) => {
                let listener = listener.try_clone().and_then(tokio::net::TcpListener::from_std);
                listener.map(PeerListener::Tcp).map_err(port_error)
            }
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

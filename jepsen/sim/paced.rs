//! Connections that keep to the bandwidth of their link, which turmoil does not have. After each packet, its sender waits until the
//! link has carried it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use turmoil::net::TcpStream;

use crate::bandwidth::Bandwidth;
use crate::network::Local;

thread_local! {
    /// By sender and receiver.
    static WIRES: RefCell<BTreeMap<(IpAddr, IpAddr), Arc<Wire>>> = RefCell::default();
}

/// One direction of the link between two nodes. All their connections share it.
#[derive(Default)]
pub(crate) struct Wire {
    pub(crate) bandwidth: Bandwidth,
    received_bytes: AtomicU64,
}

impl Wire {
    pub(crate) fn between(sender: IpAddr, receiver: IpAddr) -> Arc<Self> {
        WIRES.with_borrow_mut(|wires| Arc::clone(wires.entry((sender, receiver)).or_default()))
    }

    /// How much the receiver has read so far.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }
}

/// A connection between two nodes.
pub(crate) struct Paced {
    stream: TcpStream,
    outgoing: Arc<Wire>,
    incoming: Arc<Wire>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Paced {
    pub(crate) fn new(stream: TcpStream) -> io::Result<Self> {
        let own = stream.local_addr()?.ip();
        let other = stream.peer_addr()?.ip();
        Ok(Self {
            stream,
            outgoing: Wire::between(own, other),
            incoming: Wire::between(other, own),
            pause: None,
        })
    }
}

impl Local for Paced {
    fn port(&self) -> u16 {
        self.stream.port()
    }
}

impl AsyncRead for Paced {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        let bytes = (buf.filled().len() - before) as u64;
        self.incoming.received_bytes.fetch_add(bytes, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Paced {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
        }
        let turn = self.outgoing.bandwidth.take_turn(bytes.len() as u64);
        self.pause = (!turn.wait.is_zero()).then(|| Box::pin(sleep(turn.wait)));
        Pin::new(&mut self.stream).poll_write(cx, &bytes[..turn.bytes as usize])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

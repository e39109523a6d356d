//! Links with a limited rate, which turmoil does not have. After each packet, its sender waits until the link has carried it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use turmoil::net::TcpStream;
use weir_jepsen::sick::NARROW_BYTES_PER_S;

use crate::network::Local;
use crate::trace;

/// The connections of a link take turns with packets of at most this size.
const PACKET_BYTES: usize = 4096;

/// A sender and a receiver.
type Link = (IpAddr, IpAddr);

thread_local! {
    /// The narrow links, with the simulated time until which each is busy.
    static BUSY_UNTIL: RefCell<BTreeMap<Link, Duration>> = RefCell::default();
}

/// Narrows the link between two hosts, in both directions.
pub(crate) fn limit(one: IpAddr, other: IpAddr) {
    let links = [(one, other), (other, one)].map(|link| (link, Duration::ZERO));
    BUSY_UNTIL.with_borrow_mut(|busy| busy.extend(links));
}

/// Removes all limits.
pub(crate) fn heal() {
    BUSY_UNTIL.with_borrow_mut(BTreeMap::clear);
}

/// Queues a packet. Returns the time until the link has carried it.
fn occupy(link: Link, bytes: usize) -> Duration {
    let now = Duration::from_millis(trace::now_ms());
    BUSY_UNTIL.with_borrow_mut(|busy| {
        let until = busy.entry(link).or_default();
        *until = now.max(*until) + Duration::from_secs(bytes as u64) / NARROW_BYTES_PER_S;
        *until - now
    })
}

/// A connection that keeps to the limit of its link, while there is one.
pub(crate) struct Paced {
    stream: TcpStream,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Paced {
    pub(crate) const fn new(stream: TcpStream) -> Self {
        Self { stream, pause: None }
    }

    fn narrow_link(&self) -> Option<Link> {
        let link = (self.stream.local_addr().ok()?.ip(), self.stream.peer_addr().ok()?.ip());
        BUSY_UNTIL.with_borrow(|busy| busy.contains_key(&link)).then_some(link)
    }
}

impl Local for Paced {
    fn port(&self) -> u16 {
        self.stream.port()
    }
}

impl AsyncRead for Paced {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Paced {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Some(link) = self.narrow_link() else {
            return Pin::new(&mut self.stream).poll_write(cx, bytes);
        };
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
        }
        let packet = &bytes[..bytes.len().min(PACKET_BYTES)];
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, packet))?;
        self.pause = Some(Box::pin(sleep(occupy(link, written))));
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

//! A client's socket with two deadlines that hyper lacks.
//!
//! - A client may connect and send nothing, or only the start of HTTP/2's preface. The protocol is still unknown then,
//!   so no timeout of either protocol runs.
//! - A client may stop reading its response and thereby keep it in memory for ever.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::backlog::Backlog;
use crate::connection::arrival::Arrival;
use crate::connection::fragment::{Fragments, Scanner};
use crate::connection::half_close::HalfClose;
use crate::connection::socket::Socket;
use crate::live::socket_writer::SocketWriter;

const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Writes up to this size are copied into one buffer.
const SHORT_BYTES: usize = 1024;

/// A client's connection.
#[derive(Debug)]
pub(crate) struct GuardedIo {
    socket: Socket,
    backlog: Arc<Backlog>,
    half_close: Arc<HalfClose>,
    fragments: Arc<Fragments>,
    arrival: Arc<Arrival>,
    /// Nothing arrived since the last write.
    has_answered: bool,
    /// Present while the client may speak HTTP/1.1.
    scanner: Option<Scanner>,
    /// Present until the client's protocol is known.
    opening: Option<Opening>,
    /// Runs while a write is pending.
    stall: Option<Pin<Box<Sleep>>>,
    stall_timeout: Duration,
}

#[derive(Debug)]
struct Opening {
    deadline: Pin<Box<Sleep>>,
    /// How many bytes of HTTP/2's preface have arrived.
    matched: usize,
}

impl Opening {
    /// Whether these further bytes settle the protocol: they complete the preface, or differ from it.
    fn is_settled_by(&mut self, bytes: &[u8]) -> bool {
        let expected = H2_PREFACE.get(self.matched..).unwrap_or_default();
        self.matched += bytes.len();
        bytes.len() >= expected.len() || !expected.starts_with(bytes)
    }

    /// Whether the protocol is HTTP/2, once it is settled.
    fn is_h2(&self, last: &[u8]) -> bool {
        let before = self.matched - last.len();
        let expected = H2_PREFACE.get(before..).unwrap_or_default();
        !expected.is_empty() && last.starts_with(expected)
    }
}

impl GuardedIo {
    pub(crate) fn new(socket: Socket, opening_timeout: Duration, stall_timeout: Duration) -> Self {
        Self {
            arrival: Arc::new(Arrival::new(socket.writer())),
            has_answered: false,
            socket,
            backlog: Arc::default(),
            half_close: Arc::default(),
            fragments: Arc::default(),
            scanner: Some(Scanner::default()),
            opening: Some(Opening {
                deadline: Box::pin(sleep(opening_timeout)),
                matched: 0,
            }),
            stall: None,
            stall_timeout,
        }
    }

    /// The write half, which broadcasts use beside hyper. An encrypted connection has none.
    pub(crate) fn writer(&self) -> Option<Arc<SocketWriter>> {
        self.socket.writer()
    }

    /// The connection's unsent responses.
    pub(crate) fn backlog(&self) -> Arc<Backlog> {
        Arc::clone(&self.backlog)
    }

    /// Reports when the client closes its sending side.
    pub(crate) fn half_close(&self) -> Arc<HalfClose> {
        Arc::clone(&self.half_close)
    }

    /// Whether a request is arriving.
    pub(crate) fn arrival(&self) -> Arc<Arrival> {
        Arc::clone(&self.arrival)
    }

    /// The request targets that lost a fragment.
    pub(crate) fn fragments(&self) -> Arc<Fragments> {
        Arc::clone(&self.fragments)
    }

    /// Checks whether the client has closed its sending side, as hyper does not read while it responds. The response
    /// that waits for this may run in the same task.
    fn watch_end(&mut self, cx: &mut Context<'_>) {
        if self.socket.has_ended(cx) {
            self.half_close.tell();
        }
    }

    fn count(&mut self, written: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(bytes)) = written {
            self.has_answered = true;
            self.backlog.took(*bytes);
        }
    }

    fn watch_write<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall = None;
            return written;
        }
        if self.socket.took_some() {
            self.stall = None;
        }
        let timeout = self.stall_timeout;
        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(timeout)));
        stall.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for GuardedIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = self.socket.poll_read(cx, buf);
        let this = &mut *self;
        if let Some(scanner) = &mut this.scanner {
            scanner.scan(&buf.filled()[before..], &this.fragments);
            if this.has_answered && buf.filled().len() > before {
                this.has_answered = false;
                this.arrival.begin();
            }
        }
        let Some(opening) = &mut this.opening else {
            return read;
        };
        if read.is_pending() {
            return opening
                .deadline
                .as_mut()
                .poll(cx)
                .map(|()| Err(io::ErrorKind::TimedOut.into()));
        }
        let arrived = &buf.filled()[before..];
        if opening.is_settled_by(arrived) {
            if opening.is_h2(arrived) {
                this.scanner = None;
                this.arrival.end();
            }
            this.opening = None;
        }
        read
    }
}

impl AsyncWrite for GuardedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.socket.poll_write(cx, buf);
        self.count(&written);
        self.watch_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [only] = bufs {
            return self.poll_write(cx, only);
        }
        // For a short response one copy is cheaper than a vectored write.
        let bytes = bufs.iter().map(|buf| buf.len()).sum();
        if bytes <= SHORT_BYTES {
            let mut piece = [0; SHORT_BYTES];
            let mut filled = 0;
            for buf in bufs {
                piece[filled..filled + buf.len()].copy_from_slice(buf);
                filled += buf.len();
            }
            return self.poll_write(cx, &piece[..bytes]);
        }
        let written = self.socket.poll_write_vectored(cx, bufs);
        self.count(&written);
        self.watch_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.half_close.is_awaited() {
            self.watch_end(cx);
        }
        let flushed = self.socket.poll_flush(cx);
        self.watch_write(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_shutdown(cx)
    }
}

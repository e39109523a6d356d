//! A client's socket with two deadlines that hyper lacks.
//!
//! - A client may connect and send nothing, or only the start of HTTP/2's preface. That start is withheld until the
//!   protocol is known, as hyper would refuse it as a request of HTTP/1.1.
//! - A client may stop reading its response and thereby keep it in memory for ever.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::arrival::Arrival;
use super::burst::Burst;
use super::fragment::{Fragments, Scanner};
use super::half_close::HalfClose;
use super::socket::Socket;
use super::socket_writer::SocketWriter;
use super::table::Connection;

/// A connection reports what it has received in steps of this size, in bytes.
const RECEIVED_STEP_BYTES: u64 = 8 * 1024;

const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Writes up to this size are copied into one buffer.
const SHORT_BYTES: usize = 1024;

/// A client's connection.
#[derive(Debug)]
pub(crate) struct GuardedIo {
    socket: Socket,
    connection: Arc<Connection>,
    /// What has arrived since `connection` was last told.
    unreported_bytes: u64,
    /// Begins at the size from which a read makes the buffer grow.
    largest_read_bytes: u64,
    half_close: Arc<HalfClose>,
    fragments: Arc<Fragments>,
    arrival: Arc<Arrival>,
    /// Nothing arrived since the last write.
    has_responded: bool,
    /// Present while the client may speak HTTP/1.1.
    scanner: Option<Scanner>,
    /// Present if it speaks HTTP/2.
    burst: Option<Burst>,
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
    /// Reads until the bytes complete the preface, differ from it, or end. Then `buf` has them all.
    fn poll_read(&mut self, socket: &mut Socket, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        loop {
            buf.put_slice(&H2_PREFACE[..self.matched]);
            let read = socket.poll_read(cx, buf);
            let arrived = &buf.filled()[before..];
            let has_grown = arrived.len() > self.matched;
            let is_undecided = arrived.len() < H2_PREFACE.len() && H2_PREFACE.starts_with(arrived);
            if read.is_ready() && !(has_grown && is_undecided) {
                return read;
            }
            self.matched = arrived.len();
            buf.set_filled(before);
            if read.is_pending() {
                ready!(self.deadline.as_mut().poll(cx));
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
    }
}

impl GuardedIo {
    pub(crate) fn new(
        socket: Socket,
        connection: Arc<Connection>,
        opening_timeout: Duration,
        stall_timeout: Duration,
    ) -> Self {
        Self {
            arrival: Arc::new(Arrival::new(socket.writer())),
            has_responded: false,
            socket,
            connection,
            unreported_bytes: 0,
            largest_read_bytes: RECEIVED_STEP_BYTES / 2,
            half_close: Arc::default(),
            fragments: Arc::default(),
            scanner: Some(Scanner::default()),
            burst: None,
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
    fn check_half_close(&mut self, cx: &mut Context<'_>) {
        if self.socket.has_ended(cx) {
            self.half_close.notify_closed();
        }
    }

    fn count_received(&mut self, bytes: u64) -> io::Result<()> {
        if bytes > self.largest_read_bytes {
            self.largest_read_bytes = bytes;
            if self.connection.grow_buffer(bytes).is_err() {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
        }
        self.unreported_bytes += bytes;
        if self.unreported_bytes >= RECEIVED_STEP_BYTES {
            self.connection
                .record_received(std::mem::take(&mut self.unreported_bytes));
        }
        Ok(())
    }

    fn count_written(&mut self, written: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(bytes)) = written {
            self.has_responded = true;
            self.connection.backlog.record_written(*bytes);
        }
    }

    fn check_stall<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stall = None;
            return written;
        }
        if self.socket.made_progress() {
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
        let this = &mut *self;
        let max_read_bytes = this.scanner.as_ref().map_or(usize::MAX, Scanner::max_read_bytes);
        if let Some(opening) = &mut this.opening {
            ready!(opening.poll_read(&mut this.socket, cx, buf))?;
            this.opening = None;
            if buf.filled()[before..].starts_with(H2_PREFACE) {
                this.scanner = None;
                this.burst = Some(Burst::default());
                this.arrival.end();
            }
        } else if let Some(burst) = &mut this.burst {
            ready!(burst.poll_ready(cx));
            let read = this.socket.poll_read(cx, buf);
            burst.record((buf.filled().len() - before) as u64, this.connection.table.governor);
            ready!(read)?;
        } else if max_read_bytes < buf.remaining() {
            let mut part = ReadBuf::new(buf.initialize_unfilled_to(max_read_bytes));
            ready!(this.socket.poll_read(cx, &mut part))?;
            let bytes = part.filled().len();
            buf.advance(bytes);
        } else {
            ready!(this.socket.poll_read(cx, buf))?;
        }
        this.count_received((buf.filled().len() - before) as u64)?;
        if let Some(scanner) = &mut this.scanner {
            scanner.scan(&buf.filled()[before..], &this.fragments);
            if this.has_responded && buf.filled().len() > before {
                this.has_responded = false;
                this.arrival.begin();
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for GuardedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.socket.poll_write(cx, buf);
        self.count_written(&written);
        self.check_stall(cx, written)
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
        self.count_written(&written);
        self.check_stall(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.half_close.is_awaited() {
            self.check_half_close(cx);
        }
        let flushed = self.socket.poll_flush(cx);
        self.check_stall(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.poll_shutdown(cx)
    }
}

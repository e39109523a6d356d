//! A connection between two nodes, adapted to tonic. It lasts for as long as bytes arrive on it.
//!
//! The timeout of HTTP/2's keep-alive pings cannot decide that, as a ping waits behind all the data that was sent before it.
//! The pings only make bytes arrive on an idle connection. During a transfer, the receiver's receipts do: messages without
//! frames, which travel in the direction that is free.

use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep};
use tonic::codegen::Service;
use tonic::codegen::http::Uri;
use tonic::transport::server::Connected;

use crate::limits::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::peer::Connection;

/// Shortest time between two receipts.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(1);

/// Fewest bytes for which a receipt is sent. Otherwise, each receipt could cause another one.
const RECEIPT_BYTES: usize = 4096;

/// Most bytes that are read while a write is blocked.
const MAX_READ_AHEAD_BYTES: usize = 256 * 1024;

/// Notified when the other node should get a receipt.
pub(super) type ReceiptDue = Arc<Notify>;

/// Hands one open connection to tonic.
pub(super) struct Connector(pub(super) Option<WatchedConnection>);

impl Service<Uri> for Connector {
    type Response = TokioIo<WatchedConnection>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connection = self.0.take().map(TokioIo::new);
        ready(connection.ok_or_else(|| io::ErrorKind::NotConnected.into()))
    }
}

/// A connection that fails once it is silent. One task must do both the reads and the writes.
pub(super) struct WatchedConnection {
    inner: Box<dyn Connection>,
    read_ahead: BytesMut,
    read_at: Instant,
    timer: Pin<Box<Sleep>>,
    /// Whether nothing has arrived for so long that a ping was due. The timeout begins only when that is noticed, so that a
    /// pause of this process does not count as the other one's silence.
    is_idle: bool,
    receipt_due: ReceiptDue,
    receipt_at: Instant,
    bytes_since_receipt: usize,
}

impl WatchedConnection {
    pub(super) fn new(inner: Box<dyn Connection>) -> Self {
        Self {
            inner,
            read_ahead: BytesMut::new(),
            read_at: Instant::now(),
            timer: Box::pin(sleep(KEEP_ALIVE_INTERVAL)),
            is_idle: false,
            receipt_due: ReceiptDue::default(),
            receipt_at: Instant::now(),
            bytes_since_receipt: 0,
        }
    }

    pub(super) fn receipt_due(&self) -> ReceiptDue {
        Arc::clone(&self.receipt_due)
    }

    fn note_arrival(&mut self, bytes: usize) {
        let now = Instant::now();
        self.read_at = now;
        if self.is_idle {
            self.is_idle = false;
            self.timer.as_mut().reset(now + KEEP_ALIVE_INTERVAL);
        }
        self.bytes_since_receipt += bytes;
        if self.bytes_since_receipt >= RECEIPT_BYTES && now >= self.receipt_at + RECEIPT_INTERVAL {
            self.bytes_since_receipt = 0;
            self.receipt_at = now;
            self.receipt_due.notify_one();
        }
    }

    /// Ready once nothing has arrived for too long.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if self.is_idle {
                return Poll::Ready(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "the other node has stopped responding",
                ));
            }
            let now = Instant::now();
            let idle_at = self.read_at + KEEP_ALIVE_INTERVAL;
            self.is_idle = idle_at <= now;
            let next = if self.is_idle {
                now + KEEP_ALIVE_TIMEOUT
            } else {
                idle_at
            };
            self.timer.as_mut().reset(next);
        }
    }

    /// Keeps watching while a write is blocked. HTTP/2 reads nothing while it cannot write a ping, so this reads in its place.
    fn watch_write<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            return written;
        }
        while self.read_ahead.len() < MAX_READ_AHEAD_BYTES {
            let mut bytes = [0; 1024];
            let mut buf = ReadBuf::new(&mut bytes);
            let read = Pin::new(&mut *self.inner).poll_read(cx, &mut buf)?;
            if read.is_pending() || buf.filled().is_empty() {
                break;
            }
            self.read_ahead.extend_from_slice(buf.filled());
            self.note_arrival(buf.filled().len());
            // A read may be waiting for these bytes.
            cx.waker().wake_by_ref();
        }
        self.poll_silence(cx).map(Err)
    }
}

impl Connected for WatchedConnection {
    type ConnectInfo = ReceiptDue;

    fn connect_info(&self) -> ReceiptDue {
        self.receipt_due()
    }
}

impl AsyncRead for WatchedConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let room = buf.remaining();
        if !self.read_ahead.is_empty() {
            let bytes = room.min(self.read_ahead.len());
            buf.put_slice(&self.read_ahead.split_to(bytes));
            return Poll::Ready(Ok(()));
        }
        if Pin::new(&mut *self.inner).poll_read(cx, buf)?.is_pending() {
            return self.poll_silence(cx).map(Err);
        }
        self.note_arrival(room - buf.remaining());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for WatchedConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.inner).poll_write(cx, bytes);
        self.watch_write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.inner).poll_write_vectored(cx, pieces);
        self.watch_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut *self.inner).poll_flush(cx);
        self.watch_write(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut *self.inner).poll_shutdown(cx);
        self.watch_write(cx, closed)
    }
}

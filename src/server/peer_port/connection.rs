//! A connection with another node, which ends with the trust in that node.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use weir_cluster::Connection;

/// Reports the failure of a connection's first read.
pub(super) type Report = Box<dyn FnOnce(&io::Error) + Send>;

/// A connection that fails once the other node is no longer trusted.
pub(super) struct Trusted<S> {
    stream: S,
    /// Completes, with the reason, when the trust ends. `None` after that.
    distrusted: Option<BoxFuture<'static, String>>,
    /// Present until the first read, if this node opened the connection. The other node checks this node's certificate only
    /// after the handshake, so a refusal arrives then.
    report_refusal: Option<Report>,
}

impl<S: Connection> Trusted<S> {
    pub(super) fn boxed(
        stream: S,
        distrusted: BoxFuture<'static, String>,
        report_refusal: Option<Report>,
    ) -> Box<dyn Connection> {
        Box::new(Self {
            stream,
            distrusted: Some(distrusted),
            report_refusal,
        })
    }

    /// Only reads check this: HTTP/2 always has one pending.
    fn check_trust(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Some(distrusted) = &mut self.distrusted {
            let Poll::Ready(reason) = distrusted.as_mut().poll(cx) else {
                return Ok(());
            };
            tracing::debug!(reason, "a connection with another node was closed");
            self.distrusted = None;
        }
        Err(io::Error::other("the other node is no longer trusted"))
    }
}

impl<S: Connection> AsyncRead for Trusted<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check_trust(cx)?;
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let Poll::Ready(result) = &read
            && let Some(report_refusal) = self.report_refusal.take()
            && let Err(error) = result
        {
            report_refusal(error);
        }
        read
    }
}

impl<S: Connection> AsyncWrite for Trusted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

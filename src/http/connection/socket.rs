//! A client's connection with or without TLS, for `guarded_io`.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio_rustls::server::TlsStream;

use super::socket_writer::SocketWriter;

/// How much is read ahead to find the end of an encrypted connection.
const AHEAD_BYTES: usize = 64;

#[derive(Debug)]
pub(crate) enum Socket {
    Plain {
        reading: OwnedReadHalf,
        writing: Arc<SocketWriter>,
    },
    /// Boxed, so that connections without TLS stay small.
    Encrypted(Box<Encrypted>),
}

#[derive(Debug)]
pub(crate) struct Encrypted {
    stream: TlsStream<TcpStream>,
    /// What was read ahead. TLS has no peeking.
    ahead: [u8; AHEAD_BYTES],
    /// The part of `ahead` that is still to be passed on.
    begin: usize,
    end: usize,
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Self {
        let (reading, writing) = stream.into_split();
        Self::Plain {
            reading,
            writing: Arc::new(SocketWriter::new(writing)),
        }
    }
}

impl From<TlsStream<TcpStream>> for Socket {
    fn from(stream: TlsStream<TcpStream>) -> Self {
        Self::Encrypted(Box::new(Encrypted {
            stream,
            ahead: [0; AHEAD_BYTES],
            begin: 0,
            end: 0,
        }))
    }
}

impl Socket {
    /// The write half that broadcasts may use beside hyper. With TLS there is none: only one task can encrypt.
    pub(crate) fn writer(&self) -> Option<Arc<SocketWriter>> {
        match self {
            Self::Plain { writing, .. } => Some(Arc::clone(writing)),
            Self::Encrypted(_) => None,
        }
    }

    /// Whether the socket accepted any bytes of an earlier broadcast, although a write is still pending.
    pub(crate) fn made_progress(&self) -> bool {
        match self {
            Self::Plain { writing, .. } => writing.made_progress(),
            Self::Encrypted(_) => false,
        }
    }

    /// Whether the client has closed its sending side. Consumes no bytes of the next read.
    pub(crate) fn has_ended(&mut self, cx: &mut Context<'_>) -> bool {
        match self {
            Self::Plain { reading, .. } => {
                let mut byte = [0; 1];
                let peeked = reading.poll_peek(cx, &mut ReadBuf::new(&mut byte));
                matches!(peeked, Poll::Ready(Ok(0) | Err(_)))
            }
            Self::Encrypted(encrypted) => encrypted.has_ended(cx),
        }
    }

    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain { reading, .. } => Pin::new(reading).poll_read(cx, buf),
            Self::Encrypted(encrypted) => encrypted.poll_read(cx, buf),
        }
    }

    pub(crate) fn poll_write(&mut self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain { writing, .. } => writing.poll_write(cx, buf),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_write(cx, buf),
        }
    }

    pub(crate) fn poll_write_vectored(
        &mut self,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain { writing, .. } => writing.poll_write_vectored(cx, bufs),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_write_vectored(cx, bufs),
        }
    }

    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain { writing, .. } => writing.poll_flush(cx),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_flush(cx),
        }
    }

    pub(crate) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain { writing, .. } => writing.poll_shutdown(cx),
            Self::Encrypted(encrypted) => Pin::new(&mut encrypted.stream).poll_shutdown(cx),
        }
    }
}

impl Encrypted {
    fn has_ended(&mut self, cx: &mut Context<'_>) -> bool {
        if self.begin < self.end {
            return false;
        }
        let mut buf = ReadBuf::new(&mut self.ahead);
        let read = Pin::new(&mut self.stream).poll_read(cx, &mut buf);
        self.begin = 0;
        self.end = buf.filled().len();
        match read {
            Poll::Pending => false,
            Poll::Ready(Ok(())) => self.end == 0,
            Poll::Ready(Err(_)) => true,
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.begin < self.end {
            let bytes = buf.remaining().min(self.end - self.begin);
            buf.put_slice(&self.ahead[self.begin..self.begin + bytes]);
            self.begin += bytes;
            return Poll::Ready(Ok(()));
        }
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        // Many clients close the connection without TLS's `close_notify`. HTTP's framing shows what is incomplete.
        Poll::Ready(match read {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read,
        })
    }
}

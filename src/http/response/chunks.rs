//! Sends stored bytes without copying them, with a length known in advance.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Frame, SizeHint};

/// A body of chunks that are already in memory.
struct Chunks {
    pieces: VecDeque<Bytes>,
    left: u64,
}

/// Makes a body of these chunks, in order.
pub(crate) fn body(pieces: Vec<Bytes>) -> Body {
    let pieces: VecDeque<Bytes> = pieces.into_iter().filter(|piece| !piece.is_empty()).collect();
    let left = pieces.iter().map(|piece| piece.len() as u64).sum();
    Body::new(Chunks { pieces, left })
}

/// The body of responses that must not have one: to HEAD, 204 and 304. axum would send an empty body's length, but a
/// `Content-Length` there means the body that GET would get (RFC 9110 section 8.6).
struct NoBody;

/// No body and no `Content-Length`.
pub(crate) fn none() -> Body {
    Body::new(NoBody)
}

impl http_body::Body for NoBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        true
    }

    /// Unknown, so that no header is derived from it.
    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

impl http_body::Body for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = self.pieces.pop_front();
        self.left -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.pieces.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

/// A streamed body whose length is known.
struct KnownLength {
    body: Body,
    left: u64,
}

/// Gives a streamed body a `Content-Length`.
pub(crate) fn sized(body: Body, length: u64) -> Body {
    Body::new(KnownLength { body, left: length })
}

impl http_body::Body for KnownLength {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.left = self.left.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64);
        }
        polled
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

//! A response's body that keeps its connection busy.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, HttpBody};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use weir_budget::hold;

use super::table::Busy;

pub(super) struct BusyBody {
    pub(super) body: Body,
    pub(super) busy: Busy,
}

impl HttpBody for BusyBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        // hyper asks for the next frame while it still buffers this one, so only the bytes themselves show when they are sent.
        let count = |piece: Bytes| {
            let untaken = self.busy.untaken(piece.len() as u64);
            hold(piece, untaken)
        };
        polled.map_ok(|frame| frame.map_data(count))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

//! The body of a catch-up response. The connection pulls chunks from it, so a slow client holds at most two.

use std::collections::VecDeque;
use std::time::Duration;

use axum::body::Body;
use backon::{ConstantBuilder, Retryable as _};
use bytes::Bytes;
use futures_util::stream;
use http::Extensions;
use tokio::time::{Instant, sleep};
use weir_budget::{Cost, Held, compute};
use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, Incarnation, Offset, ReadError, ReadResult, StreamName, json};

use super::incarnation_reader::IncarnationReader;
use crate::admission::permit::ResponsePermit;
use crate::response::chunks;
use crate::state::App;

/// The pause before a response tries again to get memory for a chunk, or to read it.
const CHUNK_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long a response waits for an unavailable stream before it is aborted: longer than an election.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The body of a response that consists of one read.
pub(crate) fn buffered(result: &ReadResult, pieces: Vec<Bytes>) -> Body {
    if result.content_type.is_json() {
        chunks::body(json::array(pieces))
    } else {
        chunks::body(pieces)
    }
}

/// The messages of a read, which hold `permit` until they are sent.
pub(crate) async fn pieces(app: &App, result: &ReadResult, mut permit: ResponsePermit) -> Vec<Bytes> {
    let compat = app.settings.compat;
    let mut pieces;
    if compat.rewrites(&result.content_type) {
        let cost = Cost::parsing(result.stored_bytes() as usize);
        let result = result.clone();
        let rewrite = move || {
            let pieces = compat.pieces(&result);
            permit.force(pieces.iter().map(|piece| piece.len() as u64).sum());
            (pieces, permit)
        };
        (pieces, permit) = Box::pin(compute(&app.client, cost, rewrite)).await;
    } else {
        pieces = compat.pieces(result);
    }
    permit.held_by(&mut pieces);
    pieces
}

/// The body of a response that begins with the `pieces` of `first`, and continues to the boundary `end`.
pub(super) fn streamed(
    app: &App,
    name: &StreamName,
    extensions: &Extensions,
    first: &ReadResult,
    pieces: Vec<Bytes>,
    end: Offset,
) -> Body {
    let is_json = first.content_type.is_json();
    let mut length = end.position() - first.start.position();
    let mut outbox = VecDeque::new();
    if is_json {
        // A JSON array has two brackets, and lacks the last comma.
        length += 1;
        outbox.push_back(Bytes::from_static(b"["));
    }
    let mut sender = Sender {
        app: app.clone(),
        name: name.clone(),
        incarnation: first.incarnation,
        extensions: extensions.clone(),
        position: first.start,
        end,
        outbox,
    };
    sender.queue(first, pieces);
    let pieces = stream::try_unfold(sender, |mut sender| async move {
        let pulled = sender.pull().await;
        if let Err(error) = &pulled {
            tracing::warn!(%error, stream = %sender.name, offset = %sender.position, "aborting a catch-up response");
        }
        pulled.map(|piece| piece.map(|piece| (piece, sender)))
    });
    let body = Body::from_stream(pieces);
    if app.settings.compat.rewrites(&first.content_type) {
        body
    } else {
        chunks::sized(body, length)
    }
}

struct Sender {
    app: App,
    name: StreamName,
    incarnation: Incarnation,
    extensions: Extensions,
    /// Where the next chunk begins.
    position: Offset,
    end: Offset,
    outbox: VecDeque<Bytes>,
}

impl Sender {
    /// The next piece. An error aborts the response, so that no client mistakes a partial response for a complete one.
    async fn pull(&mut self) -> Result<Option<Bytes>, ReadError> {
        if self.outbox.is_empty() && self.position < self.end {
            let left = self.end.position() - self.position.position();
            let mut permit =
                ResponsePermit::for_read(&self.app.client, &self.app.gate.responses, &self.extensions, left);
            let mut chunk = self.read(permit.bytes()).await?;
            let bytes = chunk.stored_bytes();
            if permit.resize(bytes).is_err() {
                // It is too late to refuse a large message. Wait without holding memory, and read it again.
                drop(chunk);
                permit.force(0);
                while permit.resize(bytes).is_err() {
                    self.app.read_cache.make_room(bytes).await;
                    sleep(CHUNK_RETRY_PAUSE).await;
                }
                chunk = self.read(bytes).await?;
            }
            self.app.charge(bytes);
            let pieces = pieces(&self.app, &chunk, permit).await;
            self.queue(&chunk, pieces);
        }
        Ok(self.outbox.pop_front())
    }

    async fn read(&self, max_bytes: u64) -> Result<ReadResult, ReadError> {
        let app = self.app.for_admitted_read()?;
        let reader = IncarnationReader {
            app: &app,
            name: &self.name,
            incarnation: self.incarnation,
        };
        let deadline = Instant::now() + CHUNK_TIMEOUT;
        let is_transient = |error: &ReadError| match error {
            ReadError::Fault(Fault::Unavailable(reason)) => *reason != FaultReason::Recreated,
            ReadError::Fault(Fault::Overloaded) => true,
            _ => false,
        };
        let pauses = ConstantBuilder::new().with_delay(CHUNK_RETRY_PAUSE).without_max_times();
        let read = || reader.read(self.position.position(), max_bytes);
        let retried = read
            .retry(pauses)
            .when(|error| is_transient(error) && Instant::now() < deadline);
        // The caller's permit counts a large message from here on.
        retried.await.map(Held::release)
    }

    fn queue(&mut self, chunk: &ReadResult, pieces: Vec<Bytes>) {
        self.position = chunk.next_offset;
        if chunk.content_type.is_json() && self.position == self.end {
            // The opening bracket is queued already.
            self.outbox.extend(json::array(pieces).into_iter().skip(1));
        } else {
            self.outbox.extend(pieces);
        }
    }
}

//! Requests the chunks of a copy, with several in flight.
//!
//! The window begins with one chunk, and doubles with each prompt reply. It shrinks when replies are late, as further chunks
//! would only wait, and delay other traffic. After a failure, the download resumes at the first chunk that has not arrived.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use weir_proto::control as pb;

use super::source::SourceError;

/// A reply that takes longer shrinks the window.
const LATE_AFTER: Duration = Duration::from_secs(1);

/// The reply to a request that was sent.
pub(super) type Reply = BoxFuture<'static, Result<pb::CopyReply, SourceError>>;

/// The chunks of one session. `S` sends a request.
pub(super) struct Download<S> {
    send: S,
    session: u64,
    /// The cursor of the next chunk. `None` after the last one.
    cursor: Option<Bytes>,
    /// The source's view of its store, once a chunk has arrived.
    view: Option<u64>,
    /// The requests for the next chunks, in order, each with the time at which it was sent.
    in_flight: VecDeque<(Instant, Reply)>,
    window: usize,
    max_window: usize,
}

impl<S: Fn(pb::CopyChunk) -> Reply> Download<S> {
    pub(super) fn new(session: u64, max_window: usize, send: S) -> Self {
        Self {
            send,
            session,
            cursor: Some(Bytes::new()),
            view: None,
            in_flight: VecDeque::new(),
            window: 1,
            max_window,
        }
    }

    /// The next chunk, or `None` after the last one. Can be called again after [`SourceError::Interrupted`].
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, SourceError> {
        self.fill_window();
        let Some((sent_at, reply)) = self.in_flight.pop_front() else {
            return Ok(None);
        };
        let reply = reply.await.inspect_err(|_| {
            self.in_flight.clear();
            self.window = 1;
        })?;
        if *self.view.get_or_insert(reply.view) != reply.view {
            return Err(SourceError::Refused("it has begun another copy".to_owned()));
        }
        self.window = if sent_at.elapsed() < LATE_AFTER {
            (self.window * 2).min(self.max_window)
        } else {
            self.window.div_ceil(2)
        };
        self.cursor = reply.next_cursor;
        // The next chunks travel while the caller writes this one.
        self.fill_window();
        Ok(Some(reply.data))
    }

    fn fill_window(&mut self) {
        let Some(cursor) = &self.cursor else {
            self.in_flight.clear();
            return;
        };
        for ahead in self.in_flight.len()..self.window {
            let reply = (self.send)(pb::CopyChunk {
                session: self.session,
                cursor: cursor.clone(),
                ahead: ahead as u32,
            });
            self.in_flight.push_back((Instant::now(), reply));
        }
    }
}

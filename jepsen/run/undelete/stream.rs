//! One stream that is deleted and brought back, and all writes to it.
//!
//! A request without a response may take effect much later, so those that would do harm then name their incarnation.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::{Method, StatusCode};
use weir_protocol::{Offset, headers};

use super::Context;
use super::connection::{Connection, Headers, incarnation, next_offset};
use super::shape::Shape;
use crate::client::http::Whole;
use crate::client::perform::text;
use crate::cluster::Error;
use crate::history::{Observation, UndeleteStep};

const MESSAGES_PER_APPEND: u64 = 1000;

/// Whether the application creates a deleted stream again, empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recreate {
    Never,
    AtOnce,
    DuringRestore,
}

pub(super) struct Stream {
    pub(super) name: String,
    pub(super) shape: Shape,
    pub(super) recreate: Recreate,
    pub(super) context: Arc<Context>,
    first_incarnation: String,
    next_message: AtomicU64,
}

impl Stream {
    /// Creates an empty stream whose name begins with `stem`. Each attempt has another name, as a create that is still on its
    /// way could undo the delete.
    pub(super) async fn create(context: &Arc<Context>, stem: &str, shape: Shape, recreate: Recreate) -> Self {
        let mut attempt = 0;
        loop {
            let name = format!("{stem}-{attempt}");
            let mut connection = Connection::new(context, &name, shape);
            if let Some(response) = connection.send(Method::PUT, "", &[], Bytes::new()).await
                && response.head.status.is_success()
            {
                return Self {
                    name,
                    shape,
                    recreate,
                    context: Arc::clone(context),
                    first_incarnation: incarnation(&response.head.headers),
                    next_message: AtomicU64::new(shape.messages),
                };
            }
            attempt += 1;
            context.pause().await;
        }
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::new(&self.context, &self.name, self.shape)
    }

    pub(super) fn record(&self, node: u32, step: UndeleteStep) {
        let stream = self.name.clone();
        self.context
            .recorder
            .observe(node, Observation::Undelete { stream, step });
    }

    /// Repeats a write until it succeeds, or gets one of the statuses which say that an earlier attempt has. Returns the node,
    /// and the stream's tail.
    async fn insist(
        &self,
        method: Method,
        headers: &Headers<'_>,
        body: Bytes,
        repeated: &[u16],
    ) -> Result<(u32, String), Error> {
        let mut connection = self.connect();
        loop {
            if let Some(Whole { head, body }) = connection.send(method.clone(), "", headers, body.clone()).await {
                if head.status.is_success() || repeated.contains(&head.status.as_u16()) {
                    let tail = text(&head.headers, headers::STREAM_NEXT_OFFSET).unwrap_or_default();
                    return Ok((connection.node(), tail.to_owned()));
                }
                let text = String::from_utf8_lossy(&body);
                return Err(Error::state(format!("{method} {}: {} {text}", self.name, head.status)));
            }
            self.context.pause().await;
        }
    }

    /// Appends the messages of its shape, and trims the first `trimmed` of them.
    pub(super) async fn fill(&self, trimmed: u64) -> Result<(), Error> {
        let message_bytes = self.shape.message_bytes;
        let same_stream = (headers::STREAM_INCARNATION, self.first_incarnation.as_str());
        let mut tail = Offset::ZERO.to_string();
        for first in (0..self.shape.messages).step_by(MESSAGES_PER_APPEND as usize) {
            let count = MESSAGES_PER_APPEND.min(self.shape.messages - first);
            let lengths = vec![message_bytes.to_string(); count as usize].join(",");
            let mut headers = vec![same_stream, (headers::STREAM_EXPECTED_OFFSET, &tail)];
            if !self.shape.is_json {
                headers.push((headers::WEIR_MESSAGE_LENGTHS, &lengths));
            }
            let body = self.shape.encode(&self.name, first..first + count);
            (_, tail) = self.insist(Method::POST, &headers, body, &[409, 412]).await?;
        }
        let readable = trimmed * message_bytes..self.shape.messages * message_bytes;
        let tag = Offset::parse(&tail).ok().and_then(Offset::tag);
        let earliest = Offset::new(readable.start)
            .unwrap_or(Offset::MAX)
            .with_tag(tag)
            .to_string();
        let trim = [same_stream, (headers::WEIR_TRIM_BEFORE, &earliest)];
        let (node, _) = self.insist(Method::POST, &trim, Bytes::new(), &[]).await?;
        let filled = UndeleteStep::Filled {
            incarnation: self.first_incarnation.clone(),
            message_bytes,
            readable,
        };
        self.record(node, filled);
        Ok(())
    }

    /// The delete that is to be undone.
    pub(super) async fn delete(&self) -> Result<(), Error> {
        let same_stream = [(headers::STREAM_INCARNATION, self.first_incarnation.as_str())];
        let (node, _) = self.insist(Method::DELETE, &same_stream, Bytes::new(), &[404]).await?;
        self.record(node, UndeleteStep::Deleted);
        if self.recreate == Recreate::AtOnce {
            self.create_again().await?;
        }
        Ok(())
    }

    pub(super) async fn create_again(&self) -> Result<(), Error> {
        self.record(1, UndeleteStep::Recreating);
        self.insist(Method::PUT, &[], Bytes::new(), &[]).await?;
        Ok(())
    }

    /// Frees its space once it is checked.
    pub(super) async fn remove(&self) -> Result<(), Error> {
        self.insist(Method::DELETE, &[], Bytes::new(), &[404]).await?;
        Ok(())
    }

    pub(super) async fn keep_appending(self: Arc<Self>) {
        let mut connection = self.connect();
        loop {
            self.try_append(&mut connection).await;
            self.context.pause().await;
        }
    }

    /// Sends new messages until one is acknowledged.
    pub(super) async fn append(&self) {
        let mut connection = self.connect();
        while self.try_append(&mut connection).await.is_none() {
            self.context.pause().await;
        }
    }

    async fn try_append(&self, connection: &mut Connection) -> Option<()> {
        let mut conditions = Vec::new();
        let current;
        if self.recreate != Recreate::Never {
            // A message in the empty stream would make it differ from its backup for good.
            let head = connection.send(Method::HEAD, "", &[], Bytes::new()).await?.head;
            if head.status != StatusCode::OK || next_offset(&head.headers) == 0 {
                return None;
            }
            current = incarnation(&head.headers);
            conditions.push((headers::STREAM_INCARNATION, current.as_str()));
        }
        let message = self.next_message.fetch_add(1, Ordering::Relaxed);
        let body = self.shape.encode(&self.name, message..message + 1);
        let head = connection.send(Method::POST, "", &conditions, body).await?.head;
        if !head.status.is_success() {
            return None;
        }
        let appended = UndeleteStep::Appended {
            incarnation: incarnation(&head.headers),
            message,
            next: next_offset(&head.headers),
        };
        self.record(connection.node(), appended);
        Some(())
    }
}

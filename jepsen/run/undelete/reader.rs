//! A reader that follows a stream through its delete and its return. After a refusal, it begins again at the start.

use std::sync::Arc;

use bytes::Bytes;
use http::response::Parts;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::sync::watch;
use tokio::time::timeout;
use weir_protocol::sse::Parser;
use weir_protocol::{Offset, headers};

use super::connection::{Connection, REQUEST_TIMEOUT, incarnation};
use super::stream::Stream;
use crate::client::live::Control;
use crate::client::perform::{earliest, is_true, text};
use crate::history::{Page, ReadMode, UndeleteStep};

/// How far a cycle is, for its readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Running,
    /// A command has succeeded. Another one may still run.
    Restored,
    Ending,
}

pub(super) struct Reader {
    stream: Arc<Stream>,
    mode: ReadMode,
    connection: Connection,
    phase: watch::Receiver<Phase>,
    /// The phase in which the current request began.
    request_phase: Phase,
    /// The incarnation that it reads, and its offset there.
    cursor: Option<(String, Offset)>,
    is_done: bool,
}

impl Reader {
    pub(super) fn new(stream: &Arc<Stream>, mode: ReadMode, phase: watch::Receiver<Phase>) -> Self {
        Self {
            stream: Arc::clone(stream),
            mode,
            connection: stream.connect(),
            phase,
            request_phase: Phase::Running,
            cursor: None,
            is_done: false,
        }
    }

    /// Reads until a request that began in the last phase has reached the tail.
    pub(super) async fn follow(mut self) {
        self.read().await;
        while !self.is_done {
            self.stream.context.pause().await;
            self.read().await;
        }
    }

    /// Makes one request. `None` if it has failed or was cut.
    pub(super) async fn read(&mut self) -> Option<()> {
        self.request_phase = *self.phase.borrow();
        let cursor = self.cursor.clone();
        let mut conditions = Vec::new();
        let mut query = "?offset=-1".to_owned();
        if let Some((incarnation, offset)) = &cursor {
            conditions.push((headers::STREAM_INCARNATION, incarnation.as_str()));
            query = format!("?offset={offset}");
        }
        let (method, query) = match self.mode {
            ReadMode::Head => (Method::HEAD, String::new()),
            ReadMode::CatchUp | ReadMode::Final => (Method::GET, query),
            ReadMode::LongPoll => (Method::GET, format!("{query}&live=long-poll")),
            ReadMode::Sse => {
                let response = self.connection.open(&format!("{query}&live=sse"), &conditions).await?;
                let (head, body) = response.into_parts();
                self.require_success(&head)?;
                return self.listen(&head, body).await;
            }
        };
        let response = self.connection.send(method, &query, &conditions, Bytes::new()).await?;
        let head = &response.head;
        self.require_success(head)?;
        let is_up_to_date = self.mode == ReadMode::Head || is_true(&head.headers, headers::STREAM_UP_TO_DATE);
        let next = text(&head.headers, headers::STREAM_NEXT_OFFSET).unwrap_or_default();
        self.record(head, &response.body, next, is_up_to_date);
        Some(())
    }

    fn require_success(&mut self, head: &Parts) -> Option<()> {
        if head.status.is_success() {
            return Some(());
        }
        self.cursor = None;
        if head.status == StatusCode::NOT_FOUND && self.request_phase >= Phase::Restored {
            self.stream.record(self.connection.node(), UndeleteStep::StillMissing);
        }
        None
    }

    /// Records the events of an SSE response, until it ends or the phase changes.
    async fn listen(&mut self, head: &Parts, mut body: Incoming) -> Option<()> {
        let mut parser = Parser::default();
        let mut data = Vec::new();
        while !self.is_done && *self.phase.borrow() == self.request_phase {
            let frame = timeout(REQUEST_TIMEOUT, body.frame()).await.ok()??.ok()?;
            parser.read(&frame.into_data().unwrap_or_default(), |event| {
                if event.kind == b"data" {
                    data.extend_from_slice(event.data);
                } else if let Ok(control) = serde_json::from_slice::<Control>(event.data) {
                    let next = &control.stream_next_offset;
                    self.record(head, &std::mem::take(&mut data), next, control.up_to_date);
                }
            });
        }
        Some(())
    }

    fn record(&mut self, head: &Parts, body: &[u8], next: &str, is_up_to_date: bool) {
        // The checker rejects the start for a stream with messages.
        let next = Offset::parse(next).unwrap_or_default();
        let start = match &self.cursor {
            _ if self.mode == ReadMode::Head => next.position(),
            Some((_, offset)) => offset.position(),
            None => earliest(&head.headers).unwrap_or(0),
        };
        let page = Page {
            mode: self.mode,
            incarnation: incarnation(&head.headers),
            offsets: start..next.position(),
            messages: self.stream.shape.decode(&self.stream.name, body),
            is_up_to_date,
            is_after_restore: self.request_phase >= Phase::Restored,
        };
        self.cursor = Some((page.incarnation.clone(), next));
        self.is_done |= is_up_to_date && self.request_phase == Phase::Ending;
        self.stream.record(self.connection.node(), UndeleteStep::Read(page));
    }
}

//! Sends a [snapshot](super::snapshot), with several chunks in flight.
//!
//! The window begins with one chunk, and doubles with each prompt response. It shrinks when responses are late, as further
//! chunks would only wait, and delay other traffic. After a failure, sending resumes at the first chunk that is not
//! acknowledged.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use prost::Message as _;
use thiserror::Error;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until};
use weir_proto::raft as pb;

use super::replicated_state::SnapshotSource;
use super::snapshot::{BYTES_PER_SECOND, CHUNK_BYTES};
use crate::blocking::blocking;
use crate::peer::{CallError, Status};

/// Most chunks in flight. They fill the flow-control window of a stream.
const MAX_WINDOW: usize = 8;

/// A response that takes longer shrinks the window.
const LATE_AFTER: Duration = Duration::from_secs(1);

/// Pause before a chunk is sent again, and the time without progress after which sending fails.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// The response to a chunk that was sent.
pub(super) type Response = BoxFuture<'static, Result<Bytes, CallError>>;

/// Why a snapshot was not installed.
#[derive(Debug, Error)]
pub(super) enum SendError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Malformed(#[from] prost::DecodeError),
    #[error("the receiver restarted the transfer of the Raft snapshot")]
    Restarted,
}

/// A chunk that the receiver has not acknowledged.
struct Chunk {
    /// The encoded request.
    body: Bytes,
    /// The offset of the next chunk, unless this is the last one.
    next_offset: Option<u64>,
    /// When it was sent, and its response. `None` while it is not in flight.
    sent: Option<(Instant, Response)>,
}

/// A snapshot that is being sent.
pub(super) struct SnapshotSender<'a> {
    source: Arc<dyn SnapshotSource>,
    /// The fields that all chunks have in common.
    head: pb::SnapshotChunk,
    /// The cursor of the next chunk to read. `None` after the last one.
    cursor: Option<Bytes>,
    read_bytes: u64,
    acknowledged_bytes: u64,
    chunks: VecDeque<Chunk>,
    window: usize,
    /// Bytes that all snapshots of the node share.
    budget: &'a Semaphore,
    /// One for each of `chunks` but the first, so that no snapshot waits for another one.
    permits: Vec<SemaphorePermit<'a>>,
    started: Instant,
}

impl<'a> SnapshotSender<'a> {
    pub(super) fn new(head: pb::SnapshotChunk, source: Arc<dyn SnapshotSource>, budget: &'a Semaphore) -> Self {
        Self {
            source,
            head,
            cursor: Some(Bytes::new()),
            read_bytes: 0,
            acknowledged_bytes: 0,
            chunks: VecDeque::new(),
            window: 1,
            budget,
            permits: Vec::new(),
            started: Instant::now(),
        }
    }

    /// Sends all chunks with `send`. Returns the reply that reports the installation.
    pub(super) async fn run(mut self, send: impl Fn(Bytes) -> Response + Sync) -> Result<pb::SnapshotReply, SendError> {
        let mut replied_at = Instant::now();
        loop {
            self.fill_window(&send).await?;
            let oldest = self.chunks.front_mut().and_then(|chunk| chunk.sent.take());
            let (sent_at, response) = oldest.ok_or_else(|| io::Error::other("no chunk is in flight"))?;
            let reply = match response.await {
                Ok(body) => pb::SnapshotReply::decode(body)?,
                // A full receiver has dropped its part, and a later snapshot may be smaller.
                Err(error) if is_full(&error) || replied_at.elapsed() >= RETRY_TIMEOUT => return Err(error.into()),
                Err(_) => {
                    self.rewind().await;
                    continue;
                }
            };
            if reply.installed {
                return Ok(reply);
            }
            replied_at = Instant::now();
            self.window = if reply.orders_chunks && sent_at.elapsed() < LATE_AFTER {
                (self.window * 2).min(MAX_WINDOW)
            } else {
                self.window.div_ceil(2)
            };
            self.acknowledge(reply.received).await?;
        }
    }

    async fn fill_window(&mut self, send: &(impl Fn(Bytes) -> Response + Sync)) -> io::Result<()> {
        for position in 0..self.window {
            if position == self.chunks.len() {
                self.read_chunk().await?;
            }
            let Some(chunk) = self.chunks.get_mut(position) else {
                break;
            };
            if chunk.sent.is_none() {
                chunk.sent = Some((Instant::now(), send(chunk.body.clone())));
            }
        }
        Ok(())
    }

    /// Reads the next chunk, if there is one and the budget has room for it. Waits as long as the rate limit requires.
    async fn read_chunk(&mut self) -> io::Result<()> {
        let Some(cursor) = self.cursor.clone() else {
            return Ok(());
        };
        if !self.chunks.is_empty() {
            let Ok(permit) = self.budget.try_acquire_many(CHUNK_BYTES as u32) else {
                return Ok(());
            };
            self.permits.push(permit);
        }
        let offset = self.read_bytes;
        sleep_until(self.started + Duration::from_millis(offset.saturating_mul(1000) / BYTES_PER_SECOND)).await;
        let source = Arc::clone(&self.source);
        let (data, next) = blocking(move || source.chunk(&cursor, CHUNK_BYTES)).await??;
        self.read_bytes += data.len() as u64;
        let request = pb::SnapshotChunk {
            offset,
            crc32c: crc32c::crc32c(&data),
            last: next.is_none(),
            data,
            ..self.head.clone()
        };
        self.chunks.push_back(Chunk {
            body: request.encode_to_vec().into(),
            next_offset: next.is_some().then_some(self.read_bytes),
            sent: None,
        });
        self.cursor = next;
        Ok(())
    }

    /// Drops the chunks that the receiver has. Those are several if responses were lost.
    async fn acknowledge(&mut self, received: u64) -> Result<(), SendError> {
        let newest = self.chunks.iter().position(|chunk| chunk.next_offset == Some(received));
        match newest {
            Some(newest) => {
                self.chunks.drain(..=newest);
                self.permits.truncate(self.chunks.len().saturating_sub(1));
                self.acknowledged_bytes = received;
            }
            None if received == self.acknowledged_bytes => self.rewind().await,
            None => return Err(SendError::Restarted),
        }
        Ok(())
    }

    /// Gives up the responses in flight, so that their chunks are sent again after a pause.
    async fn rewind(&mut self) {
        for chunk in &mut self.chunks {
            chunk.sent = None;
        }
        self.window = 1;
        sleep(RETRY_PAUSE).await;
    }
}

fn is_full(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status, .. } if *status == Status::StorageFull)
}

//! Sending and receiving snapshots in chunks.
//!
//! Each chunk has its offset. The receiver takes the chunk that continues what it has, and responds with the number of
//! bytes received. So a broken connection costs one chunk. A replica receives one snapshot at a time. Another one has
//! to wait until that is complete or given up, unless a later leader sends it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use weir_proto::raft as pb;

use super::encode;
use super::replica::Replica;
use super::replicated_state::{ReplicatedState, SnapshotSink, SnapshotSource, Staged};
use super::state_machine::SnapshotData;
use super::types::{SnapshotMeta, Vote};
use crate::blocking::blocking;

/// Approximate size of a chunk.
pub const CHUNK_BYTES: usize = 1024 * 1024;

/// Rate limit for one snapshot, in bytes per second. It bounds the load on the connection and on both disks.
pub const BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

impl Replica {
    /// A snapshot of the current state. Followers can take one, too.
    pub async fn snapshot(&self) -> io::Result<Arc<dyn SnapshotSource>> {
        let passed = self.gate.pass(self.raft().get_snapshot()).await;
        let response = passed.map_err(io::Error::other)?;
        let snapshot = response.map_err(io::Error::other)?;
        match snapshot.map(|snapshot| snapshot.snapshot) {
            Some(SnapshotData::Outgoing(source)) => Ok(source),
            _ => Err(io::Error::other("the replica has no state yet")),
        }
    }

    /// Keeps the log from being purged until the result is dropped, unless the disk is full.
    pub fn hold_log(&self) -> Arc<()> {
        Arc::clone(&self.log_hold)
    }

    /// Deletes a partly received snapshot.
    pub async fn abort_snapshot(&self) {
        let receiving = self.receiving();
        let _ = blocking(move || receiving.lock().partial = None).await;
    }
}

/// A snapshot that is being sent.
pub(super) struct SnapshotSender {
    source: Arc<dyn SnapshotSource>,
    head: pb::SnapshotChunk,
    current: Option<(Bytes, Option<Bytes>)>,
    cursor: Bytes,
    offset: u64,
    started: Instant,
}

impl SnapshotSender {
    pub(super) fn new(
        vote: &Vote,
        meta: &SnapshotMeta,
        term_bounds: Vec<pb::LogId>,
        source: Arc<dyn SnapshotSource>,
    ) -> Self {
        Self {
            source,
            head: pb::SnapshotChunk {
                vote: Some(encode::vote_to_pb(vote)),
                last_log_id: meta.last_log_id.as_ref().map(encode::log_id_to_pb),
                membership: Some(encode::stored_to_pb(&meta.last_membership)),
                term_bounds,
                ..pb::SnapshotChunk::default()
            },
            current: None,
            cursor: Bytes::new(),
            offset: 0,
            started: Instant::now(),
        }
    }

    /// The next chunk to send. Waits as long as the rate limit requires.
    pub(super) async fn chunk(&mut self) -> io::Result<pb::SnapshotChunk> {
        let due = Duration::from_millis(self.offset.saturating_mul(1000) / BYTES_PER_SECOND);
        tokio::time::sleep(due.saturating_sub(self.started.elapsed())).await;
        if self.current.is_none() {
            let source = Arc::clone(&self.source);
            let cursor = self.cursor.clone();
            let chunk = blocking(move || source.chunk(&cursor, CHUNK_BYTES)).await;
            self.current = Some(chunk??);
        }
        let (data, next) = self.current.clone().unwrap_or_default();
        Ok(pb::SnapshotChunk {
            offset: self.offset,
            crc32c: crc32c::crc32c(&data),
            last: next.is_none(),
            data,
            ..self.head.clone()
        })
    }

    /// Advances past the current chunk, if the receiver has it.
    pub(super) fn acknowledge(&mut self, reply: &pb::SnapshotReply) -> io::Result<()> {
        let Some((data, next)) = &self.current else {
            return Ok(());
        };
        let end = self.offset + data.len() as u64;
        match next {
            Some(next) if reply.received == end => {
                self.cursor = next.clone();
                self.offset = end;
                self.current = None;
                Ok(())
            }
            _ if reply.received == self.offset => Ok(()),
            _ => Err(io::Error::other("the receiver restarted the snapshot")),
        }
    }
}

/// Receives snapshots for a replica, one at a time.
#[derive(Default)]
pub(super) struct SnapshotReceiver {
    partial: Option<PartialSnapshot>,
}

struct PartialSnapshot {
    last_log_id: Option<pb::LogId>,
    /// Term of the leader that sends it, and the time of its last chunk.
    term: u64,
    seen_at: Instant,
    received: u64,
    sink: Box<dyn SnapshotSink>,
}

/// Result of receiving a chunk.
pub(super) enum Received {
    /// The snapshot is incomplete. Has the number of bytes received.
    More(u64),
    /// The snapshot is complete.
    Complete(Staged),
}

/// A snapshot without a new chunk for this long is given up.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

impl SnapshotReceiver {
    /// Whether a leader of this term may start a snapshot.
    fn is_free_for(&self, term: u64) -> bool {
        self.partial
            .as_ref()
            .is_none_or(|partial| term > partial.term || partial.seen_at.elapsed() >= RECEIVE_TIMEOUT)
    }

    /// Receives a chunk. Blocks.
    pub(super) fn take(&mut self, machine: &dyn ReplicatedState, chunk: pb::SnapshotChunk) -> io::Result<Received> {
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a snapshot's chunk was damaged",
            ));
        }
        let leader = chunk.vote.as_ref().and_then(|vote| vote.leader.as_ref());
        let term = leader.map_or(0, |leader| leader.term);
        if chunk.offset == 0 && self.is_free_for(term) {
            // The old sink is dropped before the new one is created.
            self.partial = None;
            self.partial = Some(PartialSnapshot {
                last_log_id: chunk.last_log_id,
                term,
                seen_at: Instant::now(),
                received: 0,
                sink: machine.receive()?,
            });
        }
        let Some(partial) = self
            .partial
            .as_mut()
            .filter(|partial| partial.last_log_id == chunk.last_log_id)
        else {
            return match chunk.offset {
                0 => Err(io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    "another snapshot is being received",
                )),
                _ => Ok(Received::More(0)),
            };
        };
        if partial.received != chunk.offset {
            return Ok(Received::More(partial.received));
        }
        partial.received += chunk.data.len() as u64;
        partial.seen_at = Instant::now();
        let received = partial.received;
        let is_last = chunk.last;
        if let Err(error) = partial.sink.put(chunk.data) {
            self.partial = None;
            return Err(error);
        }
        if !is_last {
            return Ok(Received::More(received));
        }
        match self.partial.take() {
            Some(complete) => complete.sink.finish().map(Received::Complete),
            None => Ok(Received::More(0)),
        }
    }
}

//! Receives snapshots in chunks.
//!
//! Each chunk has its offset. The receiver takes the chunk that continues what it has, and responds with the number of
//! bytes received. So a broken connection costs only the chunks in flight. A replica receives one snapshot at a time.
//! Another one has to wait until that is complete or given up, unless a later leader sends it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use weir_proto::raft as pb;

use super::replicated_state::{ReplicatedState, SnapshotSink, Staged};
use crate::blocking::blocking;

/// Approximate size of a chunk.
pub(super) const CHUNK_BYTES: usize = 1024 * 1024;

/// Rate limit for one snapshot, in bytes per second. It bounds the load on the connection and on both disks.
pub(super) const BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

/// Receives a chunk after those before it. Each has a task of its own, so it may have overtaken them.
pub(super) async fn receive_in_order(
    receiver: Arc<Mutex<SnapshotReceiver>>,
    machine: Arc<dyn ReplicatedState>,
    chunk: pb::SnapshotChunk,
) -> io::Result<Received> {
    let watched = Arc::clone(&receiver);
    let last_log_id = chunk.last_log_id;
    // The lock is held while a chunk is written.
    let progress = blocking(move || watched.lock().progress_of(last_log_id)).await?;
    if let Some(mut progress) = progress {
        while *progress.borrow_and_update() < chunk.offset {
            let Ok(Ok(())) = timeout(RECEIVE_TIMEOUT, progress.changed()).await else {
                break;
            };
        }
    }
    blocking(move || receiver.lock().take(&*machine, chunk)).await?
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
    received: watch::Sender<u64>,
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
    /// Deletes a partly received snapshot. Blocks.
    pub(super) fn abort(&mut self) {
        self.partial = None;
    }

    /// Whether a leader of this term may start a snapshot.
    fn is_free_for(&self, term: u64) -> bool {
        self.partial
            .as_ref()
            .is_none_or(|partial| term > partial.term || partial.seen_at.elapsed() >= RECEIVE_TIMEOUT)
    }

    /// Watches how many bytes of this snapshot have arrived, if it is being received.
    fn progress_of(&self, last_log_id: Option<pb::LogId>) -> Option<watch::Receiver<u64>> {
        let partial = self.partial.as_ref()?;
        (partial.last_log_id == last_log_id).then(|| partial.received.subscribe())
    }

    /// Receives a chunk. Blocks.
    pub(super) fn take(&mut self, machine: &dyn ReplicatedState, chunk: pb::SnapshotChunk) -> io::Result<Received> {
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a chunk of a Raft snapshot was damaged",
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
                received: watch::Sender::new(0),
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
                    "another Raft snapshot is being received",
                )),
                _ => Ok(Received::More(0)),
            };
        };
        let expected = *partial.received.borrow();
        if expected != chunk.offset {
            return Ok(Received::More(expected));
        }
        let received = expected + chunk.data.len() as u64;
        partial.received.send_replace(received);
        partial.seen_at = Instant::now();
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

//! Receives the snapshots that a leader sends. Only the meta group has them, as the stores of the others
//! [are pulled](super::copy_notice).
//!
//! Each chunk has its offset. The receiver takes the chunk that continues what it has, and responds with the number of
//! bytes received. So a broken connection costs only one chunk. A replica receives one snapshot at a time.
//! Another one has to wait until that is complete or given up, unless a later leader sends it.

use std::io;
use std::time::Duration;

use tokio::time::Instant;
use weir_proto::raft as pb;

use super::replicated_state::{ReplicatedState, SnapshotSink, Staged};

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
                    "another Raft snapshot is being received",
                )),
                _ => Ok(Received::More(0)),
            };
        };
        let expected = partial.received;
        if expected != chunk.offset {
            return Ok(Received::More(expected));
        }
        let received = expected + chunk.data.len() as u64;
        partial.received = received;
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

//! Sends a [snapshot](super::snapshot), one chunk at a time. After a failure, it sends the same chunk again.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use thiserror::Error;
use tokio::time::{Instant, sleep, sleep_until};
use weir_proto::raft as pb;

use super::replicated_state::SnapshotSource;
use crate::blocking::blocking;
use crate::peer::{CallError, Status};

/// Approximate size of a chunk.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Rate limit for one snapshot. It bounds the load on the connection and on both disks.
const BYTES_PER_SECOND: u64 = 64 * 1024 * 1024;

/// Pause before a chunk is sent again, and the time without a response after which sending fails.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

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

/// Sends all chunks with `send`. `head` has the fields that they have in common. Returns the reply that reports the installation.
pub(super) async fn send_snapshot<F: Future<Output = Result<Bytes, CallError>>>(
    head: pb::SnapshotChunk,
    source: Arc<dyn SnapshotSource>,
    send: impl Fn(Bytes) -> F,
) -> Result<pb::SnapshotReply, SendError> {
    let started = Instant::now();
    let mut cursor = Bytes::new();
    let mut offset = 0_u64;
    loop {
        sleep_until(started + Duration::from_millis(offset.saturating_mul(1000) / BYTES_PER_SECOND)).await;
        let source = Arc::clone(&source);
        let (data, next) = blocking(move || source.chunk(&cursor, CHUNK_BYTES)).await??;
        let end = offset + data.len() as u64;
        let chunk = pb::SnapshotChunk {
            offset,
            crc32c: crc32c::crc32c(&data),
            last: next.is_none(),
            data,
            ..head.clone()
        };
        let reply = deliver(chunk.encode_to_vec().into(), &send).await?;
        match next {
            _ if reply.installed => return Ok(reply),
            Some(next) if reply.received == end => cursor = next,
            _ => return Err(SendError::Restarted),
        }
        offset = end;
    }
}

async fn deliver<F: Future<Output = Result<Bytes, CallError>>>(
    chunk: Bytes,
    send: impl Fn(Bytes) -> F,
) -> Result<pb::SnapshotReply, SendError> {
    let began = Instant::now();
    loop {
        match send(chunk.clone()).await {
            Ok(body) => return Ok(pb::SnapshotReply::decode(body)?),
            // A full receiver has dropped its part, and a later snapshot may be smaller.
            Err(error) if is_full(&error) || began.elapsed() >= RETRY_TIMEOUT => return Err(error.into()),
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

fn is_full(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status, .. } if *status == Status::StorageFull)
}

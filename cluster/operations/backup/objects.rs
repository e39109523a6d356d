//! The cold tier's objects in a group's file. They follow the store's chunks, each in a frame of its own:
//!
//! ```text
//! 0xff (1) | id (32 hexadecimal digits) | object
//! ```
//!
//! So a backup does not depend on the cluster's bucket. No chunk begins with `0xff`, as no table has that number.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use backon::{ConstantBuilder, Retryable as _};
use bytes::{Bytes, BytesMut};
use futures_util::future::try_join_all;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use weir_budget::{Client, Cost, compute};
use weir_storage::catalog::Piece;
use weir_storage::features::tier::{Command, Extent, Object, ObjectId, index_bytes};

use super::frames::{compressed_frame, frame_of};
use super::stream::Origin;
use crate::base::work::WorkProgress;
use crate::features::tier::Tier;
use crate::replication::group::Group;

const MARK: u8 = 0xff;

/// How a download keeps its group from deleting objects.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hold {
    /// A shorter download goes without a hold.
    pub(super) delay: Duration,
    /// The time for which each renewal lasts. An erasure has to wait until a hold ends.
    pub(super) longest: Duration,
}

impl Hold {
    pub(crate) const FULL_BACKUP: Self = Self {
        delay: Duration::ZERO,
        longest: Duration::from_secs(60),
    };
}

/// The longest time for which a read is retried. The backup command waits longer for a piece, so it receives the error.
const MAX_RETRY_TIME: Duration = Duration::from_secs(120);

/// The object in a frame's body; `None` for a chunk of the store.
pub(super) fn parse(body: &Bytes) -> Option<(ObjectId, Bytes)> {
    let id = body.strip_prefix(&[MARK])?.get(..ObjectId::DIGITS)?;
    let id = ObjectId::parse(std::str::from_utf8(id).ok()?)?;
    Some((id, body.slice(1 + ObjectId::DIGITS..)))
}

/// The parts of an object that are sent. Without any, it is sent whole.
fn extents_of(origin: &Origin, id: ObjectId) -> &[Extent] {
    let start = origin.extents.partition_point(|extent| extent.object < id);
    let end = origin.extents.partition_point(|extent| extent.object <= id);
    &origin.extents[start..end]
}

/// How much an object adds to a download, before the download's own compression.
pub(super) fn sent_bytes(origin: &Origin, object: &Object) -> u64 {
    match extents_of(origin, object.id) {
        [] => object.bytes,
        extents => extents.iter().map(|extent| extent.decoded_bytes()).sum(),
    }
}

/// Verifies each object, and sends it as a frame.
pub(super) async fn send(
    tier: &Tier,
    origin: &Origin,
    objects: &[Object],
    began: Instant,
    client: &mpsc::Sender<io::Result<Bytes>>,
    work: &WorkProgress,
) -> io::Result<()> {
    let fetch_frame = |object: Object| async move {
        let id = object.id;
        let frame = match extents_of(origin, id) {
            [] => object_frame(tier, origin, object, began).await?,
            extents => rows_frame(tier, origin, extents, began).await?,
        };
        let Some(frame) = frame else {
            // After this check, the next attempt finds the intact blocks in a new object, or reports the lost streams.
            if let Some((group, _)) = &origin.group
                && let Some(check) = tier.of(Arc::clone(group)).and_then(|tier| tier.start_verification(id))
            {
                let _ = check.await;
            }
            return Err(io::Error::other(format!("the object {id} is missing or damaged")));
        };
        Ok(frame)
    };
    // One object is downloaded while another is verified. No download is open while a slow client holds up the frames.
    for pair in objects.chunks(2) {
        for frame in try_join_all(pair.iter().copied().map(fetch_frame)).await? {
            client.send(Ok(frame)).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        work.advance(pair.iter().map(|object| sent_bytes(origin, object)).sum());
    }
    Ok(())
}

/// `None` if the object is missing or damaged.
async fn object_frame(tier: &Tier, origin: &Origin, object: Object, began: Instant) -> io::Result<Option<Bytes>> {
    let Some(data) = with_retries(began, || tier.client.get(origin.folder, object)).await? else {
        return Ok(None);
    };
    // An object with an index has compressed blocks.
    let compresses = index_bytes(&data).is_none();
    let cost = if compresses {
        Cost::encoding(data.len())
    } else {
        Cost::copying(data.len())
    };
    let frame = compute(Client::node(), cost, move || {
        let id = object.id.to_string();
        let parts = [&[MARK], id.as_bytes(), &data];
        if compresses {
            compressed_frame(&parts.concat())
        } else {
            frame_of(&parts)
        }
    });
    Ok(Some(frame.await))
}

/// The rows of some extents of one object, as a chunk. `None` if any is missing or damaged.
async fn rows_frame(tier: &Tier, origin: &Origin, extents: &[Extent], began: Instant) -> io::Result<Option<Bytes>> {
    let blocks = with_retries(began, || tier.client.get_blocks(origin.folder, extents)).await?;
    let blocks = Vec::from_iter(extents.iter().map(|extent| extent.stream_id).zip(blocks));
    let bytes: u64 = extents.iter().map(|extent| extent.decoded_bytes()).sum();
    let frame = compute(Client::node(), Cost::encoding(bytes as usize), move || {
        let mut chunk = BytesMut::new();
        for (stream_id, block) in blocks {
            Piece::of_block(stream_id, block?)
                .iter()
                .for_each(|piece| piece.put(&mut chunk));
        }
        Some(compressed_frame(&chunk))
    });
    Ok(frame.await)
}

/// Retries `read` for as long as the download has already run since `began`, because a failure restarts the download.
async fn with_retries<T, E, F: Future<Output = Result<T, E>>>(began: Instant, read: impl FnMut() -> F) -> Result<T, E> {
    let deadline = Instant::now() + began.elapsed().min(MAX_RETRY_TIME);
    let every_second = ConstantBuilder::new().without_max_times();
    read.retry(every_second).when(|_| Instant::now() < deadline).await
}

/// Keeps the group from deleting objects until this future is dropped, as a backup may take longer than their grace period. If
/// the hold fails, the backup may fail too, but it never completes with an object missing.
pub(super) async fn hold(tier: &Tier, group: &Arc<Group>, hold: Hold) {
    let Some(options) = &tier.options else { return };
    let grace = options.grace.min(hold.longest);
    sleep(hold.delay.min(grace / 4)).await;
    loop {
        let command = Command {
            hold_ms: grace.as_millis() as u64,
            ..Command::default()
        };
        let _ = group.writer.propose(Client::node(), command).await;
        sleep(grace / 4).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn download_retries_up_to_its_elapsed_time() {
        for (has_run, outage, survives) in [(0, 1, false), (60, 50, true), (60, 70, false), (3600, 130, false)] {
            let began = Instant::now();
            sleep(Duration::from_secs(has_run)).await;
            let back_at = Instant::now() + Duration::from_secs(outage);
            let read = || async { (Instant::now() >= back_at).then_some(()).ok_or(()) };
            assert_eq!(with_retries(began, read).await.is_ok(), survives, "{has_run} {outage}");
        }
    }
}

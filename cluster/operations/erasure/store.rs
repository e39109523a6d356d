//! Erases one store, by copying what is live into a new file.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_storage::{Dropped, Erasure, ScrubCursor, StorageError};

use super::error::{DAMAGED, EraseError, REPLACED};
use super::{Eraser, catch_up};
use crate::base::work::WorkProgress;
use crate::features::tier::OnUpload;
use crate::operations::repair::scrub_step;
use crate::replication::group::{Group, LocalReplica};

/// A store is copied at most this fast, and for at most half of the time.
const BYTES_PER_SECOND: u64 = 64 << 20;
const MIN_PAUSE: Duration = Duration::from_millis(5);

impl Eraser {
    /// `erased` is the last result for this replica. If nothing was dropped since, the store is only scrubbed. The caller holds
    /// [`Eraser::copying`].
    pub(super) async fn erase_store(
        &self,
        group: &Group,
        erased: Dropped,
        on_bytes: OnUpload<'_>,
        work: &WorkProgress,
    ) -> Result<Dropped, EraseError> {
        work.step("rewriting");
        catch_up(group).await?;
        // Neither may be held between steps, as closing a replica waits for that.
        let weak = |local: Arc<LocalReplica>| (Arc::downgrade(&local.machine), Arc::downgrade(&local.machine.store()));
        let (machine, store) = group.host.local().map(weak).ok_or(REPLACED)?;
        let mut erasure = Erasure::after(erased);
        let store_bytes = group.host.store_bytes();
        let disk = &self.manager.context().disk;
        loop {
            let (machine, store) = machine.upgrade().zip(store.upgrade()).ok_or(REPLACED)?;
            let before = erasure.rewritten_bytes();
            let began = Instant::now();
            let lacks_space = before > 0 && !disk.has_plenty();
            let step = blocking(move || {
                if lacks_space {
                    return Err(EraseError::NoSpace);
                }
                let is_current = || Arc::ptr_eq(&machine.store(), &store);
                match machine.replace_file(|store| is_current().then(|| store.erase(&mut erasure))) {
                    Some(Ok(())) => Ok(erasure),
                    Some(Err(StorageError::Full)) => Err(EraseError::NoSpace),
                    Some(Err(error)) => Err(EraseError::Storage(error)),
                    None => Err(REPLACED.into()),
                }
            });
            erasure = step.await??;
            let bytes = erasure.rewritten_bytes() - before;
            on_bytes(bytes);
            work.set(erasure.rewritten_bytes(), store_bytes);
            if let Some(dropped) = erasure.result() {
                if erasure.rewritten_bytes() == 0 {
                    verify_skipped(group, work).await?;
                }
                return Ok(dropped);
            }
            // A complete copy waits for a checkpoint, which a busy group makes only rarely by itself.
            if before > 0 && bytes == 0 {
                group.host.checkpoint().await;
            }
            let at_rate = Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND);
            sleep(began.elapsed().max(at_rate).max(MIN_PAUSE)).await;
        }
    }
}

/// A store that was not copied may have been replaced or overwritten, as with a copy from before its last erasure.
async fn verify_skipped(group: &Group, work: &WorkProgress) -> Result<(), EraseError> {
    work.step("verifying");
    let mut cursor = ScrubCursor::default();
    while !cursor.is_done() {
        let step = scrub_step(group, &mut cursor).await?.ok_or(REPLACED)?;
        let scrubbed = step.result.map_err(EraseError::Storage)?;
        if !scrubbed.damage.is_empty() {
            return Err(DAMAGED);
        }
        work.advance(scrubbed.bytes);
        sleep(step.took.max(MIN_PAUSE)).await;
    }
    catch_up(group).await?;
    Ok(())
}

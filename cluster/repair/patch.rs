//! Repairs a store when no replica can provide a whole copy.
//!
//! Payload never changes, so each damaged range can come from any replica that has it intact. The store is then rewritten, which
//! also leaves behind the damage of streams that were deleted.

use std::sync::Arc;

use weir_consensus::blocking::blocking;
use weir_proto::control::{CopyRows, copy_request::Request};
use weir_storage::{RowRange, Storage};

use super::source::Source;
use super::{RepairError, Repairs};
use crate::group::{Group, MAX_COPIED_ROWS_BYTES};

/// Damaged ranges that one attempt patches.
const MAX_RANGES: usize = 4096;

impl Repairs {
    pub(super) async fn patch(&self, group: &Group) -> Result<(), RepairError> {
        // Ranges end at the row boundaries of this store. A snapshot may replace it with one that has others.
        let store = group.local().ok_or(RepairError::NoIntactCopy)?.machine.store();
        let mut lost = Vec::new();
        let scrubbed = self.scrub_store(group, |step| {
            lost.extend(step.damage.into_iter().filter_map(|damage| damage.rows));
            lost.truncate(MAX_RANGES);
        });
        scrubbed.await?;
        let sources = Source::all(&self.manager.context().peers, group);
        let mut patched = Ok(());
        // A range without an intact copy does not keep the others from being repaired.
        for range in lost {
            patched = patched.and(patch_range(&store, &sources, range).await);
        }
        patched?;
        self.rewrite(group).await
    }

    /// Copies the open store into a new file.
    pub(super) async fn rewrite(&self, group: &Group) -> Result<(), RepairError> {
        let local = group.local().ok_or(RepairError::NoIntactCopy)?;
        // A store is copied as of a checkpoint.
        local.replica.checkpoint(true).await.map_err(std::io::Error::other)?;
        let disk = Arc::clone(&self.manager.context().disk);
        let rewritten = blocking(move || {
            local.machine.replace_file(|store| {
                let store = store.replica().ok_or(RepairError::NoIntactCopy)?;
                if !disk.has_room_for(store.copy_bytes()?) {
                    return Err(RepairError::NoSpace);
                }
                store.rewrite()?.then_some(()).ok_or(RepairError::NoIntactCopy)
            })
        });
        rewritten.await?
    }
}

async fn patch_range(store: &Arc<dyn Storage>, sources: &[Source<'_>], range: RowRange) -> Result<(), RepairError> {
    let RowRange { stream_id, positions } = range;
    'parts: for from in positions.clone().step_by(MAX_COPIED_ROWS_BYTES as usize) {
        let until = positions.end.min(from + MAX_COPIED_ROWS_BYTES);
        for source in sources {
            if let Ok(reply) = source.copy(Request::Rows(CopyRows { stream_id, from, until })).await {
                let store = Arc::clone(store);
                let positions = from..until;
                let range = RowRange { stream_id, positions };
                blocking(move || store.require_replica()?.patch_rows(&range, reply.data)).await??;
                continue 'parts;
            }
        }
        return Err(RepairError::NoIntactCopy);
    }
    Ok(())
}

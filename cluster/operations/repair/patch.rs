//! Repairs a store when no replica can provide a complete, intact copy.
//!
//! Payload never changes, so each damaged range can come from any replica that has it intact. The store is then rewritten, which
//! also drops the damaged rows of deleted streams.

use std::sync::Arc;

use weir_consensus::blocking::blocking;
use weir_proto::control::{CopyRows, copy_request::Request};
use weir_storage::RowRange;
use weir_storage::contract::Storage;

use super::Repairs;
use crate::operations::copy::{CopyError, Source};
use crate::replication::group::{Group, MAX_COPIED_ROWS_BYTES};

/// How many damaged ranges one attempt patches at most.
const MAX_RANGES: usize = 4096;

impl Repairs {
    pub(super) async fn patch(&self, group: &Group) -> Result<(), CopyError> {
        // Ranges end at the row boundaries of this store. A snapshot may replace it with a store that has other boundaries.
        let store = group.host.local().ok_or(CopyError::NoSource)?.machine.store();
        let mut lost = Vec::new();
        let scrub = self.scrub_store(group, |step| {
            lost.extend(step.damage.into_iter().filter_map(|damage| damage.rows));
            lost.truncate(MAX_RANGES);
        });
        scrub.await?;
        let sources = Source::all(&self.manager.context().peers, group);
        let mut first_error = None;
        // A range without an intact copy does not keep the others from being repaired.
        for range in lost {
            if let Err(error) = patch_range(&store, &sources, range).await {
                first_error.get_or_insert(error);
            }
        }
        if let Some(error) = first_error {
            return Err(error);
        }
        self.rewrite(group).await
    }

    /// Copies the open store into a new file.
    pub(super) async fn rewrite(&self, group: &Group) -> Result<(), CopyError> {
        let local = group.host.local().ok_or(CopyError::NoSource)?;
        // A store is copied as of a checkpoint.
        local
            .replica
            .checkpointer
            .checkpoint()
            .await
            .map_err(std::io::Error::other)?;
        let disk = Arc::clone(&self.manager.context().disk);
        let _rewriting = self.manager.context().disk.shrinking.lock().await;
        let rewrite = blocking(move || {
            local.machine.replace_file(|store| {
                let store = store.replica().ok_or(CopyError::NoSource)?;
                let copy_bytes = store.copy_bytes()?;
                if let (false, Some(room)) = (disk.has_room_for(copy_bytes), disk.room()) {
                    let missing_bytes = (copy_bytes + room.reserved_bytes).saturating_sub(room.free_bytes);
                    return Err(CopyError::NoRoom { missing_bytes });
                }
                if store.rewrite()? {
                    Ok(())
                } else {
                    Err(CopyError::NoSource)
                }
            })
        });
        rewrite.await?
    }
}

async fn patch_range(store: &Arc<dyn Storage>, sources: &[Source], range: RowRange) -> Result<(), CopyError> {
    let RowRange { stream_id, positions } = range;
    'parts: for from in positions.clone().step_by(MAX_COPIED_ROWS_BYTES as usize) {
        let until = positions.end.min(from + MAX_COPIED_ROWS_BYTES);
        for source in sources {
            if let Ok(reply) = source.fetch(Request::Rows(CopyRows { stream_id, from, until })).await {
                let store = Arc::clone(store);
                let positions = from..until;
                let range = RowRange { stream_id, positions };
                blocking(move || store.require_replica()?.patch_rows(&range, reply.data)).await??;
                continue 'parts;
            }
        }
        return Err(CopyError::NoSource);
    }
    Ok(())
}

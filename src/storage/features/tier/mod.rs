//! The cold tier in a store: which payload is in which object of a bucket. The store never talks to the bucket.
//!
//! | file | contents |
//! |---|---|
//! | `key` | the keys of entries |
//! | `index` | extents, objects and their totals |
//! | `bucket` | what a group records about its bucket: the location, other clusters' objects, the progress of scrubs |
//! | `object` | the format of an object |
//! | `scan` | finds the streams that have something to upload or to recall |
//! | `pack` | builds an object |
//! | `publish` | adds an uploaded object to the index, and frees the rows that it replaces |
//! | `check` | the costly checks that tiered payload has an object |
//! | `collect` | drops the extents of trimmed and removed streams, and forgets deleted objects |
//! | `cut` | cuts blocks to what a trim has left |
//! | `recall` | turns extents into rows again |
//! | `lost` | extents that the bucket has lost, and the streams that they belong to |
//! | `salvage` | rebuilds lost blocks from other objects and from backups |
//! | `rebuild` | builds objects and their index for a restored store |
//! | `split` | the index of a split's child |
//! | `read` | reads through blocks that the caller has fetched |
//! | `boundary` | finds message boundaries without the bucket |
//!
//! Invariants:
//! - A stream's tiered bytes are a prefix of its own bytes. Each of them that is not freed is in exactly one extent.
//! - An object is published only in the epoch that its id names. So an object of an earlier epoch of the same lineage that is
//!   not in the index is permanently an orphan.
//! - An object without extents never gets one again, so any node may delete it, unless another cluster may share it.
//! - A block's checksum never changes, wherever the block moves, and whether or not it is compressed there.

pub(crate) mod boundary;
mod bucket;
mod check;
mod collect;
pub(crate) mod cut;
mod index;
mod key;
pub(crate) mod lost;
mod object;
pub(crate) mod pack;
mod publish;
pub(crate) mod read;
mod rebuild;
pub(crate) mod recall;
mod salvage;
pub(crate) mod scan;
pub(crate) mod split;

pub use self::boundary::local_boundary;
pub use self::bucket::{BucketState, UPLOAD_BITS, bucket_state};
pub(crate) use self::bucket::{update, upgrade};
pub use self::collect::{dead_objects, has_dead_ranges};
pub(crate) use self::collect::{freed, removed};
pub use self::cut::{Cut, CutPage, origins, scan_cuts};
pub(crate) use self::index::Indexed;
pub use self::index::{
    State, contents, current_extent, extents_in, live_objects, live_objects_from, object, objects_with_dead_blocks,
    published_with, repack_queue, rewrite_queue, state,
};
pub(crate) use self::key::Key;
pub use self::lost::{LostPage, LostStream, is_lost, lost_extents, scan_lost};
pub use self::object::{HEADER_BYTES, index_bytes, read_index};
pub use self::pack::{MAX_BLOCK_BYTES, OBJECT_BYTES, OBJECT_EXTENTS, Pack, pack};
pub(crate) use self::rebuild::Rebuild;
pub use self::recall::last_extents;
pub use self::salvage::Salvage;
pub use self::scan::{Candidate, ScanPage, scan_tier};
pub use self::split::{LeavingPage, scan_leaving};
use crate::overlay::Overlay;
use crate::types::entry;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
pub use crate::types::tier::{
    Block, Blocks, BoundaryQuery, Command, Extent, LocalBoundary, Missing, Object, ObjectId, Part, Publish, Recall,
    TIERED, Update,
};

/// One command's access to the index.
struct Index<'a, 'b> {
    overlay: &'a mut Overlay<'b>,
    state: State,
    bucket: BucketState,
    /// The steady clock, in milliseconds.
    now: u64,
}

/// Runs a command on the index, and stores the states that it has changed.
fn change(
    overlay: &mut Overlay<'_>,
    at: Moment,
    command: impl FnOnce(&mut Index<'_, '_>) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    let state: State = overlay.entry(&Key::State.encode())?.unwrap_or_default();
    let bucket: BucketState = overlay.entry(&Key::Bucket.encode())?.unwrap_or_default();
    let mut index = Index {
        overlay,
        state,
        bucket: bucket.clone(),
        now: at.steady.as_millis(),
    };
    command(&mut index)?;
    if index.state.objects == 0 {
        index.bucket.forget_location();
    }
    // A default state is stored as no entry, whether it was never changed or has returned to the default.
    let unless_initial = |value: Option<bytes::Bytes>| value.filter(|value| !value.is_empty());
    if index.state != state {
        let value = unless_initial(entry::encode(&index.state));
        index.overlay.put_entry(Key::State.encode(), value);
    }
    if index.bucket != bucket {
        let value = unless_initial(entry::encode(&index.bucket));
        index.overlay.put_entry(Key::Bucket.encode(), value);
    }
    Ok(())
}

pub(crate) fn apply(overlay: &mut Overlay<'_>, command: Command, at: Moment) -> Result<(), StorageError> {
    change(overlay, at, |index| {
        let state = &mut index.state;
        let was_recalling = state.recalls;
        state.recalls = command.set_recalls.unwrap_or(was_recalling);
        if command.fence || state.recalls != was_recalling {
            state.epoch += 1;
        }
        if command.hold_ms > 0 {
            state.held_until = state.held_until.max(index.now.saturating_add(command.hold_ms));
        }
        if !state.recalls
            && let Some(publish) = command.publish
        {
            index.publish(publish)?;
        }
        for recall in command.recalls {
            index.recall(recall)?;
        }
        index.collect(command.collect as usize)?;
        for id in command.forget {
            index.forget(id)?;
        }
        Ok(())
    })
}

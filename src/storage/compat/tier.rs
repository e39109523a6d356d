//! The released paths of `features/tier`, whose queries take the released trait.

use std::ops::Range;

use super::storage::Storage;
pub use super::texts::TIERED;
use super::to_contract::Released;
use crate::features::tier;
pub use crate::features::tier::{
    Block, Blocks, BoundaryQuery, BucketState, Candidate, Command, Cut, CutPage, Extent, HEADER_BYTES, LeavingPage,
    LocalBoundary, LostPage, LostStream, MAX_BLOCK_BYTES, Missing, OBJECT_BYTES, OBJECT_EXTENTS, Object, ObjectId,
    Pack, Part, Publish, Recall, Salvage, ScanPage, State, UPLOAD_BITS, Update, index_bytes, read_index,
};
use crate::types::error::StorageError;

/// See [`tier::bucket_state`].
pub fn bucket_state(storage: &dyn Storage) -> Result<BucketState, StorageError> {
    tier::bucket_state(&Released(storage))
}

/// See [`tier::has_dead_ranges`].
pub fn has_dead_ranges(storage: &dyn Storage) -> Result<bool, StorageError> {
    tier::has_dead_ranges(&Released(storage))
}

/// See [`tier::dead_objects`].
pub fn dead_objects(storage: &dyn Storage, at_ms: u64, limit: usize) -> Result<Vec<ObjectId>, StorageError> {
    tier::dead_objects(&Released(storage), at_ms, limit)
}

/// See [`tier::origins`].
pub fn origins(storage: &dyn Storage, extents: &[Extent]) -> Result<Vec<Extent>, StorageError> {
    tier::origins(&Released(storage), extents)
}

/// See [`tier::state`].
pub fn state(storage: &dyn Storage) -> Result<State, StorageError> {
    tier::state(&Released(storage))
}

/// See [`tier::object`].
pub fn object(storage: &dyn Storage, id: ObjectId) -> Result<Option<Object>, StorageError> {
    tier::object(&Released(storage), id)
}

/// See [`tier::live_objects`].
pub fn live_objects(storage: &dyn Storage, limit: usize) -> Result<Vec<ObjectId>, StorageError> {
    tier::live_objects(&Released(storage), limit)
}

/// See [`tier::live_objects_from`].
pub fn live_objects_from(storage: &dyn Storage, first: ObjectId, limit: usize) -> Result<Vec<Object>, StorageError> {
    tier::live_objects_from(&Released(storage), first, limit)
}

/// See [`tier::rewrite_queue`].
pub fn rewrite_queue(storage: &dyn Storage, limit: usize) -> Result<Vec<Object>, StorageError> {
    tier::rewrite_queue(&Released(storage), limit)
}

/// See [`tier::repack_queue`].
pub fn repack_queue(storage: &dyn Storage, limit: usize) -> Result<Vec<Object>, StorageError> {
    tier::repack_queue(&Released(storage), limit)
}

/// See [`tier::current_extent`].
pub fn current_extent(storage: &dyn Storage, extent: &Extent) -> Result<Option<Extent>, StorageError> {
    tier::current_extent(&Released(storage), extent)
}

/// See [`tier::extents_in`].
pub fn extents_in(storage: &dyn Storage, id: ObjectId) -> Result<Vec<Extent>, StorageError> {
    tier::extents_in(&Released(storage), id)
}

/// See [`tier::published_with`].
pub fn published_with(storage: &dyn Storage, id: ObjectId) -> Result<Vec<Extent>, StorageError> {
    tier::published_with(&Released(storage), id)
}

/// See [`tier::contents`].
pub fn contents(storage: &dyn Storage, id: ObjectId) -> Result<Vec<(u64, u64)>, StorageError> {
    tier::contents(&Released(storage), id)
}

/// See [`tier::objects_with_dead_blocks`].
pub fn objects_with_dead_blocks(storage: &dyn Storage) -> Result<Vec<ObjectId>, StorageError> {
    tier::objects_with_dead_blocks(&Released(storage))
}

/// See [`tier::is_lost`].
pub fn is_lost(storage: &dyn Storage, extent: &Extent) -> Result<bool, StorageError> {
    tier::is_lost(&Released(storage), extent)
}

/// See [`tier::lost_extents`].
pub fn lost_extents(storage: &dyn Storage, after: (u64, u64), limit: usize) -> Result<Vec<Extent>, StorageError> {
    tier::lost_extents(&Released(storage), after, limit)
}

/// See [`tier::last_extents`].
pub fn last_extents(
    storage: &dyn Storage,
    stream_id: u64,
    tiered: Range<u64>,
    limits: (usize, u64),
) -> Result<Vec<Extent>, StorageError> {
    tier::last_extents(&Released(storage), stream_id, tiered, limits)
}

impl Salvage {
    /// See [`Self::for_store`].
    pub fn in_store(storage: &dyn Storage, wanted: &[Extent]) -> Result<Self, StorageError> {
        Self::for_store(&Released(storage), wanted)
    }
}

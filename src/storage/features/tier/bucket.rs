//! The state that a group records about its bucket, from version 6 of the rules on, and the command that changes it.

use weir_protocol::Feature;

use super::index::get;
use super::{Key, ObjectId, Publish, Update, change};
use crate::contract::Storage;
use crate::overlay::Overlay;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::version::RulesVersion;

/// The limit of [`BucketState::suspects`]. It is low because every command of the tier reads the list.
const MAX_SUSPECTS: usize = 256;

/// The limit of [`BucketState::uploads`].
const MAX_UPLOADERS: usize = 64;

/// From version 7 on, this many low bits of an id's random part count the uploads of a process. The others are drawn once.
pub const UPLOAD_BITS: u32 = 24;

fn is_same_uploader(one: u64, other: u64) -> bool {
    one >> UPLOAD_BITS == other >> UPLOAD_BITS
}

/// The state that a group records about its bucket.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BucketState {
    /// The URL of the bucket with the group's objects. Empty if the group has none, or if its objects from version 5 have not
    /// been located yet.
    #[prost(string, tag = "1")]
    pub location: String,
    /// Whether another cluster may still use the objects of earlier lineages, as after a recovery.
    #[prost(bool, tag = "2")]
    pub is_shared: bool,
    /// How many objects of other lineages were in the last listing, but not in the index.
    #[prost(uint64, tag = "3")]
    pub unknown_objects: u64,
    /// The payload in lost extents.
    #[prost(uint64, tag = "4")]
    pub lost_bytes: u64,
    /// When the last periodic scrub began, in milliseconds of the steady clock.
    #[prost(uint64, tag = "5")]
    pub scrubbed_at: u64,
    /// The object at which the verification of checksums continues. `None` after the last.
    #[prost(message, optional, tag = "6")]
    pub verify_from: Option<ObjectId>,
    /// Nothing that was dropped before this time is in the objects, in milliseconds of the wall clock. 0 without a location.
    #[prost(uint64, tag = "7")]
    pub erased_at: u64,
    /// Some objects that a node cannot read, and could not record as lost.
    #[prost(message, repeated, tag = "8")]
    pub suspects: Vec<ObjectId>,
    /// The lineages of the clusters that this one was recovered from, the oldest first.
    #[prost(uint32, repeated, tag = "9")]
    pub ancestors: Vec<u32>,
    /// The last upload that each recent uploader has begun, as the random part of its id. From version 7 on.
    #[prost(fixed64, repeated, tag = "10")]
    pub uploads: Vec<u64>,
    /// The uploads of earlier epochs began before the group recorded them.
    #[prost(uint64, tag = "11")]
    pub unrecorded_before: u64,
}

impl BucketState {
    /// Whether this group's log has begun the upload of an object. A copy of the cluster has other uploaders, and knows of no
    /// upload after the moment at which it was made.
    #[must_use]
    pub fn has_begun(&self, id: ObjectId) -> bool {
        let mut uploads = self.uploads.iter();
        uploads.any(|last| is_same_uploader(*last, id.random) && id.random <= *last)
    }

    fn begin_upload(&mut self, upload: u64) {
        let earlier = self.uploads.iter().filter(|last| is_same_uploader(**last, upload));
        let last = earlier.copied().fold(upload, u64::max);
        self.uploads.retain(|other| !is_same_uploader(*other, upload));
        self.uploads.push(last);
        self.uploads.drain(..self.uploads.len().saturating_sub(MAX_UPLOADERS));
    }

    /// Whether an ancestor that had the `inherited` object's blocks has written the `other` one. Then they have the same bytes
    /// at the same position of a stream.
    #[must_use]
    pub fn shares_history(&self, inherited: ObjectId, other: ObjectId) -> bool {
        let mut since = self
            .ancestors
            .iter()
            .skip_while(|lineage| **lineage != inherited.lineage());
        since.any(|lineage| *lineage == other.lineage())
    }

    /// Whether an object may be unreadable for a node. True for every object while [`Self::suspects`] is full.
    #[must_use]
    pub fn doubts(&self, id: ObjectId) -> bool {
        self.suspects.len() >= MAX_SUSPECTS || self.suspects.contains(&id)
    }

    /// A group without objects may use any bucket.
    pub(super) fn forget_location(&mut self) {
        self.location = String::new();
        self.scrubbed_at = 0;
        self.verify_from = None;
        self.erased_at = 0;
        self.suspects.clear();
    }
}

/// Ends the epoch of the uploads that were not recorded, when a group switches to rules that record them. Must precede that.
pub(crate) fn upgrade(overlay: &mut Overlay<'_>, to: RulesVersion, at: Moment) -> Result<(), StorageError> {
    let from = overlay.rules();
    if !from.has(Feature::ColdTier) || from.has(Feature::BucketOwner) || !to.has(Feature::BucketOwner) {
        return Ok(());
    }
    change(overlay, at, |index| {
        index.state.epoch += 1;
        index.bucket.unrecorded_before = index.state.epoch;
        Ok(())
    })
}

pub(crate) fn update(overlay: &mut Overlay<'_>, update: Update, at: Moment) -> Result<(), StorageError> {
    let records_uploads = overlay.rules().has(Feature::BucketOwner);
    change(overlay, at, |index| {
        let state = &mut index.state;
        let bucket = &mut index.bucket;
        if let Some(lineage) = update.begin_lineage.filter(|lineage| *lineage != state.lineage()) {
            bucket.ancestors.push(state.lineage());
            state.epoch = u64::from(lineage) << u32::BITS;
            if records_uploads {
                // A lineage's first epoch is for the copies that splits make.
                state.epoch += 1;
                bucket.unrecorded_before = 0;
            }
            bucket.is_shared = true;
        }
        if let Some(upload) = update.begin_upload
            && records_uploads
        {
            bucket.begin_upload(upload);
        }
        if update.unshare {
            bucket.is_shared = false;
        }
        if update.relocate || state.objects == 0 {
            bucket.location = update.location;
            bucket.scrubbed_at = index.now;
            if bucket.erased_at == 0 {
                bucket.erased_at = at.wall.as_millis();
            }
        } else if bucket.location != update.location {
            return Ok(());
        }
        let only_moves = |publish: &Publish| publish.parts.iter().all(|part| part.from.is_some());
        if let Some(publish) = update.publish.filter(|publish| !state.recalls || only_moves(publish)) {
            index.publish(publish)?;
        }
        for extent in &update.lost {
            index.set_lost(extent, true)?;
        }
        for extent in update.found.iter().filter(|extent| !extent.is_gap()) {
            index.set_lost(extent, false)?;
        }
        for id in update.damaged {
            index.set_damaged(id)?;
        }
        let bucket = &mut index.bucket;
        if let Some(count) = update.unknown_objects {
            bucket.unknown_objects = count;
        }
        if let Some(erased_at) = update.erased_at {
            bucket.erased_at = erased_at;
        }
        bucket
            .suspects
            .retain(|id| !update.cleared.contains(id) && !update.suspected.contains(id));
        bucket.suspects.extend(update.suspected);
        bucket.suspects.truncate(MAX_SUSPECTS);
        if update.begin_scrub {
            bucket.scrubbed_at = index.now;
            bucket.verify_from.get_or_insert_default();
        }
        if let Some(id) = update.verify_from {
            bucket.verify_from = Some(id);
        }
        if update.end_scrub {
            bucket.verify_from = None;
        }
        Ok(())
    })
}

/// Reads a store's [`BucketState`].
///
/// # Errors
/// If the store cannot be read.
pub fn bucket_state(storage: &dyn Storage) -> Result<BucketState, StorageError> {
    Ok(get(storage, Key::Bucket)?.unwrap_or_default())
}

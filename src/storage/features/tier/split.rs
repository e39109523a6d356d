//! The index of a split's child. The child gets its own copy of every object that has one of its extents, so no object is
//! ever shared between two groups. Both groups repack theirs when they are mostly dead.

use std::collections::{BTreeMap, BTreeSet};

use weir_mutant::Mutant;
use weir_protocol::StreamName;
use xxhash_rust::xxh3::xxh3_64;

use super::index::{Condition, Contents};
use super::{BucketState, Extent, Key, Object, ObjectId, State};
use crate::contract::Replication;
use crate::features::split::Split;
use crate::features::split::gather::Stores;
use crate::features::split::output::Output;
use crate::overlay::Overlay;
use crate::types::damage::continue_if;
use crate::types::entry::{self, ChangedEntries};
use crate::types::error::StorageError;
use crate::types::view::View;

/// How many records one page of [`leaving_objects`] reads.
const PAGE_STREAMS: usize = 4096;

/// A page of [`crate::features::tier::scan_leaving`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeavingPage {
    /// The objects that have an extent of a leaving stream.
    pub objects: BTreeSet<ObjectId>,
    /// The name after which the next page begins; `None` after the last.
    pub next: Option<StreamName>,
}

impl ObjectId {
    /// The id of this object's copy for the child of a split. `lineage` is the parent's.
    ///
    /// No two splits share an id, and its epoch is before the child's first. So the child of a later split treats the
    /// objects that an aborted split has left in the folder as orphans.
    #[must_use]
    pub fn in_child(self, split_id: u64, lineage: u32) -> Self {
        Self {
            epoch: u64::from(lineage) << u32::BITS,
            random: xxh3_64(format!("{split_id} {self}").as_bytes()),
        }
    }
}

/// Whether all objects can be copied, as far as the group knows.
pub(crate) fn is_intact(overlay: &Overlay<'_>) -> Result<bool, StorageError> {
    let bucket: BucketState = overlay.entry(&Key::Bucket.encode())?.unwrap_or_default();
    Ok(bucket.lost_bytes == 0 && bucket.suspects.is_empty())
}

fn extents(view: &dyn View, stream_id: u64) -> Result<Vec<Extent>, StorageError> {
    let (from, until) = Key::extents(stream_id, 0..u64::MAX);
    entry::decode_all(&view.entries(&from, &until, usize::MAX)?)
}

fn get<M: prost::Message + Default>(view: &dyn View, key: Key) -> Result<Option<M>, StorageError> {
    let (from, until) = entry::only(key.encode());
    Ok(entry::decode_all(&view.entries(&from, &until, 1)?)?.pop())
}

/// The objects that the child needs, for one page of the streams after `after`.
pub fn scan_leaving(store: &dyn Replication, after: Option<&StreamName>) -> Result<LeavingPage, StorageError> {
    match &store.ownership().split {
        Some(split) => store.scan(|view| leaving_objects(view, split, after)),
        None => Ok(LeavingPage::default()),
    }
}

fn leaving_objects(view: &dyn View, split: &Split, after: Option<&StreamName>) -> Result<LeavingPage, StorageError> {
    let mut page = LeavingPage::default();
    let mut visited = 0;
    let mut leaving = Vec::new();
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        if split.moves_to_child(&name) && record.retention.tiered_until > 0 {
            leaving.push(record.id);
        }
        page.next = (visited == PAGE_STREAMS).then_some(name);
        continue_if(page.next.is_none())
    })?;
    for id in leaving {
        page.objects
            .extend(extents(view, id)?.iter().map(|extent| extent.object));
    }
    Ok(page)
}

/// The child's index, while it follows the parent's.
#[derive(Default)]
pub(crate) struct ChildIndex {
    split_id: u64,
    /// The parent's.
    lineage: u32,
    payload_bytes: u64,
    /// The ids of the child's streams that have a tiered prefix.
    tiered: BTreeSet<u64>,
    /// By the child's id of the object.
    copies: BTreeMap<ObjectId, ObjectCopy>,
    /// The streams and the copies whose entries in the child may be out of date.
    stale_streams: BTreeSet<u64>,
    stale_copies: BTreeSet<ObjectId>,
}

/// The child's copy of an object.
#[derive(Default)]
struct ObjectCopy {
    original: ObjectId,
    /// The sizes of the child's blocks, by offset, stream id and end.
    blocks: BTreeMap<(u64, u64, u64), u64>,
    /// The object's size, unless the parent lacked the original.
    bytes: Option<u64>,
}

fn block_key(extent: &Extent) -> (u64, u64, u64) {
    (extent.offset, extent.stream_id, extent.end)
}

impl ChildIndex {
    pub(crate) fn new(split_id: u64) -> Self {
        Self {
            split_id,
            ..Self::default()
        }
    }

    fn id_of(&self, id: ObjectId) -> ObjectId {
        let copy_id = id.in_child(self.split_id, self.lineage);
        weir_mutant::instead(Mutant::ShareObjects, copy_id, || id)
    }

    /// Reads the parent's lineage, on which the ids of all copies depend.
    pub(crate) fn follow_lineage(&mut self, parent: &dyn View) -> Result<(), StorageError> {
        let state: State = get(parent, Key::State)?.unwrap_or_default();
        if state.lineage() != self.lineage {
            self.lineage = state.lineage();
            self.stale_streams.extend(&self.tiered);
        }
        Ok(())
    }

    /// Notes whether the child has a stream with this id and a tiered prefix.
    pub(crate) fn set_tiered(&mut self, stream_id: u64, is_tiered: bool) {
        let has_changed = if is_tiered {
            self.tiered.insert(stream_id)
        } else {
            self.tiered.remove(&stream_id)
        };
        if has_changed {
            self.stale_streams.insert(stream_id);
        }
    }

    /// Notes that the parent's entry with this key has changed.
    pub(crate) fn note_change(&mut self, key: &str) {
        let stream_id = Key::stream_of(key).filter(|id| self.tiered.contains(id));
        self.stale_streams.extend(stream_id);
        let copy_id = Key::object_of(key).map(|id| self.id_of(id));
        self.stale_copies.extend(copy_id);
    }

    /// Brings the extents and dead ranges of the next stream up to date. Returns `false` if all streams are.
    pub(crate) fn update_next_stream(
        &mut self,
        stores: Stores<'_>,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        let Some(stream_id) = self.stale_streams.pop_first() else {
            return Ok(false);
        };
        output.count_key();
        let mut wanted = Vec::new();
        if self.tiered.contains(&stream_id) {
            wanted = extents(stores.parent, stream_id)?;
        }
        let (from, until) = Key::dead_ranges_of(stream_id);
        for (key, _) in stores.child.entries(&from, &until, usize::MAX)? {
            output.put_entry(key, None);
        }
        if !wanted.is_empty() {
            for (key, value) in stores.parent.entries(&from, &until, usize::MAX)? {
                output.put_entry(key, Some(value));
            }
        }
        let stored = extents(stores.child, stream_id)?.into_iter();
        let mut stored = BTreeMap::from_iter(stored.map(|extent| (extent.end, extent)));
        for original in wanted {
            let object = self.id_of(original.object);
            let extent = Extent { object, ..original };
            match stored.remove(&extent.end) {
                Some(old) if old == extent => continue,
                Some(old) => self.remove_block(&old),
                None => {}
            }
            self.add_block(&extent, original.object);
            output.put_entry(extent.key(), entry::encode(&extent));
        }
        for old in stored.values() {
            self.remove_block(old);
            output.put_entry(old.key(), None);
        }
        Ok(true)
    }

    fn add_block(&mut self, extent: &Extent, original: ObjectId) {
        let copy = self.copies.entry(extent.object).or_default();
        copy.original = original;
        copy.blocks.insert(block_key(extent), extent.bytes);
        self.stale_copies.insert(extent.object);
        self.payload_bytes += extent.end - extent.start;
    }

    fn remove_block(&mut self, extent: &Extent) {
        if let Some(copy) = self.copies.get_mut(&extent.object) {
            copy.blocks.remove(&block_key(extent));
        }
        self.stale_copies.insert(extent.object);
        self.payload_bytes -= extent.end - extent.start;
    }

    /// Brings the entries of the next copy of an object up to date. Returns `false` if those of all copies are.
    pub(crate) fn update_next_object(
        &mut self,
        parent: &dyn View,
        output: &mut Output<'_>,
    ) -> Result<bool, StorageError> {
        let Some(id) = self.stale_copies.pop_first() else {
            return Ok(false);
        };
        let Some(copy) = self.copies.get_mut(&id) else {
            return Ok(true);
        };
        if copy.blocks.is_empty() {
            self.copies.remove(&id);
            for key in [Key::Object(id), Key::Contents(id), Key::Repack(id)] {
                output.put_entry(key.encode(), None);
            }
            return Ok(true);
        }
        let original: Option<Object> = get(parent, Key::Object(copy.original))?;
        let condition: Option<Condition> = get(parent, Key::Object(copy.original))?;
        copy.bytes = original.map(|object| object.bytes);
        // Before the fence, the parent may have deleted the object since its extents were read. The next round reads them again.
        let Some((original, Condition { entry_bytes, .. })) = original.zip(condition) else {
            return Ok(true);
        };
        let live_bytes = copy.blocks.values().map(|bytes| bytes + entry_bytes).sum();
        let object = Object {
            id,
            live_bytes,
            ..original
        };
        let condition = Condition {
            entry_bytes,
            ..Condition::default()
        };
        output.put_entry(Key::Object(id).encode(), Some(condition.after(object).into()));
        let (stream_ids, ends) = copy.blocks.keys().map(|(_, stream_id, end)| (*stream_id, *end)).unzip();
        output.put_entry(
            Key::Contents(id).encode(),
            entry::encode(&Contents { stream_ids, ends }),
        );
        let is_repacked = object.is_sparse() || get::<ObjectId>(parent, Key::Repack(copy.original))?.is_some();
        let queued = if is_repacked { entry::encode(&id) } else { None };
        output.put_entry(Key::Repack(id).encode(), queued);
        Ok(true)
    }

    /// Adds the states of the tier and of its bucket.
    pub(crate) fn finish(&self, view: &dyn View, child: &mut ChangedEntries) -> Result<(), StorageError> {
        let parent: State = get(view, Key::State)?.unwrap_or_default();
        let object_bytes: Option<u64> = self.copies.values().map(|copy| copy.bytes).sum();
        let state = State {
            epoch: (u64::from(parent.lineage()) << u32::BITS) + 1,
            recalls: parent.recalls,
            payload_bytes: self.payload_bytes,
            objects: self.copies.len() as u64,
            object_bytes: object_bytes.ok_or_else(|| StorageError::Damaged("an extent has no object".to_owned()))?,
            ..State::default()
        };
        child.insert(Key::State.encode(), entry::encode(&state));
        if state.objects > 0 {
            let parent: BucketState = get(view, Key::Bucket)?.unwrap_or_default();
            let bucket = BucketState {
                location: parent.location,
                scrubbed_at: parent.scrubbed_at,
                erased_at: parent.erased_at,
                ..BucketState::default()
            };
            let value = entry::encode(&bucket).filter(|value| !value.is_empty());
            child.insert(Key::Bucket.encode(), value);
        }
        Ok(())
    }
}

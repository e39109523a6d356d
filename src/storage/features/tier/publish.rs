//! Adds an uploaded object to the index. The streams may have changed since it was packed, so each extent is checked again.

use weir_mutant::Breach;
use weir_protocol::invariant::IS_THOROUGH;
use weir_protocol::{Feature, StreamName};

use super::index::{Condition, Contents};
use super::object::{ENTRY_BYTES, indexed_bytes};
use super::{Extent, Index, Key, OBJECT_BYTES, OBJECT_EXTENTS, Object, ObjectId, Part, Publish};
use crate::types::entry;
use crate::types::error::StorageError;

/// An object below both limits divided by this number is small, and is merged into a later one.
const SMALL_OBJECT_DIVISOR: u64 = 4;

impl Publish {
    pub(super) fn is_small(&self) -> bool {
        let decoded_bytes: u64 = self.parts.iter().map(|part| part.extent.decoded_bytes()).sum();
        self.bytes.max(decoded_bytes) < OBJECT_BYTES / SMALL_OBJECT_DIVISOR
            && (self.parts.len() as u64) < OBJECT_EXTENTS as u64 / SMALL_OBJECT_DIVISOR
    }
}

impl Index<'_, '_> {
    pub(super) fn publish(&mut self, publish: Publish) -> Result<(), StorageError> {
        let id = publish.id;
        let is_known = self.overlay.entry::<Object>(&Key::Object(id).encode())?.is_some();
        if is_known || id.epoch != self.state.epoch {
            return Ok(());
        }
        let has_index = publish
            .parts
            .first()
            .is_some_and(|part| part.extent.offset == indexed_bytes(publish.parts.len()));
        let condition = Condition {
            entry_bytes: if has_index && self.overlay.rules().has(Feature::BucketState) {
                ENTRY_BYTES
            } else {
                0
            },
            ..Condition::default()
        };
        let mut contents = Contents::default();
        let mut live_bytes = 0;
        let mut parts = &publish.parts[..];
        while let Some(Part { extent, stream, from }) = parts.first() {
            let (count, accepted) = match *from {
                Some(from) if !stream.is_empty() && self.overlay.rules().has(Feature::BucketState) => {
                    self.cut(from, parts)?
                }
                Some(from) => single_part(extent, self.release_moved(from, extent)?),
                None => single_part(extent, self.offload(stream, extent)?),
            };
            parts = &parts[count..];
            for extent in Breach::ForgetExtent.instead(accepted, Vec::new) {
                self.overlay.put_entry(extent.key(), entry::encode(&extent));
                contents.stream_ids.push(extent.stream_id);
                contents.ends.push(extent.end);
                live_bytes += extent.bytes + condition.entry_bytes;
            }
        }
        self.overlay
            .put_entry(Key::Contents(id).encode(), entry::encode(&contents));
        if publish.is_small() {
            self.overlay.put_entry(Key::Repack(id).encode(), entry::encode(&id));
        }
        self.state.objects += 1;
        self.state.object_bytes += publish.bytes;
        let object = Object {
            id,
            bytes: publish.bytes,
            checksum: publish.checksum,
            live_bytes,
            dead_at: None,
        };
        self.put_object(object, condition);
        if IS_THOROUGH {
            for parts in publish.parts.chunk_by(|part, next| part.stream == next.stream) {
                self.check_extents(&parts[0].stream)?;
            }
        }
        Ok(())
    }

    /// Subtracts a moved extent from its old object `from`, if it is still there. Returns whether it was.
    fn release_moved(&mut self, from: ObjectId, extent: &Extent) -> Result<bool, StorageError> {
        let old: Option<Extent> = self.overlay.entry(&extent.key())?;
        let is_same = |old: &Extent| old.checksum == extent.checksum || (old.is_gap() && old.start == extent.start);
        let Some(old) = old.filter(|old| old.object == from && is_same(old)) else {
            return Ok(false);
        };
        self.release(&old)?;
        Ok(true)
    }

    /// Frees an extent's rows, if it continues the stream's tiered prefix and has a byte that is still needed.
    fn offload(&mut self, name: &str, extent: &Extent) -> Result<bool, StorageError> {
        let Ok(name) = StreamName::new(name) else {
            return Ok(false);
        };
        let Some(mut record) = self.overlay.load(&name)?.filter(|record| record.id == extent.stream_id) else {
            return Ok(false);
        };
        let replaced = record.local_before(extent.end);
        let continues = extent.start >= record.retention.tiered_until
            && extent.end <= record.tail.position()
            && replaced.first().is_some_and(|first| first.start >= extent.start);
        if continues {
            record.retention.tiered_until = extent.end;
            self.overlay.free(&record, replaced)?;
            self.overlay.put_stream(&name, record);
            self.state.payload_bytes += extent.end - extent.start;
        }
        Ok(continues)
    }
}

/// The result for a part that is not cut, in the form of [`Index::cut`]: one part is consumed, and yields its extent or none.
fn single_part(extent: &Extent, is_accepted: bool) -> (usize, Vec<Extent>) {
    let accepted = if is_accepted { vec![*extent] } else { Vec::new() };
    (1, accepted)
}

//! Searches a backup for the blocks that a cluster's bucket has lost. The backup may have them in objects or as rows.

use bytes::Bytes;
use weir_admin_api::backup::LogHistory;
use weir_admin_api::tier::LostBlock;
use weir_bucket::Folder;
use weir_storage::catalog::{self, Content};
use weir_storage::features::tier::{Extent, OBJECT_BYTES, ObjectId, Pack, Salvage};

use super::manifest::{GroupReader, Manifest};
use super::points::{Pieces, Point, Wanted};
use super::{BackupError, objects};

/// A search of one group's file for lost blocks.
pub struct BlockSearch {
    /// `None` once it is read to the end, or all blocks are found.
    source: Option<Source>,
    salvage: Salvage,
}

enum Source {
    File(GroupReader),
    Point(Pieces),
}

impl Source {
    /// Offers the next part. Returns `false` at the end.
    fn offer_next(&mut self, salvage: &mut Salvage) -> Result<bool, BackupError> {
        match self {
            Self::File(file) => {
                let Some(body) = file.next()? else { return Ok(false) };
                match objects::parse(&body) {
                    Some((id, object)) => salvage.offer_object(id, &object),
                    None => salvage
                        .offer_chunk(&body)
                        .map_err(|error| file.damaged(error.to_string()))?,
                }
            }
            Self::Point(pieces) => {
                let Some(batch) = pieces.next_batch()? else {
                    return Ok(false);
                };
                batch.iter().for_each(|piece| piece.offer(salvage));
            }
        }
        Ok(true)
    }
}

fn positions(extents: impl Iterator<Item = Extent>) -> Wanted {
    let mut positions = Wanted::new();
    for extent in extents {
        positions
            .entry(extent.stream_id)
            .or_default()
            .push(extent.start..extent.end);
    }
    for ranges in positions.values_mut() {
        *ranges = catalog::normalized(std::mem::take(ranges));
    }
    positions
}

impl BlockSearch {
    /// Begins a search. Blocks are verified by their checksums, so the backup may also be of the cluster that this one was
    /// restored from.
    ///
    /// # Errors
    /// If the group's file cannot be opened.
    pub fn new(backup: &Folder, manifest: &Manifest, group: u64, lost: &[LostBlock]) -> Result<Self, BackupError> {
        let wanted = lost.iter().map(|block| Extent {
            stream_id: block.stream_id,
            start: block.start,
            end: block.end,
            checksum: block.checksum,
            ..Extent::default()
        });
        let source = if group > manifest.groups.len() as u64 {
            None
        } else if let Some(point) = Point::open(backup)? {
            Some(Source::Point(point.pieces(group, &positions(wanted.clone()))?))
        } else {
            Some(Source::File(GroupReader::open(backup, &manifest.cluster, group)?))
        };
        Ok(Self {
            source,
            salvage: Salvage::new(wanted),
        })
    }

    /// Begins a search of a point for what trims have left of blocks, which is all that a point has of them. No checksum covers
    /// that, so the caller must check that the group continues the returned history. `None` unless it is a point with this group.
    pub fn of_trimmed(
        backup: &Folder,
        group: u64,
        lost: &[LostBlock],
    ) -> Result<Option<(Self, LogHistory)>, BackupError> {
        let Some(point) = Point::open(backup)? else {
            return Ok(None);
        };
        let Some(history) = point.history(group) else {
            return Ok(None);
        };
        let mut stored = Wanted::from_iter(lost.iter().map(|block| (block.stream_id, Vec::new())));
        point.visit_catalog(group, |record| {
            if let Ok(Content::Stream(stream)) = record.content() {
                stored
                    .entry(stream.incarnation().id)
                    .and_modify(|ranges| *ranges = stream.stored());
            }
            Ok(())
        })?;
        let mut parts = Vec::new();
        for block in lost {
            for range in stored.get(&block.stream_id).into_iter().flatten() {
                let part = range.start.max(block.start)..range.end.min(block.end);
                if !part.is_empty() && part != (block.start..block.end) {
                    parts.push(Extent {
                        stream_id: block.stream_id,
                        start: part.start,
                        end: part.end,
                        ..Extent::default()
                    });
                }
            }
        }
        let pieces = point.pieces(group, &positions(parts.iter().copied()))?;
        let search = Self {
            source: Some(Source::Point(pieces)),
            salvage: Salvage::of_parts(parts),
        };
        Ok(Some((search, history)))
    }

    /// Continues reading, and returns the next blocks as the argument of the admin interface's `restore_blocks`; `None` after the last.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub fn next_blocks(&mut self) -> Result<Option<Bytes>, BackupError> {
        while let Some(source) = self.source.as_mut()
            && self.salvage.found_bytes() < OBJECT_BYTES
        {
            if self.salvage.is_complete() || !source.offer_next(&mut self.salvage)? {
                self.source = None;
            }
        }
        let mut pack = Pack::with_index(ObjectId::default(), self.salvage.found_bytes());
        self.salvage.pack(&mut pack);
        Ok(pack.finish().map(|(object, _)| object))
    }
}

//! Receives a group for a point: its catalog, and then the bytes that the point before did not have.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;
use weir_mutant::Mutant;
use weir_storage::catalog::{self, Content, Piece, Record, Stream};
use weir_storage::features::split::Ownership;
use weir_storage::features::tier::{Extent, ObjectId};

use super::super::frames::Decoder;
use super::super::manifest::title;
use super::super::objects;
use super::catalog::{Catalog, Digest, Sorted, SortedBuilder, aligned};
use super::view::Request;
use super::write::PackWriter;
use super::{LogHistory, PointError};

/// With more, as in a full copy, a request only names their objects.
const MAX_REQUESTED_EXTENTS: usize = 20_000;

fn invalid(what: &str) -> PointError {
    PointError::Received(what.to_owned())
}

/// A group's file that arrives in pieces of any size.
struct Incoming {
    decoder: Decoder,
    /// The first body, until it has arrived.
    title: Option<String>,
}

impl Incoming {
    fn new(title: String) -> Self {
        Self {
            decoder: Decoder::default(),
            title: Some(title),
        }
    }

    fn next_body(&mut self) -> Result<Option<Bytes>, PointError> {
        while let Some(body) = self.decoder.next().map_err(invalid)? {
            match self.title.take() {
                Some(title) if body == title => {}
                Some(_) => return Err(invalid("it belongs to another group or cluster")),
                None => return Ok(Some(body)),
            }
        }
        Ok(None)
    }

    fn require_end(&self) -> Result<(), PointError> {
        if self.decoder.has_ended() && self.title.is_none() {
            Ok(())
        } else {
            Err(invalid("it is truncated"))
        }
    }
}

/// A group's catalog, while it arrives.
pub struct IncomingCatalog {
    pub(super) group: u64,
    history: LogHistory,
    title: String,
    incoming: Incoming,
    catalog: SortedBuilder,
    digest: Digest,
    /// The index of the cold tier, which says in which objects the wanted bytes are.
    tier: SortedBuilder,
    ownership: Ownership,
}

impl IncomingCatalog {
    pub(super) fn new(cluster: &str, group: u64, history: LogHistory) -> Self {
        Self {
            group,
            history,
            title: title(cluster, group),
            incoming: Incoming::new(title(cluster, group)),
            catalog: SortedBuilder::default(),
            digest: Digest::default(),
            tier: SortedBuilder::default(),
            ownership: Ownership::default(),
        }
    }

    /// Takes the next bytes of the download.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn put(&mut self, bytes: &[u8]) -> Result<(), PointError> {
        self.incoming.decoder.push(bytes);
        while let Some(mut chunk) = self.incoming.next_body()? {
            while let Some(record) = Record::take(&mut chunk)? {
                self.put_record(&record)?;
            }
        }
        Ok(())
    }

    fn put_record(&mut self, record: &Record) -> Result<(), PointError> {
        if record.is_of_tier() {
            self.tier.push(record);
        } else if record.stream_name().is_none()
            && let Content::Ownership(ownership) = record.content()?
        {
            self.ownership = ownership;
        }
        if let Some(kept) = record.for_catalog()? {
            self.catalog.push(&kept);
            self.digest.push(&kept);
        }
        Ok(())
    }

    /// Ends the download. The result wants no payload yet.
    pub(super) fn finish(self) -> Result<(GroupCopy, Sorted), PointError> {
        self.incoming.require_end()?;
        let copy = GroupCopy {
            group: self.group,
            history: self.history,
            catalog: self.catalog.finish(),
            digest: self.digest.finish(),
            ownership: self.ownership,
            payload_bytes: 0,
            request: Request::default(),
            missing: HashMap::new(),
            extents: BTreeMap::new(),
            incoming: Incoming::new(self.title),
        };
        Ok((copy, self.tier.finish()))
    }
}

/// A group whose catalog has arrived.
pub struct GroupCopy {
    pub(super) group: u64,
    pub(super) history: LogHistory,
    pub(super) catalog: Sorted,
    pub(super) digest: String,
    pub(super) ownership: Ownership,
    /// The size of all its streams.
    pub(super) payload_bytes: u64,
    request: Request,
    /// The positions that have yet to arrive, by stream id.
    missing: HashMap<u64, Vec<Range<u64>>>,
    /// The extents that have some of them.
    extents: BTreeMap<ObjectId, Vec<Extent>>,
    incoming: Incoming,
}

fn stream_of(record: Option<Record>) -> Result<Option<Box<Stream>>, PointError> {
    match record.as_ref().map(Record::content).transpose()? {
        Some(Content::Stream(stream)) => Ok(Some(stream)),
        _ => Ok(None),
    }
}

impl GroupCopy {
    /// Finds the bytes that the streams did not have in the `previous` catalog. They are requested in the order of the streams'
    /// names, so that a prefix lies together in a pack.
    pub(super) fn compare(&mut self, previous: &Catalog, tier: &Sorted) -> Result<(), PointError> {
        let current = self.catalog.clone();
        let is_early = |record: &Record| !record.follows_streams();
        for (old, new) in aligned(
            previous.records().take_while(is_early),
            current.records().take_while(is_early),
        ) {
            if old != new {
                self.compare_stream(stream_of(old)?, stream_of(new)?);
            }
        }
        if self.missing.is_empty() {
            return Ok(());
        }
        for record in tier.records() {
            match record.content()? {
                Content::LostExtent(extent) if self.lacks(&extent) => return Err(PointError::Lost(self.group)),
                Content::Extent(extent) if self.lacks(&extent) => {
                    self.extents.entry(extent.object).or_default().push(extent)
                }
                _ => {}
            }
        }
        self.request.objects = self.extents.keys().copied().collect();
        // The tier merges new blocks with those of small objects, which the chain has already.
        if self.extents.values().map(Vec::len).sum::<usize>() <= MAX_REQUESTED_EXTENTS {
            self.request.extents = self.extents.values().flatten().copied().collect();
        }
        Ok(())
    }

    fn compare_stream(&mut self, old: Option<Box<Stream>>, new: Option<Box<Stream>>) {
        let mut known = old.as_ref().map(|old| old.stored()).unwrap_or_default();
        self.payload_bytes = self.payload_bytes.saturating_sub(catalog::size(&known));
        let Some(new) = new else { return };
        let stored = new.stored();
        self.payload_bytes += catalog::size(&stored);
        if old.is_some_and(|old| old.incarnation() != new.incarnation()) {
            known.clear();
        }
        if weir_mutant::is(Mutant::SkipRangeInPoint)
            && let Some(last) = known.last_mut()
        {
            last.end += 1;
        }
        let id = new.incarnation().id;
        for missing in stored.into_iter().flat_map(|range| catalog::without(range, &known)) {
            let local = missing.start.max(new.tiered_until())..missing.end;
            if !local.is_empty() {
                self.request.rows.push(id, local);
            }
            self.missing.entry(id).or_default().push(missing);
        }
    }

    fn lacks(&self, extent: &Extent) -> bool {
        let mut missing = self.missing.get(&extent.stream_id).into_iter().flatten();
        missing.any(|range| range.start < extent.end && extent.start < range.end)
    }

    /// The body of the request for the payload. `None` if the chain has all of it.
    #[must_use]
    pub fn request(&self) -> Option<Bytes> {
        if self.missing.is_empty() {
            return None;
        }
        Some(self.request.encode_to_vec().into())
    }

    pub(super) fn put(&mut self, bytes: &[u8], packs: &mut PackWriter) -> Result<(), PointError> {
        self.incoming.decoder.push(bytes);
        while let Some(mut body) = self.incoming.next_body()? {
            if let Some((id, object)) = objects::parse(&body) {
                self.put_object(id, &object, packs)?;
                continue;
            }
            while let Some(record) = Record::take(&mut body)? {
                if let Content::Piece(piece) = record.content()? {
                    self.put_piece(&piece, packs)?;
                }
            }
        }
        Ok(())
    }

    fn put_object(&mut self, id: ObjectId, object: &Bytes, packs: &mut PackWriter) -> Result<(), PointError> {
        let mut extents = self.extents.remove(&id).unwrap_or_default();
        extents.sort_by_key(|extent| extent.offset);
        for extent in extents {
            let pieces = Piece::of_extent(&extent, object).ok_or_else(|| invalid("a block is damaged"))?;
            pieces.iter().try_for_each(|piece| self.put_piece(piece, packs))?;
        }
        Ok(())
    }

    /// Stores the missing parts of a piece. A block may also have bytes that are trimmed, or stored already.
    fn put_piece(&mut self, piece: &Piece, packs: &mut PackWriter) -> Result<(), PointError> {
        let Some(missing) = self.missing.remove(&piece.stream_id()) else {
            return Ok(());
        };
        let mut rest = Vec::new();
        for range in missing {
            if let Some(part) = piece.part(&range) {
                packs.put_piece(self.group, &part)?;
            }
            rest.extend(catalog::without(range, &[piece.positions()]));
        }
        if !rest.is_empty() {
            self.missing.insert(piece.stream_id(), rest);
        }
        Ok(())
    }

    pub(super) fn require_complete(&self) -> Result<(), PointError> {
        if self.missing.is_empty() {
            Ok(())
        } else {
            Err(invalid("part of a stream's data is missing"))
        }
    }
}

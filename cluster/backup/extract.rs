//! Reads single streams from a backup, for a cluster that is running.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::time::UNIX_EPOCH;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message as _;
use tempfile::SpooledTempFile;
use weir_bucket::Folder;
use weir_proto::raft as pb;
use weir_protocol::{Incarnation, StreamName, Timestamp};
use weir_storage::catalog::{self, Content, Piece, Record, Stream};
use weir_storage::tier::{Extent, ObjectId};
use weir_storage::{Moment, StorageError};

use super::manifest::{GroupReader, failed};
use super::points::{Point, Sorted, SortedBuilder, Wanted};
use super::{BackupError, Manifest, objects};

/// Payload beyond this size goes to a temporary file.
const SPOOL_MEMORY_BYTES: usize = 64 << 20;

/// A backup from which streams are read.
pub struct Extractor {
    folder: Folder,
    manifest: Manifest,
    point: Option<Point>,
}

/// A stream that clients could see in a backup.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct BackedUpStream {
    /// Its record.
    pub stream: Stream,
    /// The incarnation that clients saw, if the backup knows it.
    pub incarnation: Option<Incarnation>,
    /// Where its readable bytes are, in order. `None` for a fork whose source the backup lacks.
    segments: Option<Vec<Segment>>,
}

impl BackedUpStream {
    /// Whether the backup has all its readable bytes. A fork that was made while the backup was written may lack its source.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.segments.is_some()
    }
}

/// The part of a stream that the stream itself or one of its sources stores.
#[derive(Debug, Clone)]
struct Segment {
    group: u64,
    stream_id: u64,
    positions: Range<u64>,
}

/// The records of a group's streams, and the group's time when they were copied.
struct GroupStreams {
    records: Sorted,
    now: Moment,
}

impl Extractor {
    /// Opens a backup or a point.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn open(folder: &Folder) -> Result<Self, BackupError> {
        Ok(Self {
            folder: folder.clone(),
            manifest: Manifest::read_in(folder)?,
            point: Point::open(folder)?,
        })
    }

    fn invalid(&self, error: StorageError) -> BackupError {
        BackupError::of_import(error, self.folder.path(), self.folder.path())
    }

    /// The streams whose names are selected, sorted by name.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn select(&self, is_selected: impl Fn(&str) -> bool) -> Result<Vec<BackedUpStream>, BackupError> {
        let ids = 1..=self.manifest.groups.len() as u64;
        let groups = ids
            .map(|group| self.read_streams(group))
            .collect::<Result<Vec<_>, _>>()?;
        let mut known = self.find(&groups, &is_selected)?;
        let mut selected = Vec::new();
        for (group, stream) in known.values() {
            if stream.is_visible(groups[*group as usize - 1].now) {
                selected.push(stream.name().clone());
            }
        }
        let mut searched = BTreeSet::new();
        loop {
            let sources = known.values().filter_map(|(_, stream)| stream.source());
            let unknown = sources.filter(|(name, _)| !known.contains_key(*name) && searched.insert((*name).clone()));
            let unknown: BTreeSet<String> = unknown.map(|(name, _)| name.as_str().to_owned()).collect();
            if unknown.is_empty() {
                break;
            }
            known.extend(self.find(&groups, &|name| unknown.contains(name))?);
        }
        let epoch = self.point.as_ref().and_then(Point::epoch);
        let describe = |name: &StreamName| {
            let (_, stream) = known.get(name)?;
            let stored = stream.incarnation();
            Some(BackedUpStream {
                stream: stream.clone(),
                incarnation: epoch.map(|epoch| Incarnation {
                    id: stored.id.wrapping_add(epoch),
                    ..stored
                }),
                segments: segments(&known, name),
            })
        };
        Ok(selected.iter().filter_map(describe).collect())
    }

    fn find(
        &self,
        groups: &[GroupStreams],
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<BTreeMap<StreamName, (u64, Stream)>, BackupError> {
        let mut found = BTreeMap::new();
        for (id, group) in (1..).zip(groups) {
            for record in group
                .records
                .records()
                .filter(|record| record.stream_name().is_some_and(is_wanted))
            {
                if let Content::Stream(stream) = record.content().map_err(|error| self.invalid(error))? {
                    found.insert(stream.name().clone(), (id, *stream));
                }
            }
        }
        Ok(found)
    }

    fn read_streams(&self, group: u64) -> Result<GroupStreams, BackupError> {
        let begun_at = humantime::parse_rfc3339(&self.manifest.begun_at).unwrap_or(UNIX_EPOCH);
        let wall_ms = begun_at.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        let mut now = Moment {
            wall: Timestamp::from_millis(wall_ms),
            ..Moment::default()
        };
        let mut records = SortedBuilder::default();
        let mut visit = |record: Record| {
            if record.stream_name().is_some() {
                records.push(&record);
            } else if record.is_log_position()
                && let Ok(Content::Applied(applied)) = record.content()
            {
                now.steady = Timestamp::from_millis(pb::Applied::decode(applied).unwrap_or_default().last_at);
            }
            Ok(())
        };
        if let Some(point) = &self.point {
            point.visit_catalog(group, visit)?;
        } else {
            let mut file = GroupReader::open(&self.folder, &self.manifest.cluster, group)?;
            'file: while let Some(mut chunk) = file.next_chunk()? {
                while let Some(record) = Record::take(&mut chunk).map_err(|error| self.invalid(error))? {
                    if record.follows_streams() {
                        break 'file;
                    }
                    visit(record)?;
                }
            }
        }
        let records = records.finish();
        Ok(GroupStreams { records, now })
    }

    /// Downloads the bytes of some streams. `progress` gets the size of each part.
    ///
    /// # Errors
    /// [`BackupError`], also if the temporary directory has no room.
    pub fn download<'a>(
        &self,
        streams: impl Iterator<Item = &'a BackedUpStream>,
        mut progress: impl FnMut(u64),
    ) -> Result<Spool, BackupError> {
        let mut groups: BTreeMap<u64, Wanted> = BTreeMap::new();
        for segment in streams.flat_map(|stream| stream.segments.iter().flatten()) {
            let ranges = groups
                .entry(segment.group)
                .or_default()
                .entry(segment.stream_id)
                .or_default();
            ranges.push(segment.positions.clone());
            *ranges = catalog::normalized(std::mem::take(ranges));
        }
        let mut spool = Spool {
            file: Mutex::new(SpooledTempFile::new(SPOOL_MEMORY_BYTES)),
            bytes: 0,
            pieces: BTreeMap::new(),
        };
        for (group, wanted) in groups {
            let mut put = |piece: &Piece| {
                for part in wanted
                    .get(&piece.stream_id())
                    .into_iter()
                    .flatten()
                    .filter_map(|range| piece.part(range))
                {
                    progress(part.payload().len() as u64);
                    spool.put(group, &part).map_err(spool_failed)?;
                }
                Ok(())
            };
            if let Some(point) = &self.point {
                let mut pieces = point.all_pieces(group, &wanted)?;
                while let Some(batch) = pieces.next_batch()? {
                    batch.iter().try_for_each(&mut put)?;
                }
            } else {
                self.scan_file(group, &wanted, put)?;
            }
        }
        Ok(spool)
    }

    /// Visits all pieces of the wanted streams in a group's file, which has no index.
    fn scan_file(
        &self,
        group: u64,
        wanted: &Wanted,
        mut visit: impl FnMut(&Piece) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let mut file = GroupReader::open(&self.folder, &self.manifest.cluster, group)?;
        let mut extents: HashMap<ObjectId, Vec<Extent>> = HashMap::new();
        while let Some(mut body) = file.next()? {
            if let Some((id, object)) = objects::parse(&body) {
                for extent in extents.remove(&id).unwrap_or_default() {
                    let pieces = Piece::of_extent(&extent, &object);
                    let pieces =
                        pieces.ok_or_else(|| file.damaged(format!("a block of the object {id} is damaged")))?;
                    pieces.iter().try_for_each(&mut visit)?;
                }
                continue;
            }
            while let Some(record) = Record::take(&mut body).map_err(|error| self.invalid(error))? {
                match record.content().map_err(|error| self.invalid(error))? {
                    Content::Piece(piece) => visit(&piece)?,
                    Content::Extent(extent) if wanted.contains_key(&extent.stream_id) => {
                        extents.entry(extent.object).or_default().push(extent);
                    }
                    _ => {}
                }
            }
        }
        if (1..)
            .zip(&self.manifest.groups)
            .any(|listed| listed == (group, &file.extent()))
        {
            return Ok(());
        }
        Err(file.damaged("it belongs to another backup".to_owned()))
    }
}

/// Follows a stream's sources back to its first readable byte.
fn segments(known: &BTreeMap<StreamName, (u64, Stream)>, name: &StreamName) -> Option<Vec<Segment>> {
    let mut owner = known.get(name)?;
    let mut rest = owner.1.readable();
    let mut segments = Vec::new();
    // Groups are copied at different times, so only the number of streams bounds a chain for certain.
    for _ in 0..=known.len() {
        let (group, stream) = owner;
        let own = rest.start.max(stream.base())..rest.end;
        if !own.is_empty() {
            if !catalog::without(own.clone(), &stream.stored()).is_empty() {
                return None;
            }
            rest.end = own.start;
            segments.push(Segment {
                group: *group,
                stream_id: stream.incarnation().id,
                positions: own,
            });
        }
        if rest.is_empty() {
            segments.reverse();
            return Some(segments);
        }
        let (source, source_id) = stream.source()?;
        owner = known
            .get(source)
            .filter(|(_, source)| source.incarnation().id == source_id)?;
    }
    None
}

fn spool_failed(source: io::Error) -> BackupError {
    let problem = format!("{source}; TMPDIR must have room for the streams");
    failed(&std::env::temp_dir(), io::Error::other(problem))
}

/// Downloaded bytes of streams. Its temporary file has no name, so nothing is left even if the process is killed.
pub struct Spool {
    file: Mutex<SpooledTempFile>,
    bytes: u64,
    /// Where each piece is in the file, by group, stream id and position.
    pieces: BTreeMap<(u64, u64, u64), Range<u64>>,
}

impl Spool {
    fn put(&mut self, group: u64, piece: &Piece) -> io::Result<()> {
        let mut record = BytesMut::new();
        piece.put(&mut record);
        self.file.get_mut().write_all(&record)?;
        let start = self.bytes;
        self.bytes += record.len() as u64;
        let key = (group, piece.stream_id(), piece.positions().start);
        self.pieces.insert(key, start..self.bytes);
        Ok(())
    }

    /// The first piece of a segment.
    fn first_piece(&self, segment: &Segment) -> io::Result<Piece> {
        let lacking = || io::Error::other("the backup lacks bytes of the stream");
        let first = (segment.group, segment.stream_id, 0);
        let last = (segment.group, segment.stream_id, segment.positions.start);
        let (_, place) = self.pieces.range(first..=last).next_back().ok_or_else(lacking)?;
        let mut record = vec![0; (place.end - place.start) as usize];
        let mut file = self.file.lock();
        file.seek(SeekFrom::Start(place.start))?;
        file.read_exact(&mut record)?;
        let record = Record::take(&mut record.into()).map_err(io::Error::other)?;
        match record.ok_or_else(lacking)?.content().map_err(io::Error::other)? {
            Content::Piece(piece) => piece.part(&segment.positions).ok_or_else(lacking),
            _ => Err(lacking()),
        }
    }

    /// The readable messages of a stream that was downloaded, in their stored form.
    pub fn messages<'a>(&'a self, stream: &'a BackedUpStream) -> impl Iterator<Item = io::Result<Bytes>> + 'a {
        let segments = stream.segments.iter().flatten().cloned();
        segments.flat_map(move |mut segment| {
            let mut unfinished = BytesMut::new();
            let batches = std::iter::from_fn(move || {
                if segment.positions.is_empty() {
                    return None;
                }
                Some(self.next_messages(&mut segment, &mut unfinished))
            });
            batches.flatten()
        })
    }

    /// The messages that end in a segment's first piece. A message that continues in a source ends with the segment for the fork.
    fn next_messages(&self, segment: &mut Segment, unfinished: &mut BytesMut) -> Vec<io::Result<Bytes>> {
        let piece = match self.first_piece(segment) {
            Ok(piece) => piece,
            Err(error) => {
                segment.positions.start = segment.positions.end;
                return vec![Err(error)];
            }
        };
        segment.positions.start = piece.positions().end;
        let mut rest = piece.payload().clone();
        let mut messages = Vec::new();
        for length in piece.lengths() {
            unfinished.extend_from_slice(&rest.split_to(length as usize));
            messages.push(Ok(unfinished.split().freeze()));
        }
        unfinished.extend_from_slice(&rest);
        if segment.positions.is_empty() && !unfinished.is_empty() {
            messages.push(Ok(unfinished.split().freeze()));
        }
        messages
    }
}

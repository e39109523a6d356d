//! Reads single streams from a backup, for a cluster that is running.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tempfile::SpooledTempFile;
use weir_bucket::Folder;
use weir_protocol::Incarnation;
use weir_storage::StorageError;
use weir_storage::catalog::{self, Content, Piece, Record, Stream};
use weir_storage::features::tier::{Extent, ObjectId};
use xxhash_rust::xxh3::xxh3_128;

use super::manifest::GroupReader;
use super::points::{Point, Wanted};
use super::records::{GroupRecords, Records, Selector};
use super::{BackupError, Manifest, failed, objects};

/// Payload beyond this size goes to a temporary file.
const SPOOL_MEMORY_BYTES: usize = 64 << 20;

/// A backup from which streams are read.
pub struct Extractor {
    folder: Folder,
    pub(super) manifest: Manifest,
    point: Option<Point>,
}

/// A stream that clients could see in a backup.
#[derive(Debug, Clone)]
pub struct BackedUpStream {
    /// Its record.
    pub stream: Stream,
    /// The incarnation that clients saw, if the backup knows it.
    pub incarnation: Option<Incarnation>,
    /// Streams with the same fingerprint have the same bytes at the same positions, in whichever backup they are.
    pub fingerprint: u128,
    /// Where its readable bytes are, in order. `None` for a fork whose source the backup lacks.
    segments: Option<Vec<Segment>>,
}

impl BackedUpStream {
    /// Whether the backup has all its readable bytes. A fork that was made while the backup was written may lack its source.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.segments.is_some()
    }

    /// Leaves out the bytes from a message boundary on, for downloads and their messages.
    pub(super) fn truncate(&mut self, end: u64) {
        let Some(segments) = &mut self.segments else { return };
        segments.retain(|segment| segment.positions.start < end);
        if let Some(last) = segments.last_mut() {
            last.positions.end = last.positions.end.min(end);
        }
    }
}

/// The part of a stream that the stream itself or one of its sources stores.
#[derive(Debug, Clone)]
struct Segment {
    group: u64,
    stream_id: u64,
    positions: Range<u64>,
}

impl Extractor {
    /// Opens a backup or a point.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn open(folder: &Folder) -> Result<Self, BackupError> {
        let manifest = Manifest::read(folder)?;
        Ok(Self {
            folder: folder.clone(),
            manifest,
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
        let records = self.records(&Records::default(), &is_selected)?;
        let mut selected = BTreeMap::new();
        for (id, group) in (1..).zip(&records.groups) {
            let now = group.moment(self.begun_at());
            for (record, _) in group.changes(&GroupRecords::default()) {
                let stream = self.decode(record)?;
                if stream.is_visible(now) {
                    selected.insert(stream.name().clone(), self.describe(id, stream, &[&records])?);
                }
            }
        }
        Ok(selected.into_values().collect())
    }

    /// Goes on to another point, and can still download the streams of the earlier ones. `false` if it is not of this chain.
    pub(super) fn advance(&mut self, folder: &Folder) -> Result<bool, BackupError> {
        let Some(point) = &mut self.point else { return Ok(false) };
        let Some(manifest) = point.advance(folder)? else {
            return Ok(false);
        };
        self.folder = folder.clone();
        self.manifest = manifest;
        Ok(true)
    }

    pub(super) fn is_point(&self) -> bool {
        self.point.is_some()
    }

    pub(super) fn begun_at(&self) -> SystemTime {
        humantime::parse_rfc3339(&self.manifest.begun_at).unwrap_or(UNIX_EPOCH)
    }

    /// `earlier` must be from this extractor, or empty.
    pub(super) fn records(&self, earlier: &Records, is_selected: Selector<'_>) -> Result<Records, BackupError> {
        match &self.point {
            Some(point) => Records::of_point(point, earlier, is_selected),
            None => Records::of_full_backup(&self.folder, &self.manifest, is_selected),
        }
    }

    pub(super) fn decode(&self, record: &Record) -> Result<Stream, BackupError> {
        match record.content().map_err(|error| self.invalid(error))? {
            Content::Stream(stream) => Ok(*stream),
            _ => Err(BackupError::Damaged {
                path: self.folder.path().to_owned(),
                what: "a stream's record has an unexpected type".to_owned(),
            }),
        }
    }

    /// A fork's sources are taken from the first of `records` that has them.
    pub(super) fn describe(
        &self,
        group: u64,
        stream: Stream,
        records: &[&Records],
    ) -> Result<BackedUpStream, BackupError> {
        let stored = stream.incarnation();
        let epoch = self.point.as_ref().and_then(Point::epoch);
        // Between two chains or full backups, the cluster may have gone back and written other bytes.
        let history = self
            .point
            .as_ref()
            .and_then(Point::first_pack)
            .unwrap_or(&self.manifest.begun_at);
        let identity = format!("{} {history} {stored} {}", self.manifest.cluster, stream.name());
        let mut found = records
            .iter()
            .filter_map(|records| self.segments(group, stream.clone(), records).transpose());
        let segments = found.next().transpose()?;
        Ok(BackedUpStream {
            stream,
            incarnation: epoch.map(|epoch| Incarnation {
                id: stored.id.wrapping_add(epoch),
                ..stored
            }),
            fingerprint: xxh3_128(identity.as_bytes()),
            segments,
        })
    }

    /// Follows a stream's sources back to its first readable byte.
    fn segments(
        &self,
        mut group: u64,
        mut stream: Stream,
        records: &Records,
    ) -> Result<Option<Vec<Segment>>, BackupError> {
        let mut rest = stream.readable();
        let mut segments = Vec::new();
        // Groups are copied at different times, so nothing else rules out a cycle.
        let mut visited = BTreeSet::new();
        while visited.insert((group, stream.incarnation().id)) {
            let own = rest.start.max(stream.base())..rest.end;
            if !own.is_empty() {
                if !catalog::without(own.clone(), &stream.stored()).is_empty() {
                    break;
                }
                rest.end = own.start;
                segments.push(Segment {
                    group,
                    stream_id: stream.incarnation().id,
                    positions: own,
                });
            }
            if rest.is_empty() {
                segments.reverse();
                return Ok(Some(segments));
            }
            let Some((source, source_id)) = stream.source() else {
                break;
            };
            let Some((source_group, record)) = records.find(source.as_str()) else {
                break;
            };
            group = source_group;
            stream = self.decode(record)?;
            if stream.incarnation().id != source_id {
                break;
            }
        }
        Ok(None)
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
        let lacking = || io::Error::other("part of the stream's data is missing from the backup");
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

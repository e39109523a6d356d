//! Writes the packs of a point, and reads each back.

use std::fs::{self, File};
use std::io::{self, Write as _};

use bytes::BytesMut;
use prost::Message as _;
use weir_bucket::{FileWriter, Folder};
use weir_storage::catalog::Piece;

use super::super::frames::compressed_frame;
use super::super::names::new_pack_name;
use super::super::{BackupError, failed};
use super::catalog::Sorted;
use super::manifest::Span;
use super::pack::{Index, IndexEntry, PackFile, Packs, StreamRanges};

/// The size of a frame of rows. Bringing back one stream reads whole frames, while larger ones compress better.
const FRAME_BYTES: usize = 32 << 10;

/// A pack ends at this size, or with this many ranges in its index.
const PACK_BYTES: u64 = 1 << 30;
const PACK_RANGES: usize = 1 << 20;

pub(super) struct PackWriter {
    /// The packs of earlier points, and then the finished ones of this point.
    pub(super) packs: Packs,
    number: u64,
    /// The names of the packs that were begun.
    begun: Vec<String>,
    open: Option<OpenPack>,
    /// The rows of the next frame, and its entry in the index.
    rows: BytesMut,
    entry: IndexEntry,
}

struct OpenPack {
    name: String,
    file: FileWriter,
    bytes: u64,
    ranges: usize,
    index: Index,
}

impl PackWriter {
    /// A writer for the point with this number.
    pub(super) fn new(packs: Packs, number: u64) -> Self {
        Self {
            packs,
            number,
            begun: Vec::new(),
            open: None,
            rows: BytesMut::new(),
            entry: IndexEntry::default(),
        }
    }

    pub(super) fn put_piece(&mut self, group: u64, piece: &Piece) -> Result<(), BackupError> {
        if group != self.entry.group || self.rows.len() + piece.payload().len() > FRAME_BYTES {
            self.end_rows()?;
        }
        piece.put(&mut self.rows);
        self.entry.group = group;
        self.entry.ranges.push(piece.stream_id(), piece.positions());
        Ok(())
    }

    /// Ends the current frame of rows.
    pub(super) fn end_rows(&mut self) -> Result<(), BackupError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let frame = compressed_frame(&self.rows);
        self.rows.clear();
        let ranges = std::mem::take(&mut self.entry.ranges);
        self.put_frame(self.entry.group, &frame, ranges)?;
        let is_full = |pack: &OpenPack| pack.bytes >= PACK_BYTES || pack.ranges >= PACK_RANGES;
        if self.open.as_ref().is_some_and(is_full) {
            self.end_pack()?;
        }
        Ok(())
    }

    pub(super) fn put_sorted(&mut self, group: u64, sorted: &Sorted) -> Result<Span, BackupError> {
        self.end_rows()?;
        let start = self.open.as_ref().map_or(0, |pack| pack.bytes);
        for frame in &sorted.0 {
            self.put_frame(group, frame, StreamRanges::default())?;
        }
        Ok(Span {
            pack: self.packs.files.len(),
            bytes: start..start + sorted.bytes(),
        })
    }

    fn put_frame(&mut self, group: u64, frame: &[u8], ranges: StreamRanges) -> Result<(), BackupError> {
        let mut pack = match self.open.take() {
            Some(pack) => pack,
            None => self.begin_pack().map_err(|source| self.failed(source))?,
        };
        pack.file.write_all(frame).map_err(|source| self.failed(source))?;
        let bytes = frame.len() as u64;
        pack.bytes += bytes;
        pack.ranges += ranges.len();
        pack.index.frames.push(IndexEntry { group, bytes, ranges });
        self.open = Some(pack);
        Ok(())
    }

    fn begin_pack(&mut self) -> io::Result<OpenPack> {
        create_subfolder(&self.packs.folder)?;
        let name = new_pack_name(self.number);
        let file = self.packs.folder.create(&name)?;
        self.begun.push(name.clone());
        Ok(OpenPack {
            name,
            file,
            bytes: 0,
            ranges: 0,
            index: Index::default(),
        })
    }

    /// Ends the open pack, and verifies what was stored.
    pub(super) fn end_pack(&mut self) -> Result<(), BackupError> {
        let Some(mut pack) = self.open.take() else {
            return Ok(());
        };
        let index = pack.index.encode_to_vec();
        let frame = compressed_frame(&index);
        let stored = pack.file.write_all(&frame).and_then(|()| pack.file.finish());
        stored
            .and_then(|()| sync(&self.packs.folder))
            .map_err(|source| self.failed(source))?;
        let bytes = pack.bytes + frame.len() as u64;
        self.packs.sizes.insert(pack.name.clone(), bytes);
        self.packs.files.push(PackFile {
            name: pack.name,
            bytes,
            index_at: pack.bytes,
            index_checksum: crc32c::crc32c(&index),
        });
        let last = self.packs.files.len() - 1;
        match self.packs.check(last, |_, damage| damage.map_or(Ok(()), Err)) {
            Err(BackupError::Damaged { path, what }) => {
                let problem = format!("it differs from what was written: {what}");
                Err(failed(&path, io::Error::other(problem)))
            }
            result => result,
        }
    }

    /// Removes the packs of a point that has failed. Any that stay do no harm, and go with their chain.
    pub(super) fn abandon(mut self) {
        self.open = None;
        let _ = self.begun.iter().try_for_each(|name| self.packs.folder.remove(name));
    }

    fn failed(&self, source: io::Error) -> BackupError {
        failed(self.packs.folder.path(), source)
    }
}

/// Creates a folder of a chain. Fails if the chain's directory has been removed.
pub(super) fn create_subfolder(folder: &Folder) -> io::Result<()> {
    if folder.is_bucket() {
        return Ok(());
    }
    match fs::create_dir(folder.path()) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result.and_then(|()| folder.parent().as_ref().map_or(Ok(()), sync)),
    }
}

/// Makes the entries of a directory durable.
pub(super) fn sync(folder: &Folder) -> io::Result<()> {
    if folder.is_bucket() {
        return Ok(());
    }
    File::open(folder.path())?.sync_all()
}

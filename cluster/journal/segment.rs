//! Segment files and their names.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
};

use crate::{
    disk::{Disk, DiskFile},
    limits::SEGMENT_HEADER_BYTES,
};

/// One open segment.
pub(crate) struct Segment {
    /// Counts up over the life of the journal.
    pub(crate) number: u32,
    /// Seed of the segment's checksums.
    pub(crate) seed: u32,
    /// Size of the file.
    pub(crate) bytes: u64,
    /// Bytes at the end that this process left unused.
    pub(crate) skipped_bytes: AtomicU64,
    /// Where the synced frames end.
    pub(crate) synced_bytes: AtomicU64,
    /// Up to here, the file's blocks are known to have been written. The first write to a later one also changes metadata.
    pub(crate) written_bytes: AtomicU64,
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn DiskFile>,
}

impl Segment {
    /// Reserves the file's space again, which a sparse copy has lost. Where that fails, a write may have to wait for space.
    pub(crate) fn reallocate(&self, disk: &dyn Disk) {
        if disk.has_room_for(self.bytes) {
            let _ = self.file.allocate(self.bytes);
        }
    }

    /// Space for frames: all but the header.
    pub(crate) fn usable(&self) -> u64 {
        self.bytes - SEGMENT_HEADER_BYTES
    }
}

const SUFFIX: &str = ".seg";
const SPARE_SUFFIX: &str = ".spare";
const SUMMARY_SUFFIX: &str = ".summary";

/// File name of a segment.
pub(crate) fn name_of(number: u32) -> String {
    format!("{number:010}{SUFFIX}")
}

/// Path of a segment.
pub(crate) fn path_of(dir: &Path, number: u32) -> PathBuf {
    dir.join(name_of(number))
}

/// Path of a file that is being made into a segment. It holds no data yet.
pub(crate) fn spare_path_of(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:010}{SPARE_SUFFIX}"))
}

/// Path of a segment's summary.
pub(crate) fn summary_path_of(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:010}{SUMMARY_SUFFIX}"))
}

/// Parses the number in a segment's file name.
pub(crate) fn parse_name(name: &str) -> Option<u32> {
    parse_number(name.strip_suffix(SUFFIX)?)
}

/// Parses the number in a summary's file name.
pub(crate) fn parse_summary_name(name: &str) -> Option<u32> {
    parse_number(name.strip_suffix(SUMMARY_SUFFIX)?)
}

fn parse_number(digits: &str) -> Option<u32> {
    if digits.len() != 10 {
        return None;
    }
    digits.parse().ok()
}

/// Whether a file name is that of an incomplete segment.
pub(crate) fn is_spare_name(name: &str) -> bool {
    name.strip_suffix(SPARE_SUFFIX)
        .is_some_and(|digits| digits.len() == 10 && digits.bytes().all(|b| b.is_ascii_digit()))
}

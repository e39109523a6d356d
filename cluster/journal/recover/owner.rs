//! Reading a journal's owner without opening the journal.

use std::{io, path::Path};

use crate::{
    disk::Disk,
    format::header::SegmentHeader,
    limits::{Identity, SEGMENT_HEADER_BYTES},
    segment,
};

/// The owner that the intact segment headers in `dir` name. `None` if there is no such header, or if they differ.
///
/// # Errors
/// When the directory or a segment cannot be read.
pub fn owner(dir: &Path, disk: &dyn Disk) -> io::Result<Option<Identity>> {
    let mut owners = Vec::new();
    for number in disk.list(dir)?.iter().filter_map(|name| segment::parse_name(name)) {
        let file = disk.open(&segment::path_of(dir, number))?;
        let mut page = vec![0; file.size()?.min(SEGMENT_HEADER_BYTES) as usize];
        file.read_at(&mut page, 0)?;
        if let Ok((header, _)) = SegmentHeader::decode(&page) {
            owners.push(header.identity);
        }
    }
    owners.dedup();
    if owners.len() > 1 {
        return Ok(None);
    }
    Ok(owners.pop())
}

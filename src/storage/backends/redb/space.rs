//! Checks the disk's free space before writes.
//!
//! After a write that found no space, redb refuses all others until the file is opened again. So the store refuses a batch
//! that might not fit before redb sees it.

use std::io;
use std::path::Path;

use crate::types::error::StorageError;
use crate::types::view::Mutations;

/// Space that must stay free after a write, for copied pages and redb's own data.
const MARGIN_BYTES: u64 = 8 << 20;

/// Write amplification: redb copies a changed page together with all pages above it in the tree.
const BYTES_PER_BYTE: u64 = 4;

/// Space that compaction may take before it frees any.
const COMPACTION_BYTES: u64 = MARGIN_BYTES + super::maintain::COMPACTED_BYTES as u64 * BYTES_PER_BYTE;

/// How much housekeeping the free space allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Headroom {
    /// Removing garbage, and compaction.
    Plenty,
    /// Removing garbage, but no compaction.
    Little,
    None,
}

/// The free space on the disk that has the store's file.
#[derive(Debug, Clone, Copy)]
pub(super) struct FreeSpace {
    pub(super) free_bytes: u64,
}

impl FreeSpace {
    /// Whether a batch fits, beside `unsynced_bytes` of payload that may not have reached the disk yet. A batch without
    /// payload always passes, as it might be the one that frees space.
    pub(super) fn check(self, mutations: &Mutations, unsynced_bytes: u64) -> Result<(), StorageError> {
        let rows = mutations.rows.iter().flat_map(|(_, rows)| rows);
        let bytes: u64 = rows.map(|row| row.payload.len() as u64).sum();
        if bytes > 0 && self.free_bytes < MARGIN_BYTES + (unsynced_bytes + bytes) * BYTES_PER_BYTE {
            return Err(StorageError::Full);
        }
        Ok(())
    }

    /// Whether this much unsynced payload fits, with a margin for others that write to the same disk.
    pub(super) fn has_room(self, unsynced_bytes: u64) -> bool {
        self.free_bytes >= 2 * MARGIN_BYTES + unsynced_bytes * BYTES_PER_BYTE
    }

    /// Which housekeeping fits.
    pub(super) fn headroom(self) -> Headroom {
        match self.free_bytes {
            COMPACTION_BYTES.. => Headroom::Plenty,
            bytes if bytes >= MARGIN_BYTES / 2 => Headroom::Little,
            _ => Headroom::None,
        }
    }
}

#[cfg(not(test))]
pub(super) fn free_bytes(dir: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(dir)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(test)]
pub(super) use tests::{free_bytes, set_free_bytes};

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use weir_protocol::{AppendError, ContentType, Fault, StreamName, Timestamp};

    use super::*;
    use crate::backends::redb::{RedbOptions, RedbStorage};
    use crate::contract::{Messages, Storage as _, StreamConfig};

    thread_local! {
        static FREE_BYTES: Cell<u64> = const { Cell::new(u64::MAX) };
    }

    #[expect(clippy::unnecessary_wraps, reason = "the real one can fail")]
    pub(in crate::backends::redb) fn free_bytes(_: &Path) -> io::Result<u64> {
        Ok(FREE_BYTES.get())
    }

    pub(in crate::backends::redb) fn set_free_bytes(bytes: u64) {
        FREE_BYTES.set(bytes);
    }

    #[test]
    fn full_disk_refuses_payload_until_space_returns() {
        let dir = tempfile::tempdir().unwrap();
        let options = RedbOptions {
            path: dir.path().join("store.redb"),
            cache_bytes: 1 << 20,
            waits_for_space: false,
        };
        let storage = RedbStorage::open(&options).unwrap();
        let name = StreamName::new("a").unwrap();
        let now = Timestamp::from_millis(1).into();
        let text = ContentType::parse("text/plain").unwrap();
        let create = || StreamConfig::new(text.clone());
        let append = || Messages::of(text.clone(), [[b'x'; 1000]]).unwrap();
        storage.create_stream(&name, create(), now).unwrap();
        storage.append(&name, append(), now).unwrap();
        FREE_BYTES.set(MARGIN_BYTES + 1000 * BYTES_PER_BYTE - 1);
        let full = Err(AppendError::Fault(Fault::StorageFull));
        assert_eq!(storage.append(&name, append(), now), full);
        assert_eq!(storage.head(&name, now).unwrap().next_offset.position(), 1000);
        storage.delete(&name, now).unwrap();
        storage.create_stream(&name, create(), now).unwrap();
        FREE_BYTES.set(MARGIN_BYTES + 1000 * BYTES_PER_BYTE);
        storage.append(&name, append(), now).unwrap();
        storage.append(&name, append(), now).unwrap();
        assert_eq!(storage.head(&name, now).unwrap().next_offset.position(), 2000);
    }
}

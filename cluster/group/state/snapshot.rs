//! Snapshots of a group's store: sending one, and receiving one into a staging file.

use std::io;

use bytes::Bytes;
use weir_consensus::raft::{SnapshotSink, SnapshotSource, Staged};
use weir_storage::{Export, Import, StorageError};

use super::staging::StagedFile;

pub(crate) fn io_error(error: StorageError) -> io::Error {
    if let Some(violation) = error.violation() {
        return violation.into();
    }
    match error {
        StorageError::Full => io::Error::new(io::ErrorKind::StorageFull, error),
        error => io::Error::other(error),
    }
}

/// A store that is being sent.
pub(super) struct Outgoing(pub(super) Box<dyn Export>);

impl SnapshotSource for Outgoing {
    fn chunk(&self, cursor: &Bytes, max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)> {
        self.0.piece(cursor, max_bytes).map_err(io_error)
    }
}

/// Snapshot of a backend that serves one node only. Raft requests one there as well, to purge its log.
pub(super) struct UnsupportedSnapshot(pub(super) String);

impl SnapshotSource for UnsupportedSnapshot {
    fn chunk(&self, _cursor: &Bytes, _max_bytes: usize) -> io::Result<(Bytes, Option<Bytes>)> {
        Err(io::Error::other(self.0.clone()))
    }
}

/// A store that is being received.
pub(super) struct Sink {
    pub(super) import: Box<dyn Import>,
    pub(super) file: StagedFile,
}

impl SnapshotSink for Sink {
    fn put(&mut self, chunk: Bytes) -> io::Result<()> {
        // The free space that is left is reserved for existing stores.
        if !self.file.has_room(chunk.len() as u64)? {
            return Err(io_error(StorageError::Full));
        }
        self.import.put(chunk).map_err(io_error)
    }

    fn finish(self: Box<Self>) -> io::Result<Staged> {
        self.import.finish().map_err(io_error)?;
        Ok(Staged(Box::new(self.file)))
    }
}

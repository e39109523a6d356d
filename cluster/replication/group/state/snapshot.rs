//! The view of a store that another replica copies.

use std::io;

use bytes::Bytes;
use weir_consensus::raft::SnapshotSource;
use weir_storage::StorageError;
use weir_storage::contract::Export;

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

//! Reads that take less time than handing them to another thread.

use std::cell::Cell;

use weir_protocol::StreamName;

use crate::types::error::StorageError;
use crate::types::record::StreamRecord;
use crate::types::view::{Lookup, VisitRow};

/// Verifying and copying this much takes about as long as such a handover.
pub(crate) const SHORT_READ_BYTES: u64 = 256 * 1024;

/// So does looking up this many sources of a fork.
const SHORT_READ_RECORDS: u32 = 32;

/// A view in which a read fails with a fault as soon as it turns out to be long.
pub(crate) struct ShortRead<'a> {
    view: &'a dyn Lookup,
    records: Cell<u32>,
}

impl<'a> ShortRead<'a> {
    pub(crate) fn new(view: &'a dyn Lookup) -> Self {
        Self {
            view,
            records: Cell::new(0),
        }
    }
}

impl Lookup for ShortRead<'_> {
    fn stream(&self, name: &StreamName) -> Result<Option<StreamRecord>, StorageError> {
        if self.records.replace(self.records.get() + 1) >= SHORT_READ_RECORDS {
            return Err(StorageError::Io("the chain of forks is long".to_owned()));
        }
        self.view.stream(name)
    }

    fn rows(&self, id: u64, from: u64, visit: VisitRow<'_>) -> Result<(), StorageError> {
        self.view.rows(id, from, visit)
    }

    fn max_message_bytes(&self) -> Option<u64> {
        Some(SHORT_READ_BYTES)
    }

    fn max_read_bytes(&self) -> Option<u64> {
        Some(SHORT_READ_BYTES)
    }
}

//! Has the operating system read the leaves that a scan of a table needs next.
//!
//! redb reads one page at a time, and neighbouring leaves lie anywhere in the file. On a cloud disk, a scan would so spend its time
//! waiting for single reads, and use a fraction of the bandwidth. The hints follow the last durable commit, which is nearly the
//! scan's. A wrong one only wastes a read.

use ::redb::{Key, TableDefinition, TableHandle as _, Value};

use super::backend::{Control, MIN_READ_BYTES, read_cost};
use super::walk;

/// How far the hints reach. A journal's sync on the same disk may have to wait for all of them.
const WINDOW_BYTES: u64 = 1 << 20;

/// The hints of one scan, which must stay on one thread.
pub(in crate::backends::redb) struct ReadAhead<'a> {
    control: &'a Control,
    /// The [`read_cost`] beyond which the next hints are due. So a scan of cached pages gives none.
    due_after: u64,
}

impl<'a> ReadAhead<'a> {
    pub(in crate::backends::redb) fn new(control: &'a Control) -> Self {
        Self {
            control,
            due_after: read_cost(),
        }
    }

    /// Notes that the scan has reached this key.
    pub(in crate::backends::redb) fn reach<K: Key, V: Value>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        key: &K::SelfType<'_>,
    ) {
        if read_cost() <= self.due_after {
            return;
        }
        self.due_after = read_cost() + WINDOW_BYTES / 2;
        let Ok(file) = self.control.file() else {
            return;
        };
        let key = K::as_bytes(key);
        let is_before = |other: &[u8]| K::compare(other, key.as_ref()).is_lt();
        let mut hinted_bytes = 0;
        for leaf in walk::leaves_after(file, table.name(), is_before).into_iter().flatten() {
            hinted_bytes += MIN_READ_BYTES.max(leaf.end - leaf.start);
            self.control.read_ahead(leaf);
            if hinted_bytes >= WINDOW_BYTES {
                break;
            }
        }
    }
}

//! Has the operating system read the leaves that a scan of a table needs next.
//!
//! redb reads one page at a time, and neighbouring leaves lie anywhere in the file. On a cloud disk, a scan would so spend its time
//! waiting for single reads, and use a fraction of the bandwidth. The hints follow the last durable commit, which is nearly the
//! scan's. A wrong one only wastes a read. A step is as large as one piece of a sync, and takes turns with those, as the owner's
//! log may have to wait for all of it.

use ::redb::{Key, TableDefinition, TableHandle as _, Value};

use super::backend::{Control, MIN_READ_BYTES, read_cost};
use super::pieces::{PIECE_BYTES, join};
use super::walk;

/// Linux cuts a longer hint short, unless the disk is configured otherwise.
const MAX_HINT_BYTES: u64 = 128 << 10;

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
        // The first leaf has been read, and the next step must come before a leaf without a hint.
        self.due_after = read_cost() + PIECE_BYTES - 2 * MIN_READ_BYTES;
        let Ok(file) = self.control.file() else {
            return;
        };
        let key = K::as_bytes(key);
        let is_before = |other: &[u8]| K::compare(other, key.as_ref()).is_lt();
        let mut cost = 0;
        let leaves = walk::leaves_after(file, table.name(), is_before).into_iter().flatten();
        let leaves = leaves.take_while(|leaf| {
            let is_within_reach = cost < PIECE_BYTES;
            cost += MIN_READ_BYTES.max(leaf.end - leaf.start);
            is_within_reach
        });
        // Leaves of one commit lie close together, and a small gap costs less than another request.
        let mut parts = Vec::new();
        for run in join(leaves.collect(), MIN_READ_BYTES) {
            let starts = (run.start..run.end).step_by(MAX_HINT_BYTES as usize);
            parts.extend(starts.map(|start| start..run.end.min(start + MAX_HINT_BYTES)));
        }
        self.control.read_ahead(&parts);
    }
}

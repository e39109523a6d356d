//! The changes that one step makes to the child of a split.

use bytes::Bytes;

use crate::types::error::StorageError;
use crate::types::view::Mutations;

/// About how much one step reads or writes. redb writes the pages of a transaction twice if they exceed half of its cache.
const STEP_BYTES: u64 = 2 << 20;

/// A key counts as this much payload.
const KEY_BYTES: u64 = 256;

/// How many keys fill a step.
pub(super) const STEP_KEYS: usize = (STEP_BYTES / KEY_BYTES) as usize;

/// Commits changes to the child.
type Write<'a> = &'a mut dyn FnMut(Mutations) -> Result<(), StorageError>;

/// Collects a step's changes. One stream may have millions of members, so a step that cannot end in time writes them in pages.
pub(crate) struct Output<'a> {
    page: Mutations,
    /// [`Self::bytes`] when the page began.
    page_start: u64,
    bytes: u64,
    write: Write<'a>,
    /// The first failure of a write, as visitors cannot return one.
    written: Result<(), StorageError>,
}

impl<'a> Output<'a> {
    pub(crate) fn new(write: Write<'a>) -> Self {
        Self {
            page: Mutations::default(),
            page_start: 0,
            bytes: 0,
            write,
            written: Ok(()),
        }
    }

    /// Whether the step should end.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= STEP_BYTES
    }

    /// Counts a key that was examined.
    pub(crate) fn count_key(&mut self) {
        self.bytes += KEY_BYTES;
    }

    /// Counts a key with this much payload. Returns the changes to add it to.
    pub(crate) fn add(&mut self, payload_bytes: usize) -> &mut Mutations {
        if self.bytes - self.page_start >= 2 * STEP_BYTES {
            self.write_page();
        }
        self.bytes += KEY_BYTES + payload_bytes as u64;
        &mut self.page
    }

    /// Changes an entry; `None` removes it.
    pub(crate) fn put_entry(&mut self, key: String, value: Option<Bytes>) {
        let bytes = value.as_ref().map_or(0, Bytes::len);
        self.add(bytes).entries.insert(key, value);
    }

    fn write_page(&mut self) {
        let page = std::mem::take(&mut self.page);
        self.page_start = self.bytes;
        if self.written.is_ok() && !page.is_empty() {
            self.written = (self.write)(page);
        }
    }

    /// Writes the remaining changes.
    pub(crate) fn finish(mut self) -> Result<(), StorageError> {
        self.write_page();
        self.written
    }
}

//! Verifies each page that redb reads from its file.
//!
//! redb stores checksums, but checks them only during crash recovery. Without this module, a flipped bit in a key or a branch
//! would hide a stream, and the next write would copy the page with a new, valid checksum.
//!
//! redb reads a parent before its children, so the expected checksum of every page is known in time: from the parent, or from
//! the page's own write. That takes about 30 bytes of memory per page in use.
//!
//! A page is damaged if, and only if, it does not have that checksum. Its table matters only then: rows have checksums of
//! their own, so redb still gets a leaf of `rows` whose keys are intact, and a damaged payload affects neither its
//! neighbours nor writes.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ::redb::StorageBackend;
use weir_mutant::Mutant;
use xxhash_rust::xxh3::xxh3_64;

use super::backend::is_unreadable;
use super::page_format::{Child, Header, PAGE_BYTES, Regions, RowsLeaf, Tree};
use super::walk;
use crate::backends::redb::tables::{decode_row, row_start, row_stream};
use crate::types::damage::PageCursor;

/// How many pages one step of a scrub considers.
const PAGES_PER_STEP: usize = 1024;

/// A page that differs from what was written, or cannot be read.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the page at byte {offset} of the file")]
pub(super) struct DamagedPage {
    pub(super) offset: u64,
    /// The stream whose row is damaged, if it is a row.
    pub(super) stream_id: Option<u64>,
}

impl DamagedPage {
    pub(super) const fn at(offset: u64) -> Self {
        Self {
            offset,
            stream_id: None,
        }
    }
}

/// The result of [`Pages::verify`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    /// The rows' own checksums cover the damage, so only the reads of these rows need to fail.
    DamagedRows,
    Unusable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Expected {
    checksum: u32,
    order: u8,
    source: Source,
    /// The scrub during which the page was last read or written.
    scrub: u8,
    /// Set by a scrub before it reads the page. A write clears it, even if it brings the same bytes back.
    is_pinned: bool,
}

/// Where an expected checksum comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// redb's checksum in the parent page, as the page itself was not read yet.
    Parent(Tree),
    /// The [`fingerprint`] of the page as it was written or verified.
    Page {
        /// The fingerprint of [`RowsLeaf::index`]. The table of a written page is unknown, so every page has one.
        index: [u8; 4],
    },
}

impl Source {
    fn of(page: &[u8]) -> Self {
        let index = fingerprint(RowsLeaf::index(page)).to_le_bytes();
        Self::Page { index }
    }
}

impl Expected {
    fn bytes(self) -> u64 {
        PAGE_BYTES << self.order
    }

    fn matches(self, page: &[u8]) -> bool {
        let checksum = match self.source {
            Source::Parent(tree) => tree.checksum(page),
            Source::Page { .. } => Some(fingerprint(page)),
        };
        checksum == Some(self.checksum) || weir_mutant::is(Mutant::SkipVerification)
    }

    /// Examines a page that does not match. `None` unless it is a leaf of `rows` in which the rows' own checksums cover
    /// the damage.
    fn damaged_rows(self, file: &dyn StorageBackend, offset: u64, page: &[u8]) -> Option<DamagedPage> {
        let rows = RowsLeaf::parse(page)?.rows;
        if !walk::leads_to_rows(file, offset, rows.first()?.0) {
            return None;
        }
        let damaged = rows.iter().find(|(key, value)| decode_row(key, value).is_err());
        let stream_id = damaged.map(|(key, _)| row_stream(key));
        let is_covered = match self.source {
            Source::Page { .. } => self.source == Source::of(page),
            // redb's checksum covers keys and values together. A row's checksum covers its key, but searches need the order.
            Source::Parent(_) => {
                let is_possible = |key| (1..1 << 32).contains(&row_stream(key)) && row_start(key) < 1 << 56;
                stream_id.is_some()
                    && rows.iter().all(|(key, _)| is_possible(key))
                    && rows.is_sorted_by(|left, right| left.0 < right.0)
            }
        };
        is_covered.then_some(DamagedPage { offset, stream_id })
    }
}

fn fingerprint(bytes: &[u8]) -> u32 {
    xxh3_64(bytes) as u32
}

/// The expected checksums of a file's pages.
#[derive(Debug, Default)]
pub(super) struct Pages(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By offset. No two pages overlap.
    expected: BTreeMap<u64, Expected>,
    regions: Regions,
    /// Counts scrubs.
    scrub: u8,
}

impl State {
    fn last_overlapping(&self, range: &Range<u64>) -> Option<u64> {
        let (offset, page) = self.expected.range(..range.end).next_back()?;
        (offset.saturating_add(page.bytes()) > range.start).then_some(*offset)
    }

    fn add_children(&mut self, children: impl IntoIterator<Item = Child>) {
        for child in children {
            let page = Expected {
                checksum: child.checksum,
                order: child.order,
                source: Source::Parent(child.tree),
                scrub: self.scrub.wrapping_sub(1),
                is_pinned: false,
            };
            let range = child.offset..child.offset.saturating_add(page.bytes());
            if self.last_overlapping(&range).is_none() {
                self.expected.insert(child.offset, page);
            }
        }
    }

    fn add_verified(&mut self, offset: u64, order: u8, checksum: u32, source: Source) {
        let page = Expected {
            checksum,
            order,
            source,
            scrub: self.scrub,
            is_pinned: false,
        };
        self.expected.insert(offset, page);
    }
}

/// The result of [`Pages::scrub`].
#[derive(Debug, Default)]
pub(super) struct ScrubbedPages {
    pub(super) bytes: u64,
    pub(super) damaged: Vec<DamagedPage>,
    pub(super) is_done: bool,
}

impl Pages {
    fn state(&self) -> MutexGuard<'_, State> {
        // No code under this lock can panic halfway.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts over from the commit that `header` names.
    pub(super) fn reset(&self, header: Header) {
        let mut state = self.state();
        state.expected.clear();
        state.regions = header.regions;
        state.add_children(header.data_root.into_iter().chain(header.system_root));
    }

    /// Must precede a change of these bytes, so that a concurrent scrub does not report it as damage.
    pub(super) fn forget(&self, range: &Range<u64>) {
        let mut state = self.state();
        while let Some(offset) = state.last_overlapping(range) {
            state.expected.remove(&offset);
        }
    }

    /// Records a page that was written.
    pub(super) fn record(&self, offset: u64, page: &[u8]) {
        let pages = page.len() as u64 / PAGE_BYTES;
        if offset > 0 && pages.is_power_of_two() {
            let checksum = fingerprint(page);
            let source = Source::of(page);
            self.state().add_verified(offset, pages.ilog2() as u8, checksum, source);
        }
    }

    /// Verifies a page that redb has read.
    pub(super) fn verify(&self, file: &dyn StorageBackend, offset: u64, page: &[u8]) -> Condition {
        let expected = self.state().expected.get(&offset).copied();
        let Some(expected) = expected.filter(|expected| expected.bytes() == page.len() as u64) else {
            return Condition::Intact;
        };
        if expected.matches(page) {
            self.accept(expected, offset, page);
            return Condition::Intact;
        }
        match expected.damaged_rows(file, offset, page) {
            Some(_) => Condition::DamagedRows,
            None => Condition::Unusable,
        }
    }

    /// Records that a page matches, along with the checksums of its children.
    fn accept(&self, expected: Expected, offset: u64, page: &[u8]) {
        let (checksum, source) = match expected.source {
            Source::Parent(_) => (fingerprint(page), Source::of(page)),
            Source::Page { .. } => (expected.checksum, expected.source),
        };
        let mut state = self.state();
        let current = state.expected.get(&offset);
        if current.is_some_and(|current| (current.checksum, current.source) == (expected.checksum, expected.source)) {
            state.add_verified(offset, expected.order, checksum, source);
            if let Source::Parent(tree) = expected.source {
                let children = state.regions.children(page, tree);
                state.add_children(children);
            }
        }
    }

    /// Starts a scrub. It skips the pages that are read or written from now on.
    pub(super) fn begin_scrub(&self) {
        let mut state = self.state();
        state.scrub = state.scrub.wrapping_add(1);
    }

    /// Verifies about `max_bytes` of pages in the file itself, bypassing redb's cache. Needs no transaction.
    ///
    /// # Errors
    /// Errors of reads that do not indicate a damaged page.
    pub(super) fn scrub(
        &self,
        file: &dyn StorageBackend,
        cursor: &mut PageCursor,
        max_bytes: u64,
    ) -> io::Result<ScrubbedPages> {
        let mut step = ScrubbedPages::default();
        for _ in 0..PAGES_PER_STEP {
            let mut state = self.state();
            let scrub = state.scrub;
            let Some((&offset, expected)) = state.expected.range_mut(cursor.offset..).next() else {
                step.is_done = !cursor.has_read;
                *cursor = PageCursor::default();
                break;
            };
            cursor.offset = offset + 1;
            if expected.scrub == scrub {
                continue;
            }
            expected.scrub = scrub;
            expected.is_pinned = true;
            let expected = *expected;
            drop(state);
            cursor.has_read = true;
            if let Some(page) = self.scrub_page(file, offset, expected)? {
                step.damaged.push(page);
            }
            step.bytes += expected.bytes();
            if step.bytes >= max_bytes {
                break;
            }
        }
        Ok(step)
    }

    fn scrub_page(
        &self,
        file: &dyn StorageBackend,
        offset: u64,
        expected: Expected,
    ) -> io::Result<Option<DamagedPage>> {
        let mut page = vec![0; expected.bytes() as usize];
        let result = file.read(offset, &mut page);
        // The page may have been freed and reused during the read.
        if self.state().expected.get(&offset) != Some(&expected) {
            return Ok(None);
        }
        match result {
            Ok(()) if expected.matches(&page) => {
                self.accept(expected, offset, &page);
                Ok(None)
            }
            Ok(()) => {
                let damaged_rows = expected.damaged_rows(file, offset, &page);
                Ok(Some(damaged_rows.unwrap_or(DamagedPage::at(offset))))
            }
            Err(error) if is_unreadable(&error) => Ok(Some(DamagedPage::at(offset))),
            Err(error) => Err(error),
        }
    }
}

//! Verifies each page that redb reads from its file.
//!
//! redb stores checksums, but checks them only during crash recovery. Without this module, a flipped bit in a key or a branch
//! would hide a stream, and the next write would copy the page with a new, valid checksum.
//!
//! redb reads a parent before its children, so the expected checksum of every page is known in time: from the parent, or from
//! the page's own write. That takes about 30 bytes of memory per page in use. Rows have checksums of their own, so their
//! values are left out here, and a damaged payload affects neither its neighbours nor writes.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use weir_mutant::Mutant;
use xxhash_rust::xxh3::xxh3_64;

use super::page_format::{self, Child, Header, PAGE_BYTES, Regions, RowsLeaf, Tree};
use super::tables::{decode_row, row_stream};

/// How many pages one step of a scrub considers.
const PAGES_PER_STEP: usize = 1024;

/// Fills a buffer with the bytes at an offset.
type ReadFile<'a> = &'a dyn Fn(u64, &mut [u8]) -> io::Result<()>;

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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Expected {
    checksum: u32,
    order: u8,
    /// Set until the page is first read: `checksum` is then redb's. Otherwise it is the page's [`fingerprint`].
    tree: Option<Tree>,
    /// The scrub during which the page was last read or written.
    scrub: u8,
}

impl Expected {
    fn bytes(self) -> u64 {
        PAGE_BYTES << self.order
    }

    fn matches(self, page: &[u8]) -> bool {
        match self.tree {
            None => fingerprint(page) == self.checksum,
            Some(tree) => {
                tree.checksum(page) == Some(self.checksum) || (tree == page_format::ROWS && damaged_row(page).is_some())
            }
        }
    }
}

fn fingerprint(page: &[u8]) -> u32 {
    xxh3_64(RowsLeaf::parse(page).map_or(page, |leaf| leaf.index)) as u32
}

/// The stream id of a row in this page whose own checksum is wrong.
fn damaged_row(page: &[u8]) -> Option<u64> {
    let mut rows = RowsLeaf::parse(page)?.rows.into_iter();
    let (key, _) = rows.find(|(key, value)| decode_row(key, value).is_err())?;
    Some(row_stream(key))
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

    fn add_children(&mut self, children: Vec<Child>) {
        for child in children {
            let page = Expected {
                checksum: child.checksum,
                order: child.order,
                tree: Some(child.tree),
                scrub: self.scrub.wrapping_sub(1),
            };
            let range = child.offset..child.offset.saturating_add(page.bytes());
            if self.last_overlapping(&range).is_none() {
                self.expected.insert(child.offset, page);
            }
        }
    }

    fn add_verified(&mut self, offset: u64, order: u8, checksum: u32) {
        let (tree, scrub) = (None, self.scrub);
        self.expected.insert(
            offset,
            Expected {
                checksum,
                order,
                tree,
                scrub,
            },
        );
    }
}

/// The position of a scrub among the pages.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PageCursor {
    offset: u64,
    /// Children can lie before their parent, so the scrub passes over the file until it finds nothing to read.
    has_read: bool,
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
        state.add_children(header.roots);
    }

    /// Must precede a change of these bytes, so that a concurrent scrub does not take it for damage.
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
            self.state().add_verified(offset, pages.ilog2() as u8, checksum);
        }
    }

    /// Verifies a page that redb has read.
    pub(super) fn verify(&self, offset: u64, page: &[u8]) -> Result<(), DamagedPage> {
        let expected = self.state().expected.get(&offset).copied();
        match expected.filter(|expected| expected.bytes() == page.len() as u64) {
            Some(expected) => self.verify_against(expected, offset, page),
            None => Ok(()),
        }
    }

    fn verify_against(&self, expected: Expected, offset: u64, page: &[u8]) -> Result<(), DamagedPage> {
        if !expected.matches(page) && !weir_mutant::is(Mutant::SkipVerification) {
            return Err(DamagedPage::at(offset));
        }
        let checksum = expected.tree.map_or(expected.checksum, |_| fingerprint(page));
        let mut state = self.state();
        if state
            .expected
            .get(&offset)
            .is_some_and(|now| now.checksum == expected.checksum)
        {
            state.add_verified(offset, expected.order, checksum);
            let children = expected.tree.map(|tree| state.regions.children(page, tree));
            state.add_children(children.unwrap_or_default());
        }
        Ok(())
    }

    /// Starts a scrub. It skips the pages that are read or written from now on.
    pub(super) fn begin_scrub(&self) {
        let mut state = self.state();
        state.scrub = state.scrub.wrapping_add(1);
    }

    /// Verifies about `max_bytes` of pages in the file itself, bypassing redb's cache. Needs no transaction.
    pub(super) fn scrub(&self, read: ReadFile<'_>, cursor: &mut PageCursor, max_bytes: u64) -> ScrubbedPages {
        let mut step = ScrubbedPages::default();
        for _ in 0..PAGES_PER_STEP {
            let mut state = self.state();
            let scrub = state.scrub;
            let Some((&offset, expected)) = state.expected.range_mut(cursor.offset..).next() else {
                step.is_done = !std::mem::take(cursor).has_read;
                break;
            };
            cursor.offset = offset + 1;
            if std::mem::replace(&mut expected.scrub, scrub) == scrub {
                continue;
            }
            let expected = *expected;
            drop(state);
            cursor.has_read = true;
            step.damaged.extend(self.scrub_page(read, offset, expected).err());
            step.bytes += expected.bytes();
            if step.bytes >= max_bytes {
                break;
            }
        }
        step
    }

    fn scrub_page(&self, read: ReadFile<'_>, offset: u64, expected: Expected) -> Result<(), DamagedPage> {
        let mut page = vec![0; expected.bytes() as usize];
        let is_read = read(offset, &mut page).is_ok();
        // The page may have been freed and reused during the read.
        if self.state().expected.get(&offset) != Some(&expected) {
            return Ok(());
        }
        if !is_read {
            return Err(DamagedPage::at(offset));
        }
        self.verify_against(expected, offset, &page)?;
        match damaged_row(&page) {
            None => Ok(()),
            stream_id => Err(DamagedPage { offset, stream_id }),
        }
    }
}

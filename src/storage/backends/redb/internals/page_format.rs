//! The parts of redb's file format that `pages`, `walk` and `allocator` need. redb documents it in its `docs/design.md`.
//!
//! The file is a Merkle tree: the header has the checksums of two catalogs, a catalog has those of its tables' roots, and a
//! branch has those of its children. Parsers return `None` for bytes that do not have the expected structure.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_128;

pub(super) const PAGE_BYTES: u64 = 4096;
pub(super) const HEADER_BYTES: usize = 320;

const FORMAT_VERSION: u8 = 3;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// Flags in the header.
const SECOND_SLOT_IS_PRIMARY: u8 = 1;
const TWO_PHASE_COMMIT: u8 = 4;

/// The shape of a B-tree's pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tree {
    /// `None` for variable width.
    key_bytes: Option<u8>,
    value_bytes: Option<u8>,
    /// Whether the values are table definitions.
    is_catalog: bool,
}

const CATALOG: Tree = Tree {
    key_bytes: None,
    value_bytes: None,
    is_catalog: true,
};

/// The shape of the table `rows`.
const ROWS: Tree = Tree {
    key_bytes: Some(16),
    value_bytes: None,
    is_catalog: false,
};

/// A parent's reference to a page.
#[derive(Debug, Clone, Copy)]
pub(super) struct Child {
    pub(super) offset: u64,
    /// The page has `PAGE_BYTES << order` bytes.
    pub(super) order: u8,
    /// The low bits of redb's checksum.
    pub(super) checksum: u32,
    pub(super) tree: Tree,
}

/// The file's header.
pub(super) struct Header {
    pub(super) regions: Regions,
    /// The catalog of the store's tables.
    pub(super) data_root: Option<Child>,
    /// The catalog of redb's own tables.
    pub(super) system_root: Option<Child>,
    /// Whether the last commit is known to be complete. Otherwise redb verifies the file, and may roll the commit back.
    pub(super) is_two_phase: bool,
}

/// Maps page numbers to offsets.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Regions {
    header_pages: u64,
    data_pages: u64,
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(super) fn offset_at(page: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32_at(page, at)?).ok()
}

/// Needs only the page's first byte.
pub(super) fn is_branch(page: &[u8]) -> bool {
    page.first() == Some(&BRANCH)
}

fn key_count(page: &[u8]) -> Option<usize> {
    let count = u16::from_le_bytes(*page.get(2..)?.first_chunk()?);
    (count > 0).then_some(count.into())
}

impl Header {
    pub(super) fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let flags = bytes[9];
        let slot = &bytes[64 + 128 * usize::from(flags & SECOND_SLOT_IS_PRIMARY)..];
        if slot[0] != FORMAT_VERSION || u64::from(u32_at(bytes, 12)?) != PAGE_BYTES {
            return None;
        }
        let regions = Regions {
            header_pages: u32_at(bytes, 16)?.into(),
            data_pages: u32_at(bytes, 20)?.into(),
        };
        let mut header = Self {
            regions,
            data_root: None,
            system_root: None,
            is_two_phase: flags & TWO_PHASE_COMMIT != 0,
        };
        if slot[1] != 0 {
            header.data_root = regions.child(slot, 8, 16, CATALOG);
        }
        if slot[2] != 0 {
            header.system_root = regions.child(slot, 40, 48, CATALOG);
        }
        Some(header)
    }
}

impl Regions {
    /// Where a region's data begins, in pages from the start of the file.
    pub(super) fn first_page(self, region: u64) -> u64 {
        1 + region * (self.header_pages + self.data_pages) + self.header_pages
    }

    fn child(self, bytes: &[u8], number_at: usize, checksum_at: usize, tree: Tree) -> Option<Child> {
        let number = u64::from_le_bytes(*bytes.get(number_at..)?.first_chunk()?);
        let order = u8::try_from(number >> 59).ok()?;
        let region = (number >> 20) & 0xF_FFFF;
        let index = number & (0xF_FFFF >> order);
        let page = self.first_page(region) + (index << order);
        Some(Child {
            offset: page.checked_mul(PAGE_BYTES)?,
            order,
            checksum: u32_at(bytes, checksum_at)?,
            tree,
        })
    }

    /// The pages that a verified page refers to.
    pub(super) fn children(self, page: &[u8], tree: Tree) -> Vec<Child> {
        if is_branch(page) {
            let count = key_count(page).map_or(0, |keys| keys + 1);
            let child = |number| self.child(page, 8 + 16 * count + 8 * number, 8 + 16 * number, tree);
            return (0..count).filter_map(child).collect();
        }
        if !tree.is_catalog {
            return Vec::new();
        }
        let definitions = tree.values(page).unwrap_or_default();
        let roots = definitions.into_iter().map(|value| self.table_root(&page[value]));
        roots.flatten().collect()
    }

    /// The children of a verified branch, from the one under which a key is. `is_before` compares another key with that one.
    /// `None` for a leaf.
    pub(super) fn children_from(
        self,
        page: &[u8],
        tree: Tree,
        is_before: impl Fn(&[u8]) -> bool,
    ) -> Option<Vec<Child>> {
        let separators = tree.separators(page)?;
        let passed = separators.into_iter().take_while(|key| is_before(key)).count();
        Some(self.children(page, tree).into_iter().skip(passed).collect())
    }

    /// `None` for an empty table.
    pub(super) fn table_root(self, definition: &[u8]) -> Option<Child> {
        let definition: &[u8; 52] = definition.first_chunk()?;
        if definition[9] == 0 {
            return None;
        }
        let width = |at: usize| (definition[at] != 0).then_some(definition[at + 1]);
        let tree = Tree {
            key_bytes: width(42),
            value_bytes: width(47),
            is_catalog: false,
        };
        self.child(definition, 10, 18, tree)
    }
}

impl Tree {
    /// The low bits of redb's checksum, which covers the used part of a page.
    pub(super) fn checksum(self, page: &[u8]) -> Option<u32> {
        let end = if is_branch(page) {
            let keys = key_count(page)?;
            let children_end = 8 + 24 * (keys + 1);
            match self.key_bytes {
                Some(width) => children_end + usize::from(width) * keys,
                None => offset_at(page, children_end + 4 * (keys - 1))?,
            }
        } else {
            self.values(page)?.last()?.end
        };
        Some(xxh3_128(page.get(..end)?) as u32)
    }

    /// The keys of a branch. Each is at least as great as all keys under the child of the same number.
    fn separators(self, page: &[u8]) -> Option<Vec<&[u8]>> {
        if !is_branch(page) {
            return None;
        }
        let count = key_count(page)?;
        let ends_at = 8 + 24 * (count + 1);
        let mut start = ends_at + if self.key_bytes.is_some() { 0 } else { 4 * count };
        let mut keys = Vec::new();
        for number in 0..count {
            let end = match self.key_bytes {
                Some(width) => start + usize::from(width),
                None => offset_at(page, ends_at + 4 * number)?,
            };
            keys.push(page.get(start..end)?);
            start = end;
        }
        Some(keys)
    }

    /// The keys and values of a leaf.
    pub(super) fn entries(self, page: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
        let values = self.values(page)?;
        let lists_of_ends = usize::from(self.key_bytes.is_none()) + usize::from(self.value_bytes.is_none());
        let mut start = 4 + 4 * values.len() * lists_of_ends;
        let mut entries = Vec::new();
        for (number, value) in values.into_iter().enumerate() {
            let end = match self.key_bytes {
                Some(width) => start + usize::from(width),
                None => offset_at(page, 4 + 4 * number)?,
            };
            let key = page.get(start..end)?;
            entries.push((key, &page[value]));
            start = end;
        }
        Some(entries)
    }

    /// Where a leaf has its values. The ranges are consecutive, and lie within the page.
    fn values(self, page: &[u8]) -> Option<Vec<Range<usize>>> {
        if page.first() != Some(&LEAF) {
            return None;
        }
        let count = key_count(page)?;
        let offsets_bytes = |width: Option<u8>| if width.is_some() { 0 } else { 4 * count };
        let value_ends_at = 4 + offsets_bytes(self.key_bytes);
        let mut start = match self.key_bytes {
            Some(width) => value_ends_at + offsets_bytes(self.value_bytes) + usize::from(width) * count,
            None => offset_at(page, value_ends_at - 4)?,
        };
        let mut values = Vec::new();
        for number in 0..count {
            let end = match self.value_bytes {
                Some(width) => start + usize::from(width),
                None => offset_at(page, value_ends_at + 4 * number)?,
            };
            if end < start || end > page.len() {
                return None;
            }
            values.push(start..end);
            start = end;
        }
        Some(values)
    }
}

/// A leaf of the table `rows`.
pub(super) struct RowsLeaf<'a> {
    pub(super) rows: Vec<(&'a [u8; 16], &'a [u8])>,
}

impl<'a> RowsLeaf<'a> {
    /// Reads a page with the layout of `rows`. Success says nothing about the page's table.
    pub(super) fn parse(page: &'a [u8]) -> Option<Self> {
        let values = ROWS.values(page)?;
        let index = &page[..values.first()?.start];
        let (keys, _) = index[4 + 4 * values.len()..].as_chunks::<16>();
        let rows = keys.iter().zip(values).map(|(key, value)| (key, &page[value]));
        Some(Self { rows: rows.collect() })
    }

    /// Everything before the values, if the page is such a leaf.
    pub(super) fn index(page: &[u8]) -> &[u8] {
        page.get(..4 + 20 * key_count(page).unwrap_or(0)).unwrap_or(page)
    }
}

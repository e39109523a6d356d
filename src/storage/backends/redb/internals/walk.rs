//! Follows the trees of the last durable commit in the file itself, without redb's cache and locks. Each page on the way is
//! verified.

use std::ops::Range;

use ::redb::StorageBackend;

use super::backend::{is_unreadable, read_header};
use super::page_format::{Child, PAGE_BYTES, Regions, is_branch};
use super::pages::DamagedPage;
use crate::backends::redb::tables::ROWS_NAME;
use crate::types::error::StorageError;

fn read(file: &dyn StorageBackend, child: Child) -> Result<Vec<u8>, StorageError> {
    let damaged = || StorageError::Damaged(DamagedPage::at(child.offset).to_string());
    let bytes = PAGE_BYTES << child.order;
    if child.offset.saturating_add(bytes) > file.len()? {
        return Err(damaged());
    }
    let mut page = vec![0; bytes as usize];
    match file.read(child.offset, &mut page) {
        Err(error) if !is_unreadable(&error) => Err(error.into()),
        Ok(()) if child.tree.checksum(&page) == Some(child.checksum) => Ok(page),
        _ => Err(damaged()),
    }
}

/// Calls `each` with the keys and values of a tree.
pub(super) fn visit(
    file: &dyn StorageBackend,
    regions: Regions,
    root: Child,
    each: &mut dyn FnMut(&[u8], &[u8]),
) -> Result<(), StorageError> {
    let page = read(file, root)?;
    if let Some(entries) = root.tree.entries(&page) {
        for (key, value) in entries {
            each(key, value);
        }
        return Ok(());
    }
    for child in regions.children(&page, root.tree) {
        visit(file, regions, child, each)?;
    }
    Ok(())
}

/// Whether a search for `key` in the table `rows` leads to the page at `offset`, which is not read. A page does not name
/// its table, and pages of different tables can look alike, so only its parents identify it.
///
/// False for a page that is not durable yet or no longer in use, and if a page on the way is damaged.
pub(super) fn leads_to_rows(file: &dyn StorageBackend, offset: u64, key: &[u8; 16]) -> bool {
    let search = || {
        let (regions, mut child) = table_root(file, ROWS_NAME)?;
        while child.offset != offset {
            let page = read(file, child).ok()?;
            let children = regions.children_from(&page, child.tree, |other| other < key.as_slice())?;
            child = *children.first()?;
        }
        Some(())
    };
    search().is_some()
}

/// Where the leaves of a table lie, in order, after the one under which a key is. `is_before` compares another key with that one.
/// Reads only branches, and ends at a damaged one.
pub(super) fn leaves_after<'a>(
    file: &'a dyn StorageBackend,
    table: &str,
    is_before: impl Fn(&[u8]) -> bool,
) -> Option<impl Iterator<Item = Range<u64>> + 'a> {
    let (regions, mut child) = table_root(file, table)?;
    // For each level of branches, the children that have not been visited.
    let mut path = Vec::new();
    while is_branch(&first_byte(file, child)?) {
        let page = read(file, child).ok()?;
        let mut children = regions.children_from(&page, child.tree, &is_before)?.into_iter();
        child = children.next()?;
        path.push(children);
    }
    let depth = path.len();
    Some(std::iter::from_fn(move || {
        loop {
            let Some(child) = path.last_mut()?.next() else {
                path.pop();
                continue;
            };
            if path.len() == depth {
                return Some(child.offset..child.offset.saturating_add(PAGE_BYTES << child.order));
            }
            let page = read(file, child).ok()?;
            path.push(regions.children(&page, child.tree).into_iter());
        }
    }))
}

fn first_byte(file: &dyn StorageBackend, child: Child) -> Option<[u8; 1]> {
    let mut byte = [0];
    file.read(child.offset, &mut byte).ok()?;
    Some(byte)
}

/// `None` if the table is empty, or the catalog is damaged.
fn table_root(file: &dyn StorageBackend, table: &str) -> Option<(Regions, Child)> {
    let header = read_header(file).ok()??;
    let regions = header.regions;
    let mut root = None;
    let found = visit(file, regions, header.data_root?, &mut |name, definition| {
        if name == table.as_bytes() {
            root = regions.table_root(definition);
        }
    });
    found.ok()?;
    Some((regions, root?))
}

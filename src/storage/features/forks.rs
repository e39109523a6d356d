//! Queries about forks between groups.

use weir_protocol::StreamName;

use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::reference::{Inheritance, InheritancePage};
use crate::types::view::View;

/// How many streams one page examines.
const PAGE_STREAMS: usize = 1024;

/// The forks with a source in another group among the streams after `after`, tombstones included.
pub fn scan_inheritances(view: &dyn View, after: Option<&StreamName>) -> Result<InheritancePage, StorageError> {
    let mut page = InheritancePage::default();
    let mut visited = 0;
    view.streams("", after.map(StreamName::as_str), &mut |name, record| {
        visited += 1;
        if let Some(reference) = record.reference(&name).filter(|reference| !reference.is_detached()) {
            let range = record.retention.earliest..record.base.position();
            page.forks.push(Inheritance::new(reference, range));
        }
        page.next = (visited == PAGE_STREAMS).then_some(name);
        continue_if(page.next.is_none())
    })?;
    Ok(page)
}

/// How many forks lie between a stream and the root of its chain, itself included. Works on tombstones. `u32::MAX` if the
/// store has not counted them.
pub fn fork_depth(view: &dyn View, name: &StreamName) -> Result<Option<u32>, StorageError> {
    Ok(view.stream(name)?.map(|record| match record.fork {
        None => 0,
        Some(fork) if fork.depth == 0 => u32::MAX,
        Some(fork) => fork.depth,
    }))
}

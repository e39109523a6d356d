//! Verifies a whole store in short steps, so that no transaction pins pages for long.
//!
//! Streams and tables are read first, which finds damage that an older release copied into valid pages. Then come the pages
//! that those reads did not fetch from the file: cached ones, and redb's own.

use std::sync::Arc;

use weir_protocol::StreamName;

use super::backend::read_cost;
use super::containment::contain;
use crate::backends::redb::export::RedbExport;
use crate::backends::redb::store::OpenFile;
use crate::backends::redb::view::FileView;
use crate::contract::Export as _;
use crate::types::damage::{Damage, PageCursor, Phase, ScrubCursor, Scrubbed, StreamCursor, continue_if};
use crate::types::error::StorageError;
use crate::types::view::View as _;

/// See [`crate::contract::Maintenance::scrub`].
pub(in crate::backends::redb) fn scrub(
    file: &Arc<OpenFile>,
    cursor: &mut ScrubCursor,
    max_bytes: u64,
) -> Result<Scrubbed, StorageError> {
    let mut step = Scrubbed::default();
    let advanced = contain(|| advance(file, cursor.0.clone(), max_bytes, &mut step)).flatten();
    cursor.0 = match advanced {
        Ok(next) => next,
        Err(error) => {
            let Some(cause) = error.damage() else {
                return Err(error);
            };
            step.damage.push(Damage::new(cause));
            // A table cannot be read past a damaged page.
            Phase::Pages(PageCursor::default())
        }
    };
    for damage in &step.damage {
        file.control.record_damage(damage.clone());
    }
    Ok(step)
}

fn advance(file: &Arc<OpenFile>, phase: Phase, max_bytes: u64, step: &mut Scrubbed) -> Result<Phase, StorageError> {
    Ok(match phase {
        Phase::Start => {
            file.control.pages.begin_scrub();
            Phase::Streams(StreamCursor::default())
        }
        Phase::Streams(cursor) => {
            // Each short stream takes a read of its own, however few bytes it has.
            let cost_before = read_cost();
            let is_costly = || read_cost() - cost_before >= max_bytes;
            let next = cursor.scrub(&FileView::begin(file)?, max_bytes, is_costly, step)?;
            next.map_or(Phase::Tables(RedbExport::AFTER_ROWS.into()), Phase::Streams)
        }
        Phase::Tables(cursor) => {
            let max_bytes = usize::try_from(max_bytes).unwrap_or(usize::MAX);
            let (chunk, next) = RedbExport::begin(file)?.piece(&cursor, max_bytes)?;
            step.bytes += chunk.len() as u64;
            next.map_or(Phase::Pages(PageCursor::default()), Phase::Tables)
        }
        Phase::Pages(mut cursor) => {
            let pages = file.control.scrub_pages(&mut cursor, max_bytes)?;
            step.bytes += pages.bytes;
            for page in pages.damaged {
                let stream = page.stream_id.and_then(|id| stream_name(file, id));
                step.damage.push(Damage::new(page.to_string()).of(stream));
            }
            if pages.is_done {
                Phase::Done
            } else {
                Phase::Pages(cursor)
            }
        }
        Phase::Done => Phase::Done,
    })
}

/// Finds a stream by its id, for a report of damage. Reads all records.
pub(in crate::backends::redb) fn stream_name(file: &Arc<OpenFile>, id: u64) -> Option<StreamName> {
    let mut found = None;
    let searched = contain(|| {
        FileView::begin(file)?.streams("", None, &mut |name, record| {
            found = (record.id == id).then_some(name);
            continue_if(found.is_none())
        })
    });
    if searched.is_ok() { found } else { None }
}

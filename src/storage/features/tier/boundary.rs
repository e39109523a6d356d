//! Finds message boundaries without the bucket. Messages can only be read forwards, so a reader that looks back has to know
//! from where on the bytes are local.

use std::ops::{ControlFlow, Range};

use weir_protocol::StreamName;

use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::tier::{BoundaryQuery, LocalBoundary};
use crate::types::view::Lookup;

/// Finds a message boundary without the cold tier's blocks.
pub fn local_boundary(view: &dyn Lookup, query: &BoundaryQuery) -> Result<LocalBoundary, StorageError> {
    let mut result = LocalBoundary::default();
    let mut query = query.clone();
    while let Ok(name) = StreamName::new(&query.stream) {
        let record = view.stream(&name)?;
        let Some(record) =
            record.filter(|record| record.id == query.stream_id && query.until <= record.tail.position())
        else {
            break;
        };
        let base = record.base.position();
        let start = query.from.max(record.retention.tiered_until).max(base);
        if base < query.until && start > base {
            if let Some(position) = first_boundary(view, record.id, start..query.until)? {
                result.position = Some(position);
            }
            break;
        }
        if base < query.until {
            result.position = Some(base);
        }
        if query.from >= base {
            break;
        }
        let Some(fork) = record.fork else {
            break;
        };
        query = BoundaryQuery::new(&fork.source, fork.source_id, query.from..query.until.min(base));
        if fork.remote.is_some() {
            result.elsewhere = Some(query);
            break;
        }
    }
    Ok(result)
}

/// The first boundary among a stream's own rows. A gap is not damage, as a concurrent trim may have freed the rows.
fn first_boundary(view: &dyn Lookup, id: u64, positions: Range<u64>) -> Result<Option<u64>, StorageError> {
    if positions.is_empty() {
        return Ok(None);
    }
    let mut at = positions.start;
    let mut first = None;
    view.rows(id, at, &mut |row| {
        if row.start > at {
            return ControlFlow::Break(());
        }
        let ends = row.lengths.iter().scan(row.start, |end, length| {
            *end += u64::from(*length);
            Some(*end)
        });
        let mut boundaries = (!row.continues).then_some(row.start).into_iter().chain(ends);
        first = boundaries.find(|boundary| *boundary >= positions.start);
        at = row.end();
        continue_if(first.is_none() && at < positions.end)
    })?;
    Ok(first.filter(|boundary| *boundary < positions.end))
}

//! A stream's bytes together with the inherited ones. A fork's bytes begin in its source, which may be a fork as well.

use std::ops::{ControlFlow, Range};

use crate::types::damage::continue_if;
use crate::types::error::StorageError;
use crate::types::record::{ForkRecord, StreamRecord};
use crate::types::reference::RemoteRange;
use crate::types::row::RowRef;
use crate::types::view::Lookup;

/// The part of a row that belongs to the stream being read.
pub(crate) struct Piece<'a> {
    /// The row.
    pub(crate) row: RowRef<'a>,
    /// The range of its bytes.
    pub(crate) range: Range<usize>,
    /// Lengths of the messages that end in the range, counting only their bytes in it.
    pub(crate) lengths: Vec<u32>,
    /// Whether the range begins inside a message.
    pub(crate) continues: bool,
}

impl Piece<'_> {
    /// Where it begins in the stream.
    pub(crate) fn start(&self) -> u64 {
        self.row.start + self.range.start as u64
    }

    /// Where it ends in the stream.
    pub(crate) fn end(&self) -> u64 {
        self.row.start + self.range.end as u64
    }

    /// Where its messages end in the stream.
    pub(crate) fn ends(&self) -> impl Iterator<Item = u64> + '_ {
        self.lengths.iter().scan(self.start(), |at, length| {
            *at += u64::from(*length);
            Some(*at)
        })
    }
}

/// The part of a chain that one stream stores.
struct Segment {
    id: u64,
    /// Where the part ends. A message that continues after it ends here for the fork that inherits it.
    until: u64,
    /// The bytes before this position are in the cold tier.
    tiered_until: u64,
}

/// Visits all pieces from position `from` to the tail, in order. They must all be in this store: see [`remote_range`].
pub(crate) fn visit(
    lookup: &dyn Lookup,
    record: &StreamRecord,
    from: u64,
    visit: &mut dyn FnMut(Piece<'_>) -> ControlFlow<()>,
) -> Result<(), StorageError> {
    let mut at = from;
    for segment in segments(lookup, record, from)? {
        for (is_tiered, until) in [(true, segment.tiered_until.min(segment.until)), (false, segment.until)] {
            if at >= until {
                continue;
            }
            let from = at;
            let mut ended = false;
            let mut visit_row = |row: RowRef<'_>| {
                if row.start > at || row.end() <= at {
                    // A gap, which the check below reports.
                    return ControlFlow::Break(());
                }
                let piece = cut(row, at, segment.until);
                at = piece.end();
                ended = visit(piece).is_break();
                // The next row is not this segment's, and may be damaged.
                continue_if(!ended && at < until)
            };
            let visited = if is_tiered {
                lookup.tiered_rows(segment.id, from..until, &mut visit_row)
            } else {
                lookup.rows(segment.id, from, &mut visit_row)
            };
            visited.map_err(|error| with_resume(lookup, record, segment.until, error))?;
            if ended {
                return Ok(());
            }
            if at < until {
                return Err(StorageError::Damaged(format!("a stream has no bytes at position {at}")));
            }
        }
    }
    Ok(())
}

/// Completes an error about damaged payload with the next intact message, within a segment that ends at `end`.
fn with_resume(lookup: &dyn Lookup, record: &StreamRecord, end: u64, error: StorageError) -> StorageError {
    let StorageError::DamagedRows { from, until, resume } = error else {
        return error;
    };
    let resume = match (until, resume) {
        // What follows in the source is not the fork's.
        (_, Some(resume)) => Some(resume.min(end)),
        (Some(until), None) if until >= end => Some(end),
        (Some(until), None) if until > from => match next_boundary(lookup, record, until) {
            Ok(boundary) => Some(boundary),
            Err(StorageError::DamagedRows { resume, .. }) => resume,
            Err(error) => return error,
        },
        (_, None) => None,
    };
    StorageError::DamagedRows { from, until, resume }
}

/// The first message boundary from `position` on.
fn next_boundary(lookup: &dyn Lookup, record: &StreamRecord, position: u64) -> Result<u64, StorageError> {
    let mut boundary = None;
    visit(lookup, record, position, &mut |piece| {
        boundary = if piece.continues {
            piece.ends().next()
        } else {
            Some(piece.start())
        };
        continue_if(boundary.is_none())
    })?;
    Ok(boundary.unwrap_or(record.tail.position()))
}

/// Whether a message begins at `position`, or the stream ends there.
pub(crate) fn is_boundary(lookup: &dyn Lookup, record: &StreamRecord, position: u64) -> Result<bool, StorageError> {
    if position == 0 || position == record.tail.position() || position == record.base.position() {
        return Ok(true);
    }
    let mut boundary = false;
    visit(lookup, record, position, &mut |piece| {
        boundary = !piece.continues;
        ControlFlow::Break(())
    })?;
    Ok(boundary)
}

/// The stream in another group that has the bytes at position `from`; `None` if this store has them.
pub(crate) fn remote_range(
    lookup: &dyn Lookup,
    record: &StreamRecord,
    from: u64,
) -> Result<Option<RemoteRange>, StorageError> {
    let mut base = record.base;
    let mut fork = record.fork.clone();
    while from < base.position() {
        let origin = fork.ok_or_else(missing)?;
        if origin.remote.is_some() {
            return Ok(Some(RemoteRange {
                source: origin.source,
                source_id: origin.source_id,
                until: base,
            }));
        }
        let source = source_of(lookup, &origin)?;
        base = source.base.min(base);
        fork = source.fork;
    }
    Ok(None)
}

fn missing() -> StorageError {
    StorageError::Damaged("the source of a fork is missing".to_owned())
}

fn source_of(lookup: &dyn Lookup, origin: &ForkRecord) -> Result<StreamRecord, StorageError> {
    let source = lookup.stream(&origin.source)?;
    source
        .filter(|source| source.id == origin.source_id && origin.remote.is_none())
        .ok_or_else(missing)
}

/// The parts that make up `record` from position `from` on, oldest first.
fn segments(lookup: &dyn Lookup, record: &StreamRecord, from: u64) -> Result<Vec<Segment>, StorageError> {
    let mut segments = vec![Segment {
        id: record.id,
        until: record.tail.position(),
        tiered_until: record.retention.tiered_until,
    }];
    let mut base = record.base.position();
    let mut fork = record.fork.clone();
    while from < base {
        let origin = fork.ok_or_else(missing)?;
        let source = source_of(lookup, &origin)?;
        segments.push(Segment {
            id: source.id,
            until: base,
            tiered_until: source.retention.tiered_until,
        });
        base = source.base.position().min(base);
        fork = source.fork;
    }
    segments.reverse();
    Ok(segments)
}

/// The part of `row` from `at` to `until`. `at` lies in the row, `until` in it or after it.
fn cut(mut row: RowRef<'_>, at: u64, until: u64) -> Piece<'_> {
    let lengths = std::mem::take(&mut row.lengths);
    if at == row.start && row.end() < until {
        return Piece {
            lengths,
            continues: row.continues,
            range: 0..row.payload.len(),
            row,
        };
    }
    let skipped = usize::try_from(at - row.start).unwrap_or(usize::MAX);
    let kept = usize::try_from(until.min(row.end()) - row.start).unwrap_or(usize::MAX);
    let mut clipped = Vec::with_capacity(lengths.len());
    let mut continues = row.continues && skipped == 0;
    let mut begin = 0;
    let mut last = skipped;
    for length in lengths {
        let end = begin + length as usize;
        continues |= begin < skipped && skipped < end;
        if end > skipped && last < kept {
            let new_last = end.min(kept);
            clipped.push(u32::try_from(new_last - last).unwrap_or(u32::MAX));
            last = new_last;
        }
        begin = end;
    }
    continues |= begin < skipped;
    // Where the part ends, so does the message, as far as the inheriting fork is concerned.
    if last < kept && row.end() >= until {
        clipped.push(u32::try_from(kept - last).unwrap_or(u32::MAX));
    }
    Piece {
        lengths: clipped,
        continues,
        range: skipped..kept,
        row,
    }
}

//! Reads stored messages (protocol section 5.6).

use std::ops::ControlFlow;

use bytes::BytesMut;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    Described, Fault, Lifetime, Offset, Read, ReadError, ReadFrom, ReadResult, Run, StreamName, Timestamp,
};

use crate::rules::chain::{self, Piece};
use crate::rules::read_buffers;
use crate::types::error::StorageError;
use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};
use crate::types::reference::{Fetched, Inherited, RemoteRange};
use crate::types::row::PayloadRef;
use crate::types::view::Lookup;

/// Runs of at least this size share the store's memory, if it allows that. Shorter ones are copied into one buffer, so that
/// a reader does not get many small runs.
pub(crate) const SHARED_FROM_BYTES: usize = 16 * 1024;

pub(crate) fn read(
    lookup: &dyn Lookup,
    name: &StreamName,
    from: ReadFrom,
    max_bytes: u64,
    now: Moment,
) -> Result<Described<ReadResult>, ReadError> {
    let record = lookup.stream(name).map_err(Fault::from)?;
    let record = record
        .filter(|record| !record.is_expired(now))
        .map(StreamRecord::for_readers)
        .ok_or(ReadError::NotFound)?;
    if record.state == State::Deleted {
        return Err(ReadError::Gone);
    }
    let described = record.describe();
    let start = from.offset_in(&record.history, described.window.earliest, record.tail)?;
    let position = start.position();
    let remote = chain::remote_range(lookup, &record, position).map_err(Fault::from)?;
    if remote.is_some() {
        return Err(ReadError::Elsewhere);
    }
    let Collected { runs, taken } = collect(lookup, &record, start, max_bytes)?;
    let next_offset = start.checked_add(taken).ok_or(ReadError::OffsetBeyondTail)?;
    let value = ReadResult {
        incarnation: record.incarnation(),
        ttl_deadline: ttl_deadline(&record, now),
        content_type: record.content_type,
        start,
        runs,
        next_offset: record.history.label(next_offset),
        history: record.history,
        at_tail: next_offset == record.tail,
        closed: record.closed,
    };
    Ok(described.with(value))
}

/// Describes a stream whose inherited beginning is stored in another group.
pub(crate) fn inherited(
    lookup: &dyn Lookup,
    name: &StreamName,
    now: Moment,
) -> Result<Described<Inherited>, ReadError> {
    let record = lookup.stream(name).map_err(Fault::from)?;
    let record = record
        .filter(|record| !record.is_expired(now))
        .map(StreamRecord::for_readers)
        .ok_or(ReadError::NotFound)?;
    if record.state == State::Deleted {
        return Err(ReadError::Gone);
    }
    let place = chain::remote_range(lookup, &record, 0).map_err(Fault::from)?;
    let place = place.ok_or(FaultReason::Recreated.fault())?;
    let described = record.describe();
    let value = Inherited {
        incarnation: record.incarnation(),
        ttl_deadline: ttl_deadline(&record, now),
        content_type: record.content_type,
        history: record.history,
        tail: record.tail,
        closed: record.closed,
        place,
    };
    Ok(described.with(value))
}

/// Reads what a fork in another group inherited from a stream of this store, which may be a tombstone.
pub(crate) fn fetch(
    lookup: &dyn Lookup,
    inherited: &RemoteRange,
    from: Offset,
    max_bytes: u64,
) -> Result<Fetched, ReadError> {
    let record = lookup.stream(&inherited.source).map_err(Fault::from)?;
    let record = record.filter(|record| record.id == inherited.source_id && record.tail >= inherited.until);
    let Some(mut record) = record else {
        return Ok(Fetched::Behind);
    };
    // The fork, and with it the pin, may have been deleted during the read. A gap is then not damage.
    let freed = record.retention.freed();
    if freed
        .iter()
        .any(|range| range.start < inherited.until.position() && from.position() < range.end)
    {
        return Err(ReadError::NotFound);
    }
    // For the fork the stream ends here, and so does a message that continues past this offset.
    record.tail = inherited.until;
    record.base = record.base.min(inherited.until);
    if let Some(remote) = chain::remote_range(lookup, &record, from.position()).map_err(Fault::from)? {
        return Ok(Fetched::RemoteRange(remote));
    }
    let start = from.min(inherited.until);
    let Collected { runs, taken } = collect(lookup, &record, start, max_bytes)?;
    let next_offset = start.checked_add(taken).ok_or(ReadError::OffsetBeyondTail)?;
    Ok(Fetched::Messages { runs, next_offset })
}

fn ttl_deadline(record: &StreamRecord, now: Moment) -> Option<Timestamp> {
    match record.lifetime {
        Lifetime::Ttl(_) => record.expires_at(now),
        Lifetime::Forever | Lifetime::ExpiresAt(_) => None,
    }
}

struct Collected {
    runs: Vec<Run>,
    /// The size of the runs in bytes.
    taken: u64,
}

fn collect(lookup: &dyn Lookup, record: &StreamRecord, start: Offset, max_bytes: u64) -> Result<Collected, ReadError> {
    let left = record.tail.position() - start.position();
    if lookup.max_read_bytes().is_some_and(|limit| left.min(max_bytes) > limit) {
        return Err(Fault::TooLarge.into());
    }
    let mut collector = Collector::new(max_bytes, left);
    let needs_boundary = record.content_type.is_json() && max_bytes != Read::TO_BOUNDARY;
    let mut is_invalid_offset = false;
    let max_message_bytes = lookup.max_message_bytes();
    let mut is_too_large = false;
    let result = chain::visit(lookup, record, start.position(), &mut |piece| {
        is_invalid_offset = collector.is_empty() && piece.continues && needs_boundary;
        if is_invalid_offset {
            return ControlFlow::Break(());
        }
        if let Some(limit) = max_message_bytes
            && collector.taken == 0
        {
            is_too_large = !collector.make_room(&piece, limit.min(left));
            if is_too_large {
                return ControlFlow::Break(());
            }
        }
        collector.add(&piece)
    });
    result.map_err(|error: StorageError| Fault::from(error))?;
    if is_invalid_offset {
        return Err(ReadError::OffsetInvalid);
    }
    if is_too_large {
        return Err(Fault::TooLarge.into());
    }
    Ok(collector.finish())
}

/// Collects complete messages up to a size limit.
struct Collector {
    max_bytes: u64,
    /// The size of the complete messages so far.
    taken: u64,
    runs: Vec<Run>,
    /// The current run, and possibly the beginning of a message that continues in the next piece.
    buffer: BytesMut,
    /// The size for which the buffer was taken.
    capacity: usize,
    lengths: Vec<u32>,
    /// How many bytes of the buffer belong to complete messages.
    complete_bytes: usize,
}

impl Collector {
    fn new(max_bytes: u64, left: u64) -> Self {
        let capacity = usize::try_from(max_bytes.min(left)).unwrap_or(usize::MAX).min(8 << 20);
        Self {
            max_bytes,
            taken: 0,
            runs: Vec::new(),
            buffer: read_buffers::take(capacity),
            capacity,
            lengths: Vec::new(),
            complete_bytes: 0,
        }
    }

    fn is_empty(&self) -> bool {
        self.taken == 0 && self.buffer.is_empty()
    }

    /// Prepares for another piece of the first message. Returns `false` if that has more than `limit` bytes.
    fn make_room(&mut self, piece: &Piece<'_>, limit: u64) -> bool {
        let added = piece
            .lengths
            .first()
            .map_or(piece.range.len(), |length| *length as usize);
        let needed = self.buffer.len() + added;
        if needed as u64 > limit {
            return false;
        }
        // Doubling would copy the message, and could take twice the limit.
        if needed > self.buffer.capacity() && piece.lengths.is_empty() {
            self.buffer.reserve(limit as usize - self.buffer.len());
        }
        true
    }

    fn add(&mut self, piece: &Piece<'_>) -> ControlFlow<()> {
        let partial_bytes = self.buffer.len() - self.complete_bytes;
        let mut fitting = 0;
        let mut end = piece.range.start;
        for length in &piece.lengths {
            let begun = if fitting == 0 { partial_bytes as u64 } else { 0 };
            let message = begun + u64::from(*length);
            if self.taken > 0 && self.taken + message > self.max_bytes {
                break;
            }
            self.taken += message;
            end += *length as usize;
            fitting += 1;
        }
        let lengths = &piece.lengths[..fitting];
        let is_last = fitting < piece.lengths.len();
        let rest = piece.range.end - end;
        let shared = matches!(piece.row.payload, PayloadRef::Shared(_))
            && partial_bytes == 0
            && end - piece.range.start >= SHARED_FROM_BYTES;
        if shared {
            self.flush();
            self.runs.push(Run {
                payload: piece.row.payload.take(piece.range.start..end),
                lengths: lengths.to_vec(),
            });
        } else if fitting > 0 {
            piece.row.payload.put(piece.range.start..end, &mut self.buffer);
            let first = u32::try_from(partial_bytes)
                .unwrap_or(u32::MAX)
                .saturating_add(lengths[0]);
            self.lengths.push(first);
            self.lengths.extend_from_slice(&lengths[1..]);
            self.complete_bytes = self.buffer.len();
        }
        if is_last {
            return ControlFlow::Break(());
        }
        let begun = (self.buffer.len() - self.complete_bytes + rest) as u64;
        // The next message to end has more than `begun` bytes. The first message is taken whatever its length.
        let is_full = self.taken > 0 && self.taken + begun >= self.max_bytes;
        if is_full {
            ControlFlow::Break(())
        } else {
            piece.row.payload.put(end..piece.range.end, &mut self.buffer);
            ControlFlow::Continue(())
        }
    }

    fn flush(&mut self) {
        if self.complete_bytes > 0 {
            self.runs.push(Run {
                payload: self.buffer.split_to(self.complete_bytes).freeze(),
                lengths: std::mem::take(&mut self.lengths),
            });
            self.complete_bytes = 0;
        }
    }

    fn finish(mut self) -> Collected {
        self.flush();
        // A larger message has made the buffer grow beyond its size class.
        if self.taken <= self.capacity as u64 {
            read_buffers::recycle(self.buffer, self.capacity);
        }
        Collected {
            runs: self.runs,
            taken: self.taken,
        }
    }
}

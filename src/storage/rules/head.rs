//! Describes a stream (protocol section 5.5).

use weir_protocol::{Described, Fault, HeadError, StreamMetadata, StreamName};

use crate::types::moment::Moment;
use crate::types::record::{State, StreamRecord};
use crate::types::view::Lookup;

pub(crate) fn head(
    lookup: &dyn Lookup,
    name: &StreamName,
    now: Moment,
) -> Result<Described<StreamMetadata>, HeadError> {
    let record = lookup.stream(name).map_err(Fault::from)?;
    let record = record
        .filter(|record| !record.is_expired(now))
        .ok_or(HeadError::NotFound)?;
    match record.state {
        State::Live => Ok(record.describe().with(describe(record, now))),
        State::Deleted | State::Expired | State::Importing => Err(HeadError::Gone),
    }
}

/// The metadata that clients see.
pub(crate) fn describe(record: StreamRecord, now: Moment) -> StreamMetadata {
    let record = record.for_readers();
    StreamMetadata {
        incarnation: record.incarnation(),
        lifetime: record.lifetime_at(now.wall),
        next_offset: record.next_offset(),
        closed: record.closed,
        total_bytes: record.tail.position() - record.base.max(record.earliest()).position(),
        message_count: record.message_count,
        updated_at: record.updated_at,
        expires_at: record.expires_at(now),
        fork: record.fork.map(|fork| (fork.source, record.history.label(record.base))),
        history: record.history,
        content_type: record.content_type,
    }
}

//! The parts of an import.

use weir_proto::entry as pb;
use weir_protocol::import::Part;
use weir_protocol::{StreamName, Window};
use weir_storage::command::Import;

use super::read::{incarnation_from_pb, incarnation_to_pb};
use super::{
    Malformed, content_type, history, lifetime_from_pb, lifetime_to_pb, name, offset, payload_from_pb, payload_to_pb,
    window_from_pb, window_to_pb,
};

pub(super) fn import_to_pb(name: &StreamName, part: &Part) -> pb::Import {
    pb::Import {
        name: name.to_string(),
        id: part.id.clone(),
        window: window_to_pb(Window {
            earliest: part.start,
            retention: part.retention,
        }),
        incarnation: part.incarnation.map(incarnation_to_pb),
        content_type: part.content_type.to_string(),
        lifetime: Some(lifetime_to_pb(part.lifetime)),
        writer_timeout: part.writer_timeout,
        offset: part.offset.position(),
        payload: Some(payload_to_pb(&part.payload)),
        is_snapshot: part.is_snapshot,
        is_last: part.is_last,
        close: part.close,
        history: part.history.as_ref().map(|history| pb::History {
            numbers: history.encode(),
        }),
    }
}

pub(super) fn import_from_pb(import: pb::Import) -> Result<Import, Malformed> {
    let window = window_from_pb(import.window)?;
    let mut part = Part::new(import.id, window.earliest, content_type(&import.content_type)?);
    part.incarnation = import.incarnation.map(incarnation_from_pb);
    part.lifetime = lifetime_from_pb(import.lifetime.as_ref())?;
    part.retention = window.retention;
    part.writer_timeout = import.writer_timeout;
    part.offset = offset(import.offset)?;
    part.payload = payload_from_pb(import.payload)?;
    part.is_snapshot = import.is_snapshot;
    part.is_last = import.is_last;
    part.close = import.close;
    part.history = import.history.map(|source| history(&source.numbers)).transpose()?;
    Ok(Import::new(name(&import.name)?, part))
}

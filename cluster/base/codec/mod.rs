//! Encodes commands, replies and reads as the protobuf messages of `proto/entry.proto`, and decodes them.
//!
//! | file | contents |
//! |---|---|
//! | `command`, `reply` | proposals in the log, and their replies |
//! | `import` | the parts of an import |
//! | `read` | reads between nodes |
//! | `fork` | messages between groups about forks |
//! | `failure` | errors, as numbers that never change |
//! | `tests` | compares each shape of command and reply with its stored bytes |
//!
//! Decoding validates everything. A message that no Weir node would send is refused.

mod command;
mod failure;
mod fork;
mod import;
mod read;
mod reply;
#[cfg(test)]
mod tests;

pub(crate) use command::{proposal_from_pb, proposal_to_pb};
pub(crate) use failure::{fault_from_pb, fault_to_pb};
pub(crate) use fork::{fetch_from_pb, fetch_to_pb, fetched_from_pb, fetched_to_pb};
pub(crate) use read::{
    consistency, head_response_from_pb, head_response_to_pb, list_from_pb, list_response_from_pb, list_response_to_pb,
    list_to_pb, read_from_pb, read_response_from_pb, read_response_to_pb, read_to_pb,
};
pub(crate) use reply::{reply_from_pb, reply_to_pb, restore_kind};

use weir_proto::entry as pb;
use weir_protocol::{
    ContentType, History, Lengths, Lifetime, Offset, Payload, Retention, StreamName, Timestamp, Window,
};

/// A message that no Weir node would send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message is malformed")]
pub(crate) struct Malformed;

impl From<prost::DecodeError> for Malformed {
    fn from(_: prost::DecodeError) -> Self {
        Self
    }
}

fn name(text: &str) -> Result<StreamName, Malformed> {
    StreamName::new(text).map_err(|_| Malformed)
}

fn offset(position: u64) -> Result<Offset, Malformed> {
    Offset::new(position).ok_or(Malformed)
}

/// The tag of an offset in a result. Streams from before cluster version 11 have 0, which is not encoded.
fn tag_of(offset: Offset) -> u64 {
    offset.tag().unwrap_or(0)
}

fn tagged_offset(position: u64, tag: u64) -> Result<Offset, Malformed> {
    Ok(offset(position)?.with_tag(Some(tag)))
}

/// An offset in a request. One without a tag counts in any history.
fn requested_offset(position: Option<u64>, tag: Option<u64>) -> Result<Option<Offset>, Malformed> {
    position.map(|position| Ok(offset(position)?.with_tag(tag))).transpose()
}

fn history(numbers: &[u64]) -> Result<History, Malformed> {
    History::decode(numbers).ok_or(Malformed)
}

fn content_type(text: &str) -> Result<ContentType, Malformed> {
    ContentType::parse(text).map_err(|_| Malformed)
}

fn payload_to_pb(payload: &Payload) -> pb::Payload {
    pb::Payload {
        data: payload.bytes().clone(),
        lengths: payload.lengths().packed().clone(),
    }
}

fn payload_from_pb(payload: Option<pb::Payload>) -> Result<Payload, Malformed> {
    match payload {
        Some(payload) => {
            let lengths = Lengths::from_packed(payload.lengths).ok_or(Malformed)?;
            Payload::from_parts(payload.data, lengths).ok_or(Malformed)
        }
        None => Ok(Payload::empty()),
    }
}

fn lifetime_to_pb(lifetime: Lifetime) -> pb::Lifetime {
    match lifetime {
        Lifetime::Forever => pb::Lifetime::default(),
        Lifetime::Ttl(seconds) => pb::Lifetime {
            ttl_seconds: Some(seconds),
            expires_at: None,
        },
        Lifetime::ExpiresAt(at) => pb::Lifetime {
            ttl_seconds: None,
            expires_at: Some(at.as_millis()),
        },
    }
}

fn lifetime_from_pb(lifetime: Option<&pb::Lifetime>) -> Result<Lifetime, Malformed> {
    match lifetime.map(|lifetime| (lifetime.ttl_seconds, lifetime.expires_at)) {
        None | Some((None, None)) => Ok(Lifetime::Forever),
        Some((Some(seconds), None)) => Ok(Lifetime::Ttl(seconds)),
        Some((None, Some(at))) => Ok(Lifetime::ExpiresAt(Timestamp::from_millis(at))),
        Some((Some(_), Some(_))) => Err(Malformed),
    }
}

fn window_to_pb(window: Window) -> Option<pb::Window> {
    (window != Window::default()).then_some(pb::Window {
        earliest: window.earliest.position(),
        retain_bytes: window.retention.bytes,
        retain_seconds: window.retention.seconds,
    })
}

fn window_from_pb(window: Option<pb::Window>) -> Result<Window, Malformed> {
    let window = window.unwrap_or_default();
    Ok(Window {
        earliest: offset(window.earliest)?,
        retention: Retention {
            bytes: window.retain_bytes,
            seconds: window.retain_seconds,
        },
    })
}

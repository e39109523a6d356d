//! Turns the positions of a history into offsets, which also need the tag of the stream's bytes.
//!
//! A stream accepts its tail's tag at every earlier position. So a client uses the last tag that it has seen. If that is refused, which
//! has no effect, it asks for the tail and tries again.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderMap, Method};
use weir_protocol::{Offset, headers};

use super::http::Http;
use super::perform::{answer, request, text, written};
use super::subscription::wake_stream;
use crate::history::{Answer, Failure, From, Op};

/// Each further attempt needs another change of the stream in between.
pub(super) const ATTEMPTS: usize = 4;

/// The last tag that a client has seen of each stream.
#[derive(Debug, Default, Clone)]
pub(crate) struct Tags(BTreeMap<String, u64>);

impl Tags {
    /// Takes note of a response. A read may end before the tail, where the tag may be an earlier one.
    pub(crate) fn note(&mut self, method: &Method, stream: &str, response: &HeaderMap) {
        if let Some(tag) = text(response, headers::STREAM_NEXT_OFFSET).and_then(|text| Offset::parse(text).ok()?.tag())
        {
            let known = self.0.entry(stream.to_owned()).or_default();
            *known = if method == Method::GET { tag.max(*known) } else { tag };
        }
    }

    /// The text form of an offset.
    pub(crate) fn offset(&self, stream: &str, position: u64) -> String {
        let offset = Offset::new(position).unwrap_or(Offset::MAX);
        offset.with_tag(self.0.get(stream).copied()).to_string()
    }

    /// The value of `offset=` for the start of a read.
    pub(crate) fn start(&self, stream: &str, from: From) -> String {
        match from {
            From::Start => "-1".to_owned(),
            From::Now => "now".to_owned(),
            From::At(position) => self.offset(stream, position),
        }
    }
}

/// A refusal that says nothing about the stream.
pub(super) fn outrun() -> Failure {
    Failure::refusal(409, "outrun")
}

/// The positions that an operation names, each with its stream.
pub(super) fn named_by(op: &Op) -> Vec<(String, u64)> {
    let (stream, position) = match op {
        Op::AppendAt { stream, expected, .. } => (stream.clone(), Some(*expected)),
        Op::Fork { source, at, .. } => (source.clone(), *at),
        Op::Trim { stream, before } => (stream.clone(), *before),
        Op::Read { stream, from, .. } => (stream.clone(), position_of(*from)),
        Op::Events { subscription, from } => (wake_stream(subscription), position_of(*from)),
        Op::Acknowledge { acks, .. } => return acks.iter().map(|ack| (ack.stream.clone(), ack.position)).collect(),
        _ => return Vec::new(),
    };
    Vec::from_iter(position.map(|position| (stream, position)))
}

pub(super) fn position_of(from: From) -> Option<u64> {
    match from {
        From::At(position) => Some(position),
        From::Start | From::Now => None,
    }
}

/// The offsets with which these positions would be sent now.
pub(super) fn texts(http: &Http, named: &[(String, u64)]) -> Vec<String> {
    let texts = named
        .iter()
        .map(|(stream, position)| http.tags.offset(stream, *position));
    texts.collect()
}

/// The result of an attempt that has `sent` these offsets, or `None` if it is to be repeated with newer tags.
pub(super) async fn settle(
    http: &mut Http,
    named: &[(String, u64)],
    sent: &[String],
    result: Result<Answer, Failure>,
) -> Option<Result<Answer, Failure>> {
    let is_doubtful = |failure: &Failure| match failure.code.as_str() {
        "offset-gone" | "fork-offset-invalid" | "invalid-offset" | "INVALID_OFFSET" => true,
        "offset-mismatch" => named.iter().any(|(_, position)| failure.next == Some(*position)),
        _ => false,
    };
    if !result.as_ref().is_err_and(is_doubtful) {
        return Some(result);
    }
    // A later page of a read can be refused although the operation names no position.
    let mut is_confirmed = !named.is_empty();
    for (stream, position) in named {
        match answer(http, request(Method::HEAD, stream, ""), Bytes::new()).await {
            Ok(head) => is_confirmed &= written(&head).next >= Some(*position),
            Err(failure) if failure.is_definite() => is_confirmed = false,
            Err(_) => return Some(Err(outrun())),
        }
    }
    (is_confirmed && texts(http, named) == sent).then_some(result)
}

//! Conditional requests (RFC 9110 section 13): the server enforces a condition or refuses the request.
//!
//! It supports only the conditions that a create or an append checks atomically. With a check before the write, another
//! client could write in between.

use http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, Method};
use weir_protocol::{
    CreateError, CreateStreamResult, Created, Incarnation, Offset, Precondition, ReadFrom, Timestamp, Unmet,
    WriteError, WriteResult, Written, headers,
};
use weir_subscription::Refusal;

use super::fields::{Field, Fields};
use crate::request;
use crate::response::problem::{Code, Problem};

/// Headers that make a write conditional or partial. `If` is WebDAV's.
const CONDITIONS: [&str; 5] = [
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "content-range",
    "if",
];

/// Checks an append or a delete. `If-Match: *` always holds for those that succeed, as they need an existing stream.
pub(crate) fn of_change<'a>(headers: impl Into<Fields<'a>>) -> Result<Precondition, Problem> {
    let headers = headers.into();
    refuse_unsupported(headers, &IF_MATCH)?;
    Ok(Precondition {
        incarnation: incarnation(headers)?,
        tail: expected_offset(headers)?,
    })
}

/// The incarnation that a request requires. The value is opaque, so one that no server issued is merely a mismatch.
pub(crate) fn incarnation<'a>(headers: impl Into<Fields<'a>>) -> Result<Option<Incarnation>, Problem> {
    const NEVER_ISSUED: Incarnation = Incarnation {
        id: 0,
        created_at: Timestamp::from_millis(0),
    };
    let text = request::header(headers, headers::STREAM_INCARNATION)?;
    Ok(text.map(|text| Incarnation::parse(text).unwrap_or(NEVER_ISSUED)))
}

/// Checks the incarnation that a read found.
pub(crate) fn check_incarnation(expected: Option<Incarnation>, actual: Incarnation) -> Result<(), Unmet> {
    if expected.is_none_or(|expected| expected == actual) {
        Ok(())
    } else {
        Err(Unmet::Incarnation(Some(actual)))
    }
}

fn expected_offset(headers: Fields<'_>) -> Result<Option<Offset>, Problem> {
    match request::header(headers, headers::STREAM_EXPECTED_OFFSET)?.map(ReadFrom::parse) {
        None => Ok(None),
        Some(Ok(ReadFrom::Start)) => Ok(Some(Offset::ZERO)),
        Some(Ok(ReadFrom::At(offset))) => Ok(Some(offset)),
        Some(Ok(ReadFrom::Now) | Err(_)) => Err(Problem::new(
            Code::InvalidOffset,
            "Stream-Expected-Offset must be an offset that this server returned, or -1 for an empty stream",
        )),
    }
}

/// A create's precondition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CreateCondition {
    /// None: an existing stream with the same configuration is fine.
    Any,
    /// The stream must not exist yet.
    New,
}

/// Checks a create. With `If-None-Match: *` it may only make a new stream.
pub(crate) fn of_create(headers: &HeaderMap) -> Result<CreateCondition, Problem> {
    refuse_unsupported(headers.into(), &IF_NONE_MATCH)?;
    if headers.contains_key(headers::STREAM_EXPECTED_OFFSET) {
        let detail = "Stream-Expected-Offset is not supported when creating a stream; use 'If-None-Match: *' to create \
             only new streams";
        return Err(Problem::new(Code::UnsupportedCondition, detail));
    }
    if headers.contains_key(IF_NONE_MATCH) {
        Ok(CreateCondition::New)
    } else {
        Ok(CreateCondition::Any)
    }
}

/// Checks a write to a subscription, by the same rules as a write to a stream.
pub(crate) fn of_subscription(method: &Method, headers: &HeaderMap) -> Result<CreateCondition, Refusal> {
    let is_create = method == Method::PUT;
    let supported = if is_create { IF_NONE_MATCH } else { IF_MATCH };
    if let Some(name) = first_unsupported(headers.into(), &supported) {
        let text = format!("{name} is not supported here; use 'If-None-Match: *' to create only new subscriptions");
        return Err(Refusal::new(weir_subscription::Code::UnsupportedCondition, text));
    }
    if is_create && headers.contains_key(IF_NONE_MATCH) {
        Ok(CreateCondition::New)
    } else {
        Ok(CreateCondition::Any)
    }
}

/// The first conditional header in the request, other than `supported` with the value `*`.
fn first_unsupported(headers: Fields<'_>, supported: &HeaderName) -> Option<&'static str> {
    CONDITIONS.into_iter().find(|name| match headers.get(name) {
        Field::Absent => false,
        field => *name != supported.as_str() || field != Field::Text("*"),
    })
}

/// Refuses all conditions except `supported` with the value `*`.
fn refuse_unsupported(headers: Fields<'_>, supported: &HeaderName) -> Result<(), Problem> {
    match first_unsupported(headers, supported) {
        None => Ok(()),
        Some(name) => Err(Problem::new(
            Code::UnsupportedCondition,
            format!(
                "{name} is not supported on this write; use Stream-Expected-Offset for conditional appends, or \
                 'If-None-Match: *' to create only new streams"
            ),
        )),
    }
}

impl CreateCondition {
    /// Fails if the create found an existing stream but had to make a new one. Nothing was changed then.
    pub(crate) fn check(self, created: WriteResult<Created, CreateError>) -> Result<Written<Created>, Problem> {
        let existed = match &created {
            Ok(created) => created.result.status == CreateStreamResult::AlreadyExists,
            Err(error) => matches!(error, WriteError::Failed(CreateError::ConfigMismatch(_))),
        };
        if self == Self::New && existed {
            return Err(Problem::new(
                Code::PreconditionFailed,
                "If-None-Match: * was sent, but the stream exists",
            ));
        }
        Ok(created?)
    }
}

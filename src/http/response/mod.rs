//! Builds responses, mainly from a read's result (protocol sections 5.6 and 10.1).
//!
//! | file | contents |
//! |---|---|
//! | `problem` | every error response: status, stable type, headers |
//! | `errors` | maps the errors of operations to problems and their details |
//! | `body_error`, `reason` | why a body was not received, and why a request was refused |
//! | `envelope` | the responses and errors of control paths |
//! | `reserved` | the response of control paths where subscriptions are not served |
//! | `bearer` | the headers `Authorization` and `WWW-Authenticate` |
//! | `caching` | what caches may do with a response |
//! | `cors` | pages of other origins |
//! | `chunks` | sending stored bytes without copying them |
//! | `reference` | what `--compat reference` changes in readers' bytes |
//! | `compression` | which types compress well, and the compressors |

pub(crate) mod bearer;
pub(crate) mod body_error;
pub(crate) mod caching;
pub(crate) mod chunks;
pub(crate) mod compression;
pub(crate) mod cors;
pub(crate) mod envelope;
pub(crate) mod errors;
pub(crate) mod problem;
pub(crate) mod reason;
pub(crate) mod reference;
pub(crate) mod reserved;

use std::cell::RefCell;
use std::fmt::{self, Display, Write as _};

use axum::body::Body;
use axum::response::Response;
use bytes::BytesMut;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use weir_protocol::{ContentType, Described, ETag, Incarnation, Offset, ReadResult, headers};

use self::caching::{Caching, Range};
use self::reference::Compat;

const TRUE: HeaderValue = HeaderValue::from_static("true");

const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

/// Capacity for the headers of any response, including those of `middleware` and hyper, so that the map never grows.
const HEADERS: usize = 16;

const TEXT_BLOCK_BYTES: usize = 2048;
const USUAL_TEXT_BYTES: usize = 128;

thread_local! {
    /// The values of headers are slices of a shared block, so that each needs no allocation of its own.
    static TEXTS: RefCell<BytesMut> = RefCell::default();
}

/// A response without a body.
pub(crate) fn empty(status: StatusCode) -> Response {
    reusing(status, HeaderMap::new())
}

/// A response without a body that reuses a request's header map. hyper parses the next request into it, so neither allocates.
pub(crate) fn reusing(status: StatusCode, mut headers: HeaderMap) -> Response {
    headers.clear();
    if headers.capacity() < HEADERS {
        headers = HeaderMap::with_capacity(HEADERS);
    }
    let mut response = Response::new(Body::empty());
    *response.headers_mut() = headers;
    *response.status_mut() = status;
    response
}

/// Sets a header whose value consists of digits, letters and punctuation.
pub(crate) fn set(headers: &mut HeaderMap, name: &'static str, value: &impl Display) {
    insert(headers, HeaderName::from_static(name), value);
}

/// Sets `Stream-Next-Offset`.
pub(crate) fn set_next_offset(headers: &mut HeaderMap, offset: Offset) {
    let name = const { HeaderName::from_static(headers::STREAM_NEXT_OFFSET) };
    offset.with_ascii(|text| insert_ascii(headers, name, text));
}

fn insert(headers: &mut HeaderMap, name: HeaderName, value: &impl Display) {
    insert_written(headers, name, |texts| write!(texts, "{value}"));
}

/// Sets a header to a text that is printable ASCII.
pub(crate) fn insert_ascii(headers: &mut HeaderMap, name: HeaderName, text: &[u8]) {
    insert_written(headers, name, |texts| {
        texts.extend_from_slice(text);
        Ok(())
    });
}

fn insert_written(headers: &mut HeaderMap, name: HeaderName, write: impl FnOnce(&mut BytesMut) -> fmt::Result) {
    let text = TEXTS.with_borrow_mut(|texts| {
        if texts.capacity() < USUAL_TEXT_BYTES {
            *texts = BytesMut::with_capacity(TEXT_BLOCK_BYTES);
        }
        let written = write(texts);
        // Split off even after an error, so that a partial text does not precede the next value.
        let text = texts.split().freeze();
        written.is_ok().then_some(text)
    });
    if let Some(value) = text.and_then(|text| HeaderValue::from_maybe_shared(text).ok()) {
        headers.insert(name, value);
    }
}

/// Sets a header to `true`, or omits it: the protocol has no `false`.
pub(crate) fn set_true(headers: &mut HeaderMap, name: &'static str, value: bool) {
    if value {
        headers.insert(HeaderName::from_static(name), TRUE);
    }
}

/// Sets `Content-Type` to a stream's type.
pub(crate) fn set_content_type(headers: &mut HeaderMap, content_type: &ContentType) {
    // A content type is printable ASCII, so this cannot fail.
    if let Ok(value) = HeaderValue::from_str(content_type.as_str()) {
        headers.insert(CONTENT_TYPE, value);
    }
}

/// Sets `Stream-Incarnation`.
pub(crate) fn set_incarnation(headers: &mut HeaderMap, incarnation: Option<Incarnation>) {
    if let Some(incarnation) = incarnation {
        let name = const { HeaderName::from_static(headers::STREAM_INCARNATION) };
        incarnation.with_ascii(|text| insert_ascii(headers, name, text));
    }
}

/// Sets `Stream-Earliest-Offset` if the stream is trimmed, `Stream-Snapshot-Offset` if it has a snapshot, and `Weir-Abandoned`.
pub(crate) fn describe<T>(headers: &mut HeaderMap, stream: &Described<T>) {
    if stream.window.earliest > Offset::ZERO {
        set(headers, headers::STREAM_EARLIEST_OFFSET, &stream.window.earliest);
    }
    if let Some(snapshot) = stream.snapshot {
        set(headers, headers::STREAM_SNAPSHOT_OFFSET, &snapshot);
    }
    set_true(headers, headers::WEIR_ABANDONED, stream.is_abandoned);
}

/// Forbids caches to store a response.
pub(crate) fn no_store(headers: &mut HeaderMap) {
    headers.insert(CACHE_CONTROL, NO_STORE);
}

/// Forbids proxies to compress a response, which would hold back its pieces.
pub(crate) fn no_transform(headers: &mut HeaderMap) {
    let directives = match headers.get(CACHE_CONTROL).and_then(|value| value.to_str().ok()) {
        Some(others) => format!("{others}, no-transform"),
        None => "no-transform".to_owned(),
    };
    insert(headers, CACHE_CONTROL, &directives);
}

/// Asks proxies to pass on each piece of a response at once.
pub(crate) fn no_buffering(headers: &mut HeaderMap) {
    headers.insert(
        HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    );
}

/// Adds a name to `Vary`, on one line: some caches read only one.
pub(crate) fn vary(headers: &mut HeaderMap, name: &'static str) {
    match headers.get(VARY).and_then(|names| names.to_str().ok()) {
        Some(names) => {
            let names = format!("{names}, {name}");
            set(headers, "vary", &names);
        }
        None => {
            headers.insert(VARY, HeaderValue::from_static(name));
        }
    }
}

/// Sets the headers that describe a reader's position.
pub(crate) fn position(headers: &mut HeaderMap, next_offset: Offset, at_tail: bool, at_end: bool) {
    set_next_offset(headers, next_offset);
    if at_tail {
        headers.insert(const { HeaderName::from_static(headers::STREAM_UP_TO_DATE) }, TRUE);
    }
    set_true(headers, headers::STREAM_CLOSED, at_end);
}

/// 204 for a client that is at the tail of an open or closed stream.
pub(crate) fn no_content(incarnation: Incarnation, tail: Offset, closed: bool) -> Response {
    let mut response = empty(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    no_store(headers);
    position(headers, tail, true, closed);
    set_incarnation(headers, Some(incarnation));
    response
}

/// 200 with the messages that `result` describes, or 304 if the client has them already.
pub(crate) fn data(
    compat: Compat,
    result: &ReadResult,
    range: Range,
    caching: Caching,
    request: &HeaderMap,
    body: impl FnOnce() -> Body,
) -> Response {
    let mut response = empty(StatusCode::OK);
    let headers = response.headers_mut();
    position(headers, result.next_offset, result.at_tail, result.at_end());
    set_incarnation(headers, Some(result.incarnation));
    caching.describe(headers);
    if range != Range::Moving {
        let mut etag = result.etag();
        if compat.rewrites(&result.content_type) {
            // A response that was cached under the other setting has other bytes.
            etag.incarnation.id = !etag.incarnation.id;
        }
        // The tag identifies the messages in any content coding. Only a weak tag may do that (RFC 9110 section
        // 8.8.3.3).
        let weak = if compression::is_worthwhile(&result.content_type) {
            "W/"
        } else {
            ""
        };
        insert_written(headers, ETAG, |texts| {
            texts.extend_from_slice(weak.as_bytes());
            etag.with_ascii(|text| texts.extend_from_slice(text));
            Ok(())
        });
        if matches_if_none_match(request, etag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            return response;
        }
    }
    set_content_type(headers, &result.content_type);
    *response.body_mut() = body();
    response
}

fn matches_if_none_match(request: &HeaderMap, etag: ETag) -> bool {
    request
        .get_all(IF_NONE_MATCH)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .any(|value| etag.matches(value))
}

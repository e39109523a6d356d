//! Every error response (RFC 9457). `src/docs/reference/errors.md` has the table for clients, and a test compares the two.

use std::borrow::Cow;

use axum::response::{IntoResponse, Response};
use http::header::{ALLOW, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderName, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode, Version};
use serde::Serialize;
use weir_protocol::StreamName;

use super::bearer::Challenge;
use super::reason::Reason;
use super::reserved;

/// `Retry-After` of 429 and 503, in seconds.
pub(crate) const RETRY_AFTER_SECONDS: u16 = 1;

macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident = $status:ident $slug:literal $title:literal;)+) => {
        /// The stable types of problems. A slug never changes its meaning and is never reused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Code {
            $($(#[$doc])* $variant,)+
        }

        impl Code {
            /// All codes, for the test that compares them with the README.
            #[cfg(test)]
            pub(crate) const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Status, slug and title.
            pub(crate) const fn row(self) -> (StatusCode, &'static str, &'static str) {
                match self {
                    $(Self::$variant => (StatusCode::$status, $slug, $title),)+
                }
            }
        }
    };
}

codes! {
    InvalidName = BAD_REQUEST "invalid-name" "The stream name is not valid";
    NameTooLong = URI_TOO_LONG "name-too-long" "The stream name is too long";
    Reserved = NOT_IMPLEMENTED "reserved" "Subscriptions are not supported";
    TargetTooLong = URI_TOO_LONG "uri-too-long" "The request target is too long";
    InvalidTarget = BAD_REQUEST "invalid-target" "The request target is not valid";
    UnknownPath = NOT_FOUND "unknown-path" "Nothing is served under this path";
    MethodNotAllowed = METHOD_NOT_ALLOWED "method-not-allowed" "The method is not supported here";
    LoginNeeded = UNAUTHORIZED "login-needed" "Authentication is required";
    Forbidden = FORBIDDEN "forbidden" "Permission denied";
    NotLocal = FORBIDDEN "not-local" "Only local callers are served";
    CrossSite = FORBIDDEN "cross-site" "Other sites may not use this port";
    LimitReached = TOO_MANY_REQUESTS "limit-reached" "The client exceeded a rate limit";
    InvalidHost = BAD_REQUEST "invalid-host" "The Host header is missing or sent twice";
    InvalidHeader = BAD_REQUEST "invalid-header" "A header is not valid";
    InvalidQuery = BAD_REQUEST "invalid-query" "A query parameter is not valid";
    InvalidOffset = BAD_REQUEST "invalid-offset" "The offset is not valid";
    OffsetRequired = BAD_REQUEST "offset-required" "Live reads need an offset";
    OffsetBeyondTail = BAD_REQUEST "offset-beyond-tail" "The offset lies past the stream's tail";
    OffsetTrimmed = GONE "offset-trimmed" "The messages at this offset were trimmed";
    OffsetGone = GONE "offset-gone" "The offset belongs to another history of the stream";
    InvalidContentType = BAD_REQUEST "invalid-content-type" "The Content-Type is not a media type";
    MissingContentType = BAD_REQUEST "missing-content-type" "A body needs a Content-Type";
    UnsupportedTransferEncoding = NOT_IMPLEMENTED "unsupported-transfer-encoding" "The transfer coding is not supported";
    UnsupportedContentEncoding = UNSUPPORTED_MEDIA_TYPE "unsupported-content-encoding" "Encoded bodies are not supported";
    UnsupportedCondition = BAD_REQUEST "unsupported-condition" "The condition is not supported";
    TooManyStreams = BAD_REQUEST "too-many-streams" "The prefix has too many streams";
    UnsupportedFeature = BAD_REQUEST "unsupported-feature" "The server does not support this yet";
    PreconditionFailed = PRECONDITION_FAILED "precondition-failed" "The condition does not hold";
    IncarnationMismatch = PRECONDITION_FAILED "incarnation-mismatch" "The stream's incarnation does not match";
    OffsetMismatch = CONFLICT "offset-mismatch" "The stream does not end at the expected offset";
    ExpectationFailed = EXPECTATION_FAILED "expectation-failed" "100 Continue cannot be sent here";
    EmptyBody = BAD_REQUEST "empty-body" "An append needs a body";
    InvalidJson = BAD_REQUEST "invalid-json" "The body is not valid JSON";
    JsonTooDeep = BAD_REQUEST "json-too-deep" "The JSON is nested too deep";
    EmptyJsonArray = BAD_REQUEST "empty-json-array" "An empty JSON array appends nothing";
    InvalidBulk = BAD_REQUEST "invalid-bulk" "The bulk request is not valid";
    BodyTooLarge = PAYLOAD_TOO_LARGE "body-too-large" "The body is too large";
    BodyTimeout = REQUEST_TIMEOUT "body-timeout" "The body took too long to arrive";
    BodyIncomplete = BAD_REQUEST "body-incomplete" "The body is incomplete";
    InvalidLifetime = BAD_REQUEST "invalid-lifetime" "The stream's lifetime is not valid";
    InvalidFork = BAD_REQUEST "invalid-fork" "The fork headers are not valid";
    ForkOffsetBeyondTail = BAD_REQUEST "fork-offset-beyond-tail" "The fork offset lies past the source's tail";
    ForkOffsetInvalid = BAD_REQUEST "fork-offset-invalid" "The fork offset is not one that the source returned";
    ForkSubOffsetOvershoot = BAD_REQUEST "fork-sub-offset-overshoot" "The fork sub-offset lies past the next data boundary";
    ForkSourceNotFound = NOT_FOUND "fork-source-not-found" "The fork's source does not exist";
    ForkSourceGone = CONFLICT "fork-source-gone" "The fork's source is deleted";
    ForkContentTypeMismatch = CONFLICT "fork-content-type-mismatch" "A fork must have its source's content type";
    ForkTooDeep = CONFLICT "fork-too-deep" "The chain of forks is too long";
    StreamExists = CONFLICT "stream-exists" "A different stream has this name";
    NameHeld = CONFLICT "name-held" "The name belongs to a deleted stream with forks";
    StreamNotFound = NOT_FOUND "stream-not-found" "The stream does not exist";
    StreamGone = GONE "stream-gone" "The stream is deleted";
    StreamClosed = CONFLICT "stream-closed" "The stream is closed";
    StreamFull = CONFLICT "stream-full" "The stream has reached its maximum size";
    ContentTypeMismatch = CONFLICT "content-type-mismatch" "The stream has a different content type";
    InvalidStreamSeq = BAD_REQUEST "invalid-stream-seq" "Stream-Seq is not valid";
    StreamSeqRegression = CONFLICT "stream-seq-regression" "Stream-Seq did not increase";
    InvalidProducer = BAD_REQUEST "invalid-producer" "The producer headers are not valid";
    ProducerForbidden = BAD_REQUEST "producer-forbidden" "Permission denied";
    ProducerFenced = FORBIDDEN "producer-fenced" "A newer epoch of this producer has written";
    ProducerGap = CONFLICT "producer-gap" "Producer-Seq skipped a number";
    ProducerEpochStart = BAD_REQUEST "producer-epoch-start" "A new Producer-Epoch starts with Producer-Seq 0";
    Overloaded = TOO_MANY_REQUESTS "overloaded" "Too many requests are waiting";
    Unavailable = SERVICE_UNAVAILABLE "unavailable" "The service is temporarily unavailable";
    OutcomeUnknown = SERVICE_UNAVAILABLE "outcome-unknown" "The outcome of this write is unknown";
    QuotaExceeded = PAYLOAD_TOO_LARGE "quota-exceeded" "A quota is used up";
    StorageFull = INSUFFICIENT_STORAGE "storage-full" "The storage is full";
    DataDamaged = INTERNAL_SERVER_ERROR "data-damaged" "The stored data is damaged";
    Internal = INTERNAL_SERVER_ERROR "internal" "The server failed";
}

/// The subject of a problem's detail. The detail continues a sentence that begins with the subject's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subject {
    /// None: the detail is a complete sentence.
    None,
    /// The stream in the request's path.
    Stream,
    /// The source of the requested fork.
    Source,
}

/// An error response.
#[derive(Debug)]
pub(crate) struct Problem {
    code: Code,
    subject: Subject,
    detail: Cow<'static, str>,
    headers: Vec<(HeaderName, HeaderValue)>,
    /// Set if the client has asked for too much.
    pub(crate) reason: Option<Reason>,
}

// The response's body, with the fields in the order that is easiest to read.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Problem"))]
pub(crate) struct Document<'a> {
    /// Stable: `urn:weir:problem:` and a code.
    r#type: String,
    title: &'static str,
    status: u16,
    detail: &'a str,
}

impl Problem {
    /// A problem with a detail for people.
    pub(crate) fn new(code: Code, detail: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            subject: Subject::None,
            detail: detail.into(),
            headers: Vec::new(),
            reason: None,
        }
    }

    /// A problem whose detail is the text of its cause.
    pub(crate) fn of(code: Code, cause: &impl ToString) -> Self {
        Self::new(code, cause.to_string())
    }

    /// 401 or 403, with the reason also in `WWW-Authenticate`.
    pub(crate) fn challenge(challenge: Challenge, cause: &impl ToString) -> Self {
        let code = match challenge {
            Challenge::Missing | Challenge::InvalidToken => Code::LoginNeeded,
            Challenge::InsufficientScope => Code::Forbidden,
        };
        Self::of(code, cause).with(WWW_AUTHENTICATE, challenge.issue(&cause.to_string()))
    }

    /// 405, with the allowed methods.
    pub(crate) fn method_not_allowed(allow: &'static str) -> Self {
        Self::new(Code::MethodNotAllowed, format!("allowed methods: {allow}"))
            .with(ALLOW, HeaderValue::from_static(allow))
    }

    /// Sets the subject that the detail continues from.
    pub(crate) fn of_subject(mut self, subject: Subject) -> Self {
        self.subject = subject;
        self
    }

    /// Inserts the stream's name if the detail is about the stream.
    pub(crate) fn about(self, stream: &StreamName) -> Self {
        self.name(Subject::Stream, stream)
    }

    /// Inserts the source's name if the detail is about the source.
    pub(crate) fn about_source(self, source: Option<&StreamName>) -> Self {
        match source {
            Some(source) => self.name(Subject::Source, source),
            None => self,
        }
    }

    fn name(mut self, subject: Subject, name: &StreamName) -> Self {
        if self.subject == subject {
            self.detail = format!("'{name}' {}", self.detail).into();
            self.subject = Subject::None;
        }
        self
    }

    /// To a producer, 403 means a stale epoch (protocol section 5.2.1). The official producer would claim new epochs for ever.
    pub(crate) fn for_producer(mut self) -> Self {
        if matches!(self.code, Code::Forbidden | Code::NotLocal | Code::CrossSite) {
            self.code = Code::ProducerForbidden;
        }
        self
    }

    /// Whether the problem has this code.
    pub(crate) fn is(&self, code: Code) -> bool {
        self.code == code
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.code.row().0
    }

    /// Title and detail as one text.
    pub(crate) fn message(&self) -> String {
        format!("{}: {}", self.code.row().2, self.detail)
    }

    pub(crate) fn into_headers(self) -> Vec<(HeaderName, HeaderValue)> {
        self.headers
    }

    fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    pub(crate) fn with_text(self, name: &'static str, value: &impl ToString) -> Self {
        match HeaderValue::from_str(&value.to_string()) {
            Ok(value) => self.with(HeaderName::from_static(name), value),
            Err(_) => self,
        }
    }

    /// Names the problem in a header. A client could not tell it from another server's otherwise.
    pub(crate) fn without_body(self) -> Self {
        let (_, slug, _) = self.code.row();
        self.with_text(weir_protocol::headers::WEIR_PROBLEM, &slug)
    }

    /// Closes the connection after this response. HTTP/2 has no such header.
    pub(crate) fn closing_connection(self, version: Version) -> Self {
        match version {
            Version::HTTP_2 => self,
            _ => self.with(CONNECTION, HeaderValue::from_static("close")),
        }
    }

    pub(crate) fn because(mut self, reason: Reason) -> Self {
        self.reason = Some(reason);
        self
    }

    pub(crate) fn retry_later(self) -> Self {
        self.with(RETRY_AFTER, HeaderValue::from(RETRY_AFTER_SECONDS))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, slug, title) = self.code.row();
        if self.code == Code::Reserved {
            return reserved::response();
        }
        let document = Document {
            r#type: format!("urn:weir:problem:{slug}"),
            title,
            status: status.as_u16(),
            detail: &self.detail,
        };
        // Serialising a struct of plain fields to memory cannot fail.
        let body = serde_json::to_vec(&document).unwrap_or_default();
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.extend(self.headers);
        if let Some(reason) = self.reason {
            response.extensions_mut().insert(reason);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_lists_all_codes_and_statuses() {
        let reference = include_str!("../../docs/reference/errors.md");
        let errors = reference.split("## Streams").nth(1).unwrap();
        let table = errors.split("\n## ").next().unwrap();
        let documented: Vec<(String, u16)> = table
            .lines()
            .filter_map(|line| line.strip_prefix("| `"))
            .map(|row| {
                let (slug, rest) = row.split_once("` | ").unwrap();
                let (status, _) = rest.split_once(" | ").unwrap();
                (slug.to_owned(), status.parse().unwrap())
            })
            .collect();
        let known: Vec<(String, u16)> = Code::ALL
            .iter()
            .map(|code| code.row())
            .map(|(status, slug, _)| (slug.to_owned(), status.as_u16()))
            .collect();
        assert_eq!(documented, known);
    }
}

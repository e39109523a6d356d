//! Converts error responses to messages.

use std::time::Duration;

use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use serde::Deserialize;
use weir_protocol::{StreamName, headers, input};
use weir_subscription::json::ErrorEnvelope;

use crate::client::error::ClientError;

/// The fields of an RFC 9457 document that are used in messages.
#[derive(Default, Deserialize)]
struct Document {
    #[serde(default, rename = "type")]
    kind: String,
    title: String,
    #[serde(default)]
    detail: String,
    #[serde(skip)]
    code: Option<String>,
}

/// The problems whose titles are about the stream, so that its name can follow them.
const STREAM_PROBLEMS: [&str; 8] = [
    "invalid-name",
    "name-too-long",
    "offset-mismatch",
    "stream-not-found",
    "stream-gone",
    "stream-closed",
    "stream-full",
    "content-type-mismatch",
];

impl From<ErrorEnvelope> for Document {
    fn from(ErrorEnvelope { error }: ErrorEnvelope) -> Self {
        Self {
            title: error.message,
            code: Some(error.code),
            ..Self::default()
        }
    }
}

/// The beginning of a TLS port's response to a plain HTTP request.
const WANTS_TLS: &[u8] = b"This port speaks HTTPS";

/// Maximum length of the text shown from another kind of body, in characters.
const MAX_TEXT_CHARS: usize = 200;

/// What the refused request asked for.
#[derive(Debug, Default)]
pub(super) struct RequestInfo {
    pub(super) stream: Option<StreamName>,
    pub(super) offset: Option<String>,
    pub(super) headers: HeaderMap,
}

impl RequestInfo {
    /// The value that a problem of this type is about.
    fn refused(&self, kind: &str) -> Option<&str> {
        let header = |name: &str| self.headers.get(name)?.to_str().ok();
        match kind.rsplit(':').next().unwrap_or_default() {
            "invalid-offset" | "offset-beyond-tail" => {
                self.offset.as_deref().or_else(|| header(headers::WEIR_TRIM_BEFORE))
            }
            "invalid-content-type" => header(CONTENT_TYPE.as_str()),
            "invalid-lifetime" => header(headers::STREAM_EXPIRES_AT).or_else(|| header(headers::STREAM_TTL)),
            "invalid-fork" | "fork-offset-invalid" | "fork-offset-beyond-tail" => header(headers::STREAM_FORK_OFFSET),
            _ => None,
        }
    }
}

/// Converts an error response.
pub(super) fn from_response(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    requested: &RequestInfo,
) -> ClientError {
    let document = serde_json::from_slice(body);
    let document = document.or_else(|_| serde_json::from_slice::<ErrorEnvelope>(body).map(Document::from));
    let mut problem = document.unwrap_or_else(|_| plain(status, body, requested.stream.as_ref()));
    // This is a permission error. The server sends another status than 403 only for the sake of other producers.
    let status = if problem.kind.ends_with(":producer-forbidden") {
        StatusCode::FORBIDDEN
    } else {
        status
    };
    // Some details only repeat the title.
    if problem.detail.eq_ignore_ascii_case(&problem.title) {
        problem.detail.clear();
    }
    // A value that the detail already quotes is not repeated.
    let quote = |value: &str| {
        let quoted = format!("'{value}'");
        if problem.detail.contains(&quoted) {
            None
        } else {
            Some(quoted)
        }
    };
    let name = requested.stream.as_ref().and_then(|name| quote(name.as_str()));
    let refused = requested.refused(&problem.kind).and_then(quote);
    let is_missing = matches!(status, StatusCode::NOT_FOUND);
    let hint = match &requested.stream {
        Some(name) if is_missing => input::stream(name.as_str())
            .ok()
            .and_then(|name| name.advice)
            .unwrap_or_default(),
        _ if problem.kind.ends_with(":invalid-offset") => "use -1 for the beginning, or now for the tail".to_owned(),
        _ if problem.kind.ends_with(":offset-trimmed") => "use offset -1 to read what remains".to_owned(),
        _ if problem.kind.ends_with(":quota-exceeded") => "`weir policy list` shows the quotas".to_owned(),
        _ => String::new(),
    };
    let kind = problem.kind.strip_prefix("urn:weir:problem:");
    let is_about_stream = match kind {
        Some(kind) => STREAM_PROBLEMS.contains(&kind),
        None => body.is_empty() && matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE),
    };
    // After any other title, a name would look like the value that the title calls wrong.
    let (title, name) = match name {
        Some(name) if !is_about_stream => (format!("stream {name}: {}", problem.title), None),
        name => (problem.title, name),
    };
    let parts = [
        name.unwrap_or_default(),
        refused.unwrap_or_default(),
        problem.detail,
        hint,
    ];
    let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    let seconds = headers
        .get(RETRY_AFTER)
        .and_then(|value| value.to_str().ok()?.parse().ok());
    ClientError::ErrorResponse {
        status,
        code: problem.code.or(kind.map(str::to_owned)),
        title,
        detail: parts.join("; "),
        retry_after: seconds.map(Duration::from_secs),
    }
}

/// Whether the status has only one meaning, so that it explains a failed HEAD without a body.
pub(super) fn is_unambiguous(status: StatusCode) -> bool {
    matches!(status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND | StatusCode::GONE)
}

/// Describes a response without a document, such as one to a HEAD.
fn plain(status: StatusCode, body: &[u8], stream: Option<&StreamName>) -> Document {
    if status == StatusCode::BAD_REQUEST && body.starts_with(WANTS_TLS) {
        return Document {
            title: "This port speaks HTTPS".to_owned(),
            detail: "give its https:// address with --url or --admin-url, and its CA with --ca".to_owned(),
            ..Document::default()
        };
    }
    if status == StatusCode::FORBIDDEN && body.is_empty() && stream.is_some() {
        return Document {
            title: "Permission denied".to_owned(),
            detail: "the token lacks the permission to read, append or create here".to_owned(),
            ..Document::default()
        };
    }
    let title = match (status, stream) {
        (StatusCode::NOT_FOUND, Some(_)) if body.is_empty() => "The stream does not exist".to_owned(),
        (StatusCode::GONE, Some(_)) if body.is_empty() => "The stream is deleted".to_owned(),
        _ => format!("HTTP {status}"),
    };
    let is_temporary = matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
    );
    let detail = if is_temporary && body.is_empty() {
        "the server is temporarily unavailable".to_owned()
    } else {
        String::from_utf8_lossy(body)
            .trim()
            .chars()
            .take(MAX_TEXT_CHARS)
            .collect()
    };
    Document {
        title,
        detail,
        ..Document::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message_of(status: StatusCode, body: &str, stream: Option<&str>) -> String {
        let mut requested = RequestInfo {
            stream: stream.map(|name| StreamName::new(name).unwrap()),
            offset: Some("0".to_owned()),
            ..RequestInfo::default()
        };
        requested.headers.insert(CONTENT_TYPE, "json".parse().unwrap());
        from_response(status, &HeaderMap::new(), body.as_bytes(), &requested).to_string()
    }

    #[test]
    fn message_names_stream_without_repeating_title() {
        let missing = r#"{"type":"urn:weir:problem:stream-not-found","title":"The stream does not exist","status":404,"detail":"the stream does not exist"}"#;
        let told_missing = "The stream does not exist: 'x'";
        assert_eq!(message_of(StatusCode::NOT_FOUND, missing, Some("x")), told_missing);
        assert_eq!(message_of(StatusCode::NOT_FOUND, "", Some("x")), told_missing);
        assert_eq!(
            message_of(StatusCode::NOT_FOUND, missing, None),
            "The stream does not exist"
        );
        let advised = "The stream does not exist: 'v1/stream/x'; a stream's name is what follows /v1/stream/: 'x'";
        assert_eq!(message_of(StatusCode::NOT_FOUND, "", Some("v1/stream/x")), advised);
    }

    #[test]
    fn message_quotes_invalid_value_apart_from_stream() {
        for (kind, title, expected) in [
            (
                "invalid-offset",
                "The offset is not valid",
                "stream 'x': The offset is not valid: '0'; it is odd; use -1 for the beginning, or now for the tail",
            ),
            (
                "invalid-content-type",
                "The Content-Type is not a media type",
                "stream 'x': The Content-Type is not a media type: 'json'; it is odd",
            ),
        ] {
            let body = format!(r#"{{"type":"urn:weir:problem:{kind}","title":"{title}","detail":"it is odd"}}"#);
            assert_eq!(message_of(StatusCode::BAD_REQUEST, &body, Some("x")), expected);
        }
    }

    #[test]
    fn control_path_error_keeps_message_and_code() {
        let refused = br#"{"error":{"code":"FENCED","message":"the wake is over"}}"#;
        let error = from_response(
            StatusCode::CONFLICT,
            &HeaderMap::new(),
            refused,
            &RequestInfo::default(),
        );
        assert_eq!(
            (error.to_string().as_str(), error.code()),
            ("the wake is over", Some("FENCED"))
        );
    }

    #[test]
    fn response_without_document_reports_status() {
        for (status, body, stream, expected) in [
            (
                StatusCode::BAD_GATEWAY,
                "",
                Some("x"),
                "stream 'x': HTTP 502 Bad Gateway",
            ),
            (StatusCode::BAD_GATEWAY, "", None, "HTTP 502 Bad Gateway"),
            (StatusCode::NOT_FOUND, "<html>", None, "HTTP 404 Not Found: <html>"),
            (
                StatusCode::SERVICE_UNAVAILABLE,
                "",
                Some("x"),
                "stream 'x': HTTP 503 Service Unavailable: the server is temporarily unavailable",
            ),
        ] {
            assert_eq!(message_of(status, body, stream), expected);
        }
    }
}

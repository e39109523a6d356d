//! Failures, with the server's reason.

use std::error::Error as _;
use std::io;

use http::StatusCode;
use object_store::RetryError;
use object_store::client::HttpError;
use thiserror::Error;

/// Why a bucket cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BucketError {
    /// The URL or a variable is wrong. Nothing was sent.
    #[error("{0}")]
    Invalid(String),
    /// The bucket has no such object.
    #[error("the object does not exist")]
    Missing,
    /// The object ends before the range that was read.
    #[error("the object is shorter than when it was written")]
    Truncated,
    /// The server responded with an S3 error.
    #[error("{code}: {message}{}", advice(code))]
    Response {
        /// Its code, such as `AccessDenied`.
        code: String,
        /// Its message.
        message: String,
    },
    /// The request failed in another way, or got no response.
    #[error("{0}")]
    Failed(String),
}

impl BucketError {
    /// Whether the object is in an archive, from which it must be retrieved before it can be read.
    #[must_use]
    pub fn is_archived(&self) -> bool {
        matches!(self, Self::Response { code, .. } if code == "InvalidObjectState")
    }

    /// Whether the bucket refuses to replace or delete an object, under a retention policy or a hold of GCS, or a bucket lock of R2.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        let codes = [
            "RetentionPolicyNotMet",
            "ObjectUnderActiveHold",
            "ObjectLockedByBucketPolicy",
        ];
        matches!(self, Self::Response { code, .. } if codes.contains(&code.as_str()))
    }
}

impl From<object_store::Error> for BucketError {
    fn from(error: object_store::Error) -> Self {
        let text = error.to_string();
        match (&error, element(&text, "Code")) {
            (object_store::Error::NotFound { .. }, None | Some("NoSuchKey")) => Self::Missing,
            (_, Some("InvalidRange")) => Self::Truncated,
            (_, None) if status(&error) == Some(StatusCode::RANGE_NOT_SATISFIABLE) => Self::Truncated,
            _ => s3_error(&text).unwrap_or_else(|| Self::Failed(with_cause(&error, &text))),
        }
    }
}

/// The code and the message of an S3 error. The rest of its body may repeat the request with its session token.
fn s3_error(body: &str) -> Option<BucketError> {
    let code = element(body, "Code")?;
    let message = element(body, "Message").unwrap_or("refused").trim_end_matches('.');
    Some(BucketError::Response {
        code: code.to_owned(),
        message: message.to_owned(),
    })
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(error.source(), |cause| (*cause).source())
}

/// The response's status, which is 200 for an error that is only in the body.
fn status(error: &object_store::Error) -> Option<StatusCode> {
    causes(error).find_map(|cause| cause.downcast_ref::<RetryError>()?.status())
}

/// The text of the first XML element with this name.
pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once('<').map(|(value, _)| value)
}

/// Whether a bucket with Object Lock has refused an upload without a checksum header.
pub(crate) fn lacks_checksum(error: &object_store::Error) -> bool {
    element(&error.to_string(), "Message")
        .is_some_and(|message| message.contains("x-amz-checksum-") || message.contains("Content-MD5"))
}

/// A failed request, with what a caller can do about it.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: BucketError,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The same request may succeed later.
    Transient,
    /// The server asks for fewer requests. The same request may succeed later.
    Throttled,
    Denied,
    /// A conditional write found an object.
    Exists,
    /// The upload is completed or aborted.
    NoSuchUpload,
    NoSuchBucket,
    /// A part of the upload has another entity tag, or is missing.
    InvalidPart,
    /// The server lacks a feature that the request uses.
    Unsupported,
    Other,
}

impl Kind {
    fn of_response(status: StatusCode, body: &str) -> Self {
        match (element(body, "Code"), status.as_u16()) {
            (Some("SlowDown"), _) | (_, 429) => Self::Throttled,
            // The first three may come with 200, and the others with 400 or 409.
            (
                Some(
                    "InternalError"
                    | "ServiceUnavailable"
                    | "RequestTimeout"
                    | "IncompleteBody"
                    | "BadDigest"
                    | "XAmzContentSHA256Mismatch"
                    | "OperationAborted"
                    | "ConditionalRequestConflict",
                ),
                _,
            ) => Self::Transient,
            (Some("NoSuchBucket"), _) => Self::NoSuchBucket,
            (Some("NoSuchUpload"), _) => Self::NoSuchUpload,
            (Some("InvalidPart"), _) => Self::InvalidPart,
            (Some("NotImplemented"), _) | (_, 501) => Self::Unsupported,
            (Some("PreconditionFailed"), _) | (_, 304 | 412) => Self::Exists,
            // An error within a 200 lacks its code if the body was cut off.
            (None, 200) | (_, 408 | 500..) => Self::Transient,
            (_, 403) => Self::Denied,
            _ => Self::Other,
        }
    }

    pub(crate) fn is_retryable(self) -> bool {
        matches!(self, Self::Transient | Self::Throttled)
    }
}

impl Failure {
    pub(crate) fn new(kind: Kind, text: impl Into<String>) -> Self {
        let error = BucketError::Failed(text.into());
        Self { error, kind }
    }

    pub(crate) fn of_response(status: StatusCode, body: &str) -> Self {
        let error = s3_error(body).unwrap_or_else(|| BucketError::Failed(format!("the server responds with {status}")));
        let kind = Kind::of_response(status, body);
        Self { error, kind }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let kind = match status(&error) {
            Some(status) => Kind::of_response(status, &error.to_string()),
            None if matches!(error, object_store::Error::NotImplemented { .. }) => Kind::Unsupported,
            None if causes(&error).any(|cause| cause.is::<HttpError>()) => Kind::Transient,
            None => Kind::Other,
        };
        let error = error.into();
        Self { error, kind }
    }
}

impl From<Failure> for io::Error {
    fn from(Failure { error, kind }: Failure) -> Self {
        match kind {
            Kind::Denied => Self::new(io::ErrorKind::PermissionDenied, error),
            // `NotFound` would pass for a missing file.
            Kind::NoSuchBucket => Self::new(io::ErrorKind::InvalidInput, error),
            Kind::Exists => Self::new(io::ErrorKind::AlreadyExists, error),
            _ => error.into(),
        }
    }
}

fn advice(code: &str) -> &'static str {
    match code {
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => " (check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)",
        "AuthorizationHeaderMalformed" | "PermanentRedirect" => " (check AWS_REGION)",
        "RequestTimeTooSkewed" => " (check this machine's clock)",
        _ => "",
    }
}

/// The library's text names the request, and only its last source says why that failed.
fn with_cause(error: &object_store::Error, text: &str) -> String {
    let text = without_userinfo(text.trim_start_matches("Generic S3 error: "));
    let text: String = text.lines().next().unwrap_or_default().chars().take(400).collect();
    let cause = match causes(error).last().map(ToString::to_string) {
        Some(cause) if !error.to_string().contains(&cause) => format!(": {cause}"),
        _ => String::new(),
    };
    let hint = if text.contains("/latest/api/token") {
        " (no AWS_* variable has credentials, so the machine's metadata service was asked)"
    } else {
        ""
    };
    format!("{text}{cause}{hint}")
}

/// Removes the user and the password from URLs. The URL of a credential service may have them.
fn without_userinfo(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let Some((scheme, rest)) = word.split_once("://") else {
            return word.to_owned();
        };
        let authority = rest.split('/').next().unwrap_or_default();
        let host_start = authority.rfind('@').map_or(0, |at| at + 1);
        format!("{scheme}://{}", &rest[host_start..])
    });
    Vec::from_iter(words).join(" ")
}

impl From<BucketError> for io::Error {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Missing => Self::new(io::ErrorKind::NotFound, error),
            error => Self::other(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_follows_code_regardless_of_status() {
        for (code, usual_status, kind) in [
            ("InternalError", 500, Kind::Transient),
            ("ServiceUnavailable", 503, Kind::Transient),
            ("RequestTimeout", 400, Kind::Transient),
            ("SlowDown", 503, Kind::Throttled),
            ("PreconditionFailed", 412, Kind::Exists),
            ("InvalidPart", 400, Kind::InvalidPart),
            ("EntityTooSmall", 400, Kind::Other),
        ] {
            for status in [200, usual_status] {
                let body = format!("<Error><Code>{code}</Code><Message>Why.</Message><Token>secret</Token></Error>");
                let failure = Failure::of_response(StatusCode::from_u16(status).unwrap(), &body);
                assert_eq!(failure.kind, kind, "{code} {status}");
                assert_eq!(failure.error.to_string(), format!("{code}: Why"));
            }
        }
        assert_eq!(Kind::of_response(StatusCode::OK, "<Error><Co"), Kind::Transient);
        assert_eq!(Kind::of_response(StatusCode::TOO_MANY_REQUESTS, ""), Kind::Throttled);
    }

    #[test]
    fn only_the_code_shows_an_archive_or_a_lock() {
        for (code, expected) in [
            ("InvalidObjectState", (true, false)),
            ("RetentionPolicyNotMet", (false, true)),
            ("AccessDenied", (false, false)),
        ] {
            let error = BucketError::from(object_store::Error::Generic {
                store: "S3",
                source: format!("<Error><Code>{code}</Code><Message>InvalidObjectState</Message></Error>").into(),
            });
            assert_eq!((error.is_archived(), error.is_locked()), expected, "{code}");
        }
    }

    #[test]
    fn message_omits_url_password() {
        let error = object_store::Error::Generic {
            store: "S3",
            source: "Error performing GET http://user:secret@host/a@b in 1s".into(),
        };
        let message = BucketError::from(error).to_string();
        assert_eq!(message, "Error performing GET http://host/a@b in 1s");
    }
}

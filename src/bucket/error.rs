//! Failures, with the server's reason.

use std::error::Error as _;
use std::io;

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
    /// The server refused the request, failed, or did not respond.
    #[error("{0}")]
    Failed(String),
}

impl From<object_store::Error> for BucketError {
    fn from(error: object_store::Error) -> Self {
        let text = error.to_string();
        let element = |name| element(&text, name).map(|value| value.trim_end_matches('.'));
        match (&error, element("Code")) {
            (object_store::Error::NotFound { .. }, None | Some("NoSuchKey")) => Self::Missing,
            (_, Some("InvalidRange")) => Self::Truncated,
            (_, None) if text.contains("416 Range Not Satisfiable") => Self::Truncated,
            // The rest of the body may repeat the request with its session token.
            (_, Some(code)) => Self::Failed(format!(
                "{code}: {}{}",
                element("Message").unwrap_or("refused"),
                advice(code)
            )),
            (_, None) => Self::Failed(with_cause(&error, &text)),
        }
    }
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
    Denied,
    /// A conditional write found an object.
    Exists,
    /// The upload is completed or aborted.
    NoSuchUpload,
    /// The server lacks a feature that the request uses.
    Unsupported,
    Other,
}

impl Failure {
    pub(crate) fn new(kind: Kind, text: impl Into<String>) -> Self {
        let error = BucketError::Failed(text.into());
        Self { error, kind }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        // The library's type that has the status is private.
        let text = error.to_string();
        let status = text
            .split_once("status code: ")
            .and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
        let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
        let kind = match (element(&text, "Code"), status) {
            // The first two may come with 200, and the others with 400 or 409.
            (
                Some(
                    "InternalError"
                    | "SlowDown"
                    | "RequestTimeout"
                    | "IncompleteBody"
                    | "BadDigest"
                    | "XAmzContentSHA256Mismatch"
                    | "OperationAborted"
                    | "ConditionalRequestConflict",
                ),
                _,
            ) => Kind::Transient,
            (Some("NoSuchUpload"), _) => Kind::NoSuchUpload,
            (Some("NotImplemented"), _) | (_, Some(501)) => Kind::Unsupported,
            (_, Some(408 | 429 | 500..)) => Kind::Transient,
            (_, Some(403)) => Kind::Denied,
            (_, Some(304 | 412)) => Kind::Exists,
            _ if matches!(error, object_store::Error::NotImplemented { .. }) => Kind::Unsupported,
            _ if causes.any(|cause| cause.is::<HttpError>()) => Kind::Transient,
            _ => Kind::Other,
        };
        let error = error.into();
        Self { error, kind }
    }
}

impl From<Failure> for io::Error {
    fn from(Failure { error, kind }: Failure) -> Self {
        match kind {
            Kind::Denied => Self::new(io::ErrorKind::PermissionDenied, error),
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
    let text = text.trim_start_matches("Generic S3 error: ");
    let text: String = text.lines().next().unwrap_or_default().chars().take(400).collect();
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let cause = cause
        .map(ToString::to_string)
        .filter(|cause| !error.to_string().contains(cause));
    let hint = if text.contains("/latest/api/token") {
        " (no AWS_* variable has credentials, so the machine's metadata service was asked)"
    } else {
        ""
    };
    format!(
        "{text}{}{hint}",
        cause.map_or_else(String::new, |cause| format!(": {cause}"))
    )
}

impl From<BucketError> for io::Error {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Missing => Self::new(io::ErrorKind::NotFound, error),
            error => Self::other(error),
        }
    }
}

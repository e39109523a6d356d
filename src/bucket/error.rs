//! Failures, with the server's reason.

use std::error::Error as _;
use std::io;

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
    #[error("the object is shorter than it was written")]
    Truncated,
    /// The server refused the request, failed, or did not respond.
    #[error("{0}")]
    Failed(String),
}

impl From<object_store::Error> for BucketError {
    fn from(error: object_store::Error) -> Self {
        let text = error.to_string();
        let element = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            rest.split_once('<').map(|(value, _)| value.trim_end_matches('.'))
        };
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

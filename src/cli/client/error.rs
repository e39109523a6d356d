//! Errors of `weir stream`, `weir subscription` and `weir cluster`, and their exit codes.

use std::error::Error as _;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use reqwest::StatusCode;
use thiserror::Error;
use tokio_rustls::rustls;
use weir_auth::secret::{Redacted, redact};
use weir_cluster::BackupError;
use weir_cluster::points::PointError;
use weir_server::data_dir::DataDirError;
use weir_server::exit::Exit;
use weir_tls::TlsError;

use crate::format::count;

/// Why an operation failed.
#[derive(Debug, Error)]
pub(crate) enum ClientError {
    /// `--url` is not a server's address.
    #[error("'{0}' is not a server's address such as http://127.0.0.1:4437{1}")]
    Url(Redacted<String>, &'static str),
    /// Only `--url` is given, and the command needs the admin port.
    #[error("this command also needs the admin port of the server at {0}; give it with --admin-url")]
    NoAdminUrl(Redacted<String>),
    /// The TLS files cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The server's certificate is refused.
    #[error("{url} cannot be trusted: {cause}")]
    Untrusted {
        /// The server.
        url: String,
        /// Why.
        cause: String,
    },
    /// Two streams of one command are on different servers.
    #[error("the streams are on two servers: {0} and {1}")]
    TwoServers(Redacted<String>, Redacted<String>),
    /// The HTTP client could not be set up.
    #[error("the HTTP client cannot be started: {0}")]
    Setup(String),
    /// The server did not respond.
    #[error("no response from {url}: {cause}")]
    Unreachable {
        /// The server's address.
        url: String,
        /// Why.
        cause: String,
        /// False only if the request was certainly not sent.
        may_have_arrived: bool,
    },
    /// The server responded with an error.
    #[error("{title}{}{detail}", if detail.is_empty() { "" } else { ": " })]
    ErrorResponse {
        /// The status.
        status: StatusCode,
        /// The protocol's code on the control paths, or else the type of Weir's problem document.
        code: Option<String>,
        /// The kind of problem.
        title: String,
        /// The details in this case.
        detail: String,
        /// The server's `Retry-After`.
        retry_after: Option<Duration>,
    },
    /// The response does not follow the Durable Streams protocol.
    #[error("the server's response has no {0}; is it a Durable Streams server?")]
    NoStreamServer(&'static str),
    /// The response does not come from the admin API.
    #[error("the response from {0} is invalid; is it the admin port of a Weir server?")]
    NoAdminPort(String),
    /// Replicas differ, or could not be compared.
    #[error("{0}")]
    NotEqual(String),
    /// A scrub left replicas damaged or unverified, an erasure left data, a move was aborted, a cordoned node still leads, or
    /// a node is not ready.
    #[error("{0}")]
    Unhealthy(String),
    /// The input cannot be read.
    #[error("{} cannot be read: {cause}", path.display())]
    Input {
        /// Which input.
        path: PathBuf,
        /// Why.
        cause: io::Error,
    },
    /// A file or directory cannot be written.
    #[error("{}: {cause}", path.display())]
    File {
        /// Which one.
        path: PathBuf,
        /// Why.
        cause: io::Error,
    },
    /// See [`BackupError`].
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// See [`PointError`]. Errors of the folder are [`Self::Backup`].
    #[error(transparent)]
    Point(PointError),
    /// See [`DataDirError`].
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The input cannot be appended.
    #[error("{0}")]
    BadInput(String),
    /// An argument is invalid, regardless of the server.
    #[error("{0}")]
    Argument(String),
    /// Stdout cannot be written to.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
    /// The user did not confirm.
    #[error("cancelled; nothing was changed")]
    Cancelled,
    /// A signal came before the end of the input.
    #[error("{0} has ended the command")]
    Signal(&'static str),
    /// A command has done only a part of its work.
    #[error("{summary}")]
    Incomplete {
        /// What was not done.
        summary: String,
        /// The code of the first failure.
        exit: Exit,
    },
    /// Some of the input was appended before an error.
    #[error(
        "{cause} (the first {} of the input {} appended)",
        count(*appended_bytes, "byte"),
        if *appended_bytes == 1 { "was" } else { "were" }
    )]
    Partly {
        /// How many bytes of the input are in the stream.
        appended_bytes: u64,
        /// The error.
        cause: Box<ClientError>,
    },
}

impl From<PointError> for ClientError {
    fn from(error: PointError) -> Self {
        match error {
            PointError::Folder(error) => Self::Backup(error),
            error => Self::Point(error),
        }
    }
}

/// Finds the TLS error inside a possibly nested I/O error.
fn tls_error<'a>(mut cause: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    loop {
        if let Some(error) = cause.downcast_ref() {
            return Some(error);
        }
        cause = cause.downcast_ref::<io::Error>()?.get_ref()?;
    }
}

impl ClientError {
    /// An error without a response. It shows only the innermost cause, as the outer ones repeat the address.
    pub(crate) fn unreachable(url: &str, error: &reqwest::Error) -> Self {
        let mut cause = error.source();
        while let Some(inner) = cause.and_then(std::error::Error::source) {
            cause = Some(inner);
        }
        let url = url.to_owned();
        match cause.and_then(tls_error) {
            Some(refused @ rustls::Error::InvalidCertificate(_)) => Self::Untrusted {
                url,
                cause: weir_tls::explain(refused),
            },
            Some(rustls::Error::InvalidMessage(_)) => Self::Unreachable {
                url,
                cause: "the server does not use TLS on this port; try http://".to_owned(),
                may_have_arrived: false,
            },
            _ => Self::Unreachable {
                url,
                cause: cause.map_or_else(|| redact(&error.to_string()).into_owned(), ToString::to_string),
                may_have_arrived: !error.is_connect(),
            },
        }
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::ErrorResponse { status, .. } => matches!(
                *status,
                StatusCode::REQUEST_TIMEOUT
                    | StatusCode::TOO_MANY_REQUESTS
                    | StatusCode::INTERNAL_SERVER_ERROR
                    | StatusCode::BAD_GATEWAY
                    | StatusCode::SERVICE_UNAVAILABLE
                    | StatusCode::GATEWAY_TIMEOUT
                    | StatusCode::INSUFFICIENT_STORAGE
            ),
            _ => false,
        }
    }

    /// Appends to the details of an error response. Other errors stay unchanged.
    pub(crate) fn and(mut self, more: &str) -> Self {
        if let Self::ErrorResponse { detail, .. } = &mut self {
            let separator = if detail.is_empty() { "" } else { "; " };
            detail.push_str(separator);
            detail.push_str(more);
        }
        self
    }

    /// The status, if the server responded.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        match self {
            Self::ErrorResponse { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// The error code or problem type, if the response has one.
    pub(crate) fn code(&self) -> Option<&str> {
        match self {
            Self::ErrorResponse { code, .. } => code.as_deref(),
            _ => None,
        }
    }

    /// How long the server asks to wait before a retry.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::ErrorResponse { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    /// The code to exit with.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Url(..) | Self::NoAdminUrl(_) | Self::TwoServers(..) | Self::Tls(_) | Self::Argument(_) => {
                Exit::Usage
            }
            Self::Unreachable { .. } | Self::Untrusted { .. } => Exit::Unreachable,
            Self::ErrorResponse { status, .. } => match *status {
                StatusCode::NOT_FOUND | StatusCode::GONE => Exit::NotFound,
                StatusCode::FORBIDDEN | StatusCode::CONFLICT => Exit::Conflict,
                StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Exit::ServerFailed,
                status if status.is_client_error() => Exit::Refused,
                _ => Exit::ServerFailed,
            },
            Self::Output(cause) if cause.kind() == io::ErrorKind::BrokenPipe => Exit::Done,
            Self::Partly { cause, .. } => cause.exit(),
            Self::DataDir(_) => Exit::DataDir,
            Self::Incomplete { exit, .. } => *exit,
            Self::Setup(_)
            | Self::Cancelled
            | Self::Signal(_)
            | Self::NoStreamServer(_)
            | Self::NoAdminPort(_)
            | Self::NotEqual(_)
            | Self::Unhealthy(_)
            | Self::Input { .. }
            | Self::File { .. }
            | Self::Backup(_)
            | Self::Point(_)
            | Self::BadInput(_)
            | Self::Output(_) => Exit::Failed,
        }
    }
}

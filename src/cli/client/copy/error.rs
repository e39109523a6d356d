//! Why a stream was not copied.

use std::io;
use std::time::Duration;

use reqwest::StatusCode;
use thiserror::Error;
use weir_server::exit::Exit;

use crate::client::error::ClientError;

#[derive(Debug, Error)]
pub(super) enum CopyError {
    #[error("source: {0}")]
    Source(ClientError),
    #[error("target: {0}")]
    Target(ClientError),
    /// A request to the target has failed, and its retries are used up.
    #[error("target: {0}")]
    Retried(ClientError),
    /// The target changed during the attempt. The next attempt finds out whether this copy made the change.
    #[error("the target has changed")]
    Raced,
    #[error("the target differs from the source {0}; delete the target, or copy to another name")]
    Differs(String),
    /// One side changed after the stream was copied.
    #[error("{0}; the same command resumes the copy")]
    Outdated(&'static str),
    #[error("the source and the target are the same stream")]
    Same,
    #[error("the target must be Weir, which is needed to rule out duplicates")]
    Unsupported,
    #[error("the signal handlers cannot be installed: {0}")]
    Signals(io::Error),
}

impl CopyError {
    fn cause(&self) -> Option<&ClientError> {
        match self {
            Self::Source(cause) | Self::Target(cause) | Self::Retried(cause) => Some(cause),
            _ => None,
        }
    }

    /// Whether another attempt may succeed.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self, Self::Raced) || self.cause().is_some_and(ClientError::is_transient)
    }

    pub(super) fn retry_after(&self) -> Duration {
        self.cause().and_then(ClientError::retry_after).unwrap_or_default()
    }

    /// Whether it concerns a server rather than one stream. A 500 may come from a single damaged stream.
    pub(super) fn affects_all(&self) -> bool {
        match self.cause().and_then(ClientError::status) {
            Some(StatusCode::UNAUTHORIZED) => true,
            Some(StatusCode::INTERNAL_SERVER_ERROR) => false,
            _ => self.is_transient() || self.exit() == Exit::Unreachable || matches!(self, Self::Unsupported),
        }
    }

    pub(super) fn exit(&self) -> Exit {
        match self {
            Self::Source(cause) | Self::Target(cause) | Self::Retried(cause) => cause.exit(),
            Self::Raced | Self::Differs(_) | Self::Outdated(_) => Exit::Conflict,
            Self::Same => Exit::Usage,
            Self::Unsupported => Exit::Refused,
            Self::Signals(_) => Exit::Failed,
        }
    }
}

impl From<CopyError> for ClientError {
    fn from(error: CopyError) -> Self {
        let hint = match &error {
            CopyError::Source(Self::Untrusted { .. }) => " (for the source, the flag is --source-ca)",
            CopyError::Source(cause) if cause.status() == Some(StatusCode::UNAUTHORIZED) => "; see --source-token-file",
            _ if error.is_transient() => "; the same command resumes the copy",
            _ => "",
        };
        Self::Incomplete {
            summary: format!("{error}{hint}"),
            exit: error.exit(),
        }
    }
}

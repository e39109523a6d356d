//! Why a run has no result.

use std::io;

use thiserror::Error;
use weir_auth::secret::Redacted;
use weir_server::exit::Exit;

/// Why a run has no result.
#[derive(Debug, Error)]
pub(crate) enum BenchError {
    /// `--url` is not a server's address.
    #[error("'{0}' is not a server's address such as http://127.0.0.1:4437")]
    Url(Redacted<String>),
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// A server cannot be connected to.
    #[error("no response from {address}: {cause}")]
    Unreachable {
        /// Host and port.
        address: String,
        /// Why.
        cause: String,
    },
    /// The streams for the measurement could not be created or filled.
    #[error("{what}: the server responded with {response}")]
    Prepare {
        /// The step that failed.
        what: String,
        /// The status or the error.
        response: String,
    },
    /// No operation succeeded.
    #[error("no operation succeeded")]
    NothingDone,
    /// The backlog of the warm-up took all the measured time.
    #[error(
        "no operation succeeded after the warm-up: the rate is too high for the server or the connections; \
         lower --rate, or use more connections"
    )]
    Overloaded,
    /// A thread or its runtime could not be started.
    #[error("a thread cannot be started: {0}")]
    Thread(io::Error),
    /// A thread of the load generator panicked.
    #[error("a thread of the load generator failed")]
    ThreadFailed,
    /// Stdout cannot be written to.
    #[error("the output cannot be written: {0}")]
    Output(#[from] io::Error),
}

impl BenchError {
    /// The code to exit with.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Url(_) | Self::Options(_) => Exit::Usage,
            Self::Unreachable { .. } => Exit::Unreachable,
            Self::Output(cause) if cause.kind() == io::ErrorKind::BrokenPipe => Exit::Done,
            Self::Prepare { .. }
            | Self::NothingDone
            | Self::Overloaded
            | Self::Thread(_)
            | Self::ThreadFailed
            | Self::Output(_) => Exit::Failed,
        }
    }
}

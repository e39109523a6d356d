//! Errors: one enum for each kind of call.

use std::{io, path::PathBuf, sync::Arc};

use rustix::io::Errno;

/// Why the journal stopped permanently. It writes nothing afterwards: a failed sync may have lost data that a second sync
/// would report as durable.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the journal stopped: {reason}")]
pub struct Failure {
    reason: Arc<str>,
    closed: bool,
}

impl Failure {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Failure {
            reason: reason.into().into(),
            closed: false,
        }
    }

    pub(crate) fn closed() -> Self {
        Failure {
            reason: "it was closed".into(),
            closed: true,
        }
    }

    /// What happened, and to which file.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Whether the journal was closed on request, not stopped by an error.
    pub fn is_close(&self) -> bool {
        self.closed
    }
}

/// Why a submission was refused. Nothing of it is written, and its callback is not called.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SubmitError {
    /// The disk has no space for another segment of entries. Reads still work. Submissions work again once there is
    /// space.
    #[error("the journal's disk is full")]
    StorageFull,
    /// The journal stopped.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The submission is larger than the limit. Split it, or refuse the entry.
    #[error("a journal write of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLarge {
        /// Bytes submitted, overhead included.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// The entries do not continue the log, or the purge would leave a hole in it.
    #[error("index {found} does not continue the log, expected {expected}")]
    NotContiguous {
        /// The index that would continue the log.
        expected: u64,
        /// The index submitted.
        found: u64,
    },
    /// The replica is being removed.
    #[error("the replica was removed")]
    Removed,
    /// The queue is full, and the journal does not block its callers: by its options, or because it runs step by step.
    #[error("the journal's queue is full")]
    Busy,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The journal stopped.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The segment could not be read.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The segment.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The stored entry differs from what was written.
    #[error(transparent)]
    Damaged(#[from] Damage),
}

/// Bytes on disk that differ from what was written.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
#[error("{} is damaged at byte {offset}: expected {expected}, found {found}", path.display())]
pub struct Damage {
    /// The damaged file.
    pub path: PathBuf,
    /// Offset in the file.
    pub offset: u64,
    /// What should be there.
    pub expected: String,
    /// What is there.
    pub found: String,
}

/// Why a journal could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An operation on a file failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The disk has no space for the first segment of a new journal.
    #[error("no space for the first segment {}; free some space, or use a larger disk", path.display())]
    StorageFull {
        /// The segment that could not be made.
        path: PathBuf,
    },
    /// Stored bytes are damaged in a way that no crash causes.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A segment belongs to another cluster or node.
    #[error("{} belongs to {found}, but this journal belongs to {expected}", path.display())]
    Foreign {
        /// The foreign file.
        path: PathBuf,
        /// The owner named in the options.
        expected: String,
        /// The owner named in the file.
        found: String,
    },
    /// A segment has a format version that this program does not read.
    #[error(
        "{} has format version {found}, but this binary supports version {expected}: another version of Weir \
         wrote it",
        path.display()
    )]
    Version {
        /// The file.
        path: PathBuf,
        /// The version this program reads.
        expected: u32,
        /// The version in the file.
        found: u32,
    },
}

impl OpenError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> OpenError {
        let path = path.into();
        move |source| OpenError::Io { action, path, source }
    }
}

/// Whether the process or the system has reached its limit of open files.
pub(crate) fn is_too_many_open_files(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Whether the disk or a quota is full.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether a path no longer refers to a file that this process may use: one of its components was deleted or replaced.
pub fn is_lost_name(error: &io::Error) -> bool {
    use io::ErrorKind::{AlreadyExists, IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(
        error.kind(),
        NotFound | PermissionDenied | NotADirectory | IsADirectory | AlreadyExists
    ) || Errno::from_io_error(error) == Some(Errno::LOOP)
}

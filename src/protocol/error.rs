//! Why an operation fails, from the rules to the response.
//!
//! Each operation has an enum, and all share [`Fault`]. The front end maps each variant to an HTTP status, all in one place.

use thiserror::Error;

use crate::content_type::ContentType;
use crate::json::JsonError;
use crate::offset::Offset;
use crate::reason::{FaultReason, Mismatch};
use crate::validity::InvalidWrite;

/// Errors of every operation, independent of its input.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Fault {
    /// Nothing was done. The same request may succeed later.
    #[error("the service is temporarily unavailable: {0}")]
    Unavailable(FaultReason),
    /// The server's queue for this stream's group is full. Nothing was done.
    #[error("too many requests are waiting")]
    Overloaded,
    /// The write may or may not have been done. A retry is safe only with producer headers.
    #[error("the outcome of this write is unknown")]
    OutcomeUnknown,
    /// The write is larger than a log entry may be, whatever `max_body_bytes` says. Nothing was done.
    #[error("this write is too large to replicate")]
    TooLarge,
    /// The disk is full. Nothing was done.
    #[error("no space is left to store this write")]
    StorageFull,
    /// The streams of a node with the storage `memory` have used up their share of it. Nothing was done.
    #[error("no memory is left to store this write")]
    MemoryFull,
    /// The request has no login. Nothing was done.
    #[error("authentication is required")]
    LoginNeeded,
    /// The login has expired or was revoked during the request. Nothing was done.
    #[error("the credentials expired or were revoked")]
    LoginEnded,
    /// The request's login does not allow this. Nothing was done.
    #[error("the token lacks the permission to {right}")]
    Forbidden {
        /// The right's name in grants.
        right: &'static str,
        /// What may be wrong with the login.
        hint: Option<String>,
    },
    /// The client has reached one of its limits. Nothing was done.
    #[error("the client exceeded a rate limit; retry in {retry_after_seconds} s")]
    LimitReached {
        /// Which one.
        limit: ClientLimit,
        /// How long the client should wait.
        retry_after_seconds: u32,
    },
    /// The storage failed. The text is for the log, not for the client.
    #[error("the storage failed: {0}")]
    Storage(String),
    /// The stored data that the operation needs is damaged, and no intact copy could be read.
    #[error("the stored data is damaged: {cause}")]
    Damaged {
        /// What is damaged. The text is for the log, not for the client.
        cause: String,
        /// Where the damage begins, if it is in the stream's payload.
        from: Option<Offset>,
        /// Where the next intact message begins, if that is known.
        resume: Option<Offset>,
    },
    /// A quota that covers the stream is used up. Nothing was done.
    #[error("the quota of {limit} {unit} for '{prefix}' is used up")]
    QuotaExceeded {
        /// The prefix that has the quota.
        prefix: String,
        /// The quota.
        limit: u64,
        /// What it counts: `bytes` or `streams`.
        unit: &'static str,
    },
    /// The request is not valid, or needs something that the server lacks. Nothing was done, and a retry does not help.
    #[error(transparent)]
    Unsupported(Lack),
    /// A scan has reached [`crate::usage::MAX_SCANNED_STREAMS`]. A retry does not help.
    #[error("this request would have to read more than 100,000 streams: choose a longer prefix")]
    TooManyStreams,
}

/// What a limit of a client counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientLimit {
    /// Requests per second.
    Requests,
    /// Bytes per second.
    Bytes,
    /// Creates per second.
    Creates,
    /// Live reads at once.
    LiveReads,
}

/// What a server or a request lacks.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Lack {
    /// The version of the rules that has a command.
    #[error("this command needs a newer version of the store's rules")]
    Rules,
    /// A store that wakes its readers.
    #[error("this store wakes no readers: get it from Location::open, or wrap it in Notifying")]
    Notifications,
    /// A valid write. Only the library reports this, as the front end refuses such a request itself.
    #[error(transparent)]
    Validity(InvalidWrite),
}

impl From<InvalidWrite> for Fault {
    fn from(invalid: InvalidWrite) -> Self {
        match invalid {
            InvalidWrite::Json(JsonError::TooLarge) => Self::TooLarge,
            other => Self::Unsupported(Lack::Validity(other)),
        }
    }
}

/// Why a stream was not created.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CreateError {
    /// A stream with another configuration or closed state has this name.
    #[error("a stream with a different {0} exists under this name")]
    ConfigMismatch(Mismatch),
    /// A deleted or expired stream that still has forks holds the name.
    #[error("this name belongs to a deleted stream that still has forks")]
    NameHeld,
    /// The fork's source does not exist.
    #[error("the source stream does not exist")]
    SourceNotFound,
    /// The fork's source is deleted and kept only for its forks.
    #[error("the source stream is deleted")]
    SourceGone,
    /// The request names another content type than the source's.
    #[error("the source stream has content type '{0}'")]
    SourceTypeMismatch(ContentType),
    /// `Stream-Fork-Offset` lies past the source's tail.
    #[error("the fork offset lies past the source's tail")]
    ForkOffsetBeyondTail,
    /// `Stream-Fork-Offset` lies before the source's earliest offset, which is this one.
    #[error("the source was trimmed before {0}")]
    ForkOffsetTrimmed(Offset),
    /// `Stream-Fork-Offset` lies inside a JSON message.
    #[error("the fork offset is not one that the source returned")]
    ForkOffsetInvalid,
    /// `Stream-Fork-Sub-Offset` lies past the data that it may split.
    #[error("the fork sub-offset lies past the source's next data boundary")]
    ForkSubOffsetOvershoot,
    /// The source is at the end of the longest chain of forks.
    #[error("the source stream is at the maximum fork depth")]
    ForkTooDeep,
    /// The stream would exceed the largest offset.
    #[error("the stream is at its largest size")]
    TooLong,
    /// Another group has data of the source that the fork needs. The cluster's router handles this error and never
    /// returns it.
    #[error("the source stream is in another group")]
    Elsewhere,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Why an append or close failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    /// No such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream is deleted and kept only for its forks.
    #[error("the stream is deleted")]
    Gone,
    /// The stream is closed, and this write does not repeat the one that closed it.
    #[error("the stream is closed")]
    Closed {
        /// Where the stream ends.
        next_offset: Offset,
    },
    /// The body's content type differs from the stream's.
    #[error("the stream has content type '{0}'")]
    ContentTypeMismatch(ContentType),
    /// `Stream-Seq` is not greater than the last one.
    #[error("Stream-Seq is not greater than the last one")]
    StreamSeqRegression,
    /// The producer's epoch is stale.
    #[error("a newer epoch of this producer has written")]
    EpochFenced {
        /// The current epoch.
        current_epoch: u64,
    },
    /// The producer skipped sequence numbers.
    #[error("expected Producer-Seq {expected}, received {received}")]
    SequenceGap {
        /// The sequence number to send next.
        expected: u64,
        /// The sequence number that was sent.
        received: u64,
    },
    /// A new epoch did not start with sequence number 0.
    #[error("a new Producer-Epoch must start with Producer-Seq 0")]
    EpochMustStartAtZero,
    /// The stream would exceed the largest offset.
    #[error("the stream is at its largest size")]
    TooLong,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Why a delete failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DeleteError {
    /// No such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream is already deleted, and kept only for its forks.
    #[error("the stream is deleted")]
    Gone,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Why a trim failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TrimError {
    /// No such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream is deleted and kept only for its forks.
    #[error("the stream is deleted")]
    Gone,
    /// The offset lies past the tail.
    #[error("the offset lies past the stream's tail")]
    OffsetBeyondTail,
    /// The offset lies inside a JSON message.
    #[error("the offset is not one that this stream returned")]
    OffsetInvalid,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Why a head failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HeadError {
    /// No such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream is deleted and kept only for its forks.
    #[error("the stream is deleted")]
    Gone,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// Why a read failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReadError {
    /// No such stream.
    #[error("the stream does not exist")]
    NotFound,
    /// The stream is deleted and kept only for its forks.
    #[error("the stream is deleted")]
    Gone,
    /// The offset lies past the tail.
    #[error("the offset lies past the stream's tail")]
    OffsetBeyondTail,
    /// The offset lies before the earliest one, which is this.
    #[error("the stream was trimmed before {0}")]
    OffsetTrimmed(Offset),
    /// The offset lies inside a JSON message.
    #[error("the offset is not one that this stream returned")]
    OffsetInvalid,
    /// The offset is from another stream of this name, or from messages that this one does not have.
    #[error("the offset belongs to another history of the stream")]
    OtherHistory,
    /// The read starts in data that the stream inherited from another group. The cluster's router handles this error
    /// and never returns it.
    #[error("the beginning of the stream is in another group")]
    Elsewhere,
    /// See [`Fault`].
    #[error(transparent)]
    Fault(#[from] Fault),
}

/// The error of a read-only operation, which may be a [`Fault`].
pub trait AsFault: From<Fault> {
    /// The fault, if this error is one.
    fn as_fault(&self) -> Option<&Fault>;
}

impl AsFault for Fault {
    fn as_fault(&self) -> Option<&Fault> {
        Some(self)
    }
}

impl AsFault for HeadError {
    fn as_fault(&self) -> Option<&Fault> {
        if let Self::Fault(fault) = self {
            Some(fault)
        } else {
            None
        }
    }
}

impl AsFault for ReadError {
    fn as_fault(&self) -> Option<&Fault> {
        if let Self::Fault(fault) = self {
            Some(fault)
        } else {
            None
        }
    }
}

impl FaultReason {
    /// The fault that carries it.
    #[must_use]
    pub const fn fault(self) -> Fault {
        Fault::Unavailable(self)
    }

    /// The reason of an error, if it has one of these.
    pub fn of(error: &impl AsFault) -> Option<Self> {
        match error.as_fault()? {
            Fault::Unavailable(reason) => Some(*reason),
            _ => None,
        }
    }

    /// Whether an error has this reason.
    pub fn caused(self, error: &impl AsFault) -> bool {
        Self::of(error) == Some(self)
    }

    /// Whether a result is an error with this reason.
    pub fn failed<T>(self, result: &Result<T, impl AsFault>) -> bool {
        result.as_ref().is_err_and(|error| self.caused(error))
    }
}

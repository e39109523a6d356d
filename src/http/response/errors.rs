//! Maps the errors of operations to problems. A detail adds to the title, which the reader sees as well.

use weir_auth::LimitReached;
use weir_budget::OverBudget;
use weir_protocol::failure::ClientLimit;
use weir_protocol::json::JsonError;
use weir_protocol::name::NameError;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    AppendFailure, CreateFailure, DeleteFailure, Feature, HeadFailure, Offset, ReadFailure, StreamFault, TrimFailure,
    Unmet, WriteError, headers,
};

use super::bearer::Challenge;
use super::body_error::BodyError;
use super::problem::{Code, Problem, Subject};
use super::reason::Reason;

const NOT_FOUND_DETAIL: &str = "was never created, was deleted, or has expired";
const GONE_DETAIL: &str = "was deleted, and its data is kept only for its forks";
const FULL_DETAIL: &str = "has no room for this append";

/// A problem whose detail is about the request's own stream.
fn stream(code: Code, detail: impl Into<std::borrow::Cow<'static, str>>) -> Problem {
    Problem::new(code, detail).of_subject(Subject::Stream)
}

fn trimmed(earliest: Offset) -> Problem {
    stream(Code::OffsetTrimmed, format!("now begins at {earliest}"))
        .with_text(headers::STREAM_EARLIEST_OFFSET, &earliest)
}

pub(crate) fn limit_reached(limit: ClientLimit, reached: LimitReached) -> StreamFault {
    StreamFault::LimitReached {
        limit,
        retry_after_seconds: reached.retry_after_seconds,
    }
}

impl From<NameError> for Problem {
    fn from(error: NameError) -> Self {
        let code = match error {
            NameError::Empty
            | NameError::EmptySegment
            | NameError::DotSegment
            | NameError::ControlCharacter
            | NameError::Encoding => Code::InvalidName,
            NameError::TooLong => Code::NameTooLong,
            NameError::Reserved => Code::Reserved,
        };
        Self::of(code, &error)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge { .. } => Self::of(Code::BodyTooLarge, &error),
            BodyError::ContinueUnsupported => Self::of(Code::ExpectationFailed, &error),
            BodyError::TimedOut { .. } => Self::of(Code::BodyTimeout, &error),
            BodyError::Incomplete => Self::of(Code::BodyIncomplete, &error),
            BodyError::ShuttingDown => Self::of(Code::Unavailable, &error).retry_later(),
            BodyError::OverBudget => Self::of(Code::Overloaded, &error).because(Reason::Bodies).retry_later(),
            BodyError::LimitReached(reached) => limit_reached(ClientLimit::Bytes, reached).into(),
        }
    }
}

impl From<JsonError> for Problem {
    fn from(error: JsonError) -> Self {
        match error {
            JsonError::Invalid(cause) => Self::new(Code::InvalidJson, cause),
            JsonError::TooDeep => Self::of(Code::JsonTooDeep, &error),
            JsonError::TooLarge => Self::of(Code::BodyTooLarge, &error),
        }
    }
}

impl From<OverBudget> for Problem {
    fn from(_: OverBudget) -> Self {
        Self::new(Code::Overloaded, "the memory budget for responses is exhausted")
            .because(Reason::Responses)
            .retry_later()
    }
}

impl From<StreamFault> for Problem {
    fn from(fault: StreamFault) -> Self {
        match fault {
            StreamFault::Unavailable(reason @ FaultReason::DiskLimit) => Self::new(Code::Overloaded, reason.text())
                .because(Reason::Queue)
                .retry_later(),
            StreamFault::Unavailable(reason) => Self::new(Code::Unavailable, reason.text()).retry_later(),
            StreamFault::Overloaded => Self::new(Code::Overloaded, "nothing was changed; retry in a moment")
                .because(Reason::Queue)
                .retry_later(),
            StreamFault::OutcomeUnknown => Self::new(
                Code::OutcomeUnknown,
                "retry with the same producer headers, so that the write is applied at most once",
            )
            .retry_later(),
            StreamFault::TooLarge => Self::new(
                Code::BodyTooLarge,
                "the write is too large to replicate: split it into several appends",
            ),
            StreamFault::StorageFull => Self::new(
                Code::StorageFull,
                "nothing was changed; retry when the server has free disk space",
            ),
            StreamFault::MemoryFull => Self::new(
                Code::StorageFull,
                "nothing was changed; the server keeps its streams in memory: delete some, or raise its memory_bytes",
            ),
            // Official clients retry a 507 or 429 for ever, and producers take a 403 for a newer epoch.
            StreamFault::QuotaExceeded { prefix, limit, unit } => Self::new(
                Code::QuotaExceeded,
                format!(
                    "'{prefix}' may have at most {limit} {unit}; nothing was changed. Delete or trim streams, or \
                 raise the quota"
                ),
            )
            .because(Reason::Quota),
            StreamFault::TooManyStreams => Self::of(Code::TooManyStreams, &fault),
            StreamFault::Unsupported(lack) => Self::new(Code::UnsupportedFeature, lack.to_string()),
            StreamFault::LoginNeeded => {
                Self::challenge(Challenge::Missing, &"send a token as Authorization: Bearer TOKEN")
            }
            StreamFault::LoginEnded => Self::challenge(Challenge::InvalidToken, &fault),
            StreamFault::Forbidden { right, hint } => {
                let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
                let reason = format!("the token lacks the permission to {right} here{hint}");
                Self::challenge(Challenge::InsufficientScope, &reason)
            }
            StreamFault::LimitReached {
                limit,
                retry_after_seconds,
            } => Self::new(Code::LimitReached, "nothing was changed")
                .because(limit.into())
                .with_text("retry-after", &retry_after_seconds),
            StreamFault::Damaged { cause, from, resume } => {
                tracing::debug!(%cause, "a read found no intact copy");
                let from = from.map(|from| format!(" from offset {from}")).unwrap_or_default();
                let resume = resume.map(|at| format!("; the next intact message is at offset {at}"));
                let resume = resume.unwrap_or_default();
                Self::new(
                    Code::DataDamaged,
                    format!("no reachable replica has an intact copy of the data{from}{resume}"),
                )
            }
            StreamFault::Storage(cause) => {
                tracing::error!(%cause, "the storage failed");
                Self::new(Code::Internal, "the storage failed; see the server's log")
            }
        }
    }
}

/// Data that a fork inherited from another group. The layer below resolves it; if it did not, a retry may succeed.
const UNROUTED: StreamFault = FaultReason::Unrouted.fault();

impl From<CreateFailure> for Problem {
    fn from(error: CreateFailure) -> Self {
        let source = |code, detail: &'static str| Self::new(code, detail).of_subject(Subject::Source);
        match error {
            CreateFailure::ConfigMismatch(what) => stream(Code::StreamExists, format!("has a different {what}")),
            CreateFailure::NameHeld => stream(Code::NameHeld, "can be created again once its forks are deleted"),
            CreateFailure::SourceNotFound => source(Code::ForkSourceNotFound, NOT_FOUND_DETAIL),
            CreateFailure::SourceGone => source(Code::ForkSourceGone, GONE_DETAIL),
            CreateFailure::SourceTypeMismatch(actual) => {
                Self::new(Code::ForkContentTypeMismatch, format!("has '{actual}'")).of_subject(Subject::Source)
            }
            CreateFailure::ForkOffsetBeyondTail => source(Code::ForkOffsetBeyondTail, "ends before Stream-Fork-Offset"),
            CreateFailure::ForkOffsetTrimmed(earliest) => trimmed(earliest).of_subject(Subject::Source),
            CreateFailure::ForkOffsetInvalid => source(
                Code::ForkOffsetInvalid,
                "has no message that begins at Stream-Fork-Offset",
            ),
            CreateFailure::ForkSubOffsetOvershoot => source(
                Code::ForkSubOffsetOvershoot,
                "has less data after Stream-Fork-Offset than Stream-Fork-Sub-Offset asks for",
            ),
            CreateFailure::ForkTooDeep => source(Code::ForkTooDeep, "is at the maximum fork depth"),
            CreateFailure::TooLong => stream(Code::StreamFull, FULL_DETAIL),
            CreateFailure::Elsewhere => UNROUTED.into(),
            CreateFailure::Fault(fault) => fault.into(),
        }
    }
}

impl From<AppendFailure> for Problem {
    fn from(error: AppendFailure) -> Self {
        match error {
            AppendFailure::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            AppendFailure::Gone => stream(Code::StreamGone, GONE_DETAIL),
            AppendFailure::Closed { next_offset } => stream(Code::StreamClosed, format!("ends at {next_offset}"))
                .with_text(headers::STREAM_CLOSED, &"true")
                .with_text(headers::STREAM_NEXT_OFFSET, &next_offset),
            AppendFailure::ContentTypeMismatch(actual) => stream(Code::ContentTypeMismatch, format!("has '{actual}'")),
            // The official clients' test suite distinguishes this conflict from others by the word "sequence".
            AppendFailure::StreamSeqRegression => stream(
                Code::StreamSeqRegression,
                "has an append with this sequence value or a greater one",
            ),
            AppendFailure::EpochFenced { current_epoch } => stream(
                Code::ProducerFenced,
                format!("has Producer-Epoch {current_epoch} for this producer"),
            )
            .with_text(headers::PRODUCER_EPOCH, &current_epoch),
            AppendFailure::SequenceGap { expected, received } => stream(
                Code::ProducerGap,
                format!("expects Producer-Seq {expected} next, not {received}"),
            )
            .with_text(headers::PRODUCER_EXPECTED_SEQ, &expected)
            .with_text(headers::PRODUCER_RECEIVED_SEQ, &received),
            AppendFailure::EpochMustStartAtZero => stream(
                Code::ProducerEpochStart,
                "has no append from this producer in this epoch yet, so send Producer-Seq: 0",
            ),
            AppendFailure::TooLong => stream(Code::StreamFull, FULL_DETAIL),
            AppendFailure::Fault(fault) => fault.into(),
        }
    }
}

impl<E: Into<Self>> From<WriteError<E>> for Problem {
    fn from(error: WriteError<E>) -> Self {
        match error {
            WriteError::Unmet(unmet) => unmet.into(),
            WriteError::Failed(error) => error.into(),
        }
    }
}

impl From<Unmet> for Problem {
    fn from(unmet: Unmet) -> Self {
        match unmet {
            Unmet::Incarnation(None) => stream(Code::IncarnationMismatch, NOT_FOUND_DETAIL),
            Unmet::Incarnation(Some(current)) => stream(
                Code::IncarnationMismatch,
                "was re-created or restored: discard its offsets and read it again",
            )
            .with_text(headers::STREAM_INCARNATION, &current),
            Unmet::Tail(tail) => {
                stream(Code::OffsetMismatch, format!("ends at {tail}")).with_text(headers::STREAM_NEXT_OFFSET, &tail)
            }
            Unmet::Unsupported => Self::new(Code::UnsupportedCondition, Feature::Preconditions.refusal()),
        }
    }
}

impl From<DeleteFailure> for Problem {
    fn from(error: DeleteFailure) -> Self {
        match error {
            DeleteFailure::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            DeleteFailure::Gone => stream(Code::StreamGone, GONE_DETAIL),
            DeleteFailure::Fault(fault) => fault.into(),
        }
    }
}

impl From<TrimFailure> for Problem {
    fn from(error: TrimFailure) -> Self {
        Self::from(match error {
            TrimFailure::NotFound => ReadFailure::NotFound,
            TrimFailure::Gone => ReadFailure::Gone,
            TrimFailure::OffsetBeyondTail => ReadFailure::OffsetBeyondTail,
            TrimFailure::OffsetInvalid => ReadFailure::OffsetInvalid,
            TrimFailure::Fault(fault) => fault.into(),
        })
    }
}

impl From<HeadFailure> for Problem {
    fn from(error: HeadFailure) -> Self {
        match error {
            HeadFailure::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            HeadFailure::Gone => stream(Code::StreamGone, GONE_DETAIL),
            HeadFailure::Fault(fault) => fault.into(),
        }
    }
}

impl From<ReadFailure> for Problem {
    fn from(error: ReadFailure) -> Self {
        match error {
            ReadFailure::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            ReadFailure::Gone => stream(Code::StreamGone, GONE_DETAIL),
            ReadFailure::OffsetBeyondTail => stream(Code::OffsetBeyondTail, "ends before the requested offset"),
            ReadFailure::OffsetInvalid => stream(
                Code::InvalidOffset,
                "has no message that begins at the requested offset",
            ),
            ReadFailure::OffsetTrimmed(earliest) => trimmed(earliest),
            ReadFailure::Elsewhere => UNROUTED.into(),
            ReadFailure::Fault(fault) => fault.into(),
        }
    }
}

//! Maps the errors of operations to problems. A detail adds to the title, which the reader sees as well.

use weir_auth::LimitReached;
use weir_budget::OverBudget;
use weir_protocol::error::ClientLimit;
use weir_protocol::json::JsonError;
use weir_protocol::name::NameError;
use weir_protocol::reason::FaultReason;
use weir_protocol::{
    AppendError, CreateError, DeleteError, Fault, Feature, HeadError, Offset, ReadError, TrimError, Unmet, WriteError,
    headers,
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

pub(crate) fn limit_reached(limit: ClientLimit, reached: LimitReached) -> Fault {
    Fault::LimitReached {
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

impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unavailable(reason @ FaultReason::DiskLimit) => Self::new(Code::Overloaded, reason.text())
                .because(Reason::Queue)
                .retry_later(),
            Fault::Unavailable(reason) => Self::new(Code::Unavailable, reason.text()).retry_later(),
            Fault::Overloaded => Self::new(Code::Overloaded, "nothing was changed; retry in a moment")
                .because(Reason::Queue)
                .retry_later(),
            Fault::OutcomeUnknown => Self::new(
                Code::OutcomeUnknown,
                "retry with the same producer headers, so that the write is applied at most once",
            )
            .retry_later(),
            Fault::TooLarge => Self::new(
                Code::BodyTooLarge,
                "the write is too large to replicate: split it into several appends",
            ),
            Fault::StorageFull => Self::new(
                Code::StorageFull,
                "nothing was changed; retry when the server has free disk space",
            ),
            Fault::MemoryFull => Self::new(
                Code::StorageFull,
                "nothing was changed; the server keeps its streams in memory: delete some, or raise its memory_bytes",
            ),
            // Official clients retry a 507 or 429 for ever, and producers take a 403 for a newer epoch.
            Fault::QuotaExceeded { prefix, limit, unit } => Self::new(
                Code::QuotaExceeded,
                format!(
                    "'{prefix}' may have at most {limit} {unit}; nothing was changed. Delete or trim streams, or \
                 raise the quota"
                ),
            )
            .because(Reason::Quota),
            Fault::TooManyStreams => Self::of(Code::TooManyStreams, &fault),
            Fault::Unsupported(lack) => Self::new(Code::UnsupportedFeature, lack.to_string()),
            Fault::LoginNeeded => Self::challenge(Challenge::Missing, &"send a token as Authorization: Bearer TOKEN"),
            Fault::LoginEnded => Self::challenge(Challenge::InvalidToken, &fault),
            Fault::Forbidden { right, hint } => {
                let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
                let reason = format!("the token lacks the permission to {right} here{hint}");
                Self::challenge(Challenge::InsufficientScope, &reason)
            }
            Fault::LimitReached {
                limit,
                retry_after_seconds,
            } => Self::new(Code::LimitReached, "nothing was changed")
                .because(limit.into())
                .with_text("retry-after", &retry_after_seconds),
            Fault::Damaged { cause, from, resume } => {
                tracing::debug!(%cause, "a read found no intact copy");
                let from = from.map(|from| format!(" from offset {from}")).unwrap_or_default();
                let resume = resume.map(|at| format!("; the next intact message is at offset {at}"));
                let resume = resume.unwrap_or_default();
                Self::new(
                    Code::DataDamaged,
                    format!("no reachable replica has an intact copy of the data{from}{resume}"),
                )
            }
            Fault::Storage(cause) => {
                tracing::error!(%cause, "the storage failed");
                Self::new(Code::Internal, "the storage failed; see the server's log")
            }
        }
    }
}

/// Data that a fork inherited from another group. The layer below resolves it; if it did not, a retry may succeed.
const UNROUTED: Fault = FaultReason::Unrouted.fault();

impl From<CreateError> for Problem {
    fn from(error: CreateError) -> Self {
        let source = |code, detail: &'static str| Self::new(code, detail).of_subject(Subject::Source);
        match error {
            CreateError::ConfigMismatch(what) => stream(Code::StreamExists, format!("has a different {what}")),
            CreateError::NameHeld => stream(Code::NameHeld, "can be created again once its forks are deleted"),
            CreateError::SourceNotFound => source(Code::ForkSourceNotFound, NOT_FOUND_DETAIL),
            CreateError::SourceGone => source(Code::ForkSourceGone, GONE_DETAIL),
            CreateError::SourceTypeMismatch(actual) => {
                Self::new(Code::ForkContentTypeMismatch, format!("has '{actual}'")).of_subject(Subject::Source)
            }
            CreateError::ForkOffsetBeyondTail => source(Code::ForkOffsetBeyondTail, "ends before Stream-Fork-Offset"),
            CreateError::ForkOffsetTrimmed(earliest) => trimmed(earliest).of_subject(Subject::Source),
            CreateError::ForkOffsetInvalid => source(
                Code::ForkOffsetInvalid,
                "cannot be forked there: the offset is not one of its own, or lies inside a JSON message or a snapshot",
            ),
            CreateError::ForkSubOffsetOvershoot => source(
                Code::ForkSubOffsetOvershoot,
                "has less data after Stream-Fork-Offset than Stream-Fork-Sub-Offset asks for",
            ),
            CreateError::ForkTooDeep => source(Code::ForkTooDeep, "is at the maximum fork depth"),
            CreateError::TooLong => stream(Code::StreamFull, FULL_DETAIL),
            CreateError::Elsewhere => UNROUTED.into(),
            CreateError::Fault(fault) => fault.into(),
        }
    }
}

impl From<AppendError> for Problem {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            AppendError::Gone => stream(Code::StreamGone, GONE_DETAIL),
            AppendError::Closed { next_offset } => stream(Code::StreamClosed, format!("ends at {next_offset}"))
                .with_text(headers::STREAM_CLOSED, &"true")
                .with_text(headers::STREAM_NEXT_OFFSET, &next_offset),
            AppendError::ContentTypeMismatch(actual) => stream(Code::ContentTypeMismatch, format!("has '{actual}'")),
            // The official clients' test suite distinguishes this conflict from others by the word "sequence".
            AppendError::StreamSeqRegression => stream(
                Code::StreamSeqRegression,
                "has an append with this sequence value or a greater one",
            ),
            AppendError::EpochFenced { current_epoch } => stream(
                Code::ProducerFenced,
                format!("has Producer-Epoch {current_epoch} for this producer"),
            )
            .with_text(headers::PRODUCER_EPOCH, &current_epoch),
            AppendError::SequenceGap { expected, received } => stream(
                Code::ProducerGap,
                format!("expects Producer-Seq {expected} next, not {received}"),
            )
            .with_text(headers::PRODUCER_EXPECTED_SEQ, &expected)
            .with_text(headers::PRODUCER_RECEIVED_SEQ, &received),
            AppendError::EpochMustStartAtZero => stream(
                Code::ProducerEpochStart,
                "has no append from this producer in this epoch yet, so send Producer-Seq: 0",
            ),
            AppendError::TooLong => stream(Code::StreamFull, FULL_DETAIL),
            AppendError::Fault(fault) => fault.into(),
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
            Unmet::Incarnation(Some(current)) => stream(Code::IncarnationMismatch, "was re-created or restored")
                .with_text(headers::STREAM_INCARNATION, &current),
            Unmet::Tail(tail) => {
                stream(Code::OffsetMismatch, format!("ends at {tail}")).with_text(headers::STREAM_NEXT_OFFSET, &tail)
            }
            Unmet::Unsupported => Self::new(Code::UnsupportedCondition, Feature::Preconditions.refusal()),
        }
    }
}

impl From<DeleteError> for Problem {
    fn from(error: DeleteError) -> Self {
        match error {
            DeleteError::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            DeleteError::Gone => stream(Code::StreamGone, GONE_DETAIL),
            DeleteError::Fault(fault) => fault.into(),
        }
    }
}

impl From<TrimError> for Problem {
    fn from(error: TrimError) -> Self {
        Self::from(match error {
            TrimError::NotFound => ReadError::NotFound,
            TrimError::Gone => ReadError::Gone,
            TrimError::OffsetBeyondTail => ReadError::OffsetBeyondTail,
            TrimError::OffsetInvalid => ReadError::OffsetInvalid,
            TrimError::Fault(fault) => fault.into(),
        })
    }
}

impl From<HeadError> for Problem {
    fn from(error: HeadError) -> Self {
        match error {
            HeadError::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            HeadError::Gone => stream(Code::StreamGone, GONE_DETAIL),
            HeadError::Fault(fault) => fault.into(),
        }
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotFound => stream(Code::StreamNotFound, NOT_FOUND_DETAIL),
            ReadError::Gone => stream(Code::StreamGone, GONE_DETAIL),
            ReadError::OffsetBeyondTail => stream(Code::OffsetBeyondTail, "ends before the requested offset"),
            ReadError::OffsetInvalid => stream(Code::InvalidOffset, "has not returned the requested offset"),
            ReadError::OtherHistory => stream(
                Code::OffsetGone,
                "does not have the messages before this offset, as it was re-created or restored, or the offset is \
                 another stream's: discard what you have read, and read again from -1",
            ),
            ReadError::OffsetTrimmed(earliest) => trimmed(earliest),
            ReadError::Elsewhere => UNROUTED.into(),
            ReadError::Fault(fault) => fault.into(),
        }
    }
}

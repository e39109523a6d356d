//! Errors, as numbers that never change.

use weir_proto::entry as pb;
use weir_protocol::reason::{FaultReason, Mismatch};
use weir_protocol::{
    AppendError, CreateError, DeleteError, Fault, HeadError, Incarnation, Offset, ReadError, Timestamp, TrimError,
    Unmet,
};

use super::{Malformed, content_type, offset, tag_of, tagged_offset};

/// An error that can be encoded.
pub(super) trait Failure: Sized {
    fn to_pb(&self) -> pb::Failure;
    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed>;
}

fn failure(code: u32) -> pb::Failure {
    pb::Failure {
        code,
        ..pb::Failure::default()
    }
}

fn with_text(code: u32, text: &str) -> pb::Failure {
    pb::Failure {
        code,
        text: text.to_owned(),
        ..pb::Failure::default()
    }
}

fn with_numbers(code: u32, a: u64, b: u64) -> pb::Failure {
    pb::Failure {
        code,
        a,
        b,
        ..pb::Failure::default()
    }
}

/// The reasons of `Unavailable` that are preserved. They are all that the rules can return.
///
/// Replies to proposals are replicated state. A decoded reply must be encoded as before, or a replica that was restarted
/// or got a snapshot would differ from the others.
const PRESERVED: [FaultReason; 5] = [
    FaultReason::WrongGroup,
    FaultReason::SourceMoved,
    FaultReason::LateFork,
    FaultReason::UnsettledEnd,
    FaultReason::BeingImported,
];

fn preserved(reason: Option<FaultReason>) -> FaultReason {
    let preserved = reason.filter(|reason| PRESERVED.contains(reason));
    preserved.unwrap_or(FaultReason::Remote)
}

/// Faults have codes from 100 on, for every operation.
pub(crate) fn fault_to_pb(fault: &Fault) -> pb::Failure {
    match fault {
        Fault::Unavailable(reason) => with_text(100, preserved(Some(*reason)).text()),
        Fault::Overloaded => failure(101),
        Fault::OutcomeUnknown => failure(102),
        Fault::StorageFull | Fault::MemoryFull => failure(103),
        Fault::Storage(what) => with_text(104, what),
        Fault::TooLarge => failure(105),
        // `a` is never 0, which tells this from another failure of the storage.
        Fault::Damaged { cause, from, resume } => pb::Failure {
            a: from.map_or(1, |from| from.position() + 2),
            b: resume.map_or(0, Offset::position),
            ..with_text(104, cause)
        },
        // The front end decides these. They never reach a group.
        Fault::LoginNeeded
        | Fault::LoginEnded
        | Fault::Forbidden { .. }
        | Fault::TooManyStreams
        | Fault::LimitReached { .. }
        | Fault::QuotaExceeded { .. }
        | Fault::Unsupported(_) => with_text(100, FaultReason::Remote.text()),
    }
}

pub(crate) fn fault_from_pb(failure: &pb::Failure) -> Result<Fault, Malformed> {
    Ok(match failure.code {
        100 => preserved(FaultReason::from_text(&failure.text)).fault(),
        101 => Fault::Overloaded,
        102 => Fault::OutcomeUnknown,
        103 => Fault::StorageFull,
        104 if failure.a > 0 => Fault::Damaged {
            cause: failure.text.clone(),
            from: failure.a.checked_sub(2).and_then(Offset::new),
            resume: if failure.b > 0 { Offset::new(failure.b) } else { None },
        },
        104 => Fault::Storage(failure.text.clone()),
        105 => Fault::TooLarge,
        _ => return Err(Malformed),
    })
}

impl Failure for CreateError {
    fn to_pb(&self) -> pb::Failure {
        match self {
            Self::ConfigMismatch(what) => with_text(1, what.text()),
            Self::NameHeld => failure(2),
            Self::SourceNotFound => failure(3),
            Self::SourceGone => failure(4),
            Self::SourceTypeMismatch(content_type) => with_text(5, content_type.as_str()),
            Self::ForkOffsetBeyondTail => failure(6),
            Self::ForkOffsetInvalid => failure(7),
            Self::ForkSubOffsetOvershoot => failure(8),
            Self::TooLong => failure(9),
            Self::Elsewhere => failure(10),
            Self::ForkTooDeep => failure(11),
            Self::ForkOffsetTrimmed(earliest) => with_numbers(12, earliest.position(), tag_of(*earliest)),
            Self::Fault(fault) => fault_to_pb(fault),
        }
    }

    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
        Ok(match failure.code {
            1 => Self::ConfigMismatch(Mismatch::from_text(&failure.text).unwrap_or(Mismatch::Unknown)),
            2 => Self::NameHeld,
            3 => Self::SourceNotFound,
            4 => Self::SourceGone,
            5 => Self::SourceTypeMismatch(content_type(&failure.text)?),
            6 => Self::ForkOffsetBeyondTail,
            7 => Self::ForkOffsetInvalid,
            8 => Self::ForkSubOffsetOvershoot,
            9 => Self::TooLong,
            10 => Self::Elsewhere,
            11 => Self::ForkTooDeep,
            12 => Self::ForkOffsetTrimmed(tagged_offset(failure.a, failure.b)?),
            _ => Self::Fault(fault_from_pb(failure)?),
        })
    }
}

impl Failure for AppendError {
    fn to_pb(&self) -> pb::Failure {
        match self {
            Self::NotFound => failure(1),
            Self::Gone => failure(2),
            Self::Closed { next_offset } => with_numbers(3, next_offset.position(), tag_of(*next_offset)),
            Self::ContentTypeMismatch(content_type) => with_text(4, content_type.as_str()),
            Self::StreamSeqRegression => failure(5),
            Self::EpochFenced { current_epoch } => with_numbers(6, *current_epoch, 0),
            Self::SequenceGap { expected, received } => with_numbers(7, *expected, *received),
            Self::EpochMustStartAtZero => failure(8),
            Self::TooLong => failure(9),
            Self::Fault(fault) => fault_to_pb(fault),
        }
    }

    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
        Ok(match failure.code {
            1 => Self::NotFound,
            2 => Self::Gone,
            3 => Self::Closed {
                next_offset: tagged_offset(failure.a, failure.b)?,
            },
            4 => Self::ContentTypeMismatch(content_type(&failure.text)?),
            5 => Self::StreamSeqRegression,
            6 => Self::EpochFenced {
                current_epoch: failure.a,
            },
            7 => Self::SequenceGap {
                expected: failure.a,
                received: failure.b,
            },
            8 => Self::EpochMustStartAtZero,
            9 => Self::TooLong,
            _ => Self::Fault(fault_from_pb(failure)?),
        })
    }
}

impl Failure for Unmet {
    fn to_pb(&self) -> pb::Failure {
        match self {
            Self::Incarnation(None) => failure(1),
            Self::Incarnation(Some(current)) => with_numbers(2, current.id, current.created_at.as_millis()),
            Self::Tail(tail) => with_numbers(3, tail.position(), tag_of(*tail)),
            Self::Unsupported => failure(4),
        }
    }

    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
        Ok(match failure.code {
            1 => Self::Incarnation(None),
            2 => Self::Incarnation(Some(Incarnation {
                id: failure.a,
                created_at: Timestamp::from_millis(failure.b),
            })),
            3 => Self::Tail(tagged_offset(failure.a, failure.b)?),
            4 => Self::Unsupported,
            _ => return Err(Malformed),
        })
    }
}

/// Errors whose own variants have no fields.
macro_rules! plain {
    ($error:ty: $($code:literal = $variant:ident),*) => {
        impl Failure for $error {
            fn to_pb(&self) -> pb::Failure {
                match self {
                    $(Self::$variant => failure($code),)*
                    Self::Fault(fault) => fault_to_pb(fault),
                }
            }

            fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
                Ok(match failure.code {
                    $($code => Self::$variant,)*
                    _ => Self::Fault(fault_from_pb(failure)?),
                })
            }
        }
    };
}

plain!(DeleteError: 1 = NotFound, 2 = Gone);
plain!(HeadError: 1 = NotFound, 2 = Gone);
plain!(TrimError: 1 = NotFound, 2 = Gone, 3 = OffsetBeyondTail, 4 = OffsetInvalid);

impl Failure for ReadError {
    fn to_pb(&self) -> pb::Failure {
        match self {
            Self::NotFound => failure(1),
            Self::Gone => failure(2),
            Self::OffsetBeyondTail => failure(3),
            Self::OffsetInvalid => failure(4),
            Self::Elsewhere => failure(5),
            Self::OtherHistory => failure(7),
            Self::OffsetTrimmed(earliest) => with_numbers(6, earliest.position(), tag_of(*earliest)),
            Self::Fault(fault) => fault_to_pb(fault),
        }
    }

    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
        Ok(match failure.code {
            1 => Self::NotFound,
            2 => Self::Gone,
            3 => Self::OffsetBeyondTail,
            4 => Self::OffsetInvalid,
            5 => Self::Elsewhere,
            7 => Self::OtherHistory,
            6 => Self::OffsetTrimmed(tagged_offset(failure.a, failure.b)?),
            _ => Self::Fault(fault_from_pb(failure)?),
        })
    }
}

impl Failure for Fault {
    fn to_pb(&self) -> pb::Failure {
        fault_to_pb(self)
    }

    fn from_pb(failure: &pb::Failure) -> Result<Self, Malformed> {
        fault_from_pb(failure)
    }
}

/// An optional offset, as a position.
pub(super) fn maybe_offset(position: Option<u64>) -> Result<Option<Offset>, Malformed> {
    position.map(offset).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoded_failures_encode_identically() {
        for why in FaultReason::ALL {
            let first = fault_to_pb(&why.fault());
            let again = fault_to_pb(&fault_from_pb(&first).unwrap());
            assert_eq!(again, first, "{why:?}");
        }
        for what in [
            "content type",
            "lifetime",
            "closed state",
            "fork origin",
            "writer timeout",
            "unfinished import",
            "sequence numbers",
            "another",
        ] {
            let first = with_text(1, what);
            let decoded = CreateError::from_pb(&first).unwrap();
            assert!(what == "another" || decoded.to_pb() == first, "{what:?}");
        }
    }

    #[test]
    fn late_fork_fault_survives_round_trip() {
        let fault = FaultReason::LateFork.fault();
        assert_eq!(fault_from_pb(&fault_to_pb(&fault)).unwrap(), fault);
    }
}

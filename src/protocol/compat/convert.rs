//! Converts between the errors of the core and the released ones, which cannot grow, and so carry some reasons as text.

use super::error::{AppendError, CreateError, DeleteError, Fault, HeadError, ListError, ReadError, TrimError};
use crate::failure::{
    AppendFailure, ClientLimit, CreateFailure, DeleteFailure, HeadFailure, Lack, ReadFailure, StreamFault,
    TOO_MANY_STREAMS, TrimFailure,
};
use crate::json::JsonError;
use crate::offset::{Offset, ReadFrom};
use crate::precondition::WriteError;
use crate::reason::{FaultReason, Mismatch};
use crate::validity::InvalidWrite;

impl From<StreamFault> for Fault {
    fn from(fault: StreamFault) -> Self {
        match fault {
            StreamFault::Unavailable(reason) => Self::Unavailable(reason.text()),
            StreamFault::Overloaded => Self::Overloaded,
            StreamFault::OutcomeUnknown => Self::OutcomeUnknown,
            StreamFault::TooLarge => Self::TooLarge,
            StreamFault::StorageFull | StreamFault::MemoryFull => Self::StorageFull,
            StreamFault::LoginNeeded | StreamFault::LoginEnded => Self::LoginNeeded,
            StreamFault::Forbidden { right, .. } => Self::Forbidden(right),
            StreamFault::LimitReached {
                retry_after_seconds, ..
            } => Self::LimitReached { retry_after_seconds },
            StreamFault::Storage(cause) => Self::Storage(cause),
            StreamFault::Damaged { cause, from, resume } => Self::Damaged { cause, from, resume },
            StreamFault::QuotaExceeded { prefix, limit, unit } => Self::QuotaExceeded { prefix, limit, unit },
            StreamFault::Unsupported(lack) => Self::Unsupported(lack.text()),
            StreamFault::TooManyStreams => Self::Unsupported(TOO_MANY_STREAMS),
        }
    }
}

impl From<Fault> for StreamFault {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Unavailable(text) => FaultReason::from_text(text).unwrap_or(FaultReason::Other(text)).fault(),
            Fault::Overloaded => Self::Overloaded,
            Fault::OutcomeUnknown => Self::OutcomeUnknown,
            Fault::TooLarge => Self::TooLarge,
            Fault::StorageFull => Self::StorageFull,
            Fault::LoginNeeded => Self::LoginNeeded,
            Fault::Forbidden(right) => Self::Forbidden { right, hint: None },
            Fault::LimitReached { retry_after_seconds } => Self::LimitReached {
                limit: ClientLimit::Requests,
                retry_after_seconds,
            },
            Fault::Storage(cause) => Self::Storage(cause),
            Fault::Damaged { cause, from, resume } => Self::Damaged { cause, from, resume },
            Fault::QuotaExceeded { prefix, limit, unit } => Self::QuotaExceeded { prefix, limit, unit },
            Fault::Unsupported(TOO_MANY_STREAMS) => Self::TooManyStreams,
            Fault::Unsupported(text) => Self::Unsupported(Lack::Other(text)),
        }
    }
}

/// Converts in both directions. The listed variants are the same in both enums.
macro_rules! both_ways {
    ($core:ident, $released:ident, $variants:tt $(, $mismatch:ident)?) => {
        one_way!($core, $released, $variants $(, $mismatch, Mismatch::text)?);
        one_way!($released, $core, $variants $(, $mismatch, mismatch_of)?);
    };
}

macro_rules! one_way {
    ($from:ident, $to:ident, [$($variant:ident $(($value:ident))? $({ $($field:ident),+ })?),+] $(, $mismatch:ident, $convert:path)?) => {
        impl From<$from> for $to {
            fn from(error: $from) -> Self {
                match error {
                    $($from::$variant $(($value))? $({ $($field),+ })? => Self::$variant $(($value))? $({ $($field),+ })?,)+
                    $($from::$mismatch(what) => Self::$mismatch($convert(what)),)?
                    $from::Fault(fault) => Self::Fault(fault.into()),
                }
            }
        }
    };
}

both_ways!(
    CreateFailure,
    CreateError,
    [
        NameHeld,
        SourceNotFound,
        SourceGone,
        SourceTypeMismatch(content_type),
        ForkOffsetBeyondTail,
        ForkOffsetTrimmed(earliest),
        ForkOffsetInvalid,
        ForkSubOffsetOvershoot,
        ForkTooDeep,
        TooLong,
        Elsewhere
    ],
    ConfigMismatch
);
both_ways!(
    AppendFailure,
    AppendError,
    [
        NotFound,
        Gone,
        Closed { next_offset },
        ContentTypeMismatch(content_type),
        StreamSeqRegression,
        EpochFenced { current_epoch },
        SequenceGap { expected, received },
        EpochMustStartAtZero,
        TooLong
    ]
);
both_ways!(DeleteFailure, DeleteError, [NotFound, Gone]);
both_ways!(
    TrimFailure,
    TrimError,
    [NotFound, Gone, OffsetBeyondTail, OffsetInvalid]
);
both_ways!(HeadFailure, HeadError, [NotFound, Gone]);
both_ways!(
    ReadFailure,
    ReadError,
    [
        NotFound,
        Gone,
        OffsetBeyondTail,
        OffsetTrimmed(earliest),
        OffsetInvalid,
        Elsewhere
    ]
);

fn mismatch_of(text: &'static str) -> Mismatch {
    Mismatch::from_text(text).unwrap_or(Mismatch::Other(text))
}

impl From<StreamFault> for ListError {
    fn from(fault: StreamFault) -> Self {
        Self::Fault(fault.into())
    }
}

impl From<ListError> for StreamFault {
    fn from(ListError::Fault(fault): ListError) -> Self {
        fault.into()
    }
}

/// The released errors have no variant for a caller's mistake. This is the one that says that a retry does not help.
impl From<InvalidWrite> for Fault {
    fn from(invalid: InvalidWrite) -> Self {
        Self::Unsupported(match invalid {
            InvalidWrite::Empty => "an append must have a message, unless it closes its stream",
            InvalidWrite::SubOffsetWithoutOffset => "a fork with a sub-offset needs an offset",
            InvalidWrite::Lifetime(_) => "a stream must expire before the year 10000",
            InvalidWrite::Producer(_) => "a producer needs an id of 1 to 256 bytes, and numbers below 2^53",
            InvalidWrite::Json(JsonError::Invalid(_)) => "each message of a JSON stream must be one JSON value",
            InvalidWrite::Json(JsonError::TooDeep) => "a JSON message may be nested at most 500 levels deep",
            InvalidWrite::Json(JsonError::TooLarge) => return Self::TooLarge,
        })
    }
}

impl<E> WriteError<E> {
    /// The same error with the other form of the operation's own.
    #[doc(hidden)]
    pub fn convert<F: From<E>>(self) -> WriteError<F> {
        match self {
            Self::Unmet(unmet) => WriteError::Unmet(unmet),
            Self::Failed(error) => WriteError::Failed(error.into()),
        }
    }
}

impl ReadFrom {
    /// The offset in a stream that can be read from `earliest` to `tail`.
    pub fn resolve(self, earliest: Offset, tail: Offset) -> Result<Offset, ReadError> {
        Ok(self.offset_in(earliest, tail)?)
    }
}

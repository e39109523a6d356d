//! The options of a write, and what it returns if one of them is a precondition.

use thiserror::Error;

use crate::etag::Incarnation;
use crate::offset::Offset;
use crate::retention::Retention;

/// Weir's extensions of a write. The default has none. A new extension is a new field, not a new method.
#[derive(Debug, Clone, Copy, Default)]
pub struct WriteOptions {
    /// What must hold for the write to take effect.
    pub precondition: Precondition,
    /// The limits of a new stream. Only a create has any.
    pub retention: Retention,
    /// Whether the beginning of an append becomes the stream's snapshot.
    pub is_snapshot: bool,
    /// A new stream closes itself after this many seconds without an append. Only a create has one.
    pub writer_timeout: Option<u64>,
    /// Extends [`Self::writer_timeout`] to this many seconds until the first append or keep-alive. Alone, it has no effect.
    pub start_timeout: Option<u64>,
}

impl From<Precondition> for WriteOptions {
    fn from(precondition: Precondition) -> Self {
        Self {
            precondition,
            ..Self::default()
        }
    }
}

/// What must hold for a write to take effect: `Stream-Incarnation` and `Stream-Expected-Offset`. It is checked atomically with the
/// write. The default always holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Precondition {
    /// The stream must be this incarnation. A create can then only confirm the existing stream.
    pub incarnation: Option<Incarnation>,
    /// The stream must end here. A producer's retry of a successful write is a duplicate regardless.
    pub tail: Option<Offset>,
}

impl Precondition {
    /// For rules that have no preconditions: accepts only the one that always holds.
    ///
    /// # Errors
    /// [`Unmet::Unsupported`] for any other.
    pub fn require_none(self) -> Result<(), Unmet> {
        if self == Self::default() {
            Ok(())
        } else {
            Err(Unmet::Unsupported)
        }
    }
}

/// Why a precondition stopped a write. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Unmet {
    /// The name belongs to this other incarnation, or to none.
    #[error("the stream's incarnation does not match")]
    Incarnation(Option<Incarnation>),
    /// The stream ends at this other offset.
    #[error("the stream ends at {0}")]
    Tail(Offset),
    /// The rules in force cannot check preconditions.
    #[error("preconditions are not supported")]
    Unsupported,
}

/// The result of a write, and the stream that it applied to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written<T> {
    /// The operation's result.
    pub result: T,
    /// `None` where preconditions are [unsupported](Unmet::Unsupported).
    pub incarnation: Option<Incarnation>,
}

/// Why a conditional write failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum WriteError<E> {
    /// The precondition does not hold.
    #[error(transparent)]
    Unmet(Unmet),
    /// The operation's own error.
    #[error(transparent)]
    Failed(#[from] E),
}

/// What a conditional write returns.
pub type WriteResult<T, E> = Result<Written<T>, WriteError<E>>;

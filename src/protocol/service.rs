//! The options of a write.

use crate::{Precondition, Retention};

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

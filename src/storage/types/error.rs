//! Errors of a backend.

use std::path::Path;

use thiserror::Error;
use weir_protocol::invariant::Violation;
use weir_protocol::{Fault, Offset};

/// A backend failed. The operation had no effect. After a write has failed with any error but
/// [`StorageError::Full`], the store refuses writes until it is opened again.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StorageError {
    /// The disk has no space. Nothing was written, and writes work again once there is space.
    #[error("no space is left on the device")]
    Full,
    /// Stored bytes differ from what was written.
    #[error("the store is damaged: {0}")]
    Damaged(String),
    /// A part of a stream's payload differs from what was written.
    #[error("the store is damaged: the payload from byte {from}")]
    DamagedRows {
        /// The first damaged position.
        from: u64,
        /// The next intact position, if there is one.
        until: Option<u64>,
        /// The first message boundary from there on.
        resume: Option<u64>,
    },
    /// A newer program wrote the store or the log, with a version of the rules that this program does not know.
    #[error(
        "a newer Weir wrote this data: it has version {0}, but this binary supports versions up to {newest}. \
         Start a newer binary",
        newest = crate::types::version::RulesVersion::NEWEST
    )]
    Newer(u32),
    /// Reading or writing failed.
    #[error("the store cannot be read or written: {0}")]
    Io(String),
    /// An earlier failure made the store refuse all writes.
    #[error("the store failed earlier: {0}")]
    Failed(String),
    /// A change would have broken an invariant, which only a bug can cause.
    #[error(transparent)]
    Violated(#[from] Violation),
    /// The payload is in the cold tier: see [`crate::contract::Queries::read_tiered`].
    #[error("the payload is in object storage")]
    Tiered,
}

impl StorageError {
    /// What is damaged, if this error reports damage.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        match self {
            Self::Damaged(cause) => Some(cause.clone()),
            Self::DamagedRows { from, .. } => Some(format!("the payload from byte {from}")),
            Self::Full | Self::Newer(_) | Self::Io(_) | Self::Failed(_) | Self::Violated(_) | Self::Tiered => None,
        }
    }

    /// The violation of an invariant that has failed the store, if that is the cause.
    #[must_use]
    pub fn violation(&self) -> Option<Violation> {
        match self {
            Self::Violated(violation) => Some(violation.clone()),
            _ => None,
        }
    }

    /// The error of every write after this one has failed the store.
    pub(crate) fn repeated(&self) -> Self {
        match self {
            Self::Violated(_) => self.clone(),
            _ => Self::Failed(self.to_string()),
        }
    }

    /// The same error of a store that cannot be opened, with its path.
    pub(crate) fn at(self, path: &Path) -> Self {
        let path = path.display();
        match self {
            Self::Io(cause) => Self::Io(format!("{path}: {cause}")),
            Self::Damaged(cause) => Self::Damaged(format!("{path}: {cause}")),
            other => other,
        }
    }

    /// A panic under a lock may have left the state behind it inconsistent.
    pub(crate) fn panicked() -> Self {
        Self::Failed("a thread panicked while writing to the store".to_owned())
    }
}

impl From<StorageError> for Fault {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Full => Self::StorageFull,
            StorageError::Damaged(cause) => Self::Damaged {
                cause,
                from: None,
                resume: None,
            },
            StorageError::DamagedRows { from, resume, .. } => Self::Damaged {
                cause: error.damage().unwrap_or_default(),
                from: Offset::new(from),
                resume: resume.and_then(Offset::new),
            },
            StorageError::Tiered => crate::types::tier::TIERED,
            other => Self::Storage(other.to_string()),
        }
    }
}

impl From<std::io::Error> for StorageError {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Self::Full,
            _ => Self::Io(error.to_string()),
        }
    }
}

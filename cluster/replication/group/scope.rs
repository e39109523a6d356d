//! The slots that a read covers.

use weir_protocol::Fault;
use weir_storage::contract::Storage;
use weir_storage::features::split::{Phase, WRONG_GROUP};

/// The slots that a read covers. The store itself checks the reads of a stream's payload and metadata.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scope {
    /// Data in this slot.
    Slot(u16),
    /// All of the group's data. The caller must also confirm that it has asked all groups: see `Router::on_all`.
    Whole,
}

impl Scope {
    /// Runs `read`, and fails with [`WRONG_GROUP`] if a split may have moved the data to another group.
    pub(crate) fn guard<T, E: From<Fault>>(
        self,
        storage: &dyn Storage,
        read: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        self.check(storage)?;
        let result = read();
        self.check(storage)?;
        result
    }

    pub(super) fn check(self, storage: &dyn Storage) -> Result<(), Fault> {
        let ownership = storage.ownership();
        let has_moved = match self {
            Self::Slot(slot) => ownership.foreign.contains(slot),
            Self::Whole => ownership.phase() == Some(Phase::Fenced),
        };
        if has_moved { Err(WRONG_GROUP) } else { Ok(()) }
    }
}

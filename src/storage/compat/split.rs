//! The released paths of `features/split`, whose queries take the released trait.

use std::sync::Arc;

use weir_protocol::Fault;

pub use super::op::REFUSED;
use super::storage::Storage;
pub use super::texts::{SOURCE_MOVED, TEXTS, WRONG_GROUP};
use super::to_contract::Released;
use crate::contract::Queries;
pub use crate::features::split::{Built, Command, Ownership, Phase, Plan, Size, SlotSet, Split, Step};

/// Which slots a store serves. Never blocks.
#[must_use]
pub fn ownership(storage: &dyn Storage) -> Arc<Ownership> {
    Queries::ownership(&Released(storage))
}

impl Ownership {
    /// Fails unless the store serves this stream.
    pub fn require(&self, name: &str) -> Result<(), Fault> {
        Ok(self.check(name)?)
    }

    /// Fails unless the store has all slots that this version of the routing table gives its group.
    pub fn require_all(&self, table_version: u64) -> Result<(), Fault> {
        Ok(self.check_all(table_version)?)
    }
}

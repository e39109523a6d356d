//! The hash function for slots and placement. Its results are stored, so it never changes within a [`HASH_VERSION`].
//!
//! It is XXH3 with 64 bits, a seed for each use, and byte layouts defined here. Standard `Hash` implementations are not
//! used, as they may differ between platforms and releases.

use std::hash::{Hash, Hasher};

use xxhash_rust::xxh3::{Xxh3Builder, xxh3_64_with_seed};

use crate::ids::{GroupId, NodeId};
use crate::slots::Slot;

/// Version of the hash function, its seeds and its byte layouts. Stored in the state. A build that does not support it
/// refuses the state.
pub const HASH_VERSION: u32 = 1;

const RING_SEED: u64 = 0x5745_4952_7269_6e67;
const SCORE_SEED: u64 = 0x5745_4952_7363_6f72;

/// Rendezvous score of a group on a node. Never changes, and does not depend on other nodes.
pub(crate) fn score(group: GroupId, node: NodeId) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&group.0.to_be_bytes());
    bytes[8..].copy_from_slice(&node.0.to_be_bytes());
    xxh3_64_with_seed(&bytes, SCORE_SEED)
}

/// The hasher of the ring that assigns slots to groups.
pub(crate) const fn ring() -> Xxh3Builder {
    Xxh3Builder::new().with_seed(RING_SEED)
}

/// A point of a group on the ring: twelve bytes, big endian.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RingPoint {
    pub(crate) group: GroupId,
    pub(crate) number: u32,
}

impl Hash for RingPoint {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&self.group.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.number.to_be_bytes());
        hasher.write(&bytes);
    }
}

/// The position of a slot on the ring: two bytes, big endian.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RingSlot(pub(crate) Slot);

impl Hash for RingSlot {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write(&self.0.number().to_be_bytes());
    }
}

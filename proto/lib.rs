//! The messages between Weir's nodes, and the records in their logs.
//!
//! | file | contents |
//! |---|---|
//! | `entry.proto` | Commands in log entries and their results; reads from other nodes |
//! | `raft.proto` | Raft's messages and log records |
//! | `peer.proto` | Frames between two nodes |
//! | `control.proto` | Nodes, group membership, the meta group |
//! | `meta.proto` | The meta group's commands and state |
//! | `generated/` | Their Rust code. After a change, `cargo test -p weir-source-rules generated` rewrites it |
//!
//! Compatibility: fields are only ever added, and a field number is never reused.

#![allow(missing_docs, reason = "generated code is documented in the .proto files")]

/// Commands in log entries and their results; reads from other nodes.
pub mod entry {
    include!("generated/weir.entry.rs");
}

/// Raft's messages and log records.
pub mod raft {
    include!("generated/weir.raft.rs");

    impl LogId {
        /// Its leader's term and replica id, by which leaders are ordered.
        #[must_use]
        pub fn leader_rank(&self) -> (u64, u64) {
            self.leader.map_or((0, 0), |leader| (leader.term, leader.replica))
        }

        /// Whether no log can have both entries. Along a log, leaders never decrease.
        #[must_use]
        pub fn conflicts_with(&self, other: &Self) -> bool {
            match self.index.cmp(&other.index) {
                std::cmp::Ordering::Less => self.leader_rank() > other.leader_rank(),
                std::cmp::Ordering::Equal => self.leader_rank() != other.leader_rank(),
                std::cmp::Ordering::Greater => self.leader_rank() < other.leader_rank(),
            }
        }
    }
}

/// Frames between two nodes.
#[cfg(feature = "peer")]
pub mod peer {
    include!("generated/weir.peer.rs");
}

/// Nodes, group membership, the meta group.
pub mod control {
    include!("generated/weir.control.rs");
}

/// The meta group's commands, answers and state.
pub mod meta {
    include!("generated/weir.meta.rs");

    // The generator derives this for no message that has a list of others.
    impl Eq for Recovery {}
    impl Eq for Markers {}
}

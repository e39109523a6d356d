//! The messages between Weir's nodes, and the records in their logs.
//!
//! | file | contents |
//! |---|---|
//! | `entry.proto` | Commands in log entries and their results; reads from other nodes |
//! | `raft.proto` | Raft's messages and log records |
//! | `peer.proto` | Frames between two nodes |
//! | `control.proto` | Nodes, group membership, the meta group |
//! | `meta.proto` | The meta group's commands and state |
//! | `generated/` | Their Rust code. After a change, `cargo test -p weir-checks generated` rewrites it |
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
}

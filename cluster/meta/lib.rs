//! The cluster's control plane as pure rules: no I/O, no clock, no randomness, no Raft. The meta group replicates
//! commands and applies them to a [`MetaState`]. The reconciler asks the planners what to propose next.
//!
//! | file | contents |
//! |---|---|
//! | `command/` | the one `Command`, its replies, and its refusal [`MetaError`] |
//! | `state` | the replicated state |
//! | `split` | splits in that state |
//! | `history` | its last recovery, the markers in its bucket, and whether nodes need authentication |
//! | `leadership` | its cordoned nodes and pinned leaders |
//! | `apply/` | the effect of each command |
//! | `plan/` | planners, which decide what to do next: moves, splits, voters, leaders, a recovery |
//! | `placement/` | assigns slots to groups, and replicas to nodes |
//! | `slots`, `hashing` | slots of stream names; the hash function, which never changes |
//! | `tokens` | tokens of clients and operators |
//! | `check` | the invariants of every state |
//! | `ids`, `address` | ids, network addresses, zones |
//! | `encode/` | encoding for disk and network |
//! | `limits` | fixed limits |
//! | `tests/` | random histories, and stored bytes that must not change |
//!
//! Invariants (`README.md` explains them):
//! - Equal logs lead to equal states, on every machine and in every build that supports the state's versions.
//! - A command that fails changes nothing. A command that changes something increases the version by one.
//! - Node and replica ids are never reused.
//! - Every slot belongs to a group. A group's replicas are on distinct nodes, and at most one move of it is in progress.
//! - No input causes a panic.

mod address;
mod apply;
mod check;
mod command;
mod encode;
mod hashing;
mod history;
mod ids;
mod leadership;
pub mod limits;
pub mod placement;
pub mod plan;
mod slots;
mod split;
mod state;
mod tokens;

pub use address::{Address, AddressError, Addresses, Zone};
pub use check::StateError;
pub use command::{
    Bootstrap, BootstrapRefusal, Command, MetaError, NewNode, Outcome, Reason, Registered, ReplaceNode, Reply, Request,
    StartMove,
};
pub use encode::DecodeError;
pub use hashing::HASH_VERSION;
pub use history::{is_later, recoveries};
pub use ids::{ClusterId, GroupId, IdError, NodeId, NodeUuid, ReplicaId};
pub use slots::{Slot, SlotTable, slot_of};
pub use split::{POLICIES_PATH, Split, SplitStage, Splits, Unsplittable};
pub use state::{Cluster, EPOCH_OF_COPY, GroupInfo, MetaState, Move, NodeInfo, NodeState, Replica};
pub use tokens::TokenInfo;
pub use weir_protocol::feature::NEWEST_VERSION;

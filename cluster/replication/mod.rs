//! The Raft groups of streams, and this node's replicas of them.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 2 | `replicas` | opens this node's replicas, and finds a stream's group |
//! | 2 | `lease` | keeps splits, moves, backups, erasures and recalls of a group apart |
//! | 1 | `group` | one group: batching writes, read barrier, TTL renewals, watches, the replicated state machine |

pub(crate) mod group;
pub(crate) mod lease;
pub(crate) mod replicas;

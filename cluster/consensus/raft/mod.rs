//! Raft, built on openraft. No other folder uses openraft. Messages and log records have encodings of their own.
//!
//! A [`Replica`] consists of parts, each with its own state and file. A file imports only from lower layers, which
//! `tests/source_rules` verifies with this table.
//!
//! | layer | file | contents |
//! |---|---|---|
//! | 14 | `replica` | one replica: opens it, assembles its parts, closes it |
//! | 13 | `responder` | [`Responder`]: messages from other replicas |
//! | 12 | `compare` | [`Comparer`]: compares the states of a group's replicas |
//! | 11 | `writer` | [`Writer`]: proposes commands |
//! | 11 | `members` | [`Members`]: membership changes |
//! | 10 | `reader` | [`Reader`]: confirms that a leader still leads, for linearizable reads |
//! | 10 | `checkpoint` | [`Checkpointer`]: makes the state durable, takes snapshots, and purges the log |
//! | 10 | `elections` | [`Elections`]: early elections, and leadership transfers |
//! | 10 | `recover` | [`Recovery`]: continuing without a majority |
//! | 10 | `rounds` | group commit: gathering the commands of busy leaders |
//! | 9 | `observer` | [`Observer`]: the replica's role, its leader and its progress |
//! | 8 | `handle` | what all these parts share: the running Raft, the log, the links |
//! | 8 | `network` | messages to other replicas |
//! | 8 | `testing` | for the tests of a replicated state: openraft's storage suite, a disk that stalls |
//! | 7 | `state_machine` | openraft's adapter: feeds committed entries to a [`ReplicatedState`] |
//! | 6 | `log_store` | the replica's log, in the node's journal |
//! | 5 | `encode` | encoding of messages and records |
//! | 5 | `backlog` | when a follower gets the commit index |
//! | 5 | `acks` | piggybacking its acknowledgement on the next response |
//! | 5 | `vote_and_commit` | the vote and the commit index, as soon as reads need them |
//! | 5 | `write_error` | why a call has no result |
//! | 4 | `types` | openraft's types with Weir's parameters |
//! | 3 | `leader_id` | tells apart two runs of a node that lead the same term |
//! | 3 | `runtime` | openraft's runtime: tokio, with aligned ticks |
//! | 3 | `snapshot_sender` | sending a snapshot in chunks |
//! | 2 | `gate` | cuts a replica off from callers and from the network before its shutdown |
//! | 2 | `snapshot` | receiving a snapshot in chunks |
//! | 2 | `comparisons` | the views and hashes of the latest comparisons |
//! | 2 | `needs` | who still needs the old entries of the log |
//! | 1 | `retention` | decides whether they stay |
//! | 1 | `copy_notice` | tells a follower that lacks the log to fetch a copy |
//! | 1 | `history` | notices a leader whose log conflicts with what the replica has applied |
//! | 1 | `replicated_state` | the trait for what a replica replicates |
//! | 1 | `settings` | timers and limits of a replica |
//! | 1 | `invariants` | checks each change of the log and the state, and stops the replica at a violation |
//! | 1 | `large_entries` | one copy of a large entry for all its readers |
//! | 1 | `log_damage` | entries of the log that cannot be read |
//! | 1 | `pipeline` | append requests in flight to one replica, and the order of their responses |
//! | 0 | `topics` | the parts of a state that readers watch |
//! | 0 | `watch` | openraft's watch channel |
//!
//! `tests/` has replicas with simulated peers, lost files, and full or stalled disks.
//! `README.md` explains what it takes to build on openraft.

mod acks;
mod backlog;
mod checkpoint;
mod compare;
mod comparisons;
mod copy_notice;
mod elections;
mod encode;
mod gate;
mod handle;
mod history;
mod invariants;
mod large_entries;
mod leader_id;
mod log_damage;
mod log_store;
mod members;
mod needs;
mod network;
mod observer;
mod pipeline;
mod reader;
mod recover;
mod replica;
mod replicated_state;
mod responder;
mod retention;
mod rounds;
mod runtime;
mod settings;
mod snapshot;
mod snapshot_sender;
mod state_machine;
pub mod testing;
#[cfg(test)]
mod tests;
mod topics;
mod types;
mod vote_and_commit;
mod watch;
mod write_error;
mod writer;

pub use checkpoint::Checkpointer;
pub use compare::Comparer;
pub use elections::Elections;
pub use encode::command_of;
pub use history::{Guards, has_diverged, last_committed, last_entry};
pub use members::{ExpectedMembership, Members};
pub use needs::LogHold;
pub use observer::{LogProgress, Observer, ReplicaStatus, ReplicaView};
pub use reader::Reader;
pub use recover::{RECOVERY_LEADER, Recovery};
pub use replica::{ADVICE, OpenReplicaError, Replica, ReplicaOptions};
pub use replicated_state::{
    ApplyResult, LogEntry, PendingCheckpoint, PendingHash, Position, ReplicatedState, SnapshotSink, SnapshotSource,
    Staged, StateHash,
};
pub use responder::{Appends, Responder};
pub use retention::{Allowance, LogRoom};
pub use rounds::Rounds;
pub use runtime::{next_round, rest};
pub use settings::RaftSettings;
pub use state_machine::{advance, is_full};
pub use topics::{SharedTopics, Topics};
pub use write_error::{LeaderHint, WriteError};
pub use writer::{WriteOutcome, Writer};

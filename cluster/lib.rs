//! Replication: the trait [`weir_protocol::Streams`] on top of Raft groups.
//!
//! The path of an append, from the HTTP handler to the sync and back:
//!
//! 1. `src/http/append` parses the request and calls `Streams::append_if`.
//! 2. `streams` implements the trait. `router` finds the stream's group.
//! 3. `group/propose` accepts the write. `group/batch` puts all queued writes into one batch.
//! 4. `group/attempt` proposes the batch to the group's leader. If the leader is on another node, the batch goes
//!    through `peer/peers` here, and `peer/server`, `control/serve` and `group/serve` there.
//! 5. `raft/replica` makes the batch one log entry. `raft/log_store` appends it to the journal, while `raft/network` sends
//!    it to the followers, where `raft/serve` receives it and `raft/log_store` appends it.
//! 6. `journal/submit` queues the entry. `journal/writer/` writes and syncs everything queued (group commit).
//! 7. After a majority has synced the entry, `raft/state_machine` hands it to `group/streams_state`, which applies it to
//!    the store. `src/storage/rules/append` decides the outcome.
//! 8. `group/watch` wakes the stream's subscribers. `group/attempt` returns the outcome to the request's task.
//!
//! The path of a read:
//!
//! 1. `src/http/read`, then `streams` and `router`, as above.
//! 2. `group/read` waits until the local replica is up to date (`group/read_barrier`), and reads its store. Without a local
//!    replica, `group/remote` asks another node.
//! 3. `group/renew` renews the stream's TTL.
//! 4. `fork/read` fetches data that a fork inherited from a stream of another group.
//!
//! | file | contents |
//! |---|---|
//! | `streams`, `write` | the trait `Streams`; writes and their preconditions |
//! | `list` | lists of streams across groups |
//! | `epoch` | new incarnations for all streams after a restore or a forced new cluster |
//! | `router`, `routing` | finding a stream's group; the routing table |
//! | `group/` | one group: batching writes, read barrier, TTL renewals, watches, the replicated state machine |
//! | `peer/` | RPC between nodes |
//! | `raft/` | Raft, built on openraft; no other folder uses openraft |
//! | `journal/` | a crate: the node's write-ahead log |
//! | `fork/` | forks of streams in other groups |
//! | `subscription/` | subscriptions: notes of appends, wakes, deliveries |
//! | `retention/` | trims, sweeps, policies, quotas and usage |
//! | `tier/` | the cold tier: old payload in object storage |
//! | `backup/` | backups of a running cluster, and restoring them |
//! | `repair/` | scrubs, and rebuilding replicas that are damaged or out of space |
//! | `codec/` | encoding of commands, outcomes and reads |
//! | `node/` | a node's lifecycle: open, bootstrap, background tasks, close |
//! | `background/` | runs background work, also for each group that the node leads; restarts it after a panic |
//! | `control/` | the control plane: bootstrap, membership, placement of replicas, upgrades |
//! | `meta/` | a crate: the control plane's rules, without I/O |
//! | `admin/`, `report` | what operators see and do; a node's metrics |
//! | `failure_detector` | which nodes respond, and which groups have a leader |
//! | `version` | cluster versions, and which nodes may talk to each other |
//! | `time`, `agreement`, `clock` | the cluster's clocks; what the nodes' clocks agree on; the operating system's clock |
//! | `damaged_files` | which errors mean damaged files, and what they advise |
//! | `disk_space` | admission control on a nearly full disk |
//! | `memory_disk` | the journal's disk on a node that keeps everything in memory |
//! | `blocking` | blocking calls on threads of their own |
//! | `limits` | fixed limits and timeouts |
//! | `platform`, `probe` | for simulations: what they replace, and what they inspect |
//! | `tests/` | clusters of several nodes in one process |
//!
//! Invariants:
//! - A write is acknowledged after a majority has it on disk and the leader has applied it. If it may or may not have been
//!   applied, the client is told that the outcome is unknown.
//! - A proposal is applied once, however often it is sent.
//! - Each command carries its time. Within a group, time never runs backwards.
//! - A store is never durable beyond the log. The log is never purged beyond the durable store.
//! - Every queue is bounded. When it is full, further requests are refused.
//! - A failed disk write ends the process, unless the disk is only full.

mod admin;
mod agreement;
mod background;
mod backup;
mod clock;
mod codec;
mod control;
mod damaged_files;
mod disk_space;
mod epoch;
mod failure_detector;
mod fork;
mod group;
mod limits;
mod list;
mod memory_disk;
mod node;
mod platform;
mod probe;
mod repair;
mod report;
mod retention;
mod router;
mod routing;
mod streams;
mod subscription;
mod tier;
mod time;
mod write;

pub use admin::{
    Admin, AdminError, ClusterStatus, ErasureProgress, GroupStatus, Health, LostPage, LostRange, LostStream,
    NodeErasure, NodeScrub, NodeStatus, NotReady, RepairReport, ReplicaHash, ReplicaLine, ReplicaProblem, SurveyedNode,
    TierCheck, TierStatus,
};
pub use background::Supervisor;
pub use backup::{
    BackupError, BackupState, BlockSearch, GroupFile, Latest as LatestBackup, ListedBackup, LostBlock, Manifest,
    Restore, Restored, Series, Target as BackupTarget, Token as BackupToken, group_file, is_unfinished_part, restore,
    verify_group,
};
pub use clock::SystemClock;
pub use control::{BootstrapError, CommandError, DiskError, IdentityError, StorageKind, UpgradeError};
pub use node::{CloseError, MemoryBudget, Node, NodeOptions, NodeSetup, OpenError};
pub use platform::{Platform, StepJournal, Threads};
pub use probe::{Done, Probe, Replay, SubscriptionWork};
pub use repair::RepairOptions;
pub use report::{ReplicaReport, Report};
pub use subscription::NextKey;
pub use tier::TierOptions;
pub use weir_consensus::peer::{Connect, Connection, Network, PeerListener};
pub use weir_consensus::raft::ReplicaView;
pub use weir_consensus::version::Versions;
pub use weir_journal::{Stats as JournalStats, WRITE_TIME_BOUNDS_US};
pub use weir_meta as meta;
pub use weir_storage::retention::{Limits, Policy, PolicyState, StreamUsage, Totals, Usage};

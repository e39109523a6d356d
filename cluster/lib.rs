//! Replication: the trait `StreamApi` on top of Raft groups.
//!
//! A module imports only from lower layers, which `tests/source_rules` verifies with this table. `src/README.md` draws the layers, and
//! follows an append and a read through them.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 12 | `node` | a node's lifecycle; dispatches the requests of other nodes |
//! | 11 | `admin` | what operators see and do; a node's metrics |
//! | 10 | `erasure` | erasing deleted data from files and objects |
//! | 10 | `recovery` | continuing with the surviving nodes |
//! | 9 | `backup` | backups of a running cluster, and restoring them |
//! | 9 | `repair` | scrubs; gets a new store for each replica that is behind, damaged or out of space |
//! | 8 | `split` | splitting a group in two |
//! | 8 | `retention` | policies, sweeps and usage |
//! | 8 | `subscription` | subscriptions: notifications of appends, wakes, deliveries |
//! | 7 | `streams` | the trait `StreamApi` across groups |
//! | 6 | `copy` | copies a replica's store from another node, whatever the reason |
//! | 6 | `fork` | forks of streams in other groups |
//! | 6 | `tier` | the cold tier: old payload in object storage |
//! | 5 | `control` | the control plane: bootstrap, membership, placement of replicas, upgrades |
//! | 4 | `replicas` | opens this node's replicas, and finds a stream's group |
//! | 4 | `lease` | keeps splits, moves, backups, erasures and recalls of a group apart |
//! | 3 | `group` | one group: batching writes, read barrier, TTL renewals, watches, the replicated state machine |
//! | 2 | `health` | whether the node may lead and serve |
//! | 2 | `history` | whether the node belongs to the cluster's history, and may take part |
//! | 1 | `background` | runs background work: tasks, long jobs, and duties of leaders; restarts it after a panic |
//! | 1 | `codec` | encoding of commands, replies and reads |
//! | 1 | `disk` | free space, damaged files, a disk in memory |
//! | 1 | `text` | wording that messages share |
//! | 1 | `recent` | short histories in each node's memory |
//! | 1 | `time` | the cluster's clocks |
//! | 1 | `work` | the progress of long work, such as copies and scrubs |
//! | 0 | `limits` | fixed limits and timeouts |
//!
//! Three folders are crates below all of these: `consensus/` (Raft, and the transport between nodes), `journal/` (the node's
//! write-ahead log) and `meta/` (the control plane's rules, without I/O). `tests/` runs clusters of several nodes in one process.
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
mod background;
mod backup;
mod codec;
mod control;
mod copy;
mod disk;
mod erasure;
mod fork;
mod group;
mod health;
mod history;
mod lease;
mod limits;
mod node;
mod recent;
mod recovery;
mod repair;
mod replicas;
mod retention;
mod split;
mod streams;
mod subscription;
mod text;
mod tier;
mod time;
mod work;

pub use admin::{Admin, AdminError, ProgressReport, RepairReport, ReplicaReport, Report};
pub use background::Supervisor;
pub use backup::{
    BackupError, BackupState, BlockSearch, GroupFile, Latest as LatestBackup, ListedBackup, Manifest, Provenance,
    Restore, Restored, Series, SurvivorSource, Target as BackupTarget, tokens_of, verify_group,
};
/// What the `weir` program needs for backup points and for `restore-streams`.
pub mod points {
    pub use weir_storage::catalog::Stream;

    pub use crate::backup::points::{
        Chain, Draft, GroupCopy, IncomingCatalog, PointError, PointView, Resumed, VerifiedPoints, verify_points,
    };
    pub use crate::backup::{
        AfterPoint, BackedUpStream, CLOCK_TOLERANCE, Extractor, Gap, Inventory, Keep, LastSeen, NeedsKeep, Pruned,
        Restorable, ResumeError, Retention, Scan, SeriesJob, Spool, Timeline, chain_of_file,
    };
}
pub use backup::ListedPoint;
pub use control::{
    BootstrapError, CommandError, DiskError, IdentityError, OwnSettings, SharedSettings, SplitOptions, UpgradeError,
};
pub use node::{
    CloseError, MemoryBudget, Node, NodeOptions, OpenError, Platform, Probe, Replay, ReplayedProposal, RestoreHook,
    StepJournal, SubscriptionWork, Threads,
};
pub use recovery::RecoveryReport;
pub use repair::RepairOptions;
pub use replicas::StorageKind;
pub use subscription::{DeliveryOptions, NextKey};
pub use tier::TierOptions;
pub use time::SystemClock;
pub use weir_consensus::peer::{Connect, Connection, Network, PeerListener};
pub use weir_consensus::raft::ReplicaView;
pub use weir_consensus::version::Versions;
pub use weir_journal::{Stats as JournalStats, WRITE_TIME_BOUNDS_US};
pub use weir_meta as meta;
pub use weir_storage::features::retention::{
    Limits, Policy, PolicyState, StreamUsage, Totals, Usage, parent_of_pattern, pattern_of,
};
#[doc(hidden)]
pub use work::RateMeter;

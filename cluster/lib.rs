//! Replication: the trait `StreamApi` on top of Raft groups.
//!
//! A module imports only from lower layers, which `tests/source_rules` verifies with this table. `src/README.md` draws the layers, and
//! follows an append and a read through them.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 6 | `node` | a node's lifecycle; dispatches the requests of other nodes |
//! | 5 | `operations` | the admin interface, backups, copies, erasures, recoveries, repairs and splits |
//! | 4 | `features` | streams, forks, retention, subscriptions and the cold tier, across all groups |
//! | 3 | `control` | the control plane: bootstrap, membership, placement of replicas, upgrades |
//! | 2 | `replication` | the groups of streams, and this node's replicas of them |
//! | 1 | `base` | what all layers use: background tasks, codecs, the disk, clocks, the node's health and history |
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

mod base;
mod control;
mod features;
mod node;
mod operations;
mod replication;

pub use base::background::Supervisor;
pub use operations::admin::{Admin, AdminError, ProgressReport, RepairReport, ReplicaReport, Report};
pub use operations::backup::{
    BackupError, BackupState, BlockSearch, GroupFile, Latest as LatestBackup, ListedBackup, Manifest, Provenance,
    Restore, Restored, Series, SurvivorSource, Target as BackupTarget, tokens_of, verify_group,
};
/// What the `weir` program needs for backup points and for `restore-streams`.
pub mod points {
    pub use weir_storage::catalog::Stream;

    pub use crate::operations::backup::points::{
        Chain, Draft, GroupCopy, IncomingCatalog, PointError, PointView, Resumed, VerifiedPoints, verify_points,
    };
    pub use crate::operations::backup::{
        AfterPoint, BackedUpStream, CLOCK_TOLERANCE, Extractor, Gap, Inventory, Keep, LastSeen, NeedsKeep, Pruned,
        Restorable, ResumeError, Retention, Scan, SeriesJob, Spool, Timeline, chain_of_file,
    };
}
pub use base::time::SystemClock;
pub use base::work::RateMeter;
pub use control::{
    BootstrapError, CommandError, DiskError, IdentityError, NodeSettings, OwnSettings, PeerProof, SharedSettings,
    SplitOptions, UpgradeError,
};
pub use features::subscription::{DeliveryOptions, NextKey};
pub use features::tier::TierOptions;
pub use node::{
    CloseError, MemoryBudget, Node, NodeOptions, OpenError, Platform, Probe, Replay, ReplayedProposal, RestoreHook,
    StepJournal, SubscriptionWork, Threads,
};
pub use operations::backup::ListedPoint;
pub use operations::recovery::RecoveryReport;
pub use operations::repair::RepairOptions;
pub use replication::replicas::StorageKind;
pub use weir_consensus::peer::{Connect, Connection, Network, PeerListener};
pub use weir_consensus::raft::ReplicaView;
pub use weir_consensus::version::Versions;
pub use weir_journal::{Stats as JournalStats, WRITE_TIME_BOUNDS_US};
pub use weir_meta as meta;
pub use weir_storage::features::retention::{
    Limits, Policy, PolicyState, StreamUsage, Totals, Usage, parent_of_pattern, pattern_of,
};

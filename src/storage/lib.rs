//! The storage contract, its rules and three backends. The rules are deterministic, so that a store can be replicated.
//!
//! | file | contents |
//! |---|---|
//! | `contract` | the trait [`Storage`], which every backend implements |
//! | `replica` | the trait [`replica::ReplicaStore`]: what a cluster needs besides, and only redb implements |
//! | `provided`, `deprecated` | bodies of the contract's provided methods; forwards for released methods that have moved |
//! | `command` | commands, batches and their outcomes |
//! | `extended` | commands and batches from version 6 of the rules on, in types that can grow |
//! | `import_outcome` | the results of imports, in the released type of outcomes |
//! | `error` | errors of a backend |
//! | `damage` | reports of damage, and the scrub that looks for it |
//! | `disk_usage` | the disk space that a store takes and returns |
//! | `version` | the version of the rules, which a command raises |
//! | `moment` | time on two clocks: wall clock for instants, steady clock for durations |
//! | `rules/` | what each operation does, the same for every backend |
//! | `overlay` | the uncommitted changes of one batch, over the store's view |
//! | `rows` | the interface between rules and backend: a coherent view, and a set of changes to commit |
//! | `record` | a stream's record |
//! | `transition` | the invariants of a change to a record |
//! | `reference` | forks whose source is in another group |
//! | `subscriptions/` | what a store keeps for subscriptions |
//! | `retention/` | limits, policies and quotas; what forks need of a trimmed stream |
//! | `tier/` | the index of the payload that is in object storage |
//! | `split/` | which slots a store owns, and the steps of a split |
//! | `entry` | the ordered table in which subscriptions, retention and the tier keep their state |
//! | `row` | payload, cut into rows of consecutive bytes |
//! | `meta` | records, producers, forks and deadlines in maps, for the memory and the file backend |
//! | `memory` | backend: maps in memory |
//! | `file/` | backend: an append log per stream |
//! | `redb/` | backend: a copy-on-write B-tree, with a memtable |
//! | `erasure` | the progress of removing dropped bytes from the files |
//! | `compression` | zstd, for blocks and backups |
//! | `memtable_budget` | the memory that the memtables of several stores share |
//! | `read_buffers` | reuses the buffers of large reads |
//! | `limits` | sizes that are not configurable |
//! | `tests/` | behaviour of all backends, a comparison with a model, damaged files, crashes |
//!
//! Invariants:
//! - The rules read no clock, no randomness and no configuration, and iterate over no unordered map. Two stores that
//!   applied the same commands in the same order hold the same streams and returned the same outcomes.
//! - A backend decides nothing. It shows a coherent view and commits one set of changes atomically.
//! - A batch that changes nothing writes nothing.
//! - Stored bytes never change and never move to another offset.
//!
//! Deliberately absent: async code, as callers bring their own threads, and live reads. A batch returns its changes
//! ([`Applied::changes`]), and the caller wakes the readers.

mod command;
pub mod compression;
mod contract;
mod damage;
mod deprecated;
mod disk_usage;
mod entry;
mod erasure;
mod error;
mod extended;
mod file;
mod import_outcome;
mod limits;
mod memory;
mod memtable_budget;
mod meta;
mod moment;
mod overlay;
mod provided;
mod read_buffers;
mod record;
mod redb;
mod reference;
pub mod replica;
pub mod retention;
mod row;
mod rows;
mod rules;
pub mod split;
pub mod subscriptions;
pub mod tier;
mod transition;
mod version;

pub use command::{Applied, Batch, Change, Command, Expired, Op, Outcome, Retain};
pub use contract::Storage;
pub use damage::{Damage, RowRange, ScrubCursor, Scrubbed};
pub use disk_usage::{DiskPressure, DiskUsage, Reclaimed};
pub use entry::{Entry, KeyRange};
pub use erasure::{Dropped, Erasure};
pub use error::StorageError;
pub use extended::{ExtendedBatch, ExtendedOp};
pub use file::{FileOptions, FileStorage};
pub use limits::{BEING_IMPORTED, LATE_FORK, MAX_FORK_DEPTH, UNSETTLED_END};
pub use memory::MemoryStorage;
pub use memtable_budget::MemtableBudget;
pub use moment::Moment;
#[doc(hidden)]
pub use redb::catalog;
pub use redb::{
    ChildProgress, ChildStore, ExportVerifier, RealFiles, RedbOptions, RedbStorage, SparseFile, StoreFiles,
};
pub use reference::{
    Boundary, Fetched, ForkOf, Inheritance, InheritancePage, Probed, RETAINED_FOR_MS, Reference, ReferenceCursor,
    ReferencePage, RemoteRange, ResolvedOrigin, Retained,
};
pub use replica::{Export, Import, Inherited, PendingCheckpoint, ProducerTable};
pub use version::RulesVersion;

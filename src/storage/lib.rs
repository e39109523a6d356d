//! Durable, append-only streams in memory, in files or in redb: the storage of Weir, as a library.
//!
//! ```
//! use weir_storage::prelude::*;
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//!
//! let storage = Location::Memory.open(Limits::default())?;
//! let name = StreamName::new("chat/1")?;
//! let text = ContentType::parse("text/plain")?;
//! storage.create_stream(&name, StreamConfig::new(text.clone()), Moment::now())?;
//! storage.batch_append(&name, Messages::of(text, ["hello", "world"])?, Moment::now())?;
//! let read = storage.read(&name, ReadFrom::Start, 1 << 20, Moment::now())?;
//! assert!(read.messages().eq(["hello", "world"]));
//! # Ok(())
//! # }
//! ```
//!
//! [`Location`](backends::Location) chooses the backend, and [`Storage`] has all operations with their guarantees.
//! The manual's `library.md` goes on to producers, subscribers and backends. The other items are for Weir's cluster, or for further backends.
//!
//! # Structure
//!
//! The rules are deterministic, so that a store can be replicated.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 6 | `prelude` | all that a program needs |
//! | 5 | `backends` | memory, file and redb |
//! | 4 | `rules` | what each operation does, the same for every backend |
//! | 3 | `features` | subscriptions, retention, the cold tier and splits, which the rules call |
//! | 2 | `contract` | the trait [`Storage`], and those for maintenance and replication |
//! | 2 | `overlay` | the uncommitted changes of one batch, over the store's view |
//! | 1 | `types` | commands, records, errors, and the view of a store |
//!
//! Invariants:
//! - The rules read no clock, no randomness and no configuration, and iterate over no unordered map. Two stores that
//!   applied the same commands in the same order hold the same streams and returned the same replies.
//! - A backend decides nothing. It shows a coherent view and commits one set of changes atomically.
//! - A batch that changes nothing writes nothing.
//! - Stored bytes never change and never move to another offset.
//!
//! Deliberately absent: async code, as callers bring their own threads. A batch returns its changes
//! ([`command::Applied::changes`]), and the caller or [`backends::Notifying`] wakes the readers.

pub mod backends;
pub mod contract;
pub mod features;
mod overlay;
pub mod prelude;
mod rules;
mod types;

pub use backends::file::{FileOptions, FileStorage};
pub use backends::memory::MemoryStorage;
pub use backends::redb::catalog;
pub use backends::redb::{
    ChildProgress, ChildStore, ExportVerifier, RealFiles, RedbOptions, RedbStorage, SparseFile, StoreFiles,
};
pub use contract::Storage;

pub use types::damage::{Damage, RowRange, ScrubCursor, Scrubbed};
pub use types::disk_usage::{DiskPressure, DiskUsage, Reclaimed};
pub use types::entry::{Entry, KeyRange};
pub use types::erasure::{Dropped, Erasure};
pub use types::error::StorageError;
pub use types::limits::MAX_FORK_DEPTH;
pub use types::memtable_budget::MemtableBudget;
pub use types::moment::Moment;
pub use types::reference::{
    Boundary, Fetched, ForkOf, Inheritance, InheritancePage, Inherited, Probed, RETAINED_FOR_MS, Reference,
    ReferenceCursor, ReferencePage, RemoteRange, ResolvedOrigin, Retained,
};
pub use types::size_limits::Limits;
pub use types::version::RulesVersion;
pub use types::{command, compression};

//! Where streams are kept, and what a further backend needs.
//!
//! | file | contents |
//! |---|---|
//! | `backend` | the trait [`Backend`], and how the contract follows from it |
//! | `location` | chooses a backend at run time |
//! | `notifying`, `limited` | add `subscribe`, and limits on size, to any backend |
//! | `wrapper` | what those two pass on unchanged |
//! | `file/` | backend: an append log per stream |
//! | `memory` | backend: maps in memory |
//! | `meta` | records, producers, forks and deadlines in maps, for the memory and the file backend |
//! | `redb/` | backend: a copy-on-write B-tree, with a memtable |

mod backend;
pub(crate) mod file;
mod limited;
mod location;
pub(crate) mod memory;
pub(crate) mod meta;
mod notifying;
pub(crate) mod redb;
mod wrapper;

pub use self::backend::{Backend, run};
pub use self::limited::Limited;
pub use self::location::Location;
pub use self::notifying::Notifying;
pub use crate::types::record::StreamRecord;
pub use crate::types::reference::ForkKey;
pub use crate::types::row::{Row, RowRef};
pub use crate::types::view::{Lookup, Mutations, View, VisitFork, VisitProducer, VisitRow, VisitStream};

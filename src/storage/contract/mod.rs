//! What a store promises, whatever its backend.
//!
//! | file | contents |
//! |---|---|
//! | `storage` | [`Storage`]: the operations on streams |
//! | `arguments` | what its creates and appends take |
//! | `writes` | turns each of its writes into a command |
//! | `queries` | [`Queries`]: the reads that Weir's own features need |
//! | `maintenance` | [`Maintenance`]: the work that a store's owner schedules |
//! | `replication` | [`Replication`] and its parts: what one of several replicas needs |
//! | `export` | copies of a whole store |

mod arguments;
mod export;
mod maintenance;
mod queries;
mod replication;
mod storage;
mod writes;

pub use self::arguments::{Messages, StreamConfig};
pub use self::export::{Export, Import, ProducerTable};
pub use self::maintenance::Maintenance;
pub use self::queries::Queries;

pub use self::replication::{Caches, PendingCheckpoint, RemoteForks, Replication, SplitViewer, StoreSpace, Viewer};
pub use self::storage::Storage;

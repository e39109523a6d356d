//! A node's disk.
//!
//! | file | contents |
//! |---|---|
//! | `space` | admission control on a nearly full disk |
//! | `log_room` | for whom the logs may be longer than usual |
//! | `damage` | which errors mean damaged files |
//! | `small_file` | files that are replaced as a whole, with a checksum |
//! | `snapshot_mark` | a marker file for a state that came from a snapshot |
//! | `store_file` | opens the stores that can be replicated |
//! | `memory` | the journal's disk on a node that keeps everything in memory |

mod damage;
mod log_room;
mod memory;
mod small_file;
mod snapshot_mark;
mod space;
mod store_file;

pub(crate) use damage::{JOURNAL_DIR, META_DIR, damage, has_segments, is_damage, is_log_lost};
pub(crate) use log_room::LogLimits;
pub(crate) use memory::MemoryDisk;
pub(crate) use small_file::{read, seal, unseal, write_atomically};
pub(crate) use snapshot_mark::SnapshotMark;
pub(crate) use space::{DiskRoom, DiskSpace, MAX_MEMORY_JOURNAL_BYTES, ReserveAwareDisk, is_on_another_disk};
pub(crate) use store_file::StoreFile;

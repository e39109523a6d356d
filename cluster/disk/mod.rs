//! A node's disk.
//!
//! | file | contents |
//! |---|---|
//! | `space` | admission control on a nearly full disk |
//! | `damage` | which errors mean damaged files |
//! | `memory` | the journal's disk on a node that keeps everything in memory |

mod damage;
mod memory;
mod space;

pub(crate) use damage::{JOURNAL_DIR, META_DIR, damage, is_damage, is_log_lost};
pub(crate) use memory::MemoryDisk;
pub(crate) use space::{DiskSpace, Room, SparingDisk};

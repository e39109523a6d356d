//! The progress of a node's long work: copies of replicas, splits, scrubs, erasures and backups.
//!
//! Whoever does such work begins an entry on the node's [`WorkBoard`], and keeps it up to date. The board estimates the time
//! left. Nodes tell each other their boards in the survey, and `admin/work` adds them up for the status and the metrics.
//!
//! | file | contents |
//! |---|---|
//! | `board` | the entries, and what a node reports about them |
//! | `rate` | the recent speed of some work, from which its time left follows |

mod board;
mod rate;
#[cfg(test)]
mod tests;

pub(crate) use board::{WorkBoard, WorkProgress};
pub use rate::RateMeter;
pub(crate) use rate::seconds_left;

/// What long work does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkKind {
    /// This node receives a replica.
    Copy,
    Split,
    Scrub,
    Erasure,
    /// This node sends a group to a backup.
    Backup,
}

impl WorkKind {
    /// Its name in the status and the metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Copy => "copy",
            Self::Split => "split",
            Self::Scrub => "scrub",
            Self::Erasure => "erasure",
            Self::Backup => "backup",
        }
    }
}

/// Why work does not advance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Other work goes first. This is the only wait whose end can be foreseen.
    Turn,
    /// No node can send the data now.
    Source,
    /// The disk lacks this much free space.
    Room { missing_bytes: u64 },
}

impl Wait {
    /// Its name in the status and the metrics.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::Source => "source",
            Self::Room { .. } => "room",
        }
    }

    fn missing_bytes(self) -> u64 {
        match self {
            Self::Room { missing_bytes } => missing_bytes,
            Self::Turn | Self::Source => 0,
        }
    }
}

//! The progress of long work.

use serde::{Deserialize, Serialize};

/// All long work of one kind.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WorkSummary {
    /// `copy`, `split`, `scrub`, `erasure` or `backup`.
    pub kind: String,
    /// Includes what the entries' nodes have finished since they last had no work of this kind.
    pub done_bytes: u64,
    /// An estimate. It equals `done_bytes` while it is not known how much is left.
    pub total_bytes: u64,
    /// Until the last node has finished. Null without recent progress, and while an entry waits for more than its turn.
    pub seconds_left: Option<u64>,
    /// What is in progress or waits, by node.
    pub entries: Vec<WorkEntry>,
}

/// One node's long work on one group.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WorkEntry {
    /// For a copy, the node that receives the replica.
    pub node: u64,
    /// Null if the work concerns the whole node.
    pub group: Option<u64>,
    /// A short text for people, such as `copying`. Empty before the first step.
    pub step: String,
    /// Of the present step.
    pub done_bytes: u64,
    /// An estimate. It equals `done_bytes` while it is not known how much is left.
    pub total_bytes: u64,
    /// Of the present step. Null without recent progress.
    pub seconds_left: Option<u64>,
    /// `turn` (other work goes first), `source` (no node can send the data) or `room` (the disk is too full).
    pub waits_for: Option<String>,
    /// The free space that the node lacks, if the work waits for room.
    pub missing_bytes: u64,
    /// How often the work has started over.
    pub restarts: u64,
    /// Why it last did.
    pub restart_reason: Option<String>,
}

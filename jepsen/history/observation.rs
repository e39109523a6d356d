//! What the harness sees beside the clients' operations. It records the facts, and the checkers judge them.

use serde::{Deserialize, Serialize};

use super::Alarm;
use super::sample::Sample;
use super::undelete::{RestoreStep, UndeleteStep};

/// One observation. The event's `node` says on which node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Observation {
    /// The node logged an alarm.
    Logged {
        /// What it reports.
        alarm: Alarm,
        /// The line of the log.
        line: String,
    },
    /// The node's log was read to the end of the run.
    LogRead {
        /// Its length.
        lines: u64,
    },
    /// What background work has done by the end of a run with a tier and without faults.
    Background {
        /// What the periodic scrubs have verified.
        scrubbed_bytes: u64,
        /// The payload in the bucket.
        tiered_bytes: u64,
        /// What erasures have rewritten.
        #[serde(default)]
        rewritten_bytes: u64,
    },
    /// A scrub ran to its end while the bucket lacked intact bytes of a stream.
    ScrubOfLoss {
        /// That stream.
        stream: String,
        /// Whether the command succeeded.
        passed: bool,
        /// Its output.
        said: String,
    },
    /// A command of `weir cluster` that had no reason to fail.
    Command {
        /// Its arguments.
        command: String,
        /// Whether it succeeded within a time limit.
        passed: bool,
        /// Its output.
        said: String,
    },
    /// A stream whose content the harness knows was read.
    Read {
        /// Its name.
        stream: String,
        /// Whether the nodes or the bucket had all its bytes.
        is_stored: bool,
        /// The result.
        reading: Reading,
    },
    /// A node with damaged files was left to itself, while all groups had a healthy majority without it.
    Rejoin {
        /// What was still missing at the time limit. Absent if the node has returned.
        missing: Option<String>,
    },
    /// A node with a damaged journal was left to itself, while there was no healthy majority without it.
    Minority {
        /// The files that it changed or removed.
        changed: Vec<String>,
    },
    /// A forced new cluster has had the time to delete the objects that its survivor does not know.
    UnknownObjects {
        /// How many there were.
        count: u64,
        /// The keys of those that are gone.
        deleted: Vec<String>,
    },
    /// A node has had the time to find out about another history of its cluster.
    OtherHistory {
        /// What it had to notice.
        what: String,
        /// Whether it has said so.
        is_noticed: bool,
    },
    /// Two clusters with one folder have had the time to delete objects that the other needs.
    ContestedFolder {
        /// The keys of those that are gone.
        deleted: Vec<String>,
    },
    /// A bulk request has ended. Each client records the outcome of its own item.
    Bulk(BulkRequest),
    /// The probe has sampled the service while a node is sick.
    Probe(Sample),
    /// Something has happened to a stream that is deleted and brought back.
    Undelete {
        /// Its name.
        stream: String,
        /// What has happened.
        step: UndeleteStep,
    },
    /// A run of `weir cluster restore-streams` begins or has ended.
    RestoreStreams {
        /// The arguments that select the streams and the points.
        arguments: String,
        /// What has happened.
        step: RestoreStep,
    },
}

/// What became of the items of one bulk request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkRequest {
    /// How many there were.
    pub items: u64,
    /// Those without a complete line in the response.
    pub without_result: u64,
    /// Those that succeeded.
    pub succeeded: u64,
    /// The different streams of those that succeeded.
    pub streams: u64,
    /// The closes that succeeded, with or without messages.
    pub closes: u64,
    /// The keep-alives that succeeded.
    pub keep_alives: u64,
    /// Whether a line was no result, or an item's second one.
    pub is_malformed: bool,
}

/// The result of reading a whole stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reading {
    /// All bytes were right.
    Whole,
    /// The node named a damaged range, and the bytes before and after it were right.
    Damaged,
    /// Some bytes were wrong, or were missing without an error.
    Wrong,
    /// Requests failed in this way until the time limit.
    Failed(String),
}

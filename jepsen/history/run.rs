//! The settings of a run, which are the file's first line.

use serde::{Deserialize, Serialize};

/// A run's settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The workload's name.
    pub workload: String,
    /// The nemeses' names; empty for a run without faults.
    #[serde(default)]
    pub nemeses: Vec<String>,
    /// Number of nodes. They are numbered from 1.
    pub nodes: u32,
    /// Replicas per group; 0 means one on every node. With fewer replicas than nodes, a node may forward an eventual read,
    /// so successive reads may go backwards.
    #[serde(default)]
    pub replication: u32,
    /// Whether the nodes begin with the last release, so that streams may follow its rules.
    #[serde(default)]
    pub is_upgrade: bool,
    /// The seed.
    pub seed: u64,
    /// Duration of the load, in seconds.
    pub time_s: u64,
    /// Intended operations per second.
    pub rate: u64,
    /// Where it ran: `namespaces`, `loopback`, `simulation`.
    pub place: String,
    /// The command that repeats it.
    pub command: String,
    /// When the history's time began, in milliseconds since 1970, where clients name instants.
    #[serde(default)]
    pub began_ms: u64,
    /// When it began, in words.
    #[serde(default)]
    pub began: String,
    /// The checkers that this workload is meant for (their names in `check`). If one of them finds nothing to check, its
    /// verdict is `unknown` instead of `not applicable`.
    #[serde(default)]
    pub expects: Vec<String>,
    /// The limits for the checkers.
    #[serde(default)]
    pub limits: Limits,
    /// The nodes' logs, relative to the history's folder.
    #[serde(default)]
    pub logs: Vec<LogFile>,
    /// Faults that the machine does not support, and other remarks for the reader.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// One log of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFile {
    /// Its title, such as `n1`.
    pub name: String,
    /// Relative to the history's folder.
    pub path: String,
}

/// Limits that the checkers apply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Number of operations that must succeed for a verdict.
    pub min_ok: u64,
    /// Time after healing until everything must work again, in milliseconds.
    pub liveness_ms: u64,
    /// Maximum error of the nodes' wall clocks, in milliseconds: the sum of all clock faults' sizes.
    pub clock_error_ms: u64,
    /// Maximum time for a read's renewal of a TTL to reach all replicas, in milliseconds.
    pub renew_lag_ms: u64,
    /// Maximum time for which an expired stream may still be served, in milliseconds.
    pub expiry_lag_ms: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            min_ok: 50,
            liveness_ms: 30_000,
            clock_error_ms: 0,
            renew_lag_ms: 1_000,
            expiry_lag_ms: 10_000,
        }
    }
}

//! Events of the nemesis and of the harness.

use serde::{Deserialize, Serialize};

/// Name of an event that is not an injected fault: a process ended by itself, on undamaged files.
pub const CRASH: &str = "crash";

/// The begin or the end of a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Links `begin` and `end`; unique in the run.
    pub id: u64,
    /// The kind of fault: `kill`, `pause`, `partition-ring`, ...
    pub name: String,
    /// Begin or end.
    pub stage: Stage,
    /// The affected nodes (`n1`), links (`n1>n2`), files or replicas.
    #[serde(default)]
    pub targets: Vec<String>,
    /// Whether the fault had an effect; absent if not known yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<bool>,
    /// The evidence: `pid 71 gone`, `412 packets dropped`, `term 3 -> 4`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub evidence: String,
}

/// Begin or end of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The fault begins to act.
    Begin,
    /// The fault is undone.
    End,
}

/// A phase of the run begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mark {
    /// The load begins.
    Started,
    /// Every fault is undone and every node runs. The liveness limit counts from here.
    Healed,
    /// The splits that were asked for have ended. The load has waited for that, so the replicas' time to agree counts from here.
    SplitsEnded,
    /// Every replica has reached the same state.
    Converged,
    /// The replicas did not reach the same state, though they had more time than the limit allows.
    NotConverged,
    /// The run is over, and the history is complete.
    Ended,
}

/// The state hash of one replica. The event's `node` says on which node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash {
    /// The group.
    pub group: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The hash of the state after it.
    pub hash: String,
}

//! Groups, their replicas, and their splits.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Groups {
    pub groups: Vec<Group>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Group {
    pub id: u64,
    /// The leading replica.
    pub leader: Option<u64>,
    pub leader_node: Option<u64>,
    pub term: u64,
    pub applied: u64,
    pub replicas: Vec<Replica>,
    /// The move in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub r#move: Option<Move>,
    /// Its share of the 4,096 slots that stream names hash to.
    pub slots: usize,
    /// The group that it was split from.
    pub parent: Option<u64>,
    /// Its streams at the last count. Absent before the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<u64>,
    /// Their payload, with that in the cold tier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Replica {
    pub id: u64,
    pub node: u64,
    pub answers: bool,
    /// In log entries.
    pub lag: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Move {
    pub from_node: Option<u64>,
    pub to_node: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplicaHash {
    pub group: u64,
    pub node: u64,
    pub replica: u64,
    pub applied: u64,
    pub hash: String,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    pub node: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TransferBegun {
    pub group: u64,
    pub node: u64,
    /// Whether the balancer is known to leave it there for ten minutes.
    pub pinned: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct MoveReplica {
    /// Instead of `from_node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_replica: Option<u64>,
    pub from_node: Option<u64>,
    pub to_node: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MoveBegun {
    pub group: u64,
    pub from_replica: Option<u64>,
    pub to_replica: Option<u64>,
    pub to_node: Option<u64>,
    pub version: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct SplitTo {
    pub groups: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SplitAccepted {
    pub version: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Splits {
    /// The version of the state that this is from.
    pub version: u64,
    pub groups: usize,
    /// Whether groups are split without a command.
    pub automatic: bool,
    /// The groups that are to be split once.
    pub requested: Vec<u64>,
    /// The number of groups that was asked for, until it is reached.
    pub goal: Option<u64>,
    pub current: Option<CurrentSplit>,
    /// The group whose turn it is.
    pub next: Option<u64>,
    /// Why the current split cannot go on, or the next cannot begin.
    pub waiting_for: Option<String>,
    /// Whether the next split only waits for replicas that are moving.
    pub waits_for_moves: bool,
    /// Why the last split was aborted.
    pub failure: Option<String>,
}

impl Splits {
    /// The group whose split is in progress.
    pub fn group(&self) -> Option<u64> {
        self.current.as_ref().map(|current| current.group)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CurrentSplit {
    pub group: u64,
    /// The new group.
    pub child: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["copying", "cleaning", "aborting"])))]
    pub stage: String,
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// Objects of the cold tier that are left to copy.
    pub objects_left: u64,
}

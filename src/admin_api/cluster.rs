//! The cluster's overview, and its load.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::groups::Splits;
use crate::nodes::{Health, Node};
use crate::recovery::Recovery;
use crate::repair::ReplicaProblem;
use crate::tier::Tier;
use crate::work::WorkSummary;

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Cluster"))]
pub struct Status {
    pub cluster: String,
    pub answered_by: u64,
    /// The version of the control plane's state.
    pub version: u64,
    /// Decides which rules the nodes apply.
    pub cluster_version: u32,
    pub meta_leader: Option<u64>,
    pub groups: usize,
    pub groups_without_leader: Vec<u64>,
    /// The groups that need a replica for which no node has room.
    pub groups_without_room: Vec<u64>,
    pub silent_nodes: Vec<u64>,
    pub unfit_leaders: Vec<u64>,
    pub moves: usize,
    pub wanted_replicas: usize,
    pub replication_factor: u32,
    /// Any one node may be stopped: all nodes serve, all groups are complete and healthy, and no move, split or recovery is
    /// pending.
    pub settled: bool,
    pub nodes: Vec<Node>,
    pub problems: Vec<ReplicaProblem>,
    #[serde(flatten)]
    pub health: Health,
    pub warnings: Vec<String>,
    /// Those of `warnings` that concern the cold tier.
    pub tier_warnings: Vec<String>,
    /// Work that waits for other work on the same group.
    pub waits: Vec<LeaseWait>,
    /// The progress of copies, splits, scrubs, erasures and backups, with one item for each kind that is in progress.
    pub work: Vec<WorkSummary>,
    /// The compared settings in which nodes differ, each with a description of its values.
    pub differing_settings: BTreeMap<String, String>,
    /// Whether a node without authentication refuses to serve.
    pub requires_auth: bool,
    /// Whether the cluster was neither restored nor copied from another one.
    pub began_empty: Option<bool>,
    /// The id of that other cluster, if it is known.
    pub original: Option<String>,
    /// Whether it was restored or copied, and has not been promoted. It sends no webhooks then.
    #[serde(default)]
    pub is_copy: bool,
    pub recovery: Option<Recovery>,
    /// Configured nodes that have never joined.
    pub missing_nodes: usize,
    /// The cold tier, if a node has one or needs one. Counters begin at each node's start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<Tier>,
    /// When the last backup was completed, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backed_up_at: Option<u64>,
    /// The last backup point. Times are seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_point: Option<LastPoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub splits: Option<Splits>,
    /// The groups that have been counted, as in `Group`.
    pub group_sizes: Vec<GroupSize>,
    /// Up to 20 of the clients that were refused in the last minute, the most refused first.
    pub refused: Vec<Refused>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupSize {
    pub group: u64,
    pub streams: u64,
    pub bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LastPoint {
    pub completed_at: u64,
    pub age_seconds: u64,
    /// 0 if only single runs have added points.
    pub interval_seconds: u64,
    /// When the job has to make its next full copy.
    pub full_due_at: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeaseWait {
    /// The node that waits.
    pub node: u64,
    /// The group whose lease it needs.
    pub group: u64,
    /// `split`, `move`, `backup`, `erasure`, `recall` or `delete`.
    pub waiter: String,
    /// `split`, `move` or `backup`.
    pub holder: String,
    pub seconds: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Refused {
    pub node: u64,
    /// Such as `token backend`, `subject ada` or `address 192.0.2.1`.
    pub client: String,
    #[cfg_attr(test, schemars(extend("enum" = [
        "max_requests", "max_bytes", "max_live_reads", "max_creates", "quota", "bodies", "responses", "queue", "memory"
    ])))]
    pub reason: String,
    /// How many were refused since the last minute without any.
    pub requests: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Upgraded {
    pub cluster_version: u32,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Promoted {
    pub was_copy: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Auth"))]
#[serde(deny_unknown_fields)]
pub struct SetAuth {
    /// Takes effect once all nodes have authentication.
    pub required: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub struct HistoryQuery {
    /// Only samples after this time, in seconds since 1970.
    pub after: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
// Generated clients have this name.
#[cfg_attr(test, schemars(rename = "History"))]
pub struct LoadHistory {
    pub interval_seconds: u64,
    /// Nodes whose samples are absent.
    pub missing_nodes: Vec<u64>,
    /// Oldest first.
    pub samples: Vec<Sample>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Sample {
    /// The end of the interval, in seconds since 1970.
    pub at: u64,
    /// How many nodes it covers.
    pub nodes: usize,
    /// Per second.
    pub appends: f64,
    /// Per second.
    pub failed_appends: f64,
    /// Catch-up reads per second.
    pub reads: f64,
    /// Long-polls and SSE responses per second.
    pub live_reads: f64,
    /// In seconds.
    pub append_p50: Option<f64>,
    /// In seconds.
    pub append_p99: Option<f64>,
    /// In seconds.
    pub read_p99: Option<f64>,
    pub store_bytes: u64,
    pub journal_bytes: u64,
}

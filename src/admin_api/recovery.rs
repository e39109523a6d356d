//! Continuing with the surviving nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub struct RecoveryRequest {
    /// Only return the plan.
    pub dry_run: bool,
    /// Exactly the nodes that do not respond. A dry run may name none.
    pub lost_nodes: Vec<u64>,
    /// The groups that may lose whole streams.
    pub drop_groups: Vec<u64>,
    /// The node whose replicas continue where replicas conflict.
    pub prefer: Option<u64>,
    /// Give the cluster a new id, and its own folder in the bucket.
    pub as_copy: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecoveryPlan {
    pub is_applied: bool,
    /// How many recoveries the cluster has had with this one.
    pub count: u64,
    pub survivors: Vec<u64>,
    /// The nodes that are removed.
    pub lost_nodes: Vec<u64>,
    /// The survivors that went back in time.
    pub rolled_back_nodes: Vec<u64>,
    /// The new cluster version, if it changes.
    pub switches_to_version: Option<u32>,
    pub groups: Vec<GroupPlan>,
    /// Everything that the cluster loses, in words.
    pub drops: Vec<String>,
    /// Of the survivors and the lost nodes, by node.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub peer_addresses: BTreeMap<u64, String>,
    /// The groups that need `drop_groups`.
    pub dropped_groups: Vec<u64>,
    pub notes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupPlan {
    /// 0 is the meta group.
    pub group: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["nothing", "recent-writes", "some-streams", "all-streams"])))]
    pub loss: String,
    pub continues: Option<SurvivingReplica>,
    /// The group from whose replica this one is split again.
    pub from_parent: Option<u64>,
    /// The replicas that have something which the group loses. Their files are kept, except in the meta group.
    pub set_aside: Vec<SurvivingReplica>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SurvivingReplica {
    pub node: u64,
    /// The index of its last entry.
    pub last_index: u64,
    /// Its last write, in milliseconds since 1970, if its log still has one.
    pub written_at_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecoveryProgress {
    pub recovery: Option<Recovery>,
    /// Why this node serves no client.
    pub refusal: Option<String>,
}

/// The cluster's last recovery.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Recovery {
    /// How many recoveries the cluster has had.
    pub count: u64,
    /// In seconds since 1970.
    pub at: u64,
    /// No client is served until then.
    pub is_finished: bool,
    /// Those that have yet to take the current step.
    pub waiting_groups: Vec<u64>,
    /// The nodes that it has removed.
    pub lost_nodes: Vec<u64>,
    /// The groups that have lost whole streams, in it or in an earlier one.
    pub dropped_groups: Vec<DroppedGroup>,
    /// The cluster that this one was a copy of.
    pub copied_from: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DroppedGroup {
    pub group: u64,
    pub at: u64,
}

//! Nodes, and changes to them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Nodes {
    pub nodes: Vec<Node>,
    #[serde(flatten)]
    pub health: Health,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Node {
    pub id: u64,
    pub uuid: String,
    pub peer_address: String,
    pub client_address: String,
    pub admin_address: String,
    pub zone: String,
    #[cfg_attr(test, schemars(extend("enum" = ["active", "draining", "lost", "removed"])))]
    pub state: String,
    pub answers: bool,
    pub replicas: usize,
    pub votes_in_meta_group: bool,
    /// What prevents its removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_the_way: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_versions: Option<Versions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub clock_ahead_ms: Option<Option<i64>>,
    /// Why it should not lead groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

/// The cluster versions that a node supports.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Versions {
    pub oldest: u32,
    pub newest: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Health {
    pub node_health: Vec<NodeHealth>,
    pub cordoned_nodes: Vec<u64>,
}

impl Health {
    pub fn of(&self, node: u64) -> Option<&NodeHealth> {
        self.node_health.iter().find(|health| health.node == node)
    }
}

/// How a node judges itself. Nodes that do not respond are left out.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeHealth {
    pub node: u64,
    /// `starting`, `healthy`, `probation`, `cordoned`, `impaired`, `cut-off`, `stalled`, `isolated` or `stopping`.
    pub status: String,
    /// A label such as `disk-stalled`.
    pub cause: Option<String>,
    /// The cause as a sentence.
    pub detail: Option<String>,
    pub may_lead: bool,
    pub is_ready: bool,
}

impl NodeHealth {
    pub fn is_starting(&self) -> bool {
        self.status == "starting"
    }

    /// Whether it is stalled or cut off, so that requests should not wait for it to catch up.
    pub fn is_out_of_contact(&self) -> bool {
        matches!(self.status.as_str(), "cut-off" | "stalled")
    }

    pub fn is_sick(&self) -> bool {
        matches!(self.status.as_str(), "impaired" | "cut-off" | "stalled")
    }
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Process {
    pub version: String,
    pub os: String,
    pub arch: String,
    pub cpus: usize,
    pub settings: BTreeMap<String, String>,
    /// What a new node needs: the compared settings that differ from their defaults.
    pub shared_settings: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeChanged {
    pub node: u64,
    pub version: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Replace {
    pub with: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Replacement {
    pub node: u64,
    pub with: u64,
    pub groups: Vec<u64>,
    pub version: u64,
}

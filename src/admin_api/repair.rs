//! Unhealthy replicas, scrubs and erasures.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplicaProblem {
    pub node: u64,
    /// 0 stands for the node itself.
    pub group: u64,
    #[cfg_attr(test, schemars(extend("enum" = [
        "damaged", "disk-full", "lagging", "diverged", "stopped", "rolled-back", "superseded", "interrupted"
    ])))]
    pub kind: String,
    pub file: String,
    pub stream: Option<String>,
    pub cause: String,
    pub repair_error: Option<String>,
}

impl ReplicaProblem {
    pub fn is_damage(&self) -> bool {
        self.kind == "damaged"
    }

    /// Whether the replica, or its whole node, takes no part in the cluster's history.
    pub fn has_left_history(&self) -> bool {
        matches!(
            self.kind.as_str(),
            "diverged" | "rolled-back" | "superseded" | "interrupted"
        )
    }
}

impl std::fmt::Display for ReplicaProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.group == 0 && !self.is_damage() {
            write!(f, "node {}: ", self.node)?;
        } else {
            write!(f, "group {} on node {}: ", self.group, self.node)?;
        }
        if self.has_left_history() && self.group != 0 {
            f.write_str("the replica has diverged: ")?;
        }
        if self.is_damage() {
            write!(f, "{} is damaged: ", self.file)?;
        }
        f.write_str(&self.cause)?;
        if let Some(stream) = &self.stream {
            write!(f, " (stream {stream:?})")?;
        }
        if let Some(error) = &self.repair_error {
            write!(f, "; not repaired: {error}")?;
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Scrub {
    pub nodes: Vec<NodeScrub>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeScrub {
    pub node: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["running", "complete", "incomplete", "unreachable"])))]
    pub state: String,
    pub stores: u64,
    pub stores_done: u64,
    pub bytes: u64,
    /// Objects of the cold tier that are verified.
    pub objects: u64,
    pub object_bytes: u64,
    /// Why the bucket was not verified.
    pub bucket_error: Option<String>,
    pub repaired: u64,
    pub problems: Vec<ReplicaProblem>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Erase {
    pub id: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Erasure {
    pub id: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["running", "complete", "failed"])))]
    pub state: String,
    pub nodes: Vec<NodeErasure>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeErasure {
    pub node: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["running", "complete", "failed", "unreachable"])))]
    pub state: String,
    pub rewritten_bytes: u64,
    pub errors: Vec<String>,
}

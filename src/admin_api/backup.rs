//! Downloads of the groups' files, and the record of backups.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::recovery::GroupPlan;

#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Begin {
    /// A `source` from `POST /v1/cluster/backup/survivors`. The replica is then read as it is, without a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::Object>"))]
    pub survivor: Option<Value>,
    /// Leaves out the payload, for a backup point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<BeginPoint>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct BeginPoint {
    /// The `history` of the point before.
    #[cfg_attr(test, schemars(with = "Option<crate::Object>"))]
    pub after: Option<LogHistory>,
}

/// Where a group's log stood at a point. Positions in streams mean the same bytes only while the log continues from there.
/// Points store it in this form.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogHistory {
    pub epoch: u64,
    pub term: u64,
    pub replica: u64,
    pub index: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DownloadBegun {
    pub download: String,
    /// With `survivor`: the index of the last entry in the file, if it is made of an open replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("nullable" = true)))]
    pub applied: Option<Option<u64>>,
    /// With `point`: where the group's log stands.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Option<crate::Object>"))]
    pub history: Option<LogHistory>,
    /// With `point`: whether the log has come there from `after`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continues: Option<bool>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub struct Position {
    /// How many bytes were received.
    #[serde(default)]
    pub offset: u64,
}

#[derive(Serialize, Deserialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BackupTokens {
    #[cfg_attr(test, schemars(with = "Vec<crate::Object>"))]
    pub tokens: Vec<BackupToken>,
    /// The hashes of the last tokens that were revoked.
    #[serde(default)]
    pub revoked: Vec<[u8; 32]>,
}

/// A token, as backups store it. It cannot be recreated, as only its owner knows its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupToken {
    pub name: String,
    /// SHA-256 of the token.
    pub hash: [u8; 32],
    pub grants: Vec<String>,
    /// In seconds since 1970.
    pub expires_at: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct RecordBackup {
    /// Present if it is a point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecordPoint>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct RecordPoint {
    pub interval_seconds: u64,
    pub full_due_in_seconds: i64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct PlanSurvivors {
    /// The node whose replicas are copied where replicas conflict.
    pub prefer: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SurvivorsPlan {
    pub cluster: String,
    pub survivors: Vec<u64>,
    pub lost_nodes: Vec<u64>,
    /// Without the meta group.
    pub groups: Vec<SurvivorGroup>,
    /// The groups that lack whole streams.
    pub dropped_groups: Vec<u64>,
    /// As in `GET /v1/cluster/backup`.
    #[cfg_attr(test, schemars(with = "Vec<crate::Object>"))]
    pub tokens: Vec<BackupToken>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SurvivorGroup {
    #[serde(flatten)]
    pub plan: GroupPlan,
    /// In the plan of a backup: where to request the group's file.
    pub node: u64,
    /// In the plan of a backup: an opaque value, to be sent as `survivor`.
    #[cfg_attr(test, schemars(with = "crate::Object"))]
    pub source: Value,
}

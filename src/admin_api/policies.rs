//! Retention, quotas and usage by prefix.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Policies {
    pub policies: Vec<Policy>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Policy {
    pub prefix: String,
    pub retain_bytes: Option<u64>,
    pub retain_seconds: Option<u64>,
    pub retain_all: bool,
    pub delete_when_empty: bool,
    /// Applies to each child separately, and has no totals.
    pub each_child: bool,
    pub max_bytes: Option<u64>,
    pub max_streams: Option<u64>,
    pub max_subscriptions: Option<u64>,
    pub used_bytes: Option<u64>,
    pub used_streams: Option<u64>,
    /// Not yet applied to all existing streams.
    pub pending: bool,
}

/// Needs at least one limit, or `retain_all`.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Set {
    /// A path, `/` for all streams, or `PATH/*` for each child.
    pub prefix: String,
    pub retain_bytes: Option<NonZeroU64>,
    pub retain_seconds: Option<NonZeroU64>,
    /// Exempt from the retention of shorter prefixes.
    pub retain_all: Option<bool>,
    /// Delete a stream once its last message is older than `retain_seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delete_when_empty: Option<bool>,
    pub max_bytes: Option<u64>,
    pub max_streams: Option<u64>,
    /// Counts the subscriptions whose ids lie at or below the prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_subscriptions: Option<u64>,
    /// Change nothing, and return the usage with `drops`.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct Delete {
    /// A path, or `/` for all streams.
    pub prefix: String,
    /// Change nothing, and return the usage with `drops`.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum PolicyChange {
    Preview(Box<Usage>),
    Done { prefix: String },
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub struct UsageQuery {
    /// A path; by default all streams.
    #[serde(default)]
    pub prefix: String,
    /// The length of each ranking.
    #[cfg_attr(test, schemars(range(min = 1, max = 1000), extend("default" = 10)))]
    pub limit: Option<u32>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Usage {
    // A caller that is no administrator gets the client API's response, which lacks the fields with a default.
    pub prefix: String,
    pub bytes: u64,
    /// The part of bytes that is in the cold tier.
    #[serde(default)]
    pub tiered_bytes: u64,
    pub streams: u64,
    /// The largest prefixes a level below.
    pub prefixes: Vec<PrefixUsage>,
    /// Not all prefixes were ranked.
    #[serde(default)]
    pub truncated: bool,
    #[serde(default)]
    pub largest: Vec<StreamUsage>,
    #[serde(default)]
    pub busiest: Vec<StreamUsage>,
    /// The deleted and expired streams that keep the most for their forks.
    #[serde(default)]
    pub kept_for_forks: Vec<StreamUsage>,
    /// The quota of exactly this path, its own or as a child, with its running totals.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// In a dry run: the most that would be trimmed now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drops: Option<Totals>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PrefixUsage {
    pub prefix: String,
    pub bytes: u64,
    pub streams: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StreamUsage {
    pub name: String,
    pub bytes: u64,
    pub bytes_per_minute: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Quota {
    pub max_bytes: Option<u64>,
    pub max_streams: Option<u64>,
    pub used_bytes: u64,
    pub used_streams: u64,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Totals {
    pub bytes: u64,
    pub streams: u64,
}

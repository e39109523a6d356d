//! What clients, workers and receivers send.
//!
//! The server reads a request field by field (see `request`), which bounds its memory and keeps secrets out of refusals. A test
//! checks that it understands every field here.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

#[cfg(feature = "schemars")]
use crate::limits::{DEFAULT_LEASE_MS, LEASE_MS};

/// Needs `pattern` or `streams`, and by its type `webhook` or `wake_stream`.
#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct SubscriptionRequest {
    #[serde(rename = "type")]
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["webhook", "pull-wake"])))]
    pub kind: String,
    /// `*` matches one segment, `**` any number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<WebhookRequest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake_stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(range(min = *LEASE_MS.start(), max = *LEASE_MS.end()), extend("default" = DEFAULT_LEASE_MS)))]
    pub lease_ttl_ms: Option<u64>,
    /// Wakes name only streams with pending data.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pending_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct WebhookRequest {
    pub url: String,
    /// Headers to send with each delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<BTreeMap<String, String>>,
}

/// What is left out stays as it is.
#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct UpdateRequest {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<WebhookUpdate>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_only: Option<bool>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct WebhookUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Headers to send with each delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headers: Option<BTreeMap<String, String>>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct LinkRequest {
    pub streams: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct ClaimRequest {
    pub worker: String,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Acknowledgement {
    pub wake_id: String,
    pub generation: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acks: Vec<Ack>,
    /// Ends the wake.
    #[serde(default)]
    pub done: bool,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Ack {
    pub stream: String,
    pub offset: String,
}

#[derive(Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct WakeResponse {
    /// Acknowledges all tails; otherwise use `callback_url`.
    #[serde(default)]
    pub done: bool,
}

//! What clients, workers and receivers send.
//!
//! The server reads a request field by field (see `request`), which bounds its memory and keeps secrets out of refusals. A test
//! checks that it understands every field here.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

#[cfg(feature = "schemars")]
use crate::limits::{DEFAULT_LEASE_MS, LEASE_MS};

/// A worker subscription needs `pattern`. The others need `pattern` or `streams`, and by their type `webhook` or `wake_stream`.
#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct SubscriptionRequest {
    #[serde(rename = "type")]
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["worker", "webhook", "pull-wake"])))]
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
    /// Where existing streams begin. The default is `beginning` for a worker subscription, and otherwise `now`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["beginning", "now"])))]
    pub start: Option<String>,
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

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct TakeRequest {
    pub worker: String,
    /// From 1 to 1,000.
    #[serde(default)]
    #[cfg_attr(feature = "schemars", schemars(extend("default" = 1)))]
    pub max_streams: usize,
    /// How long to wait if no stream is ready, up to 30,000.
    #[serde(default)]
    pub wait_ms: u64,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct ReportRequest {
    pub streams: Vec<Progress>,
}

/// Renews the stream's lease, unless it has `done`, `error` or `deleted`.
#[derive(Debug, Clone, Default, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Progress {
    pub path: String,
    pub epoch: u64,
    /// Everything before it is handled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
    /// The close is handled.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub closed: bool,
    /// The delete is handled.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub deleted: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub done: bool,
    /// Why the step after `offset` has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct FailingStream {
    /// `skip` needs it. Without it, `retry` is for all failing streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// For `skip`: the stream's `acked_offset`. The request is refused if that has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
}

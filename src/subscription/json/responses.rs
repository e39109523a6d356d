//! What clients, workers and receivers get.
//!
//! The fields of each type stand in alphabetical order, which is their order in the JSON. The defaults are for the command line,
//! which also reads other servers: those lack Weir's extensions.

use std::ops::Not;

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Subscription {
    /// `idle`, `awake`, `unclaimed` or `failing`.
    #[serde(default)]
    pub condition: String,
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub created_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_by: Option<Creator>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivery: Option<FailedDelivery>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Of a worker subscription: how many streams have a `failure`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_streams: Option<u64>,
    pub id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_answer: Option<Answer>,
    pub lease_ttl_ms: u64,
    #[serde(default)]
    pub linked_streams: usize,
    /// How often a stream has lost messages before they were acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed_streams: Option<u64>,
    /// How many links `streams` omits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub more_streams: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Unacknowledged data of all links.
    #[serde(default)]
    pub pending_bytes: u64,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub pending_only: bool,
    /// Links with unacknowledged data.
    #[serde(default)]
    pub pending_streams: u64,
    /// `beginning`, unless the subscription has skipped the messages that existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["active", "failed"])))]
    pub status: String,
    #[serde(default)]
    pub streams: Vec<Link>,
    /// Too many streams match to link them all.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub streams_left_out: bool,
    #[serde(default)]
    pub subscription_id: String,
    /// Why no wakes are delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended: Option<String>,
    #[serde(rename = "type")]
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["worker", "webhook", "pull-wake"])))]
    pub kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake: Option<CurrentWake>,
    /// The most streams in one wake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake_limit: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake_stream: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Webhook>,
}

/// Has `subject` or `token`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Creator {
    /// When the JWT expires. The subscription is suspended then, unless its create is repeated with a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("nullable" = true)))]
    pub subject: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct FailedDelivery {
    pub failures: u32,
    pub last_failure: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub next_attempt_at: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct CurrentWake {
    pub generation: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub lease_expires_at: Option<String>,
    pub stream: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Webhook {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header_names: Option<Vec<String>>,
    #[serde(skip_deserializing)]
    pub signing: Signing,
    pub url: String,
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Signing {
    pub alg: &'static str,
    pub jwks_url: String,
    pub kid: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Link {
    pub acked_offset: String,
    /// In a worker subscription.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// In wakes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_pending: Option<bool>,
    /// The worker that has taken the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    #[cfg_attr(feature = "schemars", schemars(extend("enum" = ["explicit", "glob"])))]
    pub link_type: String,
    /// The stream, percent-encoded.
    pub path: String,
    /// In descriptions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tail_offset: Option<String>,
    /// Trimmed before they were acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trimmed_bytes: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Failure {
    pub attempts: u32,
    pub error: String,
    /// Absent while an attempt runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub next_attempt_at: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Taken {
    /// Begins the `Producer-Id` of appends that an `epoch` fences.
    pub fence: String,
    /// Nothing is left to do: no stream is ready, leased or waiting for another attempt.
    pub idle: bool,
    pub lease_ttl_ms: u64,
    pub streams: Vec<TakenStream>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct TakenStream {
    /// 1 unless an earlier attempt at the next step has failed.
    pub attempt: u32,
    /// Only with `deleted`: the stream was closed before.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub closed: bool,
    #[serde(default, skip_serializing_if = "Not::not")]
    pub deleted: bool,
    /// Grows by at least 1,000 with each lease.
    pub epoch: u64,
    /// For `Stream-Incarnation` in reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Messages before `offset` were trimmed or deleted before they were handled.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub missed: bool,
    /// Where to go on.
    pub offset: String,
    /// The stream, percent-encoded.
    pub path: String,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Reported {
    /// The paths whose lease has ended. Nothing was recorded for them.
    pub lost: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Subscriptions {
    pub more: bool,
    pub subscriptions: Vec<Subscription>,
}

/// A receiver's response to a webhook.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Answer {
    #[cfg_attr(feature = "schemars", schemars(extend("format" = "date-time")))]
    pub at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u32>,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Answers {
    pub answers: Vec<Answer>,
}

/// The body of a webhook.
#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Wake {
    pub callback_token: String,
    pub callback_url: String,
    pub generation: u64,
    /// The subscription's root, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
    /// Pending streams beyond a limit are left for the next wake.
    pub streams: Vec<Link>,
    pub subscription_id: String,
    pub wake_id: String,
}

/// A message in a wake stream.
#[derive(Serialize)]
pub struct WakeEvent {
    pub generation: u64,
    pub stream: String,
    pub subscription_id: String,
    /// In milliseconds since 1970.
    pub ts: u64,
    #[serde(rename = "type")]
    pub kind: &'static str,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Claim {
    pub generation: u64,
    pub lease_ttl_ms: u64,
    /// Pending streams beyond a limit are left for the next wake.
    pub streams: Vec<Link>,
    /// For `ack` and `release`.
    pub token: String,
    pub wake_id: String,
}

// It can get no further field, as clients compare the whole object.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Acknowledged {
    /// Whether another wake follows.
    pub next_wake: bool,
    #[serde(default)]
    pub ok: bool,
}

#[derive(Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct KeySet {
    pub keys: Vec<PublicKey>,
}

/// A JSON Web Key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct PublicKey {
    pub alg: &'static str,
    pub crv: &'static str,
    pub kid: String,
    pub kty: &'static str,
    #[serde(rename = "use")]
    pub purpose: &'static str,
    pub x: String,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct ErrorEnvelope {
    pub error: Error,
}

#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(inline))]
pub struct Error {
    /// Stable, such as `FENCED`.
    pub code: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_holder: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
    pub message: String,
}

//! What operations on subscriptions carry.

use serde::{Deserialize, Serialize};

use super::op::{MessageId, is_false};
use super::queue::Leased;

/// A linked stream, as a response or a webhook shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The stream.
    pub stream: String,
    /// `acked_offset`; 0 for `-1`.
    pub acked: u64,
    /// `tail_offset`. Absent while there is no such stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail: Option<u64>,
}

/// A worker is done with everything before `position`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    /// The stream.
    pub stream: String,
    /// The acknowledged offset.
    pub position: u64,
    /// What the worker has read: from the cursor that it was told to `position`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageId>,
}

/// What a response says of a subscription.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    /// The wake's generation.
    #[serde(default)]
    pub generation: u64,
    /// The wake's id.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub wake: String,
    /// The links.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// A receiver's `done: true`: what it has read of each stream, up to the tail that the webhook named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acks: Vec<Ack>,
    /// The generations of the events in a wake stream.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<u64>,
    /// The streams of a take.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leased: Vec<Leased>,
    /// Whether a take says that nothing is left to do.
    #[serde(default, skip_serializing_if = "is_false")]
    pub idle: bool,
    /// The streams of a report that its worker no longer has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
    /// The wake's token. The file does not have it.
    #[serde(skip)]
    pub token: String,
}

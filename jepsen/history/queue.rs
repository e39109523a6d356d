//! What the operations of a worker subscription carry.

use serde::{Deserialize, Serialize};

use super::op::{MessageId, is_false};

/// A request to a worker subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QueueRequest {
    /// Creates the subscription, or confirms it.
    Create {
        /// Its pattern.
        pattern: String,
        /// Its lease.
        lease_ms: u64,
    },
    /// Takes streams, and reads them in a bulk request.
    Take {
        /// How many at most.
        max_streams: u32,
        /// How long to wait for one.
        wait_ms: u64,
    },
    /// Says how far streams are handled.
    Report(Vec<Handled>),
}

/// A stream that a worker has taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Leased {
    /// The stream.
    pub stream: String,
    /// The lease's epoch.
    pub epoch: u64,
    /// Where the worker is to go on.
    pub position: u64,
    /// Whether messages before that were lost unhandled.
    #[serde(skip_serializing_if = "is_false")]
    pub missed: bool,
    /// Whether the stream is closed after `messages`.
    #[serde(skip_serializing_if = "is_false")]
    pub closed: bool,
    /// Whether it was deleted.
    #[serde(skip_serializing_if = "is_false")]
    pub deleted: bool,
    /// What the worker has read from there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageId>,
    /// The offset at `position`, and then that after each message. The file does not have them.
    #[serde(skip)]
    pub offsets: Vec<String>,
}

/// What a worker reports of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Handled {
    /// The stream.
    pub stream: String,
    /// The lease's epoch.
    pub epoch: u64,
    /// Everything before it is handled.
    pub position: u64,
    /// The messages that the worker has handled under this lease.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageId>,
    /// Whether the close is handled.
    #[serde(skip_serializing_if = "is_false")]
    pub closed: bool,
    /// Whether the delete is handled.
    #[serde(skip_serializing_if = "is_false")]
    pub deleted: bool,
    /// Whether the lease ends.
    #[serde(skip_serializing_if = "is_false")]
    pub done: bool,
    /// Whether it ends with an error.
    #[serde(skip_serializing_if = "is_false")]
    pub failed: bool,
    /// The offset at `position`. The file does not have it.
    #[serde(skip)]
    pub offset: String,
}

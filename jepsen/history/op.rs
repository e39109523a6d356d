//! The operations that clients request.

use serde::{Deserialize, Serialize};

use super::queue::QueueRequest;
use super::retention::{Policy, Retain, TRIMMABLE, covers};
use super::subscription::{Ack, Link};

/// The id of a message, unique in a run: the client that created it, and a counter.
///
/// It is `[client, counter]` in JSON. The payload contains both, so raw bytes reveal which message they belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageId(
    /// The client's first process number. It stays the same when the client continues as a new process.
    pub u64,
    /// Counts up from 0 for each client.
    pub u64,
);

impl std::fmt::Display for MessageId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// The producer headers of a write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Producer {
    /// `Producer-Id`.
    pub id: String,
    /// `Producer-Epoch`.
    pub epoch: u64,
    /// `Producer-Seq`.
    pub seq: u64,
}

/// Where a read begins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum From {
    /// `-1`: the stream's beginning.
    #[default]
    Start,
    /// `now`: the tail at the time of the read.
    Now,
    /// This position.
    At(u64),
}

/// The consistency of a read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// It sees every write that was acknowledged before it began.
    #[default]
    Strong,
    /// It sees a prefix, as far as the replica has applied the log.
    Eventual,
}

/// The transport of a live read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LiveMode {
    /// `live=long-poll`.
    LongPoll,
    /// `live=sse`.
    Sse,
}

/// One requested operation. In JSON, `f` is the variant's name in kebab-case, and the fields are the `value`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Op {
    /// PUT.
    Create {
        /// The stream.
        stream: String,
        /// The body.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        messages: Vec<MessageId>,
        /// `Stream-TTL`, in milliseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
        /// `Stream-Expires-At`, in milliseconds since 1970.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_at_ms: Option<u64>,
        /// `Stream-Closed: true`.
        #[serde(default, skip_serializing_if = "is_false")]
        close: bool,
    },
    /// POST with a body.
    Append {
        /// The stream.
        stream: String,
        /// The batch, in order.
        messages: Vec<MessageId>,
        /// The producer headers, if sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        producer: Option<Producer>,
        /// `Stream-Closed: true`: append and close in one step.
        #[serde(default, skip_serializing_if = "is_false")]
        close: bool,
    },
    /// POST with a body and `Stream-Expected-Offset`.
    AppendAt {
        /// The stream.
        stream: String,
        /// The batch, in order.
        messages: Vec<MessageId>,
        /// The producer headers, if sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        producer: Option<Producer>,
        /// The position at which the stream must end.
        expected: u64,
    },
    /// POST without a body, with `Stream-Closed: true`.
    Close {
        /// The stream.
        stream: String,
        /// The producer headers, if sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        producer: Option<Producer>,
    },
    /// DELETE.
    Delete {
        /// The stream.
        stream: String,
    },
    /// HEAD. It is always linearizable, and does not renew a TTL.
    Head {
        /// The stream.
        stream: String,
    },
    /// GET without `live`.
    Read {
        /// The stream.
        stream: String,
        /// Where it begins.
        #[serde(default)]
        from: From,
        /// The consistency.
        #[serde(default)]
        consistency: Consistency,
        /// Maximum number of pages; absent: one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<u32>,
        /// `If-None-Match`: an entity tag from an earlier response.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        if_none_match: Option<String>,
    },
    /// GET with `live`: one poll, or one SSE connection.
    Live {
        /// The stream.
        stream: String,
        /// Where it begins.
        from: From,
        /// The transport.
        mode: LiveMode,
        /// The reader that this connection belongs to, unique in the run.
        session: u64,
    },
    /// PUT with `Stream-Forked-From`.
    Fork {
        /// The new stream.
        stream: String,
        /// What it is forked from.
        source: String,
        /// `Stream-Fork-Offset`; absent: the source's tail.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<u64>,
        /// `Stream-Fork-Sub-Offset`: how many messages past `at`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sub: Option<u64>,
        /// `Stream-TTL`, in milliseconds.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ttl_ms: Option<u64>,
    },
    /// The whole stream from one node's own replica, after healing.
    FinalRead {
        /// The stream.
        stream: String,
    },
    /// PUT of a stream that may be trimmed.
    CreateRetaining {
        /// The stream.
        stream: String,
        /// The body.
        messages: Vec<MessageId>,
        /// Its own limits, if any.
        #[serde(default, skip_serializing_if = "Retain::is_unlimited")]
        retain: Retain,
    },
    /// POST with `Weir-Trim-Before`.
    Trim {
        /// The stream.
        stream: String,
        /// The position; absent: `now`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<u64>,
    },
    /// Sets the policy of a prefix.
    SetPolicy(Policy),
    /// Deletes the policy of a prefix.
    DeletePolicy {
        /// The prefix.
        prefix: String,
    },
    /// Lists the quotas, and recounts the usage of each.
    Usage {},
    /// PUT of a subscription. A pull subscription's wake stream is created before it.
    Subscribe {
        /// The subscription.
        subscription: String,
        /// `pattern`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pattern: Option<String>,
        /// `streams`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        streams: Vec<String>,
        /// `webhook.url`; absent for a pull subscription.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        webhook: Option<String>,
        /// `lease_ttl_ms`.
        lease_ms: u64,
    },
    /// GET of a subscription.
    Inspect {
        /// The subscription.
        subscription: String,
    },
    /// A worker asks for the wake.
    Claim {
        /// The subscription.
        subscription: String,
    },
    /// `ack` or `callback`. Without acks and `done`, it is a heartbeat.
    Acknowledge {
        /// The subscription.
        subscription: String,
        /// The generation of the worker's wake.
        generation: u64,
        /// The id of the worker's wake.
        wake: String,
        /// The acknowledged offsets.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        acks: Vec<Ack>,
        /// Whether the wake is over.
        #[serde(default, skip_serializing_if = "is_false")]
        done: bool,
        /// Whether it is a webhook's callback.
        #[serde(default, skip_serializing_if = "is_false")]
        callback: bool,
        /// The wake's token. The file does not have it.
        #[serde(skip)]
        token: String,
    },
    /// A worker gives the wake back.
    Release {
        /// The subscription.
        subscription: String,
        /// The generation of the worker's wake.
        generation: u64,
        /// The id of the worker's wake.
        wake: String,
        /// The wake's token. The file does not have it.
        #[serde(skip)]
        token: String,
    },
    /// GET of a pull subscription's wake stream.
    Events {
        /// The subscription.
        subscription: String,
        /// Where it begins.
        from: From,
    },
    /// A webhook arrived. The answer is the receiver's.
    Webhook {
        /// The subscription.
        subscription: String,
        /// The wake's generation.
        generation: u64,
        /// The wake's id.
        wake: String,
        /// The links.
        links: Vec<Link>,
    },
    /// A request to a worker subscription.
    Queue {
        /// The subscription.
        subscription: String,
        /// The request.
        request: QueueRequest,
    },
}

impl Op {
    /// The subscription that the operation concerns. `None` for an operation on a stream.
    #[must_use]
    pub fn subscription(&self) -> Option<&str> {
        match self {
            Self::Subscribe { subscription, .. }
            | Self::Inspect { subscription }
            | Self::Claim { subscription }
            | Self::Acknowledge { subscription, .. }
            | Self::Release { subscription, .. }
            | Self::Events { subscription, .. }
            | Self::Queue { subscription, .. }
            | Self::Webhook { subscription, .. } => Some(subscription),
            _ => None,
        }
    }

    /// Whether it goes to the admin API.
    #[must_use]
    pub const fn is_admin(&self) -> bool {
        matches!(self, Self::SetPolicy(_) | Self::DeletePolicy { .. } | Self::Usage {})
    }

    /// Whether it concerns streams that may be trimmed.
    #[must_use]
    pub fn is_retention(&self) -> bool {
        covers(TRIMMABLE, self.stream())
    }

    /// The stream that the operation concerns (for a fork: the new one), or the prefix, or the subscription.
    #[must_use]
    pub fn stream(&self) -> &str {
        match self {
            Self::Create { stream, .. }
            | Self::Append { stream, .. }
            | Self::AppendAt { stream, .. }
            | Self::Close { stream, .. }
            | Self::Delete { stream }
            | Self::Head { stream }
            | Self::Read { stream, .. }
            | Self::Live { stream, .. }
            | Self::Fork { stream, .. }
            | Self::CreateRetaining { stream, .. }
            | Self::Trim { stream, .. }
            | Self::FinalRead { stream } => stream,
            Self::SetPolicy(Policy { prefix, .. }) | Self::DeletePolicy { prefix } => prefix,
            Self::Usage {} => TRIMMABLE,
            Self::Subscribe { subscription, .. }
            | Self::Inspect { subscription }
            | Self::Claim { subscription }
            | Self::Acknowledge { subscription, .. }
            | Self::Release { subscription, .. }
            | Self::Events { subscription, .. }
            | Self::Queue { subscription, .. }
            | Self::Webhook { subscription, .. } => subscription,
        }
    }

    /// Whether it makes a stream that ends by itself.
    #[must_use]
    pub const fn makes_mortal(&self) -> bool {
        match self {
            Self::Create {
                ttl_ms, expires_at_ms, ..
            } => ttl_ms.is_some() || expires_at_ms.is_some(),
            Self::Fork { ttl_ms, .. } => ttl_ms.is_some(),
            _ => false,
        }
    }

    /// Its name in the file.
    #[must_use]
    pub const fn f(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create",
            Self::Append { .. } => "append",
            Self::AppendAt { .. } => "append-at",
            Self::Close { .. } => "close",
            Self::Delete { .. } => "delete",
            Self::Head { .. } => "head",
            Self::Read { .. } => "read",
            Self::Live { .. } => "live",
            Self::Fork { .. } => "fork",
            Self::FinalRead { .. } => "final-read",
            Self::CreateRetaining { .. } => "create-retaining",
            Self::Trim { .. } => "trim",
            Self::SetPolicy(_) => "set-policy",
            Self::DeletePolicy { .. } => "delete-policy",
            Self::Usage {} => "usage",
            Self::Subscribe { .. } => "subscribe",
            Self::Inspect { .. } => "inspect",
            Self::Claim { .. } => "claim",
            Self::Acknowledge { .. } => "acknowledge",
            Self::Release { .. } => "release",
            Self::Events { .. } => "events",
            Self::Webhook { .. } => "webhook",
            Self::Queue { .. } => "queue",
        }
    }
}

/// For serde: leaves `false` out of the file.
#[allow(clippy::trivially_copy_pass_by_ref)]
pub(super) const fn is_false(value: &bool) -> bool {
    !*value
}

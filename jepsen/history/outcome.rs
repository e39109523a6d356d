//! The results of operations.

use serde::{Deserialize, Serialize};

use super::op::{MessageId, is_false};
use super::retention::{Retain, Usage};
use super::subscription::Told;

/// A successful response. Fields that do not apply keep their defaults, and are omitted from the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    /// The HTTP status: 200, 201, 204 or 304.
    pub status: u16,
    /// Reads: the position at which `messages` begin. This is the requested one for [`super::From::At`], the earliest
    /// one for the beginning, and the returned tail for `now`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<u64>,
    /// `Stream-Next-Offset`. Writes: the tail after the write. HEAD: the tail. Reads: the end of `messages`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// The messages that were read, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageId>,
    /// `(n, offset)`: the offset after the first `n` messages. There is one for each page or event except the last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marks: Vec<(u64, u64)>,
    /// SSE: messages of a data event whose control event did not arrive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<MessageId>,
    /// `Stream-Up-To-Date: true`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub up_to_date: bool,
    /// `Stream-Closed: true`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub closed: bool,
    /// A producer's write that was already stored (204).
    #[serde(default, skip_serializing_if = "is_false")]
    pub duplicate: bool,
    /// `ETag`, as sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// `Producer-Epoch` of the response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// `Producer-Seq` of the response: the highest accepted number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seq: Option<u64>,
    /// Live: how the response ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Ended>,
    /// `Stream-Snapshot-Offset`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<u64>,
    /// `Stream-Earliest-Offset`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<u64>,
    /// SSE: the offset in the event `trimmed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<u64>,
    /// HEAD: the limits in force.
    #[serde(default, skip_serializing_if = "Retain::is_unlimited")]
    pub retain: Retain,
    /// The usage of each prefix with a quota.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<Usage>,
    /// What it says of a subscription.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub told: Option<Told>,
    /// Number of messages and offsets that the clients cannot have created.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub garbage: u64,
}

/// How a live response ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ended {
    /// The server ended it, or responded to the poll.
    Server,
    /// The client cut it.
    Client,
    /// A reset, a time-out or an incomplete body.
    Broken,
}

/// A refusal, or the reason why there is no response.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The HTTP status, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// The problem's code (`stream-closed`, ...), or `refused`, `timeout`, `reset`, `dropped`, ...
    pub code: String,
    /// `Stream-Next-Offset` of a refusal: for a closed stream, its final offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// `Stream-Closed: true`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub closed: bool,
    /// `Producer-Epoch` of a 403: the current epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// `Producer-Expected-Seq` of a 409.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<u64>,
    /// `Stream-Earliest-Offset` of a 410.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<u64>,
}

impl Failure {
    /// A failure without an HTTP status.
    #[must_use]
    pub fn transport(code: &str) -> Self {
        Self {
            code: code.to_owned(),
            ..Self::default()
        }
    }

    /// A refusal with this status and code.
    #[must_use]
    pub fn refusal(status: u16, code: &str) -> Self {
        Self {
            status: Some(status),
            code: code.to_owned(),
            ..Self::default()
        }
    }

    /// Whether the operation certainly has no effect, now or later: a 4xx, or a refused connection.
    #[must_use]
    pub fn is_definite(&self) -> bool {
        match self.status {
            Some(status) => (400..500).contains(&status),
            None => self.code == "refused",
        }
    }
}

/// The outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all outcomes are the largest one")]
pub enum Outcome {
    /// It took effect as the response says.
    Ok(Answer),
    /// It did not take effect.
    Fail(Failure),
    /// The outcome is unknown. `None`: the history ends before the completion.
    Info(Option<Failure>),
}

#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_zero(value: &u64) -> bool {
    *value == 0
}

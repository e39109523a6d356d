//! What operations on limits, policies and usage carry.

use serde::{Deserialize, Serialize};

use super::op::is_false;

/// The first segment of the names of streams that may be trimmed.
pub const TRIMMABLE: &str = "retention";

/// Begins the last segment of the names of streams that get snapshots.
pub(crate) const WITH_SNAPSHOTS: &str = "/snap";

impl super::Op {
    /// Whether it is an append with `Weir-Snapshot`. Every fifth message begins one.
    pub(crate) fn is_snapshot(&self) -> bool {
        let Self::Append { stream, messages, .. } = self else {
            return false;
        };
        stream.contains(WITH_SNAPSHOTS) && messages.first().is_some_and(|first| first.1 % 5 == 0)
    }
}

/// Whether `name` is `prefix` or lies below it.
pub(crate) fn covers(prefix: &str, name: &str) -> bool {
    let rest = name.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Retention limits. The default keeps everything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retain {
    /// `Weir-Retain-Bytes`.
    #[serde(rename = "retain_bytes", default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// `Weir-Retain-Seconds`.
    #[serde(rename = "retain_seconds", default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
}

impl Retain {
    /// Whether there is no limit.
    #[must_use]
    pub const fn is_unlimited(&self) -> bool {
        self.bytes.is_none() && self.seconds.is_none()
    }
}

/// A policy, in the format of the admin API.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The prefix that it covers.
    pub prefix: String,
    /// Its limits.
    #[serde(flatten)]
    pub retain: Retain,
    /// Whether it is an exception from the limits of shorter prefixes.
    #[serde(default, skip_serializing_if = "is_false")]
    pub retain_all: bool,
    /// Its quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

/// The usage of a prefix with a quota, as bytes and streams.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The prefix.
    pub prefix: String,
    /// The quota's running totals. Absent while the policy is pending.
    pub totals: Option<(u64, u64)>,
    /// The result of visiting every stream.
    pub recount: (u64, u64),
}

impl Usage {
    /// Whether the running totals equal the recount.
    #[must_use]
    pub fn agrees(&self) -> bool {
        self.totals == Some(self.recount)
    }
}

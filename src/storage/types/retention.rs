//! Policies, and the command that installs and enforces them. `features/retention` has their rules.

use std::ops::AddAssign;

use super::retention_state::Limits;

/// Installs or enforces policies and limits, and returns whether it has installed any. Its parts are applied in this order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Replaces the store's policies, if these have a higher revision.
    #[prost(message, optional, tag = "1")]
    pub install: Option<PolicySet>,
    /// Applies changed policies to up to this many existing streams.
    #[prost(uint32, tag = "2")]
    pub scan: u32,
    /// Trims these streams as far as their limits allow.
    #[prost(message, repeated, tag = "3")]
    pub sweeps: Vec<Sweep>,
}

/// Trims a stream by its limits. The numbers are 0 if the leader could not read the stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sweep {
    /// The stream's name.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The id of the incarnation that the leader read.
    #[prost(uint64, tag = "2")]
    pub stream_id: u64,
    /// Its [`super::Limits::size_target`] at that time.
    #[prost(uint64, tag = "3")]
    pub target: u64,
    /// The last message boundary at or before `target`.
    #[prost(uint64, tag = "4")]
    pub boundary: u64,
}

/// Retention and quota of the stream at a path, and of all streams below it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Policy {
    /// The path, without slashes at its ends. Empty for all streams.
    #[prost(string, tag = "1")]
    pub prefix: String,
    /// `None` leaves retention to shorter prefixes. Empty limits override those prefixes, and keep everything.
    #[prost(message, optional, tag = "2")]
    pub retention: Option<Limits>,
    /// The quota of stored bytes, in all groups together.
    #[prost(uint64, optional, tag = "3")]
    pub max_bytes: Option<u64>,
    /// The quota of streams, in all groups together.
    #[prost(uint64, optional, tag = "4")]
    pub max_streams: Option<u64>,
}

impl Policy {
    /// Whether it limits bytes or streams.
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.max_bytes.is_some() || self.max_streams.is_some()
    }
}

/// All policies of a cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PolicySet {
    /// Counts changes; 0 before the first.
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// At most one per prefix.
    #[prost(message, repeated, tag = "2")]
    pub policies: Vec<Policy>,
}

/// A policy, with the state of its enforcement.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PolicyState {
    /// The policy.
    #[prost(message, required, tag = "1")]
    pub policy: Policy,
    /// What counts against its quota, if it has one.
    #[prost(message, required, tag = "2")]
    pub used: Totals,
    /// Whether the scan of existing streams is unfinished.
    #[prost(bool, tag = "3")]
    pub pending: bool,
    /// The revision that introduced the quota.
    #[prost(uint64, tag = "4")]
    pub(crate) quota_since: u64,
    /// Whether it applies to each child of a path separately. Its prefix then has the last segment `*`, and it has no totals.
    #[prost(bool, tag = "5")]
    pub each_child: bool,
    /// Whether a stream is deleted once its last message is older than the policy's age limit.
    #[prost(bool, tag = "6")]
    pub delete_when_empty: bool,
    /// The most subscriptions whose ids lie at or below the prefix.
    #[prost(uint64, optional, tag = "7")]
    pub max_subscriptions: Option<u64>,
}

impl From<Policy> for PolicyState {
    fn from(policy: Policy) -> Self {
        Self {
            policy,
            ..Self::default()
        }
    }
}

impl PolicyState {
    /// The path at or below which all of its streams lie.
    #[must_use]
    pub fn scope(&self) -> &str {
        let prefix = self.policy.prefix.as_str();
        if self.each_child {
            parent_of_pattern(prefix).unwrap_or(prefix)
        } else {
            prefix
        }
    }

    /// Whether both have the same effect.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.policy == other.policy
            && self.each_child == other.each_child
            && self.delete_when_empty == other.delete_when_empty
            && self.max_subscriptions == other.max_subscriptions
    }
}

/// The path whose children a prefix such as `users/*` stands for.
#[must_use]
pub fn parent_of_pattern(prefix: &str) -> Option<&str> {
    if prefix == "*" {
        Some("")
    } else {
        prefix.strip_suffix("/*")
    }
}

/// The prefix of the policy for a path and its siblings. `None` for the empty path.
#[must_use]
pub fn pattern_of(path: &str) -> Option<String> {
    let parent = &path[..path.rfind('/').map_or(0, |at| at + 1)];
    (!path.is_empty()).then(|| format!("{parent}*"))
}

/// The prefixes that cover a name, the longest first.
pub fn prefixes(name: &str) -> impl Iterator<Item = &str> {
    let parents = name.rmatch_indices('/').map(|(at, _)| &name[..at]);
    [name].into_iter().chain(parents).chain([""])
}

/// The policies as one store has them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupPolicies {
    /// See [`PolicySet::revision`].
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// Ordered by prefix.
    #[prost(message, repeated, tag = "2")]
    pub states: Vec<PolicyState>,
}

impl From<&GroupPolicies> for PolicySet {
    fn from(group: &GroupPolicies) -> Self {
        Self {
            revision: group.revision,
            policies: group.states.iter().map(|state| state.policy.clone()).collect(),
        }
    }
}

impl From<PolicySet> for GroupPolicies {
    fn from(set: PolicySet) -> Self {
        Self {
            revision: set.revision,
            states: set.policies.into_iter().map(Into::into).collect(),
        }
    }
}

/// A number of streams, and their bytes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Totals {
    /// Stored bytes of messages.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Streams, including tombstones that are kept only for their forks.
    #[prost(uint64, tag = "2")]
    pub streams: u64,
}

impl Totals {
    pub(crate) fn of_stream(bytes: u64) -> Self {
        Self { bytes, streams: 1 }
    }

    pub(crate) fn remove_stream(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub(bytes);
        self.streams = self.streams.saturating_sub(1);
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.streams = self.streams.saturating_add(other.streams);
    }
}

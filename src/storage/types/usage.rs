//! What the streams below a prefix store.

use std::collections::BTreeMap;

use super::limits::MAX_USAGE_PREFIXES;
use super::retention::{PolicySet, Totals};

/// Requests one page of [`Usage`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UsageQuery {
    /// As [`super::retention::Policy::prefix`].
    #[prost(string, tag = "1")]
    pub prefix: String,
    /// The previous page's [`Usage::next`].
    #[prost(string, optional, tag = "2")]
    pub after: Option<String>,
    /// How many of the largest and of the busiest streams to name.
    #[prost(uint32, tag = "3")]
    pub ranked: u32,
    /// The policies for [`Usage::drops`].
    #[prost(message, optional, tag = "4")]
    pub preview: Option<PolicySet>,
}

/// One stream's usage.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StreamUsage {
    /// The stream.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its stored bytes.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// About how much was appended in the last minute.
    #[prost(uint64, tag = "3")]
    pub bytes_per_minute: u64,
}

/// What the streams below a prefix store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Usage {
    /// The totals of all these streams.
    #[prost(message, required, tag = "1")]
    pub total: Totals,
    /// The streams below each prefix that is one segment longer.
    #[prost(btree_map = "string, message", tag = "2")]
    pub prefixes: BTreeMap<String, Totals>,
    /// Whether the last entries of `prefixes` were left out.
    #[prost(bool, tag = "3")]
    pub truncated: bool,
    /// The largest streams, in descending order.
    #[prost(message, repeated, tag = "4")]
    pub largest: Vec<StreamUsage>,
    /// The busiest streams, in descending order.
    #[prost(message, repeated, tag = "5")]
    pub busiest: Vec<StreamUsage>,
    /// What the previewed policies would trim now. By size, that is up to one message too much per stream.
    #[prost(message, required, tag = "6")]
    pub drops: Totals,
    /// Set if another page follows.
    #[prost(string, optional, tag = "7")]
    pub next: Option<String>,
    /// The part of `total` that is in the cold tier.
    #[prost(uint64, tag = "8")]
    pub tiered_bytes: u64,
    /// The deleted and expired streams that keep the most for their forks, in descending order.
    #[prost(message, repeated, tag = "9")]
    pub kept_for_forks: Vec<StreamUsage>,
}

impl Usage {
    /// Adds a page.
    pub fn merge(&mut self, page: Self, ranked: u32) {
        self.total += page.total;
        self.drops += page.drops;
        self.tiered_bytes += page.tiered_bytes;
        for (prefix, totals) in page.prefixes {
            *self.prefixes.entry(prefix).or_default() += totals;
        }
        // Evicting by name keeps the remaining totals exact.
        while self.prefixes.len() > MAX_USAGE_PREFIXES {
            self.prefixes.pop_last();
            self.truncated = true;
        }
        self.largest.extend(page.largest);
        self.busiest.extend(page.busiest);
        self.kept_for_forks.extend(page.kept_for_forks);
        self.rank(ranked);
    }

    pub(crate) fn rank(&mut self, ranked: u32) {
        let rank = |streams: &mut Vec<StreamUsage>, by: fn(&StreamUsage) -> u64| {
            streams.retain(|stream| by(stream) > 0);
            streams.sort_unstable_by(|left, right| (by(right), &left.name).cmp(&(by(left), &right.name)));
            streams.truncate(ranked as usize);
        };
        rank(&mut self.largest, |stream| stream.bytes);
        rank(&mut self.kept_for_forks, |stream| stream.bytes);
        rank(&mut self.busiest, |stream| stream.bytes_per_minute);
    }
}

//! The records that a stream's group keeps for subscriptions: watches, patterns and undelivered notifications.
//!
//! A watch is durable and fires once: the next change stores a notification, in the same transaction. The group's
//! leader delivers it to every watching subscription, and then removes it together with their watches.

use weir_protocol::{History, Offset};

use crate::limits::MAX_TOLD;

/// A stream's incarnation and extent at one moment.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StreamPosition {
    /// The stream's incarnation: 1 for the first, 0 if it has never existed.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// Where the stream ends.
    #[prost(uint64, tag = "2")]
    pub tail: u64,
    /// Whether this incarnation was deleted or has expired.
    #[prost(bool, tag = "3")]
    pub gone: bool,
    /// Where its own data begins: a fork's boundary, or the earliest offset after a trim.
    #[prost(uint64, tag = "4")]
    pub base: u64,
    /// Its encoded [`History`] from `base` on.
    #[prost(uint64, repeated, tag = "5")]
    pub history: Vec<u64>,
}

impl StreamPosition {
    /// The tags of the stream's offsets from `base` on.
    #[must_use]
    pub fn history(&self) -> History {
        History::decode(&self.history).unwrap_or_default()
    }

    /// A position in the stream, as clients see it.
    pub(crate) fn offset(&self, position: u64) -> String {
        let offset = Offset::new(position).unwrap_or(Offset::MAX);
        self.history().label(offset).to_string()
    }

    /// Whether the stream exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.incarnation != 0 && !self.gone
    }

    /// Whether a stream that was `self` has changed if it is `now`.
    #[must_use]
    pub fn differs(&self, now: &Self) -> bool {
        match (self.exists(), now.exists()) {
            (false, false) => false,
            (true, true) => self.incarnation != now.incarnation || self.tail != now.tail,
            _ => true,
        }
    }
}

/// A subscription to notify of a stream's next change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Watcher {
    /// The subscription's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The subscription's number.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The stream as the subscription knows it.
    #[prost(message, required, tag = "3")]
    pub seen: StreamPosition,
    /// The pattern that matched the new stream, if any.
    #[prost(string, optional, tag = "4")]
    pub matched: Option<String>,
}

/// A stream's change, and the subscriptions to notify.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notification {
    /// The stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The stream after the change.
    #[prost(message, required, tag = "2")]
    pub seen: StreamPosition,
    /// The subscriptions to notify.
    #[prost(message, repeated, tag = "3")]
    pub watchers: Vec<Watcher>,
    /// Whether `watchers` is complete.
    #[prost(bool, tag = "4")]
    pub is_whole: bool,
}

/// A list of notifications.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notifications {
    /// In the order of streams.
    #[prost(message, repeated, tag = "1")]
    pub notes: Vec<Notification>,
}

/// Some subscriptions, in the order of their ids.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Page {
    /// The subscriptions.
    #[prost(message, repeated, tag = "1")]
    pub subscriptions: Vec<crate::Subscription>,
    /// Whether more follow.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

impl Page {
    /// Merges the pages of several groups. Each has up to `limit` subscriptions, or fewer if they have very many links.
    #[must_use]
    pub fn merged(pages: Vec<Self>, limit: usize) -> Self {
        // A group with more pages may have subscriptions after its page's end, so the merged page stops there.
        let ends = pages.iter().filter(|page| page.more);
        let ends = ends.filter_map(|page| page.subscriptions.last());
        let end = ends.map(|last| last.id.clone()).min();
        let mut subscriptions: Vec<_> = pages.into_iter().flat_map(|page| page.subscriptions).collect();
        subscriptions.sort_by(|left, right| left.id.cmp(&right.id));
        let mut links = 0;
        let mut listed = 0;
        for subscription in subscriptions.iter().take(limit) {
            let is_past_end = end.as_ref().is_some_and(|end| subscription.id > *end);
            if links >= MAX_TOLD || is_past_end {
                break;
            }
            links += subscription.links.len();
            listed += 1;
        }
        let more = end.is_some() || listed < subscriptions.len();
        subscriptions.truncate(listed);
        Self { subscriptions, more }
    }
}

/// A subscription's pattern, as stored in every group.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pattern {
    /// The subscription's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The subscription's number.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// As in [`crate::Config::pattern`].
    #[prost(string, tag = "3")]
    pub pattern: String,
    /// Excluded from the pattern, since its events would wake the subscription forever.
    #[prost(string, optional, tag = "4")]
    pub wake_stream: Option<String>,
}

impl Pattern {
    /// Whether a new stream is linked to the subscription.
    #[must_use]
    pub fn matches(&self, stream: &str) -> bool {
        self.wake_stream.as_deref() != Some(stream)
            && crate::Glob::parse(&self.pattern).is_ok_and(|glob| glob.matches(stream))
    }
}

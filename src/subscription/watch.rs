//! The records that a stream's group keeps for subscriptions: watches, patterns, and notes on their way.
//!
//! A watch is durable and works once: the first change after it was set leaves a note, in the same transaction. The group's
//! leader delivers the note to every subscription that watched, and then removes it with their watches.

use crate::limits::MAX_TOLD;

/// A stream at one moment, as a subscription needs to know it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StreamPosition {
    /// The number of the stream's life: 1 for the first, 0 if there was none yet.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// Where the stream ends.
    #[prost(uint64, tag = "2")]
    pub tail: u64,
    /// Whether the stream is gone, and its life over.
    #[prost(bool, tag = "3")]
    pub gone: bool,
    /// Where its own data begins: a fork's boundary, or the earliest offset after a trim.
    #[prost(uint64, tag = "4")]
    pub base: u64,
}

impl StreamPosition {
    /// Whether there is a stream.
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

/// A subscription that is to be told of a stream's next change.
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
    /// Set where a pattern matched the new stream: that pattern.
    #[prost(string, optional, tag = "4")]
    pub matched: Option<String>,
}

/// A stream has changed, and these are to be told.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notification {
    /// The stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The stream after the change.
    #[prost(message, required, tag = "2")]
    pub seen: StreamPosition,
    /// The subscriptions to tell.
    #[prost(message, repeated, tag = "3")]
    pub watchers: Vec<Watcher>,
    /// Whether `watchers` has all of them.
    #[prost(bool, tag = "4")]
    pub is_whole: bool,
}

/// Several notes.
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
    /// One page of what several groups have, each of which gave up to `limit` subscriptions, or fewer with very many links.
    #[must_use]
    pub fn merged(pages: Vec<Self>, limit: usize) -> Self {
        // Behind the end of a page that others follow, its group may have more than is known here.
        let ends = pages.iter().filter(|page| page.more);
        let ends = ends.filter_map(|page| page.subscriptions.last());
        let end = ends.map(|last| last.id.clone()).min();
        let mut more = end.is_some();
        let mut subscriptions: Vec<_> = pages.into_iter().flat_map(|page| page.subscriptions).collect();
        subscriptions.sort_by(|left, right| left.id.cmp(&right.id));
        let count = subscriptions.len();
        let mut links = 0;
        let mut is_told = |subscription: &crate::Subscription| {
            let has_room = links < MAX_TOLD;
            links += subscription.links.len();
            has_room && end.as_ref().is_none_or(|end| subscription.id <= *end)
        };
        let told = subscriptions
            .iter()
            .take(limit)
            .take_while(|each| is_told(each))
            .count();
        subscriptions.truncate(told);
        more |= told < count;
        Self { subscriptions, more }
    }
}

/// A subscription's pattern, as every group has it.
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
    /// Never matches: events about itself would wake the subscription for ever.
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

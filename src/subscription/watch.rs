//! The records that a stream's group keeps for subscriptions: watches, patterns and undelivered notifications.
//!
//! A watch is durable and fires once: the next change stores a notification, in the same transaction. The group's
//! leader delivers it to every watching subscription, and then removes it together with their watches. The watches of
//! worker subscriptions stay, so that they learn how far a stream had grown when it was deleted.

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
    /// This and the next field need cluster version 11.
    #[prost(message, optional, tag = "6")]
    pub details: Option<Details>,
    /// In a notification: how the incarnation before has ended, if its own notification was not delivered.
    #[prost(message, optional, boxed, tag = "7")]
    pub replaced: Option<Box<Self>>,
}

/// What only worker subscriptions need to know of a stream.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Details {
    /// The second part of its incarnation, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub created_at: u64,
    /// Whether it is closed.
    #[prost(bool, tag = "2")]
    pub is_closed: bool,
    /// Whether some of its own messages were trimmed.
    #[prost(bool, tag = "3")]
    pub is_trimmed: bool,
}

impl StreamPosition {
    /// Whether the stream is known to be closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.details.is_some_and(|details| details.is_closed)
    }

    /// The position without that of the incarnation before.
    #[must_use]
    pub fn alone(&self) -> Self {
        Self {
            replaced: None,
            ..self.clone()
        }
    }

    /// Adds what another position of the same incarnation knows, whether that is earlier or later.
    pub(crate) fn merge(&mut self, other: &Self) {
        if other.incarnation != self.incarnation {
            return;
        }
        if other.tail > self.tail {
            self.tail = other.tail;
            self.history.clone_from(&other.history);
        }
        self.base = self.base.max(other.base);
        self.gone |= other.gone;
        if !self.is_closed() {
            self.details = other.details.or(self.details);
        }
    }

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
    /// Whether it is a worker subscription's, which also waits for a close. Needs cluster version 11.
    #[prost(bool, tag = "5")]
    pub stays: bool,
}

impl Watcher {
    /// Whether the stream has changed in a way that this watcher waits for.
    #[must_use]
    pub fn lags(&self, now: &StreamPosition) -> bool {
        let lacks_details = now.details.is_some() && self.seen.details.is_none();
        let lacks_close = now.is_closed() && !self.seen.is_closed();
        self.seen.differs(now) || (self.stays && now.exists() && (lacks_details || lacks_close))
    }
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
    /// In a settle: the numbers of the subscriptions that keep their watches. Needs cluster version 11.
    #[prost(uint64, repeated, tag = "5")]
    pub kept: Vec<u64>,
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

//! The index of a subscription's links, from version 7 on. It lets a command read only the links that it needs.
//!
//! Every link has one entry, whatever its state. A link on which something is to be done also has an entry in the index of its
//! class, and the subscription's own entry counts those.

use bytes::Bytes;
use prost::Message as _;
use weir_subscription::{Due, Linked, Subscription};

use crate::types::entry;
use crate::types::error::StorageError;

/// What a link waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Class {
    /// The end of the wake: its stream is gone, or it was linked after the webhook's streams were chosen.
    Deferred = b'd',
    /// Another attempt of a worker subscription's worker, or an operator. From version 11 on.
    Failing = b'f',
    /// A worker.
    Pending = b'p',
    /// The response to the webhook that names it as pending. A wake has at most [`weir_subscription::MAX_WAKE_STREAMS`].
    Sent = b's',
    /// A watch.
    Unwatched = b'u',
}

impl Class {
    pub(super) const ALL: [Self; 5] = [
        Self::Sent,
        Self::Pending,
        Self::Unwatched,
        Self::Deferred,
        Self::Failing,
    ];

    /// `None` for a quiet link.
    pub(super) fn of(link: &Linked, is_webhook: bool) -> Option<Self> {
        if link.work.is_some() {
            // What is pending there has an index of its own, by time.
            link.lacks_watch()
                .then_some(Self::Unwatched)
                .or(link.is_failing().then_some(Self::Failing))
        } else if link.sent.is_some_and(|sent| sent > link.position()) {
            Some(Self::Sent)
        } else if link.is_pending() {
            Some(Self::Pending)
        } else if link.seen.gone && !link.explicit {
            Some(Self::Deferred)
        } else if !link.watched {
            Some(Self::Unwatched)
        } else if is_webhook && link.sent != Some(link.position()) {
            Some(Self::Deferred)
        } else {
            None
        }
    }
}

/// Totals of a subscription's indexed links.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Summary {
    #[prost(uint64, tag = "1")]
    deferred: u64,
    #[prost(uint64, tag = "2")]
    pending: u64,
    #[prost(uint64, tag = "3")]
    sent: u64,
    #[prost(uint64, tag = "4")]
    unwatched: u64,
    /// Links with pending data, whatever their class, and the size of that data.
    #[prost(uint64, tag = "5")]
    pub(super) pending_streams: u64,
    #[prost(uint64, tag = "6")]
    pub(super) pending_bytes: u64,
    /// The size of the entry with the streams that the create has named.
    #[prost(uint64, tag = "7")]
    pub(super) named_bytes: u64,
    /// Whether some links are still stored as an earlier version has left them.
    #[prost(bool, tag = "8")]
    pub(super) has_unindexed: bool,
    #[prost(uint64, tag = "9")]
    failing: u64,
}

/// Follows the subscription in its entry. Each message skips the other's fields.
#[derive(prost::Message)]
struct Trailer {
    #[prost(message, optional, tag = "100")]
    summary: Option<Summary>,
}

impl Summary {
    /// The summary in a subscription's entry. `None` until a command of version 7 has changed it.
    pub(super) fn decode_from(head: &Bytes) -> Result<Option<Self>, StorageError> {
        Ok(entry::decode::<Trailer>(head)?.summary)
    }

    /// The entry of a subscription without links.
    pub(super) fn encode_with(self, head: &Subscription) -> Bytes {
        let trailer = Trailer { summary: Some(self) };
        [head.encode_to_vec(), trailer.encode_to_vec()].concat().into()
    }

    fn counter(&mut self, class: Class) -> &mut u64 {
        match class {
            Class::Deferred => &mut self.deferred,
            Class::Failing => &mut self.failing,
            Class::Pending => &mut self.pending,
            Class::Sent => &mut self.sent,
            Class::Unwatched => &mut self.unwatched,
        }
    }

    pub(super) fn count(mut self, class: Class) -> u64 {
        *self.counter(class)
    }

    pub(super) fn add(&mut self, link: &Linked, class: Option<Class>) {
        if let Some(class) = class {
            *self.counter(class) += 1;
        }
        self.pending_streams += u64::from(link.is_pending());
        self.pending_bytes = self.pending_bytes.saturating_add(link.pending_bytes());
    }

    pub(super) fn remove(&mut self, link: &Linked, class: Option<Class>) {
        if let Some(class) = class {
            *self.counter(class) = self.count(class).saturating_sub(1);
        }
        self.pending_streams = self.pending_streams.saturating_sub(u64::from(link.is_pending()));
        self.pending_bytes = self.pending_bytes.saturating_sub(link.pending_bytes());
    }

    /// Whether any link needs a wake to begin or to end.
    pub(super) fn needs_wake(self) -> bool {
        self.deferred + self.pending + self.sent > 0
    }

    /// When the leader next has work for a subscription with these links. `head` has none of them.
    pub(super) fn due(self, head: &Subscription) -> Due {
        let mut due = head.due();
        if self.has_unindexed || self.unwatched > 0 || (head.wake.is_none() && self.needs_wake()) {
            due.upkeep = Some(0);
        }
        due
    }
}

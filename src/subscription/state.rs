//! The stored state of a subscription. It is protobuf, so fields can be added. Names were validated on input.

use std::collections::BTreeMap;

use crate::command::Fence;
use crate::config::Config;
use crate::queue::{Queue, Work};
use crate::rules::Rules;
use crate::watch::StreamPosition;

/// A subscription.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Subscription {
    /// The id that the client chose.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Differs from the numbers of earlier subscriptions with the same id.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The configuration of the create.
    #[prost(message, required, tag = "3")]
    pub config: Config,
    /// The scheme, host and path at which its creator reached the server. The operator's `public_url` takes precedence.
    #[prost(string, tag = "4")]
    pub base_url: String,
    /// Milliseconds since 1970, by the wall clock.
    #[prost(uint64, tag = "5")]
    pub created_at: u64,
    /// Incremented by every wake and takeover.
    #[prost(uint64, tag = "6")]
    pub generation: u64,
    /// The current wake.
    #[prost(message, optional, tag = "7")]
    pub wake: Option<Wake>,
    /// The number of consecutive failed deliveries.
    #[prost(uint32, tag = "8")]
    pub failures: u32,
    /// The reason why the last of them failed.
    #[prost(string, tag = "9")]
    pub last_failure: String,
    /// The number of consecutive wakes that ended without progress. It sets the backoff before the next delivery.
    #[prost(uint32, tag = "10")]
    pub releases: u32,
    /// When the leader scans for streams that match the pattern; `None` once the scan is done.
    #[prost(uint64, optional, tag = "11")]
    pub match_at: Option<u64>,
    /// The linked streams, by name.
    #[prost(btree_map = "string, message", tag = "12")]
    pub links: BTreeMap<String, Linked>,
    /// The webhook's last response. This and all later fields need cluster version 4.
    #[prost(message, optional, tag = "13")]
    pub last_answer: Option<Answer>,
    /// The subscription's creator, if authenticated.
    #[prost(message, optional, tag = "14")]
    pub owner: Option<Owner>,
    /// Whether streams that match the pattern were left out, as there were [`crate::MAX_LINKS`] already.
    #[prost(bool, tag = "15")]
    pub is_full: bool,
    /// Whether the scan is for streams that were left out. No wake has named them, so they are read from their start.
    #[prost(bool, tag = "18")]
    pub catches_up: bool,
    /// The number of links that are not in `links`. The store loads quiet links only on demand: see
    /// [`Linked::is_quiet`].
    #[prost(uint64, tag = "17")]
    pub links_apart: u64,
    /// Why it is suspended, if it is. Never stored, but determined for each response.
    #[prost(string, optional, tag = "16")]
    pub suspended: Option<String>,
    /// Whether links without pending data are watched during a wake. Every command of cluster version 5 sets it; the fields
    /// below are new in that version, too.
    #[prost(bool, tag = "19")]
    pub watches_during_wakes: bool,
    /// Counts the links that clients have removed: see [`crate::Watched`].
    #[prost(uint64, tag = "20")]
    pub unlinks: u64,
    /// Set after a receiver responded with 413: webhooks then name only pending streams, and at most so many.
    #[prost(uint32, optional, tag = "21")]
    pub wake_limit: Option<u32>,
    /// The first pending stream that did not fit into the last webhook. The next one begins there, so that none starves.
    #[prost(string, tag = "22")]
    pub resume_at: String,
    /// Whether `base_url` names one node, for which any other can stand in, and not a proxy.
    #[prost(bool, tag = "23")]
    pub base_url_is_node: bool,
    /// Warnings about the current request. Never stored.
    #[prost(string, repeated, tag = "24")]
    pub warnings: Vec<String>,
    /// How many streams expired or were deleted with unacknowledged messages. Needs cluster version 11.
    #[prost(uint64, tag = "25")]
    pub missed_streams: u64,
    /// Only for a worker subscription.
    #[prost(message, optional, tag = "26")]
    pub queue: Option<Queue>,
}

/// The result of an attempt to post a webhook.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The HTTP status; 0 if there was none.
    #[prost(uint32, tag = "1")]
    pub status: u32,
    /// When the attempt ended, in milliseconds since 1970, by the wall clock.
    #[prost(uint64, tag = "2")]
    pub at: u64,
    /// Why it failed, if it did.
    #[prost(string, tag = "3")]
    pub failure: String,
}

/// The authenticated client that created a subscription.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Owner {
    /// The name of a simple token. The subscription is suspended while that token does not allow it.
    #[prost(string, optional, tag = "1")]
    pub token: Option<String>,
    /// The subject of a JWT, for information.
    #[prost(string, optional, tag = "2")]
    pub subject: Option<String>,
    /// When that JWT expires, in seconds since 1970. The subscription is suspended from then on.
    #[prost(uint64, optional, tag = "3")]
    pub expires_at: Option<u64>,
    /// Tells that simple token from a later one of the same name.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub token_id: Option<Vec<u8>>,
}

impl Owner {
    /// Whether this is a later JWT of the same subject.
    #[must_use]
    pub fn renews(&self, earlier: &Self) -> bool {
        self.subject == earlier.subject && earlier.expires_at.is_some() && self.expires_at > earlier.expires_at
    }

    /// What the rules store of it.
    pub(crate) fn stored_by(mut self, rules: Rules) -> Option<Self> {
        if !rules.records_expiry() {
            self.expires_at = None;
            self.token_id = None;
        }
        rules.records_owners().then_some(self)
    }
}

/// A request for a worker to process the pending data. Times are in milliseconds of the steady clock.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Wake {
    /// A unique, unguessable id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The stream that caused it.
    #[prost(string, tag = "2")]
    pub stream: String,
    /// When it is delivered next; `None` once a worker holds it.
    #[prost(uint64, optional, tag = "3")]
    pub deliver_at: Option<u64>,
    /// The number of finished delivery attempts. Also the producer sequence of the next event in the wake stream.
    #[prost(uint32, tag = "4")]
    pub deliveries: u32,
    /// When its worker's lease ends.
    #[prost(uint64, optional, tag = "5")]
    pub lease_until: Option<u64>,
    /// The worker that claimed it.
    #[prost(string, optional, tag = "6")]
    pub holder: Option<String>,
    /// How often its event was appended to the wake stream. From cluster version 4 on.
    #[prost(uint32, tag = "7")]
    pub announced: u32,
    /// Whether its worker has moved a cursor. From cluster version 4 on.
    #[prost(bool, tag = "8")]
    pub has_progress: bool,
    /// Whether data has arrived that its worker, or the running attempt to deliver it, may not know of. This and the next field need version 11.
    #[prost(bool, tag = "9")]
    pub has_news: bool,
    /// When its pending streams are watched, if no worker has claimed it by then. Their next message then announces it again.
    #[prost(uint64, optional, tag = "10")]
    pub watch_at: Option<u64>,
}

/// A linked stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Linked {
    /// Whether a client named the stream.
    #[prost(bool, tag = "1")]
    pub explicit: bool,
    /// Whether the stream matched the pattern.
    #[prost(bool, tag = "2")]
    pub glob: bool,
    /// Everything before this position is acknowledged. `None` until the first ack of a stream that is read from its
    /// start.
    #[prost(uint64, optional, tag = "3")]
    pub cursor: Option<u64>,
    /// The stream's last known position.
    #[prost(message, required, tag = "4")]
    pub seen: StreamPosition,
    /// The tail named by the last wake's webhook; `None` if the stream was linked after it.
    #[prost(uint64, optional, tag = "5")]
    pub sent: Option<u64>,
    /// Whether the stream's group will send a notification of the next change.
    #[prost(bool, tag = "6")]
    pub watched: bool,
    /// See [`crate::StreamPositions::spellings`].
    #[prost(string, optional, tag = "7")]
    pub spelling: Option<String>,
    /// The generation whose worker was given an earlier incarnation of the stream. From cluster version 5 on.
    #[prost(uint64, optional, tag = "8")]
    pub recreated_in: Option<u64>,
    /// How much of this incarnation was trimmed before it was acknowledged. From cluster version 5 on.
    #[prost(uint64, tag = "9")]
    pub trimmed_bytes: u64,
    /// Only in a worker subscription.
    #[prost(message, optional, tag = "10")]
    pub work: Option<Work>,
}

/// What is pending in all links of a subscription, as far as their streams have reported it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pending {
    /// The streams with data after their cursors.
    pub streams: u64,
    /// The size of that data.
    pub bytes: u64,
}

impl Pending {
    /// Totals from their parts.
    #[must_use]
    pub const fn new(streams: u64, bytes: u64) -> Self {
        Self { streams, bytes }
    }
}

/// The condition of a subscription, for operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// No wake is in progress.
    Idle,
    /// A worker holds the wake, or it is being delivered.
    Awake,
    /// The wake was announced more than once, and no worker has claimed it. Or no worker takes the streams that are ready.
    Unclaimed,
    /// The last attempt to deliver the wake has failed, or a worker's last attempt at one of the streams.
    Failing,
}

impl Condition {
    /// All conditions.
    pub const ALL: [Self; 4] = [Self::Idle, Self::Awake, Self::Unclaimed, Self::Failing];

    /// The name in the API and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Awake => "awake",
            Self::Unclaimed => "unclaimed",
            Self::Failing => "failing",
        }
    }
}

impl Subscription {
    /// How many streams are linked.
    #[must_use]
    pub fn link_count(&self) -> usize {
        self.links.len() + usize::try_from(self.links_apart).unwrap_or(usize::MAX)
    }

    /// Identifies the subscription's wake in tokens and commands.
    #[must_use]
    pub fn fence(&self, wake: &Wake) -> Fence {
        Fence {
            number: self.number,
            generation: self.generation,
            wake_id: wake.id.clone(),
        }
    }

    /// Whether wakes name only pending streams, so that delivering one needs no quiet links.
    #[must_use]
    pub fn is_pending_only(&self) -> bool {
        self.config.pending_only || self.wake_limit.is_some()
    }

    /// The condition. Needs no links.
    #[must_use]
    pub fn condition(&self) -> Condition {
        if let Some(queue) = self.queue {
            return match queue.ready_at {
                None if self.watches_all() => Condition::Idle,
                None => Condition::Awake,
                Some(_) if self.failures > 0 => Condition::Failing,
                Some(_) if queue.is_unattended => Condition::Unclaimed,
                Some(_) if queue.failing_streams > 0 => Condition::Failing,
                Some(_) => Condition::Awake,
            };
        }
        match &self.wake {
            None => Condition::Idle,
            Some(wake) if wake.lease_until.is_some() => Condition::Awake,
            Some(_) if self.failures > 0 => Condition::Failing,
            Some(wake) if wake.announcements() > 1 => Condition::Unclaimed,
            Some(_) => Condition::Awake,
        }
    }
}

impl Wake {
    /// How often its event was appended to the wake stream.
    #[must_use]
    pub fn announcements(&self) -> u32 {
        match self.announced {
            // Older versions count failed attempts, too.
            0 => self.deliveries,
            announced => announced,
        }
    }
}

impl Linked {
    /// Records a later position of the same incarnation. A cursor that a trim has overtaken moves to the earliest
    /// offset.
    pub fn advance(&mut self, now: &StreamPosition) {
        if now.tail > self.seen.tail {
            self.seen.tail = now.tail;
            self.seen.history.clone_from(&now.history);
        }
        if self.is_overtaken(now) {
            self.trimmed_bytes += now.base - self.position();
            self.seen.base = now.base;
            self.cursor = Some(now.base);
        }
    }

    /// Whether the stream was trimmed past the cursor. Only a trim moves the base of an incarnation.
    #[must_use]
    pub fn is_overtaken(&self, now: &StreamPosition) -> bool {
        now.incarnation == self.seen.incarnation && now.base > self.seen.base.max(self.position())
    }

    /// The number of bytes after the cursor.
    #[must_use]
    pub fn pending_bytes(&self) -> u64 {
        if self.is_pending() {
            self.seen.tail - self.position()
        } else {
            0
        }
    }

    /// Whether only commands that name the stream need this link: nothing is pending, the stream is watched, and a
    /// webhook was sent its tail.
    #[must_use]
    pub fn is_quiet(&self, is_webhook: bool) -> bool {
        let is_sent = !is_webhook || self.sent == Some(self.seen.tail);
        self.watched && is_sent && !self.seen.gone && !self.is_pending()
    }

    /// Whether the link only waits for its deleted stream to be re-created. It is then stored like a quiet one.
    #[must_use]
    pub fn awaits_stream(&self, is_webhook: bool) -> bool {
        let is_sent = !is_webhook || self.sent == Some(self.position());
        self.explicit && self.watched && self.seen.gone && is_sent
    }

    /// Whether the current webhook names the stream as pending.
    pub(crate) fn is_sent_as_pending(&self) -> bool {
        self.sent.is_some_and(|sent| sent > self.position())
    }

    /// Whether nothing is pending, and the link outlives the current wake.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_pending() && (self.explicit || !self.seen.gone)
    }

    /// Whether the stream has data after the cursor.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.seen.exists() && self.seen.tail > self.position()
    }

    /// The cursor as a position.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.cursor.unwrap_or_default()
    }

    /// The cursor as clients see it.
    #[must_use]
    pub fn acked_offset(&self) -> String {
        self.cursor
            .map_or_else(|| "-1".to_owned(), |cursor| self.seen.offset(cursor))
    }
}

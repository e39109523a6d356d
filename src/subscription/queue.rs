//! The state and the commands of a worker subscription, from cluster version 11 on.
//!
//! Such a subscription has no wakes. It is a queue of streams, each of which is leased to one worker at a time. A lease and the delay
//! after a failure both only put off the time at which a stream is ready, so nothing has to happen when they end.

use crate::command::StreamPositions;
use crate::state::{Linked, Subscription};
use crate::watch::StreamPosition;

/// What a worker subscription keeps for all its streams. Times are in milliseconds of the steady clock.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Queue {
    /// The earliest [`Work::ready_at`]. The store maintains this and the next two fields.
    #[prost(uint64, optional, tag = "1")]
    pub ready_at: Option<u64>,
    /// How many streams have an error.
    #[prost(uint64, tag = "2")]
    pub failing_streams: u64,
    /// How many streams have no watch yet, and so may have messages that the subscription does not know of.
    #[prost(uint64, tag = "6")]
    pub unwatched_streams: u64,
    /// When a worker has last taken a stream, or has reported on one.
    #[prost(uint64, tag = "3")]
    pub active_at: u64,
    /// The earliest time of the next webhook.
    #[prost(uint64, tag = "4")]
    pub post_at: u64,
    /// Whether streams have been ready for a whole lease without any sign of a worker. Never stored.
    #[prost(bool, tag = "5")]
    pub is_unattended: bool,
}

/// What a worker subscription keeps for one stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Work {
    /// When a worker may take the stream; `None` if there is nothing to do.
    #[prost(uint64, optional, tag = "1")]
    pub ready_at: Option<u64>,
    /// The last lease, unless it was ended. After `ready_at`, it still holds until another worker takes the stream.
    #[prost(message, optional, tag = "2")]
    pub lease: Option<Lease>,
    /// The attempts at what follows the cursor, with the running one.
    #[prost(uint32, tag = "3")]
    pub attempts: u32,
    /// Why the last of them failed.
    #[prost(string, optional, tag = "4")]
    pub error: Option<String>,
    /// Whether a worker has handled the stream's close.
    #[prost(bool, tag = "5")]
    pub has_handled_close: bool,
    /// A later stream of the same name. The link stays with the deleted one until a worker has handled the delete.
    #[prost(message, optional, tag = "6")]
    pub next: Option<StreamPosition>,
    /// Whether messages may be lost that the link does not show: the stream was deleted before it had a watch, or another came and
    /// went between it and the next. It lasts until a worker has handled that.
    #[prost(bool, tag = "7")]
    pub has_unseen_loss: bool,
}

impl Work {
    /// Whether the step that the holder runs was skipped meanwhile, so that its error is not that of the next step.
    pub(crate) fn runs_skipped_step(&self) -> bool {
        self.lease.is_some() && self.attempts == 0
    }
}

/// A worker's hold on a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// Greater than that of all earlier leases.
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    /// The worker's name.
    #[prost(string, tag = "2")]
    pub holder: String,
    /// Whether the worker was told of missed messages, and has not reported progress since.
    #[prost(bool, tag = "3")]
    pub has_missed: bool,
}

/// See [`crate::Action::Take`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Take {
    /// The worker's name.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// At most [`crate::MAX_WAKE_STREAMS`].
    #[prost(uint32, tag = "2")]
    pub max_streams: u32,
}

/// See [`crate::Action::Report`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// What the worker says of each stream.
    #[prost(message, repeated, tag = "1")]
    pub streams: Vec<Progress>,
    /// The positions of those streams whose links are behind.
    #[prost(message, required, tag = "2")]
    pub seen: StreamPositions,
}

/// How far a worker has handled one stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Progress {
    /// The stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// See [`Lease::epoch`].
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Everything before this position is handled.
    #[prost(uint64, tag = "3")]
    pub position: u64,
    /// The tag of the offset that gave the position.
    #[prost(uint64, optional, tag = "4")]
    pub tag: Option<u64>,
    /// Whether the close is handled.
    #[prost(bool, tag = "5")]
    pub closed: bool,
    /// Whether the delete is handled.
    #[prost(bool, tag = "6")]
    pub deleted: bool,
    /// Whether the lease ends. Otherwise it is renewed.
    #[prost(bool, tag = "7")]
    pub done: bool,
    /// Why the next step has failed. That ends the lease too.
    #[prost(string, optional, tag = "8")]
    pub error: Option<String>,
}

/// See [`crate::Action::Skip`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Skip {
    /// The stream.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// Where the cursor must be, so that a repeated request skips no second message.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    /// Where the next message ends, if there is one.
    #[prost(uint64, tag = "3")]
    pub to: u64,
}

/// Names of streams.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Names {
    /// The names.
    #[prost(string, repeated, tag = "1")]
    pub streams: Vec<String>,
}

impl Linked {
    /// When a worker may take the stream.
    #[must_use]
    pub fn ready_at(&self) -> Option<u64> {
        self.work.as_ref()?.ready_at
    }

    /// Whether the last attempt at the stream has failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.work.as_ref().is_some_and(|work| work.error.is_some())
    }

    /// Whether a worker subscription has yet to set the stream's watch.
    #[must_use]
    pub fn lacks_watch(&self) -> bool {
        !self.watched && !self.seen.gone
    }

    /// The stream's lease, if it has this epoch.
    #[must_use]
    pub fn lease_of(&self, epoch: u64) -> Option<&Lease> {
        self.work.as_ref()?.lease.as_ref().filter(|lease| lease.epoch == epoch)
    }

    /// Where a worker goes on. That is after the cursor if messages were trimmed or deleted before they were handled.
    #[must_use]
    pub fn resumes_at(&self) -> u64 {
        let earliest = if self.seen.gone { self.seen.tail } else { self.seen.base };
        earliest.max(self.position())
    }

    /// Whether the stream is closed, and no worker has handled that.
    pub(crate) fn has_unhandled_close(&self) -> bool {
        self.seen.is_closed() && self.work.as_ref().is_some_and(|work| !work.has_handled_close)
    }
}

impl Subscription {
    /// Whether a worker subscription has linked and watched all streams that match, so that it is notified of every change.
    #[must_use]
    pub fn watches_all(&self) -> bool {
        self.match_at.is_none() && self.queue.is_some_and(|queue| queue.unwatched_streams == 0)
    }

    /// Determines [`Queue::is_unattended`] for this time of the steady clock.
    pub fn check_attendance(&mut self, now: u64) {
        if let Some(queue) = &mut self.queue {
            let waits_since = queue.ready_at.map(|ready_at| ready_at.max(queue.active_at));
            queue.is_unattended = waits_since.is_some_and(|since| since + self.config.lease_ttl_ms < now);
        }
    }
}

//! The next duties of a subscription's leader, and when they are due.

use crate::state::{Linked, Subscription};
use crate::watch::StreamPosition;

/// When the next duties are due, in milliseconds of the steady clock; `None`: not before the next command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Due {
    /// For setting watches, announcing wakes and expiring leases.
    pub upkeep: Option<u64>,
    /// For posting the webhook. This has its own queue, so that a slow receiver does not delay upkeep.
    pub webhook: Option<u64>,
}

/// The duties at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Duties {
    /// Scan for streams that match the pattern.
    pub matches: bool,
    /// Watch these streams.
    pub watches: Vec<(String, StreamPosition)>,
    /// Append the event to the wake stream.
    pub event: bool,
    /// Post the webhook.
    pub webhook: bool,
    /// Watch the pending streams too, and then send [`crate::Action::Expire`].
    pub watches_pending: bool,
    /// End the lease.
    pub expires: bool,
}

impl Subscription {
    /// Pending streams are not watched during a wake, so a busy stream costs one notification per wake. Idle ones must
    /// be, since wakes may follow each other indefinitely.
    fn needs_watch(&self, link: &Linked) -> bool {
        if self.config.is_worker {
            return link.lacks_watch();
        }
        !link.watched && (self.wake.is_none() || (self.watches_during_wakes && link.is_idle()))
    }

    /// When a webhook or an event is due next.
    #[must_use]
    pub fn deliver_at(&self) -> Option<u64> {
        match self.queue {
            Some(queue) if self.config.is_webhook() => queue.ready_at.map(|ready_at| ready_at.max(queue.post_at)),
            _ => self.wake.as_ref()?.deliver_at,
        }
    }

    /// When the leader next has work for this subscription.
    #[must_use]
    pub fn due(&self) -> Due {
        let deliver_at = self.deliver_at();
        let (webhook, event) = if self.config.is_webhook() {
            (deliver_at, None)
        } else {
            (None, deliver_at)
        };
        let lease = self.wake.as_ref().and_then(|wake| wake.lease_until);
        let is_unwatched = self.links.values().any(|link| self.needs_watch(link));
        let watch_at = self.wake.as_ref().and_then(|wake| wake.watch_at);
        let upkeep = [event, lease, watch_at, self.match_at, is_unwatched.then_some(0)];
        Due {
            upkeep: upkeep.into_iter().flatten().min(),
            webhook,
        }
    }

    /// The work that is due at `now`.
    #[must_use]
    pub fn duties(&self, now: u64) -> Duties {
        let is_due = |at: Option<u64>| at.is_some_and(|at| at <= now);
        let wake = self.wake.as_ref();
        let delivers = is_due(self.deliver_at());
        let unwatched = self.links.iter().filter(|(_, link)| self.needs_watch(link));
        Duties {
            matches: is_due(self.match_at),
            watches: unwatched
                .map(|(stream, link)| (stream.clone(), link.seen.clone()))
                .collect(),
            event: delivers && !self.config.is_webhook(),
            webhook: delivers && self.config.is_webhook(),
            watches_pending: wake.is_some_and(|wake| is_due(wake.watch_at)),
            expires: wake.is_some_and(|wake| is_due(wake.lease_until)),
        }
    }
}

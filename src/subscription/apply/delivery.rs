//! The results of posting webhooks, and of appending events to wake streams.

use super::Context;
use super::wake::backoff_ms;
use crate::command::{Deliver, Delivery};
use crate::error::Refusal;
use crate::limits::{FIRST_RETRY_MS, LONGEST_RETRY_MS, MAX_TOLD};
use crate::state::{Answer, Subscription};

const CONTENT_TOO_LARGE: u32 = 413;

impl Subscription {
    /// Records the result of a delivery attempt. It applies only to the same wake, since another one names other tails.
    pub(super) fn delivered(&mut self, deliver: Deliver, context: &Context) -> Result<(), Refusal> {
        self.record_response(&deliver, context);
        self.check_fence(&deliver.fence, context.now)?;
        if deliver.status == Some(CONTENT_TOO_LARGE) && self.shrink_wake(context) {
            return Ok(());
        }
        let lease = self.config.lease_ttl_ms;
        let Some(wake) = &mut self.wake else {
            return Ok(());
        };
        wake.deliveries = wake.deliveries.saturating_add(1);
        if deliver.delivery() == Delivery::Failed {
            // A worker that has called back holds the wake, even though the request failed.
            if wake.lease_until.is_none() {
                self.failures = self.failures.saturating_add(1);
                let backoff = backoff_ms(self.failures, LONGEST_RETRY_MS);
                wake.deliver_at = Some(context.now + jittered(backoff, context.random.1));
                self.last_failure = deliver.failure;
                if std::mem::take(&mut wake.has_news) {
                    self.hasten_wake(context);
                }
            }
            // A stream of the wake may have been deleted during the attempt.
            self.revise_wake(context);
            return Ok(());
        }
        self.failures = 0;
        self.last_failure.clear();
        if !self.config.is_webhook() {
            // The event's reader may have died: announce again, with backoff.
            if context.rules.tracks_progress() {
                wake.announced += 1;
            }
            let backoff = lease.saturating_mul(1 << (wake.announcements() - 1).min(6));
            if wake.deliver_at.is_some() {
                wake.deliver_at = Some(context.now + backoff);
                wake.has_news = false;
                wake.watch_at = context.rules.hastens_wakes().then_some(context.now + FIRST_RETRY_MS);
            }
            if wake.holder.is_none() && self.pending().is_none() {
                self.end_wake();
            }
            return Ok(());
        }
        // The receiver's limit may have been raised, or its 413 may have had another cause.
        self.wake_limit = self.wake_limit.map(|limit| limit.saturating_add(1));
        if deliver.delivery() == Delivery::Done {
            for link in self.links.values_mut() {
                link.cursor = link.cursor.max(link.sent.filter(|sent| *sent > 0));
            }
            self.releases = 0;
            self.next_wake(context);
        } else {
            wake.deliver_at = None;
            if wake.lease_until.is_none() {
                wake.lease_until = Some(context.now + lease);
            }
        }
        Ok(())
    }

    /// Replaces a wake that was too large for its receiver: first by its pending streams, then by half of them. Returns
    /// false if it cannot get smaller.
    fn shrink_wake(&mut self, context: &Context) -> bool {
        let is_leased = self.wake.as_ref().is_some_and(|wake| wake.lease_until.is_some());
        let pending = self.links.values().filter(|link| link.is_sent_as_pending()).count();
        let limit = if self.is_pending_only() { pending / 2 } else { MAX_TOLD };
        if is_leased || limit == 0 || !context.rules.adapts_deliveries() {
            return false;
        }
        self.wake_limit = u32::try_from(limit).ok();
        self.next_wake(context);
        true
    }

    /// Records the webhook's response, even if its worker has already ended the wake.
    pub(super) fn record_response(&mut self, deliver: &Deliver, context: &Context) {
        if let Some(status) = deliver.status
            && context.rules.records_responses()
            && deliver.fence.number == self.number
        {
            self.last_answer = Some(Answer {
                status,
                at: context.wall,
                failure: deliver.failure.clone(),
            });
        }
    }
}

/// Adds a jitter of 20 % either way, so that deliveries that failed together are not retried together.
pub(super) fn jittered(backoff_ms: u64, random: u64) -> u64 {
    backoff_ms * 4 / 5 + random % (backoff_ms * 2 / 5 + 1)
}

//! How wakes begin and end.

use super::Context;
use crate::limits::{FIRST_RETRY_MS, LONGEST_RETRY_MS, MAX_TOLD, MAX_WAKE_STREAMS};
use crate::state::{Linked, Subscription, Wake};

impl Subscription {
    /// The first stream with pending data.
    pub(crate) fn pending(&self) -> Option<&String> {
        let mut links = self.links.iter();
        links.find(|(_, link)| link.is_pending()).map(|(stream, _)| stream)
    }

    /// Starts a wake, unless one is in progress or nothing is pending. The wake names `cause` if that stream is
    /// pending.
    pub(super) fn wake(&mut self, cause: Option<&str>, context: &Context) {
        if self.wake.is_some() {
            return;
        }
        let cause = cause.filter(|cause| self.links.get(*cause).is_some_and(|link| link.is_pending()));
        let Some(stream) = cause.map(ToOwned::to_owned).or_else(|| self.pending().cloned()) else {
            if context.rules.backs_off_without_progress() {
                self.releases = 0;
            }
            return;
        };
        self.generation += 1;
        let backoff = match self.releases {
            0 => 0,
            releases => backoff_ms(releases, self.config.lease_ttl_ms),
        };
        self.wake = Some(Wake {
            id: wake_id(context.random),
            stream,
            deliver_at: Some(context.now + backoff),
            ..Wake::default()
        });
        if self.config.is_webhook() {
            self.snapshot_tails(context);
        }
    }

    /// Records the tails that the wake's webhook names. Pending streams beyond the limit wait for the next wake.
    fn snapshot_tails(&mut self, context: &Context) {
        let limit = if context.is_excerpt {
            MAX_WAKE_STREAMS
        } else if context.rules.limits_growth() {
            MAX_TOLD
        } else {
            usize::MAX
        };
        let mut room = self
            .wake_limit
            .map_or(limit, |wake_limit| limit.min(wake_limit as usize));
        let start = std::mem::take(&mut self.resume_at);
        let (last, first): (Vec<_>, Vec<_>) = self.links.iter_mut().partition(|(stream, _)| **stream < start);
        for (stream, link) in first.into_iter().chain(last) {
            let is_named = !link.is_pending() || room > 0;
            if is_named && link.is_pending() {
                room -= 1;
            }
            let is_dropped = context.rules.drops_deleted_streams() && link.seen.gone;
            let tail = if is_dropped { link.position() } else { link.seen.tail };
            link.sent = is_named.then_some(tail);
            if !is_named && self.resume_at.is_empty() && context.rules.adapts_deliveries() {
                self.resume_at.clone_from(stream);
            }
        }
    }

    /// Ends the current wake, and fences its worker.
    pub(super) fn end_wake(&mut self) {
        self.wake = None;
        // Links of deleted streams were kept because the worker could still acknowledge them.
        self.links.retain(|_, link| link.explicit || !link.seen.gone);
    }

    /// Ends the wake and begins the next one, if there is more to do.
    pub(super) fn next_wake(&mut self, context: &Context) {
        let has_news = self.wake.as_ref().is_some_and(|wake| wake.has_news);
        self.end_wake();
        self.wake(None, context);
        if has_news && let Some(wake) = &mut self.wake {
            wake.deliver_at = Some(context.now);
        }
    }

    /// Revises an unclaimed wake after a stream was deleted. Otherwise the wake would name unreadable data, be
    /// redelivered forever, and block the other streams.
    pub(super) fn revise_wake(&mut self, context: &Context) {
        if !context.rules.drops_deleted_streams() {
            return;
        }
        let cause = self.pending().cloned();
        let Some(wake) = &mut self.wake else {
            return;
        };
        if wake.lease_until.is_some() {
            return;
        }
        let is_recreated = |link: &Linked| link.recreated_in == Some(self.generation);
        let is_lost = |link: &Linked| is_recreated(link) || (link.seen.gone && link.is_sent_as_pending());
        let is_empty = context.rules.fences_per_stream() && !self.links.values().any(Linked::is_sent_as_pending);
        if !self.config.is_webhook() {
            match cause {
                None => self.end_wake(),
                Some(_) if self.links.get(&wake.stream).is_some_and(Linked::is_pending) => {}
                Some(cause) => wake.stream = cause,
            }
        } else if (wake.deliveries > 0 || is_empty) && self.links.values().any(is_lost) {
            // All attempts for one wake have the same body, so start a new wake. It inherits the backoff.
            let deliver_at = wake.deliver_at;
            self.next_wake(context);
            if let Some(next) = &mut self.wake {
                next.deliver_at = next.deliver_at.max(deliver_at);
            }
        }
        if self.wake.is_none() {
            self.failures = 0;
            self.last_failure.clear();
        }
    }

    /// Keeps new data from waiting for the delay that other data has caused. Attempts still stay a second apart.
    pub(super) fn hasten_wake(&mut self, context: &Context) {
        if !context.rules.hastens_wakes() {
            return;
        }
        let Some(wake) = &mut self.wake else {
            return;
        };
        let Some(deliver_at) = wake.deliver_at.filter(|at| *at > context.now) else {
            // An attempt may be running, or a worker has the wake.
            wake.has_news = true;
            return;
        };
        let is_retry = wake.deliveries > 0 || self.failures > 0;
        let hastened = deliver_at.min(context.now + if is_retry { FIRST_RETRY_MS } else { 0 });
        if self.config.is_webhook() {
            // All attempts for one wake have the same body.
            self.next_wake(context);
        }
        if let Some(wake) = &mut self.wake {
            wake.deliver_at = Some(hastened);
        }
    }

    /// Ends the wake if its lease has expired.
    pub(super) fn expire(&mut self, context: &Context) {
        if let Some(wake) = &mut self.wake {
            wake.watch_at = wake.watch_at.filter(|at| *at > context.now);
        }
        let lease = self.wake.as_ref().and_then(|wake| wake.lease_until);
        if lease.is_some_and(|until| until <= context.now) {
            self.generation -= u64::from(weir_mutant::is(weir_mutant::Mutant::KeepGeneration));
            self.next_wake(context);
        }
    }
}

/// An id with 24 random hexadecimal digits.
fn wake_id((first, second): (u64, u64)) -> String {
    format!("w_{first:016x}{:08x}", second >> 32)
}

/// The backoff after `attempts` consecutive failures: one second, doubled each time.
pub(super) fn backoff_ms(attempts: u32, longest: u64) -> u64 {
    let doubled = FIRST_RETRY_MS.checked_shl(attempts.saturating_sub(1).min(16));
    doubled.unwrap_or(LONGEST_RETRY_MS).min(longest.min(LONGEST_RETRY_MS))
}

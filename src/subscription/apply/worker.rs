//! Handles workers' requests: claim, acknowledge and release.

use super::Context;
use crate::command::{Ack, Acknowledge, Claim, Fence, Response};
use crate::error::{Code, Refusal};
use crate::state::{Linked, Subscription};

impl Subscription {
    /// Gives the wake to a worker, unless another one holds the lease.
    pub(super) fn claim(&mut self, claim: Claim, context: &Context) -> Result<Response, Refusal> {
        if self.config.is_webhook() {
            return Err(Refusal::invalid(
                "wakes of a webhook subscription are posted, not claimed",
            ));
        }
        self.observe_all(&claim.seen, context);
        // A takeover gets a generation of its own: two workers must never hold the same fence.
        self.expire(context);
        let held = self.wake.as_ref().filter(|wake| wake.lease_until.is_some());
        if let Some(holder) = held.and_then(|wake| wake.holder.clone()) {
            let mut refusal = Refusal::new(Code::AlreadyClaimed, format!("'{holder}' holds the lease"));
            refusal.holder = Some((holder, self.generation));
            return Err(refusal);
        }
        let no_work = || Refusal::new(Code::NoPendingWork, "nothing lies behind the cursors");
        if self.pending().is_none() {
            self.end_wake();
            return Err(no_work());
        }
        self.wake(None, context);
        let lease_until = context.now + self.config.lease_ttl_ms;
        let wake = self.wake.as_mut().ok_or_else(no_work)?;
        wake.holder = Some(claim.worker);
        wake.lease_until = Some(lease_until);
        wake.deliver_at = None;
        wake.watch_at = None;
        wake.has_news = false;
        Ok(Response::Subscription(Box::new(self.clone())))
    }

    /// Advances cursors, then renews the lease or ends the wake.
    pub(super) fn acknowledge(&mut self, mut report: Acknowledge, context: &Context) -> Result<Response, Refusal> {
        self.check_route(report.is_callback)?;
        self.observe_all(&report.seen, context);
        self.check_fence(&report.fence, context.now)?;
        self.drop_outdated_acks(&mut report.acks, context)?;
        for ack in &report.acks {
            self.check_ack(ack)?;
        }
        let mut has_progress = false;
        for ack in &report.acks {
            if let Some(link) = self.links.get_mut(&ack.stream) {
                has_progress |= ack.position > link.position();
                link.cursor = Some(ack.position.max(link.position()));
            }
        }
        let backs_off = context.rules.backs_off_without_progress();
        if has_progress || (!backs_off && !report.acks.is_empty()) {
            self.releases = 0;
        } else if backs_off && report.done {
            self.count_release();
        }
        self.failures = 0;
        if report.done {
            self.next_wake(context);
            return Ok(Response::NextWake(self.wake.is_some()));
        }
        let lease_until = context.now + self.config.lease_ttl_ms;
        if let Some(wake) = &mut self.wake {
            wake.lease_until = Some(lease_until);
            wake.deliver_at = None;
            if has_progress && context.rules.tracks_progress() {
                wake.has_progress = true;
            }
        }
        Ok(Response::NextWake(false))
    }

    /// Drops acks of re-created streams, whose offsets mean nothing any more. The other acks count, or a stream that is
    /// re-created often would starve them. A request that has only outdated acks is refused.
    fn drop_outdated_acks(&mut self, acks: &mut Vec<Ack>, context: &Context) -> Result<(), Refusal> {
        let is_recreated = |link: &Linked| link.recreated_in == Some(self.generation);
        let outdated = acks.extract_if(.., |ack| self.links.get(&ack.stream).is_some_and(is_recreated));
        let Some(ack) = outdated.last() else {
            return Ok(());
        };
        if !acks.is_empty() {
            return Ok(());
        }
        let text = format!(
            "'{}' was re-created during the wake; the next wake has its new data",
            ack.stream
        );
        if self.links.values().any(|link| link.is_pending() && !is_recreated(link)) {
            return Err(Refusal::new(Code::InvalidOffset, text));
        }
        // The worker has nothing left to do, so the new data need not wait for its lease.
        self.next_wake(context);
        Err(Refusal::new(Code::Fenced, text))
    }

    fn count_release(&mut self) {
        let has_progress = self.wake.as_ref().is_some_and(|wake| wake.has_progress);
        self.releases = if has_progress {
            0
        } else {
            self.releases.saturating_add(1)
        };
    }

    /// Checks a worker's request against this state, so that most refusals need neither a stream nor a log entry.
    ///
    /// # Errors
    /// The error that the state machine would return.
    pub fn check_worker(&self, fence: &Fence, is_callback: bool) -> Result<(), Refusal> {
        self.check_route(is_callback)?;
        // Only the log's time ends a lease.
        self.check_fence(fence, 0)
    }

    fn check_route(&self, is_callback: bool) -> Result<(), Refusal> {
        if self.config.is_worker {
            return Err(Refusal::of_worker_subscription());
        }
        if self.config.is_webhook() != is_callback {
            let right = if is_callback { "ack" } else { "callback" };
            return Err(Refusal::invalid(format!("workers of this subscription use {right}")));
        }
        Ok(())
    }

    fn check_ack(&self, ack: &Ack) -> Result<(), Refusal> {
        let refused = |why: &str| Refusal::new(Code::InvalidOffset, format!("'{}' {why}", ack.stream));
        let link = self.links.get(&ack.stream);
        let link = link.ok_or_else(|| refused("is not linked to the subscription"))?;
        // The worker cannot know that a trim has moved the cursor during its wake.
        let was_moved = link.trimmed_bytes > 0 && link.position() == link.seen.base;
        if ack.position < link.position() && !was_moved {
            return Err(refused("was acknowledged further already"));
        }
        if ack.position > link.seen.tail {
            return Err(refused("does not reach that far"));
        }
        Ok(())
    }

    /// Releases the wake. The next event is delayed by a backoff that grows with each release without progress.
    pub(super) fn release(&mut self, fence: &Fence, context: &Context) -> Result<(), Refusal> {
        if self.config.is_webhook() {
            return Err(Refusal::invalid(
                "wakes of a webhook subscription are posted, not claimed",
            ));
        }
        self.check_fence(fence, context.now)?;
        self.count_release();
        self.next_wake(context);
        Ok(())
    }

    /// Rejects every worker but the holder of the current wake.
    pub(super) fn check_fence(&self, fence: &Fence, now: u64) -> Result<(), Refusal> {
        if fence.number != self.number {
            let text = "the token was not given out for this subscription";
            return Err(Refusal::new(Code::TokenInvalid, text));
        }
        let is_current = self.wake.as_ref().is_some_and(|wake| {
            let has_expired = wake.lease_until.is_some_and(|until| until <= now);
            wake.id == fence.wake_id && !has_expired
        });
        if is_current && self.generation == fence.generation {
            Ok(())
        } else {
            Err(Refusal::new(Code::Fenced, "the wake is over, or another worker has it"))
        }
    }
}

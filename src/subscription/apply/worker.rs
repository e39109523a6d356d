//! Claim, acknowledge, release: what workers say.

use super::Context;
use crate::command::{Ack, Acknowledge, Claim, Fence, Response};
use crate::error::{Code, Refusal};
use crate::state::Subscription;

impl Subscription {
    /// Gives the wake to a worker, unless another one's lease runs.
    pub(super) fn claim(&mut self, claim: Claim, context: &Context) -> Result<Response, Refusal> {
        if self.config.is_webhook() {
            return Err(Refusal::invalid(
                "wakes of a webhook subscription are posted, not claimed",
            ));
        }
        self.see_all(&claim.seen, context);
        // A takeover gets a generation of its own: two workers must never hold the same fence.
        self.expire(context);
        let held = self.wake.as_ref().filter(|wake| wake.lease_until.is_some());
        if let Some(holder) = held.and_then(|wake| wake.holder.clone()) {
            let mut refusal = Refusal::new(Code::AlreadyClaimed, format!("'{holder}' holds the lease"));
            refusal.holder = Some((holder, self.generation));
            return Err(refusal);
        }
        let nothing = || Refusal::new(Code::NoPendingWork, "nothing lies behind the cursors");
        if self.pending().is_none() {
            self.end_wake();
            return Err(nothing());
        }
        self.wake(None, context);
        let lease_until = context.now + self.config.lease_ttl_ms;
        let wake = self.wake.as_mut().ok_or_else(nothing)?;
        wake.holder = Some(claim.worker);
        wake.lease_until = Some(lease_until);
        wake.deliver_at = None;
        Ok(Response::Subscription(Box::new(self.clone())))
    }

    /// Moves cursors, and begins the lease anew or ends the wake.
    pub(super) fn acknowledge(&mut self, said: Acknowledge, context: &Context) -> Result<Response, Refusal> {
        if self.config.is_webhook() != said.is_callback {
            let right = if said.is_callback { "ack" } else { "callback" };
            return Err(Refusal::invalid(format!("workers of this subscription use {right}")));
        }
        self.see_all(&said.seen, context);
        self.check_fence(&said.fence, context)?;
        said.acks.iter().try_for_each(|ack| self.check_ack(ack))?;
        let mut has_progress = false;
        for ack in &said.acks {
            if let Some(link) = self.links.get_mut(&ack.stream) {
                has_progress |= ack.position > link.position();
                link.cursor = Some(ack.position.max(link.position()));
            }
        }
        if !said.acks.is_empty() {
            self.releases = 0;
        }
        self.failures = 0;
        if said.done {
            self.next_wake(context);
            return Ok(Response::NextWake(self.wake.is_some()));
        }
        let lease_until = context.now + self.config.lease_ttl_ms;
        if let Some(wake) = &mut self.wake {
            wake.lease_until = Some(lease_until);
            wake.deliver_at = None;
            wake.has_progress |= has_progress && context.rules.tracks_progress();
        }
        Ok(Response::NextWake(false))
    }

    fn check_ack(&self, ack: &Ack) -> Result<(), Refusal> {
        let refused = |why: &str| Refusal::new(Code::InvalidOffset, format!("'{}' {why}", ack.stream));
        let link = self.links.get(&ack.stream);
        let link = link.ok_or_else(|| refused("is not linked to the subscription"))?;
        if ack.position < link.position() {
            return Err(refused("was acknowledged further already"));
        }
        if ack.position > link.seen.tail {
            return Err(refused("does not reach that far"));
        }
        Ok(())
    }

    /// Gives the wake back. The next event comes after a pause that grows with each release without progress.
    pub(super) fn release(&mut self, fence: &Fence, context: &Context) -> Result<(), Refusal> {
        if self.config.is_webhook() {
            return Err(Refusal::invalid(
                "wakes of a webhook subscription are posted, not claimed",
            ));
        }
        self.check_fence(fence, context)?;
        self.releases = match self.wake.as_ref().is_some_and(|wake| wake.has_progress) {
            true => 0,
            false => self.releases.saturating_add(1),
        };
        self.next_wake(context);
        Ok(())
    }

    /// Refuses every worker but the one that has the wake under way.
    pub(super) fn check_fence(&self, fence: &Fence, context: &Context) -> Result<(), Refusal> {
        if fence.number != self.number {
            let text = "the token was not given out for this subscription";
            return Err(Refusal::new(Code::TokenInvalid, text));
        }
        let is_over = |until: u64| until <= context.now;
        let current = self.wake.as_ref().filter(|wake| wake.id == fence.wake_id);
        let current = current.filter(|wake| !wake.lease_until.is_some_and(is_over));
        match current.is_some() && self.generation == fence.generation {
            true => Ok(()),
            false => Err(Refusal::new(Code::Fenced, "the wake is over, or another worker has it")),
        }
    }
}

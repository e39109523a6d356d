//! Gives the wake of a pull subscription to a worker.

use tokio::time::{sleep, timeout};
use weir_budget::Held;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{
    Action, Claim, Claimed, Code, Linked, MAX_WAKE_STREAMS, Owner, Refusal, StreamPositions, Subscription,
    SubscriptionFailure,
};

use super::Service;
use super::positions::{Policy, unwatched};
use super::service::subscription_of;
use crate::base::limits::{MIN_FULL_PAGE_LINKS, READ_TIMEOUT, SUBSCRIPTION_PAUSE};

impl Service {
    pub(super) async fn claim(
        &self,
        login: Option<Owner>,
        expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure> {
        let mut token = self.bind(login, expires_at);
        let mut stored = self.load(id, Selection::Active).await?;
        let names_quiet_links =
            |subscription: &Subscription| subscription.links_apart > 0 && !subscription.is_pending_only();
        let has_token = stored.owner.as_ref().is_some_and(|owner| owner.token.is_some());
        if has_token && names_quiet_links(&stored) {
            self.require_active(&stored.followed_by(self.load(id, Selection::All)).await?)?;
        } else {
            self.require_active(&stored)?;
        }
        let is_pending = stored.links.values().any(Linked::is_pending);
        let now = self
            .router()
            .control_group(id)?
            .remote
            .reported_now()
            .steady
            .as_millis();
        let lease = stored.wake.as_ref().and_then(|wake| wake.lease_until);
        let is_refused = stored.config.is_webhook() || lease.is_some_and(|until| until > now);
        let seen = if is_refused {
            StreamPositions::default()
        } else if is_pending {
            // Pending streams are not watched during a wake. The worker can start without those whose group is
            // unavailable.
            self.positions(unwatched(&stored), Some(&stored), Policy::BestEffort)
                .await?
        } else {
            stored.followed_by(self.barrier(id)).await?
        };
        // The claim's response has the same links.
        let mut memory = stored.map(drop);
        // Read the key first: a failure after the claim would leave the wake held by a worker that got an error.
        let token_key = self.token_key().await?;
        let claim = async |seen| {
            let worker = worker.clone();
            self.command(id, Action::Claim(Claim { worker, seen })).await
        };
        let claimed = match claim(seen).await {
            // The lease has ended or the pending streams are gone, and the others have not been checked yet.
            Err(refusal) if (is_refused || is_pending) && refusal.code() == Code::NoPendingWork => {
                claim(memory.followed_by(self.barrier(id)).await?).await?
            }
            claimed => claimed?,
        };
        let mut subscription = subscription_of(claimed)?;
        // If this read fails, the response omits the streams without pending data.
        if names_quiet_links(&subscription)
            && let Ok(complete) = memory.followed_by(self.load(id, Selection::All)).await
            && complete.number == subscription.number
        {
            self.add_links(&mut subscription, complete);
        }
        let fence = subscription.wake.as_ref().map(|wake| subscription.fence(wake));
        token.fence = fence
            .ok_or_else(|| Refusal::new(Code::Internal, "the claim succeeded, but the subscription has no wake"))?;
        let token = token_key.issue(id, &token);
        Ok(memory.map(|()| Claimed { subscription, token }))
    }

    /// Adds the links that the response to a claim lacks. The next wake has the pending ones that do not fit into this one.
    fn add_links(&self, claimed: &mut Subscription, complete: Subscription) {
        let pending = claimed.links.values().filter(|link| link.is_pending()).count();
        let mut room = MAX_WAKE_STREAMS.saturating_sub(pending);
        for (stream, link) in complete.links {
            if claimed.links.contains_key(&stream) || (link.is_pending() && room == 0) {
                continue;
            }
            room -= usize::from(link.is_pending());
            claimed.links.insert(stream, link);
        }
    }

    /// Makes every acknowledged append visible: delivers the notifications in flight, then reads the unwatched streams.
    async fn barrier(&self, id: &str) -> Result<Held<StreamPositions>, SubscriptionFailure> {
        self.catch_up(id).await?;
        let loaded = timeout(READ_TIMEOUT, self.load_with_all_unwatched(id)).await;
        let stored = loaded.map_err(|_| {
            Refusal::new(
                Code::Unavailable,
                "the subscription's newly linked streams are still being checked",
            )
        })??;
        let seen = self
            .positions(unwatched(&stored), Some(&stored), Policy::Required)
            .await?;
        Ok(stored.map(|_| seen))
    }

    /// A read has only a page of the unwatched links. So this waits until the leader has watched the others, or has found work.
    async fn load_with_all_unwatched(&self, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        loop {
            let stored = self.load(id, Selection::Active).await?;
            let unwatched = stored.links.values().filter(|link| !link.watched);
            let has_all = unwatched.count() < MIN_FULL_PAGE_LINKS;
            if has_all || stored.wake.is_some() {
                return Ok(stored);
            }
            drop(stored);
            sleep(SUBSCRIPTION_PAUSE).await;
        }
    }
}

//! Gives the wake of a pull subscription to a worker.

use std::collections::BTreeMap;

use weir_storage::subscriptions::Links;
use weir_subscription::{Action, Claim, Claimed, Code, Linked, MAX_TOLD, Refusal, StreamPositions};

use super::Service;
use super::positions::{Policy, unwatched};
use super::service::subscription_of;

impl Service {
    pub(super) async fn claim(&self, id: &str, worker: String) -> Result<Claimed, Refusal> {
        let known = self.load(id, Links::Active).await?;
        let reason = match known.owner.is_some() && known.links_apart > 0 {
            // The worker gets to know all of them.
            true => self.suspended(&self.load(id, Links::All).await?),
            false => self.suspended(&known),
        };
        if let Some(reason) = reason {
            return Err(Refusal::new(
                Code::Forbidden,
                format!("the subscription is suspended: {reason}"),
            ));
        }
        let is_pending = known.links.values().any(weir_subscription::Linked::is_pending);
        let now = self.router().context().time.steady().as_millis();
        let lease = known.wake.as_ref().and_then(|wake| wake.lease_until);
        let seen = if known.config.is_webhook() || lease.is_some_and(|until| until > now) {
            // The claim is going to be refused.
            StreamPositions::default()
        } else if is_pending {
            // Nobody watches streams during a wake. The worker can begin without those that do not respond.
            self.positions(unwatched(&known), Some(&known), Policy::BestEffort)
                .await?
        } else {
            self.barrier(id).await?
        };
        // A worker that gets an error must not hold the wake, so the answer's parts are read first.
        let token_key = self.token_key().await?;
        let is_held = known.wake.as_ref().is_some_and(|wake| wake.holder.is_some());
        let quiet = match known.links_apart > 0 && !is_held {
            true => self.load(id, Links::All).await?.links,
            false => BTreeMap::new(),
        };
        let claim = async |seen| {
            let worker = worker.clone();
            self.command(id, Action::Claim(Claim { worker, seen })).await
        };
        let claimed = match claim(seen).await {
            // What was pending is gone, and nobody has looked at the other streams.
            Err(refusal) if is_pending && refusal.code == Code::NoPendingWork => claim(self.barrier(id).await?).await?,
            claimed => claimed?,
        };
        let mut subscription = subscription_of(claimed)?;
        // The worker gets to know all streams, also those without news.
        let count = subscription.link_count().min(MAX_TOLD);
        let add = |links: &mut BTreeMap<String, Linked>, quiet| {
            for (stream, link) in quiet {
                links.entry(stream).or_insert(link);
            }
        };
        add(&mut subscription.links, quiet);
        if subscription.links.len() < count
            && let Ok(whole) = self.load(id, Links::All).await
        {
            // Some have become quiet since, or the holder's lease was over.
            add(&mut subscription.links, whole.links);
        }
        let wake = subscription.wake.as_ref().map(|wake| subscription.fence(wake));
        let claims = wake.ok_or_else(|| Refusal::new(Code::Internal, "a claim without a wake"))?;
        let token = token_key.sign(&claims);
        Ok(Claimed { subscription, token })
    }

    /// Makes every acknowledged append visible: delivers the notifications in flight, then reads the unwatched streams.
    async fn barrier(&self, id: &str) -> Result<StreamPositions, Refusal> {
        self.catch_up(id).await?;
        let known = self.load(id, Links::Active).await?;
        self.positions(unwatched(&known), Some(&known), Policy::Required).await
    }
}

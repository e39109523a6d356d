//! Posting webhooks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use weir_storage::subscriptions::{Queue, QueueEntry};
use weir_subscription::{Action, Code, Deliver, Delivery, Refusal, Subscription, Wake, Webhook, webhook_body};

use super::Service;
use super::counters;
use super::pattern::is_gone;
use super::scheduler::until;
use super::under_way::{Busy, host};
use super::upkeep::fence;
use crate::group::Group;
use crate::limits::{
    SLOW_WEBHOOK_CHECKED_EVERY, SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, WEBHOOK_SLOW_AFTER, WEBHOOKS_LOOKED_AT,
};

impl Service {
    /// Begins to post the webhooks that are due. Returns how long it is until the next one is.
    pub(super) async fn post_due(self: &Arc<Self>, group: &Arc<Group>) -> Result<Duration, Refusal> {
        let now = group.now().steady.as_millis();
        let under_way = Arc::clone(&self.under_way);
        let may_begin = move |place: &QueueEntry| under_way.may_begin(place);
        let places = group.queued(Queue::Webhooks, WEBHOOKS_LOOKED_AT, may_begin).await?;
        let is_full = places.len() == WEBHOOKS_LOOKED_AT;
        for place in places {
            let (at, id) = &place;
            if *at > now {
                return Ok(until(*at, now));
            }
            let Some(subscription) = group.duties_here(id).await? else {
                continue;
            };
            let host = host(subscription.config.webhook_url.as_deref().unwrap_or_default());
            let permit = match self.under_way.begin(&place, host) {
                Ok(permit) => permit,
                Err(Busy::Itself | Busy::Host) => continue,
                // The end of any of them begins the next round.
                Err(Busy::Node) => return Ok(SUBSCRIPTION_INTERVAL),
            };
            // An attempt that has just ended may have had the permit until now, and this was read before its end.
            let subscription = group.subscription_here(id).await?;
            let Some(subscription) = subscription.filter(|subscription| subscription.duties(now).webhook) else {
                continue;
            };
            let (service, work, group) = (Arc::clone(self), Arc::clone(&self.router().context().work), group.id());
            tokio::spawn(async move {
                let mut permit = permit;
                let slow_down = || {
                    let may_go_on = permit.slow_down();
                    work.tell(group);
                    may_go_on
                };
                if !service.deliver(subscription, slow_down).await {
                    // Without a majority all of this fails at once, and would begin again at once.
                    tokio::time::sleep(SUBSCRIPTION_PAUSE).await;
                }
                drop(permit);
                // Others may have waited for the permit.
                work.tell(group);
            });
        }
        Ok(match is_full {
            true => Duration::ZERO,
            false => SUBSCRIPTION_INTERVAL,
        })
    }

    /// Posts the webhook and records what became of it. Returns false if that cannot be recorded now.
    async fn deliver(&self, mut subscription: Subscription, slow_down: impl FnOnce() -> bool + Send) -> bool {
        self.correct_root(&mut subscription);
        let Some(wake) = &subscription.wake else {
            return true;
        };
        if self.is_outdated(&subscription).await {
            return true;
        }
        let posted = match self.suspended(&subscription) {
            Some(reason) => Some((None, Err(reason))),
            None => self.post(&subscription, wake, slow_down).await,
        };
        let Some((status, posted)) = posted else {
            return true;
        };
        let (delivery, failure) = match posted {
            Ok(response) => (outcome(&response), String::new()),
            Err(failure) => {
                tracing::info!(
                    subscription = subscription.id,
                    failure,
                    "a webhook is posted again later"
                );
                (Delivery::Failed, failure)
            }
        };
        counters::delivered("webhook", wake, delivery);
        let deliver = Deliver {
            fence: fence(&subscription, wake),
            delivery: delivery.into(),
            failure,
            status,
        };
        let Err(refusal) = self.command(&subscription.id, Action::Deliver(deliver)).await else {
            return true;
        };
        tracing::debug!(subscription = subscription.id, %refusal, "what became of a webhook is not recorded");
        // The wake may be over, and the subscription deleted.
        refusal.code == Code::Fenced || is_gone(&refusal)
    }

    /// Posts the webhook. Returns the status of the answer, too, unless nothing was sent; nothing if the wake ended
    /// before the answer came. `slow_down` says whether a slow one may go on.
    async fn post(
        &self,
        subscription: &Subscription,
        wake: &Wake,
        slow_down: impl FnOnce() -> bool + Send,
    ) -> Option<(Option<u32>, Result<Vec<u8>, String>)> {
        let Some(transport) = self.transport() else {
            return Some((None, Err("this node posts no webhooks".to_owned())));
        };
        Some(match self.webhook(subscription, wake).await {
            Err(failure) => (None, Err(failure)),
            Ok(webhook) => {
                let mut post = transport.post_for_status(webhook);
                let (status, posted) = match timeout(WEBHOOK_SLOW_AFTER, &mut post).await {
                    Ok(posted) => posted,
                    Err(_) if slow_down() => loop {
                        // The next wake must not wait for an answer that nobody needs any more.
                        match timeout(SLOW_WEBHOOK_CHECKED_EVERY, &mut post).await {
                            Ok(posted) => break posted,
                            Err(_) if self.is_over(subscription, wake).await => return None,
                            Err(_) => {}
                        }
                    },
                    Err(_) => {
                        let failure = format!(
                            "the receiver did not answer within {WEBHOOK_SLOW_AFTER:?}, and too many others are slow, too"
                        );
                        (0, Err(failure))
                    }
                };
                (Some(status), posted)
            }
        })
    }

    async fn is_over(&self, subscription: &Subscription, wake: &Wake) -> bool {
        let now = self.find(&subscription.id).await;
        now.is_ok_and(|now| now.and_then(|now| now.wake).is_none_or(|now| now.id != wake.id))
    }

    async fn webhook(&self, subscription: &Subscription, wake: &Wake) -> Result<Webhook, String> {
        let secrets = self.current_secrets().await.map_err(|refusal| refusal.to_string())?;
        let token = secrets.token_key().sign(&fence(subscription, wake));
        let body = webhook_body(subscription, wake, &token).to_string().into_bytes();
        let seconds = self.router().context().time.wall().as_millis() / 1000;
        let keys = secrets.signing_keys();
        let signature = keys
            .first()
            .ok_or("there is no key to sign with")?
            .header(seconds, &body);
        Ok(Webhook {
            url: subscription.config.webhook_url.clone().unwrap_or_default(),
            body,
            signature,
            timeout: Duration::from_millis(subscription.config.lease_ttl_ms),
        })
    }
}

/// Reads from the receiver's answer whether the work is done.
fn outcome(response: &[u8]) -> Delivery {
    let response: Option<serde_json::Value> = serde_json::from_slice(response).ok();
    match response.is_some_and(|response| response["done"] == true) {
        true => Delivery::Done,
        false => Delivery::Accepted,
    }
}

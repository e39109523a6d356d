//! Delivers the wake of a webhook subscription: admits it, posts it, and records the result.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize as _;
use serde_json::{Map, Value};
use tokio::time::{Instant, timeout};
use weir_budget::{Cost, Held, Reservation};
use weir_protocol::{Consistency, Fault};
use weir_storage::features::subscriptions::{Queue, QueueEntry, Selection};
use weir_subscription::json::WakeResponse;
use weir_subscription::{
    Action, Code, Deliver, Delivery, Refusal, Subscription, SubscriptionFailure, Wake, WakeToken, Webhook, webhook_body,
};

use super::duties::until;
use super::in_flight::{Lane, Permit};
use super::pattern::is_gone;
use super::recheck::Before;
use super::{Service, counters, ops};
use crate::base::limits::{
    SLOW_WEBHOOK_CHECK_INTERVAL, SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, UNRESERVED_WEBHOOK_BYTES,
    WEBHOOK_SLOW_AFTER, WEBHOOKS_PER_ROUND,
};
use crate::replication::group::Group;

/// The result of one attempt to post a webhook.
enum Attempt {
    /// The receiver responded with a status from 200 to 299.
    Accepted { status: u32, body: Vec<u8> },
    /// The request failed. The status is 0 without a response.
    Failed { status: u32, reason: String },
    /// No request was sent, for this reason.
    NotSent(String),
    /// The wake ended before the response came.
    Cancelled,
}

impl Service {
    /// Refuses a URL that webhooks may not be posted to.
    pub(super) async fn check_url(&self, url: Option<&str>) -> Result<(), SubscriptionFailure> {
        match (url, &self.delivery.transport) {
            (None, _) => Ok(()),
            (Some(url), Some(transport)) => Ok(transport.check(&self.client, url).await?),
            (Some(_), None) => {
                Err(Refusal::new(Code::WebhookUrlRejected, "this server does not support webhooks").into())
            }
        }
    }

    /// Starts the webhooks that are due. Returns the delay until the next one is.
    pub(super) async fn post_due(self: &Arc<Self>, group: &Arc<Group>) -> Result<Duration, SubscriptionFailure> {
        // The receivers belong to the original, which may still be running.
        if self.states.borrow().is_copy() {
            return Ok(SUBSCRIPTION_INTERVAL);
        }
        let now = group.host.now().steady.as_millis();
        let in_flight = Arc::clone(&self.in_flight);
        let may_begin = move |entry: &QueueEntry| in_flight.may_begin(entry);
        let entries = ops::queued(group, Queue::Webhooks, WEBHOOKS_PER_ROUND, may_begin).await?;
        let is_full = entries.len() == WEBHOOKS_PER_ROUND;
        for entry in entries {
            let (at, id) = &entry;
            if *at > now {
                return Ok(until(*at, now));
            }
            let Some(head) = ops::subscription(&self.client, group, id, Selection::Head, Consistency::Eventual).await?
            else {
                continue;
            };
            if let Some(permit) = self.in_flight.begin(&entry, Lane::of(&head)) {
                tokio::spawn(Arc::clone(self).run_delivery(Arc::clone(group), head.release(), permit));
            }
        }
        Ok(if is_full { Duration::ZERO } else { SUBSCRIPTION_INTERVAL })
    }

    async fn run_delivery(self: Arc<Self>, group: Arc<Group>, head: Subscription, mut permit: Permit) {
        let tenant = self.for_client(&Lane::of(&head).client());
        if let Err(refusal) = tenant.deliver(&group, &head, &mut permit).await
            && refusal.code() != Code::Fenced
            && !is_gone(&refusal)
        {
            tracing::debug!(subscription = head.id, %refusal, "recording a webhook's result failed");
            // Without a majority, this would fail and start again in a tight loop.
            tokio::time::sleep(SUBSCRIPTION_PAUSE).await;
        }
        drop(permit);
        // Other webhooks may have waited for the permit.
        self.router().context().subscription_work.raise(group.id());
    }

    async fn deliver(
        &self,
        group: &Group,
        head: &Subscription,
        permit: &mut Permit,
    ) -> Result<(), SubscriptionFailure> {
        let links = if head.config.is_worker {
            Selection::Head
        } else if head.is_pending_only() {
            Selection::Active
        } else {
            Selection::All
        };
        // `head` may predate the result of the previous attempt.
        let current = ops::subscription(&self.client, group, &head.id, links, Consistency::Eventual).await?;
        let now = group.host.now().steady.as_millis();
        let is_due =
            |current: &Held<Subscription>| current.generation == head.generation && current.duties(now).webhook;
        let Some(mut subscription) = current.filter(is_due) else {
            return Ok(());
        };
        self.resolve_base_url(&mut subscription);
        // A worker subscription has no wakes. Its webhook names no streams, and only tells the receiver to take some.
        let wake = &subscription.wake.clone().unwrap_or_default();
        if self.recheck(&subscription, Before::Delivery).await {
            return Ok(());
        }
        let attempt = match self.webhook(&mut subscription, wake).await {
            Ok(webhook) => {
                let (webhook, _memory) = self.reserve_body(webhook).await?;
                self.post(&subscription, wake, webhook, permit).await
            }
            Err(reason) => Attempt::NotSent(reason),
        };
        let (delivery, status, failure) = match attempt {
            Attempt::Accepted { status, body } => (delivery_of(&body), Some(status), String::new()),
            Attempt::Failed { status, reason } => (Delivery::Failed, Some(status), reason),
            Attempt::NotSent(reason) => (Delivery::Failed, None, reason),
            Attempt::Cancelled => return Ok(()),
        };
        if delivery == Delivery::Failed {
            tracing::info!(subscription = head.id, failure, "webhook delivery failed; will retry");
        }
        if let Some(status) = status {
            let at = group.host.now().wall.as_millis();
            let failure = failure.clone();
            self.record_response(&subscription, &weir_subscription::Answer { status, at, failure });
        }
        counters::delivered("webhook", wake, delivery);
        let deliver = Deliver {
            fence: subscription.fence(wake),
            delivery: delivery.into(),
            failure,
            status,
        };
        self.command(&head.id, Action::Deliver(deliver)).await.map(drop)
    }

    /// Counts a large body against the subscription's tenant, until the receiver has responded.
    async fn reserve_body(&self, webhook: Webhook) -> Result<(Webhook, Option<Reservation>), Fault> {
        let bytes = webhook.body.len() as u64;
        if bytes <= UNRESERVED_WEBHOOK_BYTES {
            return Ok((webhook, None));
        }
        let budget = &self.router().context().webhook_memory;
        if let Ok(memory) = budget.try_reserve(&self.client, bytes) {
            return Ok((webhook, Some(memory)));
        }
        // Building and signing the body again is costly, so the next attempt waits for room. In the budget's queue, it would also wait for
        // other tenants' slow receivers.
        drop(webhook);
        let began = Instant::now();
        while budget.try_reserve(&self.client, bytes).is_err() && began.elapsed() < WEBHOOK_SLOW_AFTER {
            tokio::time::sleep(SUBSCRIPTION_PAUSE).await;
        }
        Err(Fault::Overloaded)
    }

    async fn post(&self, subscription: &Subscription, wake: &Wake, webhook: Webhook, permit: &mut Permit) -> Attempt {
        let Some(transport) = &self.delivery.transport else {
            return Attempt::NotSent("this node does not send webhooks".to_owned());
        };
        let headers = subscription.config.webhook_headers.clone().unwrap_or_default();
        let mut response = transport.post(&self.client, webhook, &headers);
        let began = Instant::now();
        loop {
            match timeout(SLOW_WEBHOOK_CHECK_INTERVAL, &mut response).await {
                Ok((status, Ok(body))) => return Attempt::Accepted { status, body },
                Ok((status, Err(reason))) => return Attempt::Failed { status, reason },
                // The next wake must not wait for a response that is no longer needed.
                Err(_) if self.has_wake_ended(subscription, wake).await => return Attempt::Cancelled,
                Err(_) if began.elapsed() < WEBHOOK_SLOW_AFTER => {}
                Err(_) if !permit.move_to_slow_pool() => {
                    let reason = format!(
                        "the receiver did not answer within {WEBHOOK_SLOW_AFTER:?}, and too many other deliveries are \
                         also slow"
                    );
                    return Attempt::Failed { status: 0, reason };
                }
                Err(_) => {}
            }
        }
    }

    /// Whether the subscription is gone, or no longer has this wake. False if it cannot be read.
    async fn has_wake_ended(&self, subscription: &Subscription, wake: &Wake) -> bool {
        let Ok(current) = self.find(&subscription.id, Selection::Head).await else {
            return false;
        };
        let current_wake = current.and_then(|current| current.value.wake);
        current_wake.unwrap_or_default().id != wake.id
    }

    /// Builds and signs the request. That uses up the subscription's streams and its memory, as the receiver may take minutes.
    async fn webhook(&self, subscription: &mut Held<Subscription>, wake: &Wake) -> Result<Webhook, String> {
        if let Some(reason) = self.suspended(subscription) {
            return Err(reason);
        }
        let secrets = self.current_secrets().await.map_err(|refusal| refusal.to_string())?;
        let token = WakeToken {
            fence: subscription.fence(wake),
            login: subscription.owner.clone(),
            ..WakeToken::default()
        };
        let token = secrets.token_key().issue(&subscription.id, &token);
        let key = secrets.signing_keys().into_iter().next();
        let key = key.ok_or("no key is available to sign the webhook")?;
        let seconds = self.wall_seconds();
        let wake = wake.clone();
        let cost = Cost::listing(subscription.links.len());
        let signed = std::mem::take(subscription).compute(&self.client, cost, move |mut subscription| {
            // Serialising plain structs to memory cannot fail.
            let mut body = serde_json::to_vec(&webhook_body(&subscription, &wake, &token)).unwrap_or_default();
            body.shrink_to_fit();
            subscription.links.clear();
            subscription.config.streams.clear();
            (key.header(seconds, &body), body, subscription)
        });
        let (signature, body, head) = signed.await.release();
        subscription.value = head;
        Ok(Webhook {
            url: subscription.config.webhook_url.clone().unwrap_or_default(),
            body,
            signature,
            timeout: Duration::from_millis(subscription.config.lease_ttl_ms),
        })
    }
}

/// Whether the receiver's response reports the work as done.
fn delivery_of(response: &[u8]) -> Delivery {
    // The derived parser alone would also take an array of the fields' values.
    let fields = serde_json::from_slice::<Map<String, Value>>(response);
    if fields
        .and_then(WakeResponse::deserialize)
        .is_ok_and(|response| response.done)
    {
        Delivery::Done
    } else {
        Delivery::Accepted
    }
}

//! The JSON of a subscription. It may list 100,000 streams, so its facts are gathered first, and any thread can then write it.

use std::borrow::Cow;
use std::collections::BTreeMap;

use weir_budget::Client;
use weir_protocol::Timestamp;
use weir_subscription::api::SubscriptionApi;
use weir_subscription::{Linked, Pending, Root, Subscription, described, json};

/// What a description needs besides its subscription.
pub(super) struct Description {
    key_id: String,
    is_relative: bool,
    max_streams: usize,
    /// The times that it shows, on the steady clock and as times of day.
    deadlines: BTreeMap<u64, Option<Timestamp>>,
    /// The stored totals. Without them, only the links that were loaded count.
    pending: Option<Pending>,
}

impl Description {
    /// The first of `keys` signs the subscription's webhooks.
    pub(super) fn new(
        subscriptions: &dyn SubscriptionApi,
        root: Option<&Root>,
        subscription: &Subscription,
        keys: &[json::PublicKey],
        max_streams: usize,
    ) -> Self {
        let key_id = keys.first().map(|key| key.kid.clone());
        let failing = subscription.links.values().filter(|link| link.is_failing());
        let lease_until = subscription.wake.as_ref().and_then(|wake| wake.lease_until);
        let deadlines = failing
            .map(Linked::ready_at)
            .chain([lease_until, subscription.deliver_at()]);
        let convert = |at| (at, subscriptions.time_of_day(&subscription.id, at));
        Self {
            key_id: key_id.unwrap_or_default(),
            is_relative: root.is_some(),
            max_streams,
            deadlines: deadlines.flatten().map(convert).collect(),
            pending: None,
        }
    }

    /// Also counts the links that were not loaded, if their totals can be read.
    pub(super) async fn read_totals(
        &mut self,
        client: &Client,
        subscriptions: &dyn SubscriptionApi,
        subscription: &Subscription,
    ) {
        if subscription.links_apart > 0 {
            self.pending = subscriptions.pending(client, &subscription.id).await.ok().flatten();
        }
    }

    pub(super) fn render(&self, subscription: &Subscription) -> json::Subscription {
        let visible = if self.is_relative {
            subscription.relative()
        } else {
            Cow::Borrowed(subscription)
        };
        let time_of_day = |at| *self.deadlines.get(&at)?;
        let mut described = described(&visible, &self.key_id, self.max_streams, time_of_day);
        if let Some(pending) = self.pending {
            // The loaded links have more recent tails than the stored totals.
            described.pending_streams = described.pending_streams.max(pending.streams);
            described.pending_bytes = described.pending_bytes.max(pending.bytes);
        }
        described
    }
}

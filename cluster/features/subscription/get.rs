//! Describes one subscription, or a page of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use weir_budget::Held;
use weir_proto::entry as pb;
use weir_protocol::Consistency;
use weir_storage::features::subscriptions::Selection;
use weir_subscription::{ListOptions, Page, StreamPosition, Subscription, SubscriptionFailure};

use super::positions::Policy;
use super::{Service, ops};
use crate::replication::group::{Bounded, Group};

impl Service {
    pub(super) async fn get(&self, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        let mut subscription = self.load(id, Selection::All).await?;
        self.describe(std::slice::from_mut(&mut subscription.value), Consistency::Linearizable)
            .await;
        Ok(subscription)
    }

    pub(super) async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure> {
        self.check("list")?;
        let request = pb::ListRequest {
            prefix: prefix.to_owned(),
            after: after.map(ToOwned::to_owned),
            limit: limit as u64,
            eventual: options.consistency == Consistency::Eventual,
            with_expired: false,
        };
        let request = &request;
        let within = |max_bytes: u64| async move {
            let read_all = |groups: Vec<Arc<Group>>| {
                let share = max_bytes.div_ceil(groups.len() as u64);
                let page = move |group: Arc<Group>| async move {
                    ops::list_subscriptions(&self.client, &group, request.clone(), options.linked_to.as_ref(), share)
                        .await
                };
                try_join_all(groups.into_iter().map(page))
            };
            let pages = self
                .router()
                .on_all(&self.client, options.consistency, read_all)
                .await?;
            Ok(Bounded {
                bytes: pages.iter().map(|page| page.bytes).sum(),
                is_cut: pages.iter().any(|page| page.is_cut),
                value: Page::merged(pages.into_iter().map(|page| page.value).collect(), limit),
            })
        };
        let mut all = self.router().context().read_bounded(&self.client, within).await?;
        // An eventual list may find one in a parent that lags, and in its child.
        all.subscriptions.dedup_by(|next, first| next.id == first.id);
        if options.consistency == Consistency::Linearizable {
            self.end_at_cut(&mut all).await?;
        }
        self.describe(&mut all.subscriptions, options.consistency).await;
        Ok(all)
    }

    /// Gives a subscription whose links did not fit into its group's share of the memory a page of its own.
    async fn end_at_cut(&self, page: &mut Held<Page>) -> Result<(), SubscriptionFailure> {
        let Some(cut) = page
            .subscriptions
            .iter()
            .position(|subscription| subscription.links_apart > 0)
        else {
            return Ok(());
        };
        let length = cut.max(1);
        page.more |= page.subscriptions.len() > length;
        page.subscriptions.truncate(length);
        if let Some(alone) = page.value.subscriptions.get_mut(cut) {
            page.memory = None;
            if let Some(whole) = self.find(&alone.id, Selection::All).await? {
                *alone = whole.value;
                page.memory = whole.memory;
            }
        }
        Ok(())
    }

    /// Fills in what is not stored: whether a subscription is suspended, and the current tails of streams, whose
    /// changes are not reported during a wake.
    async fn describe(&self, subscriptions: &mut [Subscription], consistency: Consistency) {
        for subscription in &mut *subscriptions {
            let is_held = subscription.config.is_webhook() && self.states.borrow().is_copy();
            let held = is_held.then(|| "the cluster is a copy, and sends no webhooks until it is promoted".to_owned());
            subscription.suspended = self.suspended(subscription).or(held);
            self.resolve_base_url(subscription);
            if let Ok(group) = self.router().control_group(&subscription.id) {
                subscription.check_attendance(group.remote.reported_now().steady.as_millis());
            }
        }
        // The positions of streams need a quorum.
        if consistency == Consistency::Eventual {
            return;
        }
        let links = subscriptions.iter().flat_map(|subscription| &subscription.links);
        let stale = links.filter(|(_, link)| link.seen.exists() && !link.watched && link.work.is_none());
        let stale: BTreeSet<String> = stale.map(|(stream, _)| stream.clone()).collect();
        // If a group is unavailable, keep the stored positions.
        let Ok(current) = self
            .positions(stale.into_iter().collect(), None, Policy::Required)
            .await
        else {
            return;
        };
        let current: BTreeMap<&String, &StreamPosition> = current.pairs().collect();
        for (stream, link) in subscriptions
            .iter_mut()
            .flat_map(|subscription| &mut subscription.links)
        {
            if let Some(current) = current
                .get(stream)
                .filter(|current| current.incarnation == link.seen.incarnation)
            {
                link.advance(current);
            }
        }
    }
}

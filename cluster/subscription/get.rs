//! Describes one subscription, or a page of them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Feature};
use weir_storage::subscriptions::Links;
use weir_subscription::{ListOptions, Page, Refusal, StreamPosition, Subscription};

use super::positions::Policy;
use super::{Service, ops};

impl Service {
    pub(super) async fn get(&self, id: &str) -> Result<Subscription, Refusal> {
        let mut subscription = self.load(id, Links::All).await?;
        self.describe(std::slice::from_mut(&mut subscription), Consistency::Linearizable)
            .await;
        Ok(subscription)
    }

    pub(super) async fn list_with(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Page, Refusal> {
        self.check("list")?;
        if options.linked_to.is_some() {
            self.require(Feature::SubscriptionOptions, "lists by stream")?;
        }
        let request = pb::ListRequest {
            prefix: prefix.to_owned(),
            after: after.map(ToOwned::to_owned),
            limit: limit as u64,
            eventual: options.consistency == Consistency::Eventual,
            with_expired: false,
        };
        let request = &request;
        let page = |group: std::sync::Arc<crate::group::Group>| async move {
            ops::list_subscriptions(&group, request.clone(), options.linked_to.as_ref()).await
        };
        let pages = self
            .router()
            .on_all(options.consistency, |groups| try_join_all(groups.into_iter().map(page)));
        let mut all = Page::merged(pages.await?, limit);
        // An eventual list may find one in a parent that lags, and in its child.
        all.subscriptions.dedup_by(|next, first| next.id == first.id);
        self.describe(&mut all.subscriptions, options.consistency).await;
        Ok(all)
    }

    /// Fills in what is not stored: whether a subscription is suspended, and the current tails of streams, whose
    /// changes are not reported during a wake.
    async fn describe(&self, subscriptions: &mut [Subscription], consistency: Consistency) {
        for subscription in &mut *subscriptions {
            subscription.suspended = self.suspended(subscription);
            self.resolve_base_url(subscription);
        }
        // The positions of streams need a quorum.
        if consistency == Consistency::Eventual {
            return;
        }
        let links = subscriptions.iter().flat_map(|subscription| &subscription.links);
        let stale = links.filter(|(_, link)| link.seen.exists() && !link.watched);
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

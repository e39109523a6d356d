//! Looks at streams during a wake. Nobody watches them then, so that a busy stream costs one note per wake. A worker's
//! last word comes with a look at them. Without such a word, the leader has to look.

use std::collections::BTreeMap;

use weir_subscription::{Action, Linked, Refusal, StreamPosition, StreamPositions, Subscription, Watching};

use super::Service;

impl Service {
    /// Whether a wake that is to be delivered again tells of a stream that is gone, or was created anew. If so, the
    /// subscription is told, and may have another wake, or none.
    pub(super) async fn is_outdated(&self, subscription: &Subscription) -> bool {
        if subscription.wake.as_ref().is_none_or(|wake| wake.deliveries == 0) {
            return false;
        }
        let looked = self.recheck(subscription, Linked::is_pending).await;
        let is_over = |(stream, now): &(&String, &StreamPosition)| {
            let link = subscription.links.get(*stream);
            now.gone || link.is_some_and(|link| link.seen.incarnation < now.incarnation)
        };
        let over = looked.pairs().filter(is_over);
        let over: StreamPositions = over.map(|(stream, now)| (stream.clone(), *now)).collect();
        !over.streams.is_empty() && self.tell_of(subscription, over).await.is_ok()
    }

    /// Tells a subscription how its streams are, before a wake ends without its worker's word: the next one tells of
    /// them.
    pub(super) async fn refresh_links(&self, subscription: &Subscription) {
        let looked = self.recheck(subscription, |_| true).await;
        let differs = |(stream, now): &(&String, &StreamPosition)| {
            let link = subscription.links.get(*stream);
            link.is_some_and(|link| link.seen.differs(now))
        };
        let moved = looked.pairs().filter(differs);
        let moved: StreamPositions = moved.map(|(stream, now)| (stream.clone(), *now)).collect();
        if !moved.streams.is_empty()
            && let Err(refusal) = self.tell_of(subscription, moved).await
        {
            tracing::debug!(subscription = subscription.id, %refusal, "the next wake tells of streams as they were");
        }
    }

    async fn recheck(&self, subscription: &Subscription, wanted: impl Fn(&Linked) -> bool) -> StreamPositions {
        let links = subscription.links.iter();
        let links = links.filter(|(_, link)| !link.watched && wanted(link));
        // Others wait for the end of this round, so it does not wait for the same group again and again.
        let is_silent = |stream: &str| {
            self.group_of(stream)
                .is_some_and(|group| self.unseen_groups.has(&group))
        };
        let links = links.filter(|(stream, _)| !is_silent(stream));
        let links: BTreeMap<String, Linked> = links.map(|(stream, link)| (stream.clone(), link.clone())).collect();
        self.look_where_possible((&subscription.id, subscription.number), links)
            .await
    }

    async fn tell_of(&self, subscription: &Subscription, moved: StreamPositions) -> Result<(), Refusal> {
        let watching = Watching {
            number: subscription.number,
            set: StreamPositions::default(),
            moved,
        };
        self.command(&subscription.id, Action::Watching(watching))
            .await
            .map(drop)
    }
}

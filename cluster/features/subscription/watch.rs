//! Sets and removes watches in the groups of streams.

use futures_util::{StreamExt as _, stream};
use weir_subscription::{
    Action, Notification, Response, StreamPosition, Subscription, SubscriptionFailure, Watched, Watcher, Watching,
};

use super::Service;
use super::pattern::is_gone;
use super::positions::name_of;
use crate::base::limits::{SUBSCRIPTION_STEPS_IN_FLIGHT, UNWATCH_TIMEOUT};

fn watcher(subscription: &Subscription, seen: StreamPosition) -> Watcher {
    Watcher {
        id: subscription.id.clone(),
        number: subscription.number,
        seen,
        matched: None,
        stays: subscription.config.is_worker,
    }
}

impl Service {
    /// Watches streams from these positions, and records the results in the subscription.
    pub(super) async fn watch(
        &self,
        subscription: &Subscription,
        streams: Vec<(String, StreamPosition)>,
        concurrency: usize,
    ) -> Result<(), SubscriptionFailure> {
        let watches = stream::iter(streams).map(async |(stream, known)| {
            let result = self.watch_one(subscription, &stream, known.clone()).await;
            (stream, known, result)
        });
        let results: Vec<_> = watches.buffer_unordered(concurrency).collect().await;
        let mut set = Vec::new();
        let mut moved = Vec::new();
        let mut failure = Ok(());
        for (stream, known, result) in results {
            match result {
                Ok(None) => set.push((stream, known)),
                Ok(Some(current)) => moved.push((stream, current)),
                Err(refusal) => failure = Err(refusal),
            }
        }
        if set.is_empty() && moved.is_empty() {
            return failure;
        }
        let watching = Watching {
            number: subscription.number,
            set: set.iter().cloned().collect(),
            moved: moved.into_iter().collect(),
        };
        let unlinks = subscription.unlinks;
        let action = Action::Watched(Watched { watching, unlinks });
        let recorded = self.command(&subscription.id, action).await;
        if recorded.as_ref().is_err_and(is_gone) {
            self.unwatch(subscription, set).await;
        }
        recorded?;
        failure
    }

    /// Sets one watch. If the stream has already moved past `known`, returns its current position instead.
    pub(super) async fn watch_one(
        &self,
        subscription: &Subscription,
        stream: &str,
        known: StreamPosition,
    ) -> Result<Option<StreamPosition>, SubscriptionFailure> {
        let watch = Action::Watch(watcher(subscription, known));
        Ok(match self.stream_command(stream, watch).await? {
            Response::Moved(current) => Some(current),
            _ => None,
        })
    }

    /// Removes watches on a best-effort basis. The subscription must not watch the same positions again, as the new
    /// watches could be removed too.
    pub(super) async fn unwatch(&self, subscription: &Subscription, streams: Vec<(String, StreamPosition)>) {
        let removed =
            stream::iter(streams).for_each_concurrent(SUBSCRIPTION_STEPS_IN_FLIGHT, async |(stream, seen)| {
                let notification = Notification {
                    stream: stream.clone(),
                    watchers: vec![watcher(subscription, seen.clone())],
                    seen,
                    // Other subscriptions may be watching the stream.
                    is_whole: false,
                    kept: Vec::new(),
                };
                if let Err(refusal) = self.stream_command(&stream, Action::Settle(notification)).await {
                    tracing::debug!(%refusal, "removing a watch failed; the stream's next change will remove it");
                }
            });
        if tokio::time::timeout(UNWATCH_TIMEOUT, removed).await.is_err() {
            tracing::debug!(
                subscription = subscription.id,
                "removing watches timed out; their streams' next changes will remove them"
            );
        }
    }

    async fn stream_command(&self, stream: &str, action: Action) -> Result<Response, SubscriptionFailure> {
        let slot = weir_protocol::slot::of_name(name_of(stream)?.as_str());
        self.propose_to(slot, super::ops::command(stream, action)).await
    }
}

//! Delivers change notifications to subscriptions. A notification is kept until all its watchers have received it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt as _, stream};
use weir_subscription::{Action, Notification, Notify, Pattern, Response, SubscriptionFailure, Watcher};

use super::pattern::is_gone;
use super::{Service, ops};
use crate::base::limits::{NOTIFICATIONS_PER_ROUND, NOTIFIES_IN_FLIGHT, SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE};
use crate::replication::group::Group;

impl Service {
    /// Delivers the group's notifications, except to groups that are backing off. Returns the delay until the next
    /// round.
    pub(super) async fn relay(&self, group: &Group) -> Result<Duration, SubscriptionFailure> {
        let routing = self.router().context().routing.now();
        let backoffs = Arc::clone(&self.notify_backoffs);
        let may_notify = move |id: &str| {
            !routing
                .control_group(id)
                .is_some_and(|group| backoffs.is_waiting(&group))
        };
        // Streams take turns. Otherwise a backlog would hold up all streams with later names.
        let first = self.relay_cursors.lock().remove(&group.id());
        let began_midway = first.is_some();
        let notifications = ops::notifications(group, first.unwrap_or_default(), may_notify).await?;
        let last_of_full_round = notifications.get(NOTIFICATIONS_PER_ROUND - 1);
        if let Some(last) = last_of_full_round {
            self.relay_cursors.lock().insert(group.id(), last.stream.clone());
        }
        let is_cut = |notification: &Notification| !notification.is_whole && !notification.watchers.is_empty();
        let more = began_midway || last_of_full_round.is_some() || notifications.iter().any(is_cut);
        let concurrency = NOTIFIES_IN_FLIGHT / notifications.len().max(1);
        let deliveries = notifications
            .into_iter()
            .map(|notification| self.fan_out(group, notification, concurrency));
        let all_notified: Vec<bool> = join_all(deliveries).await.into_iter().collect::<Result<_, _>>()?;
        Ok(if more {
            Duration::ZERO
        } else if all_notified.contains(&false) {
            SUBSCRIPTION_PAUSE
        } else {
            SUBSCRIPTION_INTERVAL
        })
    }

    /// Delivers one subscription's outstanding notifications from all groups, so that a claim sees every acknowledged
    /// append. Returns their streams.
    pub(super) async fn catch_up(&self, id: &str) -> Result<Vec<String>, SubscriptionFailure> {
        let read = |group: Arc<Group>| async move {
            Ok::<_, weir_protocol::Fault>((ops::notifications_for(&self.client, &group, id).await?, group))
        };
        let reads = self
            .router()
            .on_all(&self.client, weir_protocol::Consistency::Linearizable, |groups| {
                try_join_all(groups.into_iter().map(read))
            });
        let deliveries = reads.await?.into_iter().map(|(outstanding, group)| async move {
            let mut streams = Vec::new();
            for notification in outstanding.unwrap_or_default().notes {
                for watcher in &notification.watchers {
                    self.notify(&group, &notification, watcher).await?;
                }
                streams.push(notification.stream);
            }
            Ok::<_, SubscriptionFailure>(streams)
        });
        Ok(try_join_all(Vec::from_iter(deliveries)).await?.concat())
    }

    /// Notifies the watchers, and removes the watches of those that were reached. Returns whether all were.
    async fn fan_out(
        &self,
        group: &Group,
        mut notification: Notification,
        concurrency: usize,
    ) -> Result<bool, SubscriptionFailure> {
        if weir_mutant::is(weir_mutant::Mutant::ForgetNoteEarly) {
            self.propose(group, &notification.stream, Action::Settle(notification.clone()))
                .await?;
        }
        let change = &notification;
        let deliver = |index: usize| async move {
            let watcher = &change.watchers[index];
            let result = self.notify(group, change, watcher).await;
            let target_group = self.router().control_group(&watcher.id)?.id();
            match &result {
                Ok(_) => self.notify_backoffs.clear(&target_group),
                Err(refusal) => self.notify_backoffs.fail(target_group, refusal),
            }
            result
        };
        let deliveries = stream::iter(0..change.watchers.len())
            .map(deliver)
            .buffered(concurrency);
        let results = deliveries.collect::<Vec<_>>().await;
        let count = notification.watchers.len();
        // The results are in the order of the watchers.
        for (watcher, result) in std::mem::take(&mut notification.watchers).into_iter().zip(results) {
            if let Ok(is_kept) = result {
                notification.kept.extend(is_kept.then_some(watcher.number));
                notification.watchers.push(watcher);
            }
        }
        let all_notified = notification.watchers.len() == count;
        notification.is_whole &= all_notified;
        if all_notified || !notification.watchers.is_empty() {
            let stream = notification.stream.clone();
            self.propose(group, &stream, Action::Settle(notification)).await?;
        }
        Ok(all_notified)
    }

    /// Returns whether the subscription keeps its watch.
    async fn notify(
        &self,
        group: &Group,
        notification: &Notification,
        watcher: &Watcher,
    ) -> Result<bool, SubscriptionFailure> {
        let change = Notify {
            number: watcher.number,
            stream: notification.stream.clone(),
            seen: notification.seen.clone(),
            is_match: watcher.matched.is_some(),
        };
        match self.command(&watcher.id, Action::Notify(change)).await {
            Err(refusal) if is_gone(&refusal) => match &watcher.matched {
                // The subscription was deleted, but its pattern was left behind.
                Some(pattern) => {
                    let pattern = Pattern {
                        id: watcher.id.clone(),
                        number: watcher.number,
                        pattern: pattern.clone(),
                        wake_stream: None,
                    };
                    self.propose(group, "", Action::DropPattern(pattern))
                        .await
                        .map(|_| false)
                }
                None => Ok(false),
            },
            result => Ok(result? == Response::KeepsWatch(true)),
        }
    }
}

//! Removes the traces of deleted streams and subscriptions from a group's subscription records, for an erasure.
//!
//! Normal operation removes most of them. But a pending link is not watched, and stays until its wake ends, which a failing
//! receiver or a missing worker delays indefinitely. And a delete removes its watches and patterns only on a best-effort basis.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, sleep};
use weir_budget::Held;
use weir_protocol::Consistency;
use weir_storage::contract::Storage;
use weir_storage::features::subscriptions::{self, Queue, QueueEntry, Selection};
use weir_subscription::{
    Acknowledge, Action, Code, Linked, Nothing, Notification, Refusal, StreamPositions, Subscription,
    SubscriptionFailure, Watching,
};

use super::pattern::is_gone;
use super::positions::Policy;
use super::{Service, ops};
use crate::base::limits::{COUNT_PAGE_ENTRIES, SUBSCRIPTION_PAUSE, SUBSCRIPTION_STEPS_IN_FLIGHT};
use crate::replication::group::Group;

/// How long to wait for the end of a wake that no worker holds. Then it is replaced by a new one.
const UNCLAIMED_WAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a worker may keep its wake. Longer than the default lease.
const CLAIMED_WAKE_TIMEOUT: Duration = Duration::from_secs(40);

/// One command notifies a subscription that streams are gone, and another one ends its wake.
const STEPS: u32 = 2;

impl Service {
    /// Removes the traces from one group. Its notifications of deleted streams must have been delivered.
    pub(crate) async fn forget_deleted(&self, group: &Group) -> Result<(), SubscriptionFailure> {
        self.forget_subscriptions(group).await?;
        self.forget_links(group).await?;
        let began = Instant::now();
        let mut first_failure: Result<(), SubscriptionFailure> = Ok(());
        let mut ids = ops::ids(group, None).await?;
        while let Some(last) = ids.last().cloned() {
            let steps = stream::iter(ids).map(|id| self.forget_all_streams(group, id, began));
            let results: Vec<_> = steps.buffer_unordered(SUBSCRIPTION_STEPS_IN_FLIGHT).collect().await;
            if first_failure.is_ok() {
                first_failure = results.into_iter().collect();
            }
            ids = ops::ids(group, Some(&last)).await?;
        }
        first_failure
    }

    /// Removes the links that deleted subscriptions have left. Such a subscription is due until the last one is gone.
    async fn forget_links(&self, group: &Group) -> Result<(), SubscriptionFailure> {
        let mut after = String::new();
        loop {
            let is_next = move |(at, id): &QueueEntry| *at > 0 || *id > after;
            let Some((0, id)) = ops::queued(group, Queue::Upkeep, 1, is_next).await?.pop() else {
                return Ok(());
            };
            while self.find(&id, Selection::Head).await?.is_none() {
                match self.propose(group, &id, Action::Expire(Nothing {})).await {
                    Err(SubscriptionFailure::StillDeleting) => {}
                    Err(refusal) if !is_gone(&refusal) => return Err(refusal),
                    _ => break,
                }
            }
            after = id;
        }
    }

    async fn forget_all_streams(&self, group: &Group, id: String, began: Instant) -> Result<(), SubscriptionFailure> {
        let mut after = String::new();
        while let Some(page) =
            ops::subscription(&self.client, group, &id, Selection::After(after), Consistency::Eventual).await?
        {
            let last = page.links.keys().next_back().cloned();
            self.forget_streams(page, began).await?;
            let Some(last) = last else { break };
            after = last;
        }
        Ok(())
    }

    /// Removes the watches and patterns of subscriptions that do not exist.
    async fn forget_subscriptions(&self, group: &Group) -> Result<(), SubscriptionFailure> {
        let mut next = Some(String::new());
        while let Some(from) = next {
            let read = move |store: &dyn Storage| subscriptions::registrations(store, &from, COUNT_PAGE_ENTRIES);
            let page = group.reader.read_after_barrier(read).await?;
            let pattern_owners = page.patterns.iter().map(|pattern| (pattern.id.clone(), pattern.number));
            let watch_owners = page
                .watches
                .iter()
                .map(|(_, watcher)| (watcher.id.clone(), watcher.number));
            let deleted = self.deleted_among(pattern_owners.chain(watch_owners).collect()).await?;
            let mut removals = Vec::new();
            for pattern in page.patterns {
                if deleted.contains(&(pattern.id.clone(), pattern.number)) {
                    removals.push((String::new(), Action::DropPattern(pattern)));
                }
            }
            for (stream, watcher) in page.watches {
                if deleted.contains(&(watcher.id.clone(), watcher.number)) {
                    let cancellation = Notification {
                        stream: stream.clone(),
                        seen: watcher.seen.clone(),
                        watchers: vec![watcher],
                        ..Notification::default()
                    };
                    removals.push((stream, Action::Settle(cancellation)));
                }
            }
            let remove =
                |(key, action): (String, Action)| async move { self.propose(group, &key, action).await.map(drop) };
            stream::iter(removals)
                .map(Ok)
                .try_for_each_concurrent(SUBSCRIPTION_STEPS_IN_FLIGHT, remove)
                .await?;
            next = page.next;
        }
        Ok(())
    }

    /// Returns those of the subscriptions that no longer exist. They are given by id and number.
    async fn deleted_among(
        &self,
        subscriptions: BTreeSet<(String, u64)>,
    ) -> Result<BTreeSet<(String, u64)>, SubscriptionFailure> {
        let check = |(id, number): (String, u64)| async move {
            let stored = self.find(&id, Selection::Head).await?;
            let is_deleted = stored.is_none_or(|stored| stored.number != number);
            Ok::<_, SubscriptionFailure>(is_deleted.then_some((id, number)))
        };
        let checked = stream::iter(subscriptions)
            .map(check)
            .buffer_unordered(SUBSCRIPTION_STEPS_IN_FLIGHT);
        Ok(checked.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    /// Returns once the subscription names none of the streams that were gone when this began.
    async fn forget_streams(
        &self,
        mut subscription: Held<Subscription>,
        began: Instant,
    ) -> Result<(), SubscriptionFailure> {
        let mut names = unconfirmed_names(&subscription);
        // The wake may name streams whose links are on other pages.
        if names.iter().any(|name| !subscription.links.contains_key(name)) {
            subscription.memory = None;
            let Some(current) = self
                .find(&subscription.id, Selection::Named(Vec::from_iter(names)))
                .await?
            else {
                return Ok(());
            };
            subscription = current;
            names = unconfirmed_names(&subscription);
        }
        for attempt in 1.. {
            let positions = self
                .positions(Vec::from_iter(names), Some(&subscription), Policy::Required)
                .await?;
            let gone = positions.pairs().filter(|(_, position)| !position.exists());
            let gone: StreamPositions = gone.map(|(name, position)| (name.clone(), position.clone())).collect();
            if gone.streams.is_empty() {
                break;
            }
            let id = subscription.id.clone();
            if attempt > STEPS && began.elapsed() >= CLAIMED_WAKE_TIMEOUT {
                let cause = if subscription.config.is_worker {
                    "its workers have not handled the delete"
                } else {
                    "a worker holds its wake"
                };
                let text = format!("the subscription '{id}' still refers to a deleted stream, because {cause}");
                return Err(Refusal::new(Code::AlreadyClaimed, text).into());
            }
            if let Some(action) = next_step(&subscription, &gone, began.elapsed())
                && let Err(refusal) = self.command(&id, action).await
                && !is_gone(&refusal)
                && refusal.code() != Code::Fenced
            {
                return Err(refusal);
            }
            sleep(SUBSCRIPTION_PAUSE).await;
            subscription.memory = None;
            let Some(current) = self.find(&id, Selection::Named(gone.streams.clone())).await? else {
                return Ok(());
            };
            names = unconfirmed_names(&current);
            let gone = BTreeSet::from_iter(gone.streams);
            names.retain(|name| gone.contains(name));
            subscription = current;
        }
        Ok(())
    }
}

/// The streams that a subscription names although no client has given it their names, and of whose deletion it may not be
/// notified.
fn unconfirmed_names(subscription: &Subscription) -> BTreeSet<String> {
    let is_unconfirmed = |link: &Linked| !link.watched || link.is_pending() || link.seen.gone;
    let links = subscription.links.iter().filter(|(_, link)| is_unconfirmed(link));
    let mut names = BTreeSet::from_iter(links.map(|(name, _)| name.clone()));
    names.extend(subscription.wake.iter().map(|wake| wake.stream.clone()));
    names.insert(subscription.resume_at.clone());
    names.retain(|name| !name.is_empty() && !subscription.links.get(name).is_some_and(|link| link.explicit));
    names
}

/// The next command that removes the streams that are `gone` from a subscription. `None` if the caller must wait.
fn next_step(subscription: &Subscription, gone: &StreamPositions, waited: Duration) -> Option<Action> {
    let is_recorded_as_existing = |name: &String| subscription.links.get(name).is_some_and(|link| link.seen.exists());
    match &subscription.wake {
        Some(wake) if !gone.streams.iter().any(is_recorded_as_existing) => {
            let may_end = wake.lease_until.is_none() && waited >= UNCLAIMED_WAKE_TIMEOUT;
            let end = Acknowledge {
                fence: subscription.fence(wake),
                done: true,
                // So that the command reads these links, however many others there are.
                seen: gone.clone(),
                is_callback: subscription.config.is_webhook(),
                ..Acknowledge::default()
            };
            may_end.then_some(Action::Acknowledge(end))
        }
        _ => Some(Action::Watching(Watching {
            number: subscription.number,
            set: StreamPositions::default(),
            moved: gone.clone(),
        })),
    }
}

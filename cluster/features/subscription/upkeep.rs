//! The leader's periodic work for subscriptions: setting watches, announcing wakes and expiring leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use weir_protocol::Consistency;
use weir_storage::features::subscriptions::{Queue, QueueEntry, REPAIR_ID, Selection};
use weir_subscription::{Action, Code, Nothing, Subscription, SubscriptionFailure};

use super::duties::until;
use super::pattern::{is_gone, pattern_of};
use super::recheck::Before;
use super::{Service, counters, ops};
use crate::base::limits::{
    SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, SUBSCRIPTION_STEPS_IN_FLIGHT, UPKEEP_PER_ROUND, WATCHES_IN_FLIGHT,
    WATCHES_PER_ROUND,
};
use crate::replication::group::Group;

impl Service {
    /// Processes the subscriptions that are due. Returns the delay until the next one is.
    pub(super) async fn upkeep(self: &Arc<Self>, group: &Group) -> Result<Duration, SubscriptionFailure> {
        let upkeep_backoffs = Arc::clone(&self.upkeep_backoffs);
        let scanning = Arc::clone(&self.scanning);
        let is_ready = move |(_, id): &QueueEntry| !upkeep_backoffs.is_waiting(id) && !scanning.lock().contains(id);
        let queue = ops::queued(group, Queue::Upkeep, UPKEEP_PER_ROUND, is_ready).await?;
        let now = group.host.now().steady.as_millis();
        let (due, later): (Vec<_>, Vec<_>) = queue.into_iter().partition(|(at, _)| *at <= now);
        let concurrency = (WATCHES_IN_FLIGHT / due.len().max(1)).max(SUBSCRIPTION_STEPS_IN_FLIGHT);
        let steps = due.iter().map(|entry| self.run_upkeep(group, entry, now, concurrency));
        let mut delay = match later.first() {
            Some((at, _)) => until(*at, now),
            None if due.len() == UPKEEP_PER_ROUND => Duration::ZERO,
            None => SUBSCRIPTION_INTERVAL,
        };
        let results = join_all(steps).await;
        for ((_, id), result) in due.iter().zip(results) {
            match result {
                Err(refusal) if !is_gone(&refusal) && refusal.code() != Code::Fenced => {
                    tracing::debug!(subscription = id, %refusal, "subscription upkeep failed; will retry");
                    self.upkeep_backoffs.fail(id.clone(), &refusal);
                    delay = delay.min(SUBSCRIPTION_PAUSE);
                }
                _ => self.upkeep_backoffs.clear(id),
            }
        }
        Ok(delay)
    }

    async fn run_upkeep(
        self: &Arc<Self>,
        group: &Group,
        (due_at, id): &QueueEntry,
        now: u64,
        concurrency: usize,
    ) -> Result<(), SubscriptionFailure> {
        if id.is_empty() {
            return self.propose(group, "", Action::TurnKeys(Nothing {})).await.map(drop);
        }
        if id == REPAIR_ID {
            return self.propose(group, "", Action::Repair(Nothing {})).await.map(drop);
        }
        let load = |selection| ops::subscription(&self.client, group, id, selection, Consistency::Eventual);
        // This works off links that wait for no watch, such as those of a deleted subscription.
        let work_off = async || match self.propose(group, id, Action::Expire(Nothing {})).await {
            // That is progress, so the next page needs no backoff.
            Err(SubscriptionFailure::StillDeleting) => Ok(()),
            result => result.map(drop),
        };
        let Some(mut subscription) = load(Selection::Unwatched).await? else {
            return work_off().await;
        };
        let mut duties = subscription.duties(now);
        let is_retry = duties.event && subscription.wake.as_ref().is_some_and(|wake| wake.deliveries > 0);
        if duties.expires || duties.watches_pending || is_retry {
            drop(subscription);
            let Some(active) = load(Selection::Active).await? else {
                return Ok(());
            };
            subscription = active;
            duties = subscription.duties(now);
        }
        if duties.expires {
            self.recheck(&subscription, Before::WakeEnds).await;
            self.command(id, Action::Expire(Nothing {})).await?;
            counters::expired();
            return Ok(());
        }
        if duties.watches_pending {
            let pending = subscription
                .links
                .iter()
                .filter(|(_, link)| link.is_pending() && !link.watched);
            let pending = pending.map(|(stream, link)| (stream.clone(), link.seen.clone()));
            let watched = self.watch(&subscription, pending.collect(), concurrency).await;
            return work_off().await.and(watched);
        }
        if duties.matches {
            self.scan_in_background(group.id(), &subscription);
        }
        // One step may fail on an unavailable group; the other still runs. The remaining watches are set in later rounds.
        let has_watches = !duties.watches.is_empty();
        let batch = duties.watches.into_iter().take(WATCHES_PER_ROUND).collect();
        let mut watched = self.watch(&subscription, batch, concurrency).await;
        if *due_at == 0 && (!has_watches || watched.is_err()) {
            watched = watched.and(work_off().await);
        }
        let announced = match &subscription.wake {
            Some(wake) if duties.event && !self.recheck(&subscription, Before::Delivery).await => {
                self.announce(&subscription, wake).await
            }
            _ => Ok(()),
        };
        watched?;
        announced
    }

    /// Links the streams that match a pattern. That may take minutes, for which the group's other subscriptions must not wait.
    fn scan_in_background(self: &Arc<Self>, group: u64, subscription: &Subscription) {
        let Some(pattern) = pattern_of(subscription) else {
            return;
        };
        if !self.scanning.lock().insert(pattern.id.clone()) {
            return;
        }
        let service = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(refusal) = service.register(&pattern).await
                && !is_gone(&refusal)
            {
                service.upkeep_backoffs.fail(pattern.id.clone(), &refusal);
            }
            service.scanning.lock().remove(&pattern.id);
            service.router().context().subscription_work.raise(group);
        });
    }
}

//! The leader's periodic work for subscriptions: setting watches, announcing wakes and expiring leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use weir_protocol::Consistency;
use weir_storage::subscriptions::{Links, Queue, QueueEntry, REPAIR_ID};
use weir_subscription::{Action, Code, Nothing, Refusal};

use super::duties::until;
use super::pattern::is_gone;
use super::recheck::Before;
use super::{Service, counters, ops};
use crate::group::Group;
use crate::limits::{SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, UPKEEP_PER_ROUND, WATCHES_PER_ROUND};

impl Service {
    /// Processes the subscriptions that are due. Returns the delay until the next one is.
    pub(super) async fn upkeep(&self, group: &Group) -> Result<Duration, Refusal> {
        let upkeep_backoffs = Arc::clone(&self.upkeep_backoffs);
        let is_ready = move |(_, id): &QueueEntry| !upkeep_backoffs.is_waiting(id);
        let queue = ops::queued(group, Queue::Upkeep, UPKEEP_PER_ROUND, is_ready).await?;
        let now = group.now().steady.as_millis();
        let (due, later): (Vec<_>, Vec<_>) = queue.into_iter().partition(|(at, _)| *at <= now);
        let steps = due.iter().map(|(_, id)| self.run_upkeep(group, id, now));
        let mut delay = match later.first() {
            Some((at, _)) => until(*at, now),
            None if due.len() == UPKEEP_PER_ROUND => Duration::ZERO,
            None => SUBSCRIPTION_INTERVAL,
        };
        let results = join_all(steps).await;
        for ((_, id), result) in due.iter().zip(results) {
            match result {
                Err(refusal) if !is_gone(&refusal) && refusal.code != Code::Fenced => {
                    tracing::debug!(subscription = id, %refusal, "subscription upkeep failed; will retry");
                    self.upkeep_backoffs.fail(id.clone(), &refusal);
                    delay = delay.min(SUBSCRIPTION_PAUSE);
                }
                _ => self.upkeep_backoffs.clear(id),
            }
        }
        Ok(delay)
    }

    async fn run_upkeep(&self, group: &Group, id: &str, now: u64) -> Result<(), Refusal> {
        if id.is_empty() {
            return self.propose(group, "", Action::TurnKeys(Nothing {})).await.map(drop);
        }
        if id == REPAIR_ID {
            return self.propose(group, "", Action::Repair(Nothing {})).await.map(drop);
        }
        let Some(subscription) = ops::subscription(group, id, Links::Active, Consistency::Eventual).await? else {
            return Ok(());
        };
        let duties = subscription.duties(now);
        if duties.expires {
            self.recheck(&subscription, Before::WakeEnds).await;
            self.command(id, Action::Expire(Nothing {})).await?;
            counters::expired();
            return Ok(());
        }
        // One step may fail on an unavailable group; the others still run.
        let matched = if duties.matches {
            self.register_pattern(&subscription).await
        } else {
            Ok(())
        };
        // The remaining watches are set in later rounds.
        let batch = duties.watches.into_iter().take(WATCHES_PER_ROUND).collect();
        let watched = self.watch(&subscription, batch).await;
        let announced = match &subscription.wake {
            Some(wake) if duties.event && !self.recheck(&subscription, Before::Delivery).await => {
                self.announce(&subscription, wake).await
            }
            _ => Ok(()),
        };
        matched?;
        watched?;
        announced
    }
}

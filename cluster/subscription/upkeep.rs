//! The duties of a subscription's leader: it sets watches, appends events and ends leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use weir_protocol::Consistency;
use weir_storage::subscriptions::{Links, Queue, QueueEntry, REPAIR_ID};
use weir_subscription::{Action, Code, Nothing, Refusal};

use super::duties::until;
use super::pattern::is_gone;
use super::recheck::Before;
use super::{Service, counters};
use crate::group::Group;
use crate::limits::{SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, UPKEEP_PER_ROUND, WATCHES_PER_ROUND};

impl Service {
    /// Looks after the subscriptions that are due. Returns how long it is until the next one is.
    pub(super) async fn upkeep(&self, group: &Group) -> Result<Duration, Refusal> {
        let held_up = Arc::clone(&self.held_up);
        let is_free = move |(_, id): &QueueEntry| !held_up.has(id);
        let queue = group.queued(Queue::Upkeep, UPKEEP_PER_ROUND, is_free).await?;
        let now = group.now().steady.as_millis();
        let (due, later): (Vec<_>, Vec<_>) = queue.into_iter().partition(|(at, _)| *at <= now);
        let looked_after = due.iter().map(|(_, id)| self.look_after(group, id, now));
        let mut pause = match later.first() {
            Some((at, _)) => until(*at, now),
            None if due.len() == UPKEEP_PER_ROUND => Duration::ZERO,
            None => SUBSCRIPTION_INTERVAL,
        };
        for ((_, id), result) in due.iter().zip(join_all(looked_after).await) {
            match result {
                Err(refusal) if !is_gone(&refusal) && refusal.code != Code::Fenced => {
                    tracing::debug!(subscription = id, %refusal, "a subscription is looked after later");
                    self.held_up.begin(id.clone(), &refusal);
                    pause = pause.min(SUBSCRIPTION_PAUSE);
                }
                _ => self.held_up.end(id),
            }
        }
        Ok(pause)
    }

    async fn look_after(&self, group: &Group, id: &str, now: u64) -> Result<(), Refusal> {
        if id.is_empty() {
            return group.command("", Action::TurnKeys(Nothing {})).await.map(drop);
        }
        if id == REPAIR_ID {
            return group.command("", Action::Repair(Nothing {})).await.map(drop);
        }
        let Some(subscription) = group.subscription(id, Links::Active, Consistency::Eventual).await? else {
            return Ok(());
        };
        let duties = subscription.duties(now);
        if duties.expires {
            self.recheck(&subscription, Before::WakeEnds).await;
            self.command(id, Action::Expire(Nothing {})).await?;
            counters::expired();
            return Ok(());
        }
        // Each may need a group that does not respond, and the others can be done all the same.
        let matched = if duties.matches {
            self.spread(&subscription).await
        } else {
            Ok(())
        };
        // The others follow in the next rounds.
        let some = duties.watches.into_iter().take(WATCHES_PER_ROUND).collect();
        let watched = self.watch(&subscription, some).await;
        let announced = match &subscription.wake {
            Some(wake) if duties.event && !self.recheck(&subscription, Before::Delivery).await => {
                self.announce(&subscription, wake).await
            }
            _ => Ok(()),
        };
        matched.and(watched).and(announced)
    }
}

//! Counts the subscriptions in each condition, for metrics. Only a group's leader counts, so none is counted twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use weir_protocol::Fault;
use weir_storage::contract::Storage;
use weir_storage::features::subscriptions;
use weir_subscription::Condition;

use super::Service;
use crate::base::limits::{COUNT_PAGE_ENTRIES, SUBSCRIPTION_COUNT_INTERVAL, SUBSCRIPTION_COUNT_PAUSES};
use crate::replication::group::Group;

/// How many subscriptions are in each condition, by its name.
pub(crate) type Conditions = BTreeMap<&'static str, u64>;

impl Service {
    /// Counts a group's subscriptions, and then pauses in proportion to the time that this took.
    pub(super) async fn count_conditions(self: Arc<Self>, group: Arc<Group>) -> Duration {
        let began = Instant::now();
        if let Ok(counts) = count(&group).await {
            self.conditions.lock().insert(group.id(), counts);
        }
        sleep(began.elapsed() * SUBSCRIPTION_COUNT_PAUSES).await;
        SUBSCRIPTION_COUNT_INTERVAL
    }

    /// The last counts of the groups that this node leads, added up.
    pub(crate) fn conditions(&self) -> Conditions {
        let mut total: Conditions = Condition::ALL.iter().map(|each| (each.name(), 0)).collect();
        // A leader that is cut off would count the same subscriptions as its successor.
        let leads = |group: &Group| {
            group.host.leads()
                && group
                    .host
                    .local()
                    .is_some_and(|local| local.replica.observer.is_acknowledged())
        };
        for group in self.router().groups().iter().filter(|group| leads(group)) {
            for (condition, count) in self.conditions.lock().get(&group.id()).into_iter().flatten() {
                *total.entry(condition).or_default() += count;
            }
        }
        total
    }
}

async fn count(group: &Group) -> Result<Conditions, Fault> {
    let mut counts = Conditions::new();
    let mut next = Some(String::new());
    while let Some(from) = next {
        let now = group.host.now().steady.as_millis();
        let read = move |storage: &dyn Storage| subscriptions::conditions(storage, &from, COUNT_PAGE_ENTRIES, now);
        let (conditions, rest) = group.host.read_store(read).await?;
        for condition in conditions {
            *counts.entry(condition.name()).or_default() += 1;
        }
        next = rest;
    }
    Ok(counts)
}

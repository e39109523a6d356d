//! A leader's background work for its group's subscriptions.

use std::sync::Arc;
use std::time::Duration;

use weir_consensus::raft::rest;
use weir_storage::features::subscriptions;

use super::{Service, counters, ops};
use crate::base::background::{Duty, Supervisor};
use crate::base::limits::{SUBSCRIPTION_COUNT_INTERVAL, SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE};
use crate::replication::group::Group;

/// Each kind of work has its own rounds, so a slow one delays no other.
#[derive(Debug, Clone, Copy)]
enum Task {
    Relay,
    Upkeep,
    Webhooks,
}

/// Starts the background work.
pub(crate) fn spawn(service: &Arc<Service>, supervisor: &Supervisor) {
    let router = service.router();
    for (task, name) in [
        (Task::Relay, "subscription-relay"),
        (Task::Upkeep, "subscription-upkeep"),
        (Task::Webhooks, "webhooks"),
    ] {
        let duty = Duty::every(SUBSCRIPTION_INTERVAL, name).and_on(&router.context().subscription_work);
        let service = Arc::clone(service);
        router.spawn_for_leaders(supervisor, duty, move |group| {
            if !ops::may_have_subscription_work(&group) {
                return None;
            }
            Some(Arc::clone(&service).round(group, task))
        });
    }
    let duty = Duty::every(SUBSCRIPTION_COUNT_INTERVAL, "subscription-count");
    let shared = Arc::clone(service);
    router.spawn_for_leaders(supervisor, duty, move |group| {
        Some(Arc::clone(&shared).count_conditions(group))
    });
    supervisor.spawn("subscription-failures", Arc::clone(service), count_failures);
}

async fn count_failures(service: Arc<Service>) {
    loop {
        // Counting also prunes old entries.
        service.position_backoffs.count();
        counters::failing(service.notify_backoffs.count() + service.upkeep_backoffs.count());
        rest(SUBSCRIPTION_INTERVAL).await;
    }
}

impl Service {
    /// Runs one task, and returns the delay until its next run.
    async fn round(self: Arc<Self>, group: Arc<Group>, task: Task) -> Duration {
        // Unlike the task's own reads, this one holds none of the node's read permits while a store hangs.
        if group.host.peek(subscriptions::has_work).await == Some(false) {
            return SUBSCRIPTION_INTERVAL;
        }
        let done = match task {
            Task::Relay => self.relay(&group).await,
            Task::Upkeep => self.upkeep(&group).await,
            Task::Webhooks => self.post_due(&group).await,
        };
        done.unwrap_or_else(|refusal| {
            tracing::debug!(group = group.id(), ?task, %refusal, "subscription background task failed");
            SUBSCRIPTION_PAUSE
        })
    }
}

/// The time until `at` on the steady clock.
pub(super) fn until(at: u64, now: u64) -> Duration {
    Duration::from_millis(at.saturating_sub(now))
}

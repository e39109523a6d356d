//! Pull workers. When the load ends, they work off what is pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::wake::Wake;
use super::{Shared, Subscription, subscriptions};
use crate::history::{Failure, From, Op};
use crate::workload::Worker;

/// How long workers go on after the end of the load, while something is pending.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(40);

/// Pause between two rounds of that.
const DRAIN_PAUSE: Duration = Duration::from_millis(100);

/// How long after the last write a new stream may still be unlinked: workers cannot wait for a link that they do not see.
const LINK_GRACE: Duration = Duration::from_secs(2);

/// One client.
pub(super) async fn work(mut worker: Worker, shared: &Shared) {
    let all: Vec<&Subscription> = subscriptions(&worker).collect();
    let mut puller = Puller::default();
    while worker.turn().await {
        if worker.rng.u32(..4) == 0 {
            worker.turn_somewhere();
        }
        if let Some(subscription) = worker.rng.choice(&all) {
            puller.serve(&mut worker, subscription, false).await;
        }
    }
    let end = Instant::now() + DRAIN_TIMEOUT;
    let mut written_at = Instant::now();
    while !shared.is_done.load(Ordering::Relaxed) && Instant::now() < end {
        worker.turn_somewhere();
        if shared.writers.load(Ordering::Relaxed) > 0 {
            written_at = Instant::now();
        }
        let checking = shared.checking.try_lock();
        let mut is_done = checking.is_ok() && written_at.elapsed() >= LINK_GRACE;
        for subscription in &all {
            puller.serve(&mut worker, subscription, true).await;
            is_done = is_done && is_worked_off(&mut worker, subscription).await;
        }
        if is_done {
            shared.is_done.store(true, Ordering::Relaxed);
        }
        drop(checking);
        sleep(DRAIN_PAUSE).await;
    }
}

#[derive(Default)]
struct Puller {
    /// The subscriptions that certainly exist.
    created: BTreeSet<&'static str>,
    /// Where it goes on reading each wake stream.
    events: BTreeMap<&'static str, u64>,
    /// Subscriptions with events on which it has not acted yet.
    called: BTreeSet<&'static str>,
}

impl Puller {
    /// Claims the subscription's wake, if there is one, and works on it.
    async fn serve(&mut self, worker: &mut Worker, subscription: &'static Subscription, is_careful: bool) {
        let name = subscription.name;
        if !self.created.contains(name) {
            if !subscription.create(worker).await {
                return;
            }
            self.created.insert(name);
        }
        if subscription.is_webhook {
            return;
        }
        if subscription.waits_for_events {
            self.hear(worker, name).await;
            if !self.called.contains(name) {
                return;
            }
        }
        let claim = Op::Claim {
            subscription: name.to_owned(),
        };
        let claimed = worker.perform(claim).await;
        if claimed.as_ref().err().is_none_or(Failure::is_definite) {
            self.called.remove(name);
        }
        if let Some(told) = claimed.ok().and_then(|answer| answer.told) {
            let wake = Wake {
                subscription: name.to_owned(),
                told,
                is_posted: false,
            };
            wake.work(worker, is_careful).await;
        }
    }

    /// Reads new events of the wake stream.
    async fn hear(&mut self, worker: &mut Worker, name: &'static str) {
        let from = self.events.get(name).copied().map_or(From::Start, From::At);
        let op = Op::Events {
            subscription: name.to_owned(),
            from,
        };
        let Ok(answer) = worker.perform(op).await else {
            return;
        };
        if let Some(next) = answer.next {
            self.events.insert(name, next);
        }
        if answer.told.is_some_and(|told| !told.events.is_empty()) {
            self.called.insert(name);
        }
    }
}

/// Whether the cursors have reached the ends of all linked streams, as the streams themselves have them.
async fn is_worked_off(worker: &mut Worker, subscription: &Subscription) -> bool {
    let op = Op::Inspect {
        subscription: subscription.name.to_owned(),
    };
    let Some(told) = worker.perform(op).await.ok().and_then(|answer| answer.told) else {
        return false;
    };
    if told
        .links
        .iter()
        .any(|link| link.tail.is_some_and(|tail| tail > link.acked))
    {
        return false;
    }
    for link in told.links {
        let head = worker.perform(Op::Head { stream: link.stream }).await;
        match head {
            Ok(answer) if answer.next.is_none_or(|tail| tail > link.acked) => return false,
            Err(failure) if !failure.is_definite() => return false,
            _ => {}
        }
    }
    true
}

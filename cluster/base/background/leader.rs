//! Work that runs in rounds for each group that this node leads. A group has one round of a duty at a time, so a slow group
//! delays no other, and a slow duty no other duty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use weir_consensus::raft::next_round;

use super::{Backoff, Supervisor, catch_panic, restart_delays};

/// A group, as far as scheduling needs it.
pub(crate) trait Leadership: Send + Sync + 'static {
    fn id(&self) -> u64;

    /// Whether this node leads it.
    fn leads(&self) -> bool;
}

/// When the rounds of one kind of work begin.
#[derive(Clone)]
pub(crate) struct Duty {
    name: &'static str,
    interval: Duration,
    /// Returns the end of an interval that begins now.
    next_round: fn(Duration) -> Instant,
    triggered: Arc<Listener>,
}

impl Duty {
    /// Rounds begin once per `interval`, unless the previous one still runs.
    pub(crate) fn every(interval: Duration, name: &'static str) -> Self {
        Self {
            name,
            interval,
            next_round: |interval| Instant::now() + interval,
            triggered: Arc::default(),
        }
    }

    /// Intervals end at the node's ticks.
    pub(crate) fn on_ticks(self) -> Self {
        Self { next_round, ..self }
    }

    /// Rounds also begin when `trigger` is raised. If one is running then, another follows it.
    pub(crate) fn and_on(self, trigger: &Trigger) -> Self {
        trigger.listeners.lock().push(Arc::clone(&self.triggered));
        self
    }
}

/// Signals that a group has work now.
#[derive(Default)]
pub(crate) struct Trigger {
    listeners: Mutex<Vec<Arc<Listener>>>,
}

#[derive(Default)]
struct Listener {
    groups: Mutex<BTreeSet<u64>>,
    raised: Notify,
}

impl Trigger {
    pub(crate) fn raise(&self, group: u64) {
        for listener in &*self.listeners.lock() {
            listener.groups.lock().insert(group);
            listener.raised.notify_one();
        }
    }
}

/// The rounds of one group.
#[derive(Default)]
struct Schedule {
    is_running: bool,
    /// When the next round begins. `None`: at the next interval or trigger.
    due: Option<Instant>,
    /// Set after a panic: the earliest start of the next round, and the delays for further panics.
    backoff: Option<(Instant, Backoff)>,
}

impl Schedule {
    fn request(&mut self, at: Instant) {
        let at = self.backoff.as_ref().map_or(at, |(until, _)| at.max(*until));
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    fn back_off(&mut self, now: Instant) {
        let mut delays = self.backoff.take().map_or_else(restart_delays, |(_, delays)| delays);
        let until = now + delays.next_delay();
        self.due = Some(until);
        self.backoff = Some((until, delays));
    }
}

impl Supervisor {
    /// Runs rounds of `duty` for the `groups` that this node leads. `round` returns `None` if a group has no work. A round
    /// returns the longest delay until the next one, and one that panics is repeated with backoff.
    pub(crate) fn spawn_for_leaders<G, F>(
        &self,
        duty: Duty,
        groups: impl Fn() -> Vec<Arc<G>> + Send + Sync + 'static,
        round: impl Fn(Arc<G>) -> Option<F> + Send + Sync + 'static,
    ) where
        G: Leadership,
        F: Future<Output = Duration> + Send + 'static,
    {
        let groups: Groups<G> = Box::new(groups);
        let round: Round<G> = Box::new(move |group| round(group).map(FutureExt::boxed));
        self.spawn_rounds(duty, groups, round);
    }

    /// Takes boxes, so that it is compiled once, and not once per duty.
    fn spawn_rounds<G: Leadership>(&self, duty: Duty, groups: Groups<G>, round: Round<G>) {
        self.spawn(duty.name, Arc::new((duty, groups, round)), |shared| async move {
            let (duty, groups, round) = &*shared;
            run(duty, groups, round).await;
        });
    }
}

type Groups<G> = Box<dyn Fn() -> Vec<Arc<G>> + Send + Sync>;
type Round<G> = Box<dyn Fn(Arc<G>) -> Option<BoxFuture<'static, Duration>> + Send + Sync>;

async fn run<G: Leadership>(duty: &Duty, groups: &Groups<G>, round: &Round<G>) {
    let mut rounds: JoinSet<(u64, Option<Duration>)> = JoinSet::new();
    let mut schedules: BTreeMap<u64, Schedule> = BTreeMap::new();
    let mut next_interval = (duty.next_round)(duty.interval);
    loop {
        let idle = schedules.values().filter(|schedule| !schedule.is_running);
        let wake_at = idle.filter_map(|schedule| schedule.due).fold(next_interval, Ord::min);
        tokio::select! {
            biased;
            // Rounds catch their panics, and are cancelled only with this task.
            Some(Ok((group, delay))) = rounds.join_next() => {
                let schedule = schedules.entry(group).or_default();
                schedule.is_running = false;
                if let Some(delay) = delay {
                    schedule.backoff = None;
                    if delay < duty.interval {
                        schedule.request(Instant::now() + delay);
                    }
                } else {
                    schedule.back_off(Instant::now());
                }
            }
            () = duty.triggered.raised.notified() => {}
            () = sleep_until(wake_at) => {}
        }
        let now = Instant::now();
        let has_interval_ended = now >= next_interval;
        if has_interval_ended {
            next_interval = (duty.next_round)(duty.interval);
        }
        let triggered = std::mem::take(&mut *duty.triggered.groups.lock());
        for group in groups() {
            let id = group.id();
            let schedule = schedules.entry(id).or_default();
            if triggered.contains(&id) || (has_interval_ended && !schedule.is_running) {
                schedule.request(now);
            }
            if schedule.is_running {
                continue;
            }
            let due = schedule.due.take_if(|due| *due <= now);
            if due.is_none() || !group.leads() {
                continue;
            }
            if let Some(round) = round(group) {
                let name = duty.name;
                schedule.is_running = true;
                rounds.spawn(async move { (id, catch_panic(name, round).await.ok()) });
            }
        }
        // A schedule that is still due belongs to a group that no longer exists.
        schedules.retain(|_, schedule| schedule.is_running || schedule.due.is_none_or(|due| due > now));
    }
}

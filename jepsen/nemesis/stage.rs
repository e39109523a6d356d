//! The timing of faults, the choice of nodes, and the recording.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::history::{Fault, Observation, Recorder, Stage as End};
use crate::net::Counts;

/// Minimum pause between two faults. The pause is about a third of the previous fault's duration.
const QUIET: Duration = Duration::from_millis(700);

/// Interval for polling a condition.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Duration of a fault that leaves a majority, in milliseconds.
const LONG_MS: RangeInclusive<u64> = 2500..=5000;

/// Duration of a fault that leaves no majority, in milliseconds.
const SHORT_MS: RangeInclusive<u64> = 800..=2500;

/// The state that all nemeses share.
pub(crate) struct Stage {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) rng: Rng,
    pub(super) recorder: Recorder,
    stop: watch::Receiver<bool>,
    deadline: Instant,
    next_id: u64,
    /// Replicas per group.
    replication: u32,
    /// Nodes with files that the harness damaged. They may refuse to start.
    pub(crate) spoiled: BTreeSet<u32>,
    /// Whether the run has one nemesis and no splits, so that nothing else moves leaders.
    pub(crate) has_single_cause: bool,
}

/// A fault in progress.
pub(crate) struct Open {
    fault: Fault,
    counts: Counts,
}

impl Stage {
    /// Allows faults until `deadline`, or until `stop` becomes true.
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        recorder: Recorder,
        seed: u64,
        stop: watch::Receiver<bool>,
        deadline: Instant,
        replication: u32,
    ) -> Self {
        Self {
            cluster,
            rng: Rng::with_seed(seed),
            recorder,
            stop,
            deadline,
            next_id: 1,
            replication,
            spoiled: BTreeSet::new(),
            has_single_cause: false,
        }
    }

    /// Whether the time for faults is over.
    pub(crate) fn is_over(&self) -> bool {
        *self.stop.borrow() || Instant::now() >= self.deadline
    }

    /// Postpones the deadline if the next fault could not begin and last before it.
    pub(crate) fn make_time(&mut self) {
        self.deadline = self
            .deadline
            .max(Instant::now() + Duration::from_millis(*LONG_MS.end()));
    }

    /// Records what was seen of a node.
    pub(crate) fn observe(&self, id: u32, observation: Observation) {
        self.recorder.observe(id, observation);
    }

    /// Pauses after a fault that took this long.
    pub(crate) async fn quiet(&mut self, after: Duration) {
        let share = 0.2 + self.rng.f64() * 0.3;
        self.rest(after.mul_f64(share).max(QUIET)).await;
    }

    /// Polls a condition until it is true. Returns `false` after `limit`, or when the run is stopped. The deadline for
    /// faults does not matter here, because a fault in progress must be undone.
    pub(crate) async fn until(&self, limit: Duration, mut ask: impl AsyncFnMut() -> bool) -> bool {
        let began = Instant::now();
        loop {
            if ask().await {
                return true;
            }
            if began.elapsed() > limit || *self.stop.borrow() {
                return false;
            }
            sleep(ASK_EVERY).await;
        }
    }

    /// Waits for the duration of a fault. It is shorter if there is no majority.
    pub(crate) async fn last(&mut self, majority_lives: bool) {
        let range = if majority_lives { LONG_MS } else { SHORT_MS };
        let ms = self.rng.u64(range);
        self.rest(Duration::from_millis(ms)).await;
    }

    /// Waits, but not beyond the deadline.
    pub(crate) async fn rest(&mut self, time: Duration) {
        let left = self.deadline.saturating_duration_since(Instant::now());
        self.wait(time.min(left)).await;
    }

    /// Waits, unless the run is stopped.
    pub(crate) async fn wait(&mut self, time: Duration) {
        let stopped = async {
            // An error means that the sender is gone, so nobody can stop the run any more.
            if self.stop.wait_for(|stop| *stop).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = sleep(time) => {}
            () = stopped => {}
        }
    }

    /// Records the begin of a fault.
    pub(crate) fn begin(&mut self, name: &str, targets: Vec<String>) -> Open {
        let fault = Fault {
            id: self.next_id,
            name: name.to_owned(),
            stage: End::Begin,
            targets,
            effect: None,
            evidence: String::new(),
        };
        self.next_id += 1;
        self.recorder.fault(fault.clone());
        Open {
            fault,
            counts: self.cluster.rules.counts(),
        }
    }

    /// Records the end of a fault, and whether it had an effect.
    pub(crate) fn end(&self, open: Open, effect: bool, evidence: impl Into<String>) {
        self.recorder.fault(Fault {
            stage: End::End,
            effect: Some(effect),
            evidence: evidence.into(),
            ..open.fault
        });
    }

    /// The frames that the network has handled since the fault began.
    pub(crate) fn counts(&self, open: &Open) -> Counts {
        self.cluster.rules.counts().since(&open.counts)
    }

    /// Picks `count` of the nodes that formed the cluster, sorted.
    pub(crate) fn pick(&mut self, count: u32) -> Vec<u32> {
        let mut ids: Vec<u32> = (1..=self.cluster.size()).collect();
        self.rng.shuffle(&mut ids);
        ids.truncate(count as usize);
        ids.sort_unstable();
        ids
    }

    /// The largest number of nodes that leaves a majority.
    pub(crate) fn minority(&self) -> u32 {
        (self.cluster.size() - 1) / 2
    }

    /// The largest number of lost disks that every group can survive.
    pub(crate) fn expendable(&self) -> u32 {
        (self.replication - 1) / 2
    }

    /// Picks at most as many nodes as every group can lose. In half of the cases a leader is among them.
    pub(crate) async fn pick_expendable(&mut self) -> Vec<u32> {
        let count = self.rng.u32(1..=self.expendable().max(1));
        let mut ids = self.pick(count);
        if self.rng.bool()
            && let Some(leader) = self.a_leader().await
            && !ids.contains(&leader)
        {
            ids[0] = leader;
            ids.sort_unstable();
        }
        ids
    }

    /// Picks a node that leads some group, if there is one.
    pub(crate) async fn a_leader(&mut self) -> Option<u32> {
        let view = self.cluster.view().await.ok()?;
        let leaders: Vec<u32> = view.leaders().filter(|id| *id <= self.cluster.size()).collect();
        self.rng.choice(leaders)
    }
}

/// The names of nodes in reports.
pub(crate) fn names(ids: &[u32]) -> Vec<String> {
    ids.iter().map(|id| format!("n{id}")).collect()
}

//! Seeds with a cold tier: faults in each step of its work, and its invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use weir_cluster::TierOptions;

use crate::bucket::{Objects, SimBucket, Step, has_payload};
use crate::fault::Fault;
use crate::invariant::{Checked, violated};
use crate::node::{Machine, Order};
use crate::rng::Rng;

/// The steps, with the names that faults in them have.
const STEPS: [(Step, &str); 7] = [
    (Step::Sending, "tier-sending"),
    (Step::Stored, "tier-stored"),
    (Step::Verified, "tier-verified"),
    (Step::Read, "tier-read"),
    (Step::Deleting, "tier-deleting"),
    (Step::Deleted, "tier-deleted"),
    (Step::Listed, "tier-listed"),
];

/// How many steps of a seed get a fault. Each costs an election, in which little else happens.
const AMBUSHES: usize = 4;

/// How often the index is compared with the bucket, in milliseconds. A dead object stays much longer.
const CHECK_INTERVAL_MS: u64 = 25;

/// The bucket of a seed, and what is planned for it.
pub struct Tier {
    objects: Arc<Mutex<Objects>>,
    rng: Rng,
    after: Duration,
    /// The real wait is longer than most processes live under faults, so that hardly any delete would meet one.
    wait_for_copies: Option<Duration>,
    /// The percentage of requests that go wrong during the load.
    trouble: u64,
    /// From when on a fault waits for a step, in milliseconds after the start of the load.
    ambushes: Vec<(u64, Step, &'static str)>,
    /// A fault whose step has come, and when it strikes.
    aimed: Option<(u64, usize, &'static str)>,
    /// When an operator orders a recall or ends it, the last first.
    orders: Vec<(u64, bool)>,
    /// The highest index that each group has applied anywhere.
    applied: BTreeMap<u64, u64>,
}

impl Tier {
    /// Draws the plan. This uses its own generator, so that the seed's other faults stay the same.
    #[must_use]
    pub fn of(seed: u64, load_ms: u64) -> Self {
        let mut rng = Rng::of(seed, "tier");
        // Consecutive seeds cover all steps.
        let steps = STEPS
            .iter()
            .cycle()
            .skip(seed as usize % STEPS.len() * AMBUSHES)
            .take(AMBUSHES);
        let recall_ms = rng.between(load_ms / 3, load_ms);
        Self {
            objects: Arc::new(Mutex::new(Objects::new(seed))),
            after: Duration::from_millis(rng.between(50, 400)),
            wait_for_copies: Some(Duration::ZERO),
            trouble: *rng.pick(&[0, 10, 10, 30]),
            ambushes: steps
                .map(|(step, name)| (rng.below(load_ms / 2), *step, *name))
                .collect(),
            aimed: None,
            orders: if rng.chance(40) {
                vec![(recall_ms + rng.between(500, 3000), false), (recall_ms, true)]
            } else {
                Vec::new()
            },
            applied: BTreeMap::new(),
            rng,
        }
    }

    /// Leaves out the operator's recall, which would empty the bucket before a disaster, and lets deletes wait for copies.
    pub(crate) fn expect_disaster(&mut self) {
        self.wait_for_copies = None;
        self.orders.clear();
    }

    /// The keys of all objects with payload.
    pub(crate) fn objects(&self) -> Vec<String> {
        let objects = self.objects.lock();
        objects.stored.keys().filter(|key| has_payload(key)).cloned().collect()
    }

    /// Whether the bucket has dropped an upload or returned wrong bytes.
    pub(crate) fn has_lied(&self) -> bool {
        self.objects.lock().has_lied
    }

    /// The options of a node.
    #[must_use]
    pub fn options(&self, node: usize) -> TierOptions {
        let objects = Arc::clone(&self.objects);
        let mut options = TierOptions::new(Arc::new(SimBucket { objects, node }), self.after);
        options.grace = Duration::from_millis(400);
        options.wait_for_copies = self.wait_for_copies;
        options
    }

    /// Gives the orders that are due, and returns the fault that is, with its name. A delay of up to two round trips puts it
    /// anywhere between a request to the bucket and the application of the command that follows.
    pub fn look(
        &mut self,
        since_load_ms: u64,
        machines: &[Rc<Machine>],
        latency_ms: u64,
    ) -> Option<(Fault, &'static str)> {
        if let Some((_, recalls)) = self.orders.pop_if(|(at_ms, _)| *at_ms <= since_load_ms) {
            self.rng.pick(machines).ask(Order::Recall(recalls));
        }
        let objects = &mut *self.objects.lock();
        objects.trouble = self.trouble;
        for (node, step) in objects.steps.drain(..) {
            let waiting = self
                .ambushes
                .iter()
                .position(|(at_ms, wanted, _)| *at_ms <= since_load_ms && *wanted == step);
            if let Some(number) = waiting.filter(|_| self.aimed.is_none()) {
                let delay_ms = self.rng.below(2) * self.rng.below(4 * latency_ms);
                self.aimed = Some((since_load_ms + delay_ms, node, self.ambushes.remove(number).2));
            }
        }
        let (_, node, name) = self.aimed.take_if(|(at_ms, ..)| *at_ms <= since_load_ms)?;
        let others: Vec<usize> = (1..=machines.len()).filter(|other| *other != node).collect();
        let views = machines[node - 1]
            .looked_at()
            .map(|(probe, _)| probe.replicas())
            .unwrap_or_default();
        let led = views.iter().find(|view| view.leads && view.group != 0);
        let fault = match (self.rng.below(4), led.filter(|_| !others.is_empty())) {
            (0, Some(led)) => Fault::Transfer(led.group, *self.rng.pick(&others)),
            // The deposed leader goes on with its step, and still reaches the bucket.
            (1, Some(_)) => Fault::Partition(vec![node], others),
            (2, _) => Fault::PowerLoss(vec![node], 0),
            _ => Fault::Kill(vec![node]),
        };
        Some((fault, name))
    }

    /// Ends the bucket's faults. Returns how many of each kind there were.
    pub fn heal(&mut self) -> BTreeMap<&'static str, u64> {
        let objects = &mut *self.objects.lock();
        objects.trouble = 0;
        std::mem::take(&mut objects.counts)
    }

    /// Advances the bucket, and checks that it has every object to which a replica with the latest state refers.
    pub(crate) fn check(&mut self, now_ms: u64, machines: &[Rc<Machine>]) -> Checked {
        self.objects.lock().advance(now_ms);
        for (probe, _) in machines.iter().filter_map(|machine| machine.looked_at()) {
            for view in probe.replicas().iter().filter(|view| view.group != 0) {
                let (index, highest) = (
                    view.applied.map_or(0, |id| id.index),
                    self.applied.entry(view.group).or_default(),
                );
                *highest = index.max(*highest);
                if index < *highest || !now_ms.is_multiple_of(CHECK_INTERVAL_MS) {
                    continue;
                }
                let keys = probe.tier_keys(view.group).unwrap_or_default();
                if let Some(key) = keys.iter().find(|key| !self.objects.lock().stored.contains_key(*key)) {
                    return Err(violated(
                        "the bucket has what the index names",
                        format!("{key} is missing"),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Whether the bucket has only objects with extents: the dead ones and the orphans are deleted.
    #[must_use]
    pub fn is_tidy(&self, machines: &[Rc<Machine>]) -> bool {
        let mut live = BTreeSet::new();
        for (probe, _) in machines.iter().filter_map(|machine| machine.looked_at()) {
            for view in probe.replicas().iter().filter(|view| view.leads && view.group != 0) {
                live.extend(probe.tier_keys(view.group).unwrap_or_default());
            }
        }
        self.objects().iter().all(|key| live.contains(key))
    }
}

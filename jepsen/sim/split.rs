//! Seeds with splits: an operator who asks for one after the other, and faults in each of their steps.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use weir_cluster::Node;
use weir_cluster::meta::SplitStage;
use weir_cluster::meta::placement::ClusterSpace;
use weir_cluster::meta::plan::optional_moves;
use weir_storage::features::split::Phase;

use crate::fault::Fault;
use crate::node::{Machine, Order};
use crate::rng::Rng;
use crate::trace;

/// The steps, by the phase of the parent's leader and whether the child is active, with the names that faults in them have.
const STEPS: [(Phase, bool, &str); 7] = [
    (Phase::Converting, false, "split-converting"),
    (Phase::Copying, false, "split-copying"),
    (Phase::Sealed, false, "split-sealed"),
    (Phase::Fenced, false, "split-fenced"),
    (Phase::Fenced, true, "split-active"),
    (Phase::Dropping, true, "split-dropping"),
    (Phase::Aborted, false, "split-aborted"),
];

/// How many steps of a seed get a fault.
const AMBUSHES: usize = 3;

const MAX_GROUPS: u64 = 8;

/// The pause between two requests of the operator.
const PAUSE: Duration = Duration::from_millis(150);

/// How many groups the operator wants. 0 in a seed without splits.
pub type Goal = Rc<Cell<u64>>;

/// Asks a node for the goal, until the cluster has recorded it. That is refused during faults and upgrades.
pub(crate) async fn operate(goal: &Goal, node: &Node) {
    while goal.get() > 0 {
        tokio::time::sleep(PAUSE).await;
        let recorded = node.admin().control.states().borrow().splits().goal;
        if recorded < goal.get() {
            let told = node.admin().splits.split_to(goal.get()).await;
            trace::line(&format!("the cluster is to have {} groups: {told:?}", goal.get()));
        }
    }
}

/// The splits of a seed.
pub struct Splits {
    goal: Goal,
    rng: Rng,
    /// The steps that wait for a fault.
    ambushes: Vec<(Phase, bool, &'static str)>,
    /// A fault whose step has come: when it strikes, the parent, and its leader's node.
    aimed: Option<(u64, u64, usize, &'static str)>,
}

impl Splits {
    /// Draws the plan. This uses its own generator, so that the seed's other faults stay the same.
    #[must_use]
    pub fn of(seed: u64, groups: u64) -> Self {
        // Consecutive seeds cover all steps.
        let steps = STEPS.iter().cycle().skip(seed as usize % STEPS.len() * AMBUSHES);
        Self {
            goal: Rc::new(Cell::new(groups)),
            rng: Rng::of(seed, "splits"),
            ambushes: steps.take(AMBUSHES).copied().collect(),
            aimed: None,
        }
    }

    /// What the operator wants.
    #[must_use]
    pub fn goal(&self) -> Goal {
        Rc::clone(&self.goal)
    }

    /// Asks for one more group than any node knows.
    pub(crate) fn raise_goal(&self, machines: &[Rc<Machine>]) {
        for (probe, _) in machines.iter().filter_map(|machine| machine.looked_at()) {
            let groups = probe.meta_state().groups().len() as u64;
            self.goal.set(self.goal.get().max(groups + 1).min(MAX_GROUPS));
        }
    }

    /// Raises the goal once it is reached, and returns the fault that is due, with its name.
    pub fn look(
        &mut self,
        now_ms: u64,
        machines: &[Rc<Machine>],
        latency_ms: u64,
    ) -> Option<(Option<Fault>, &'static str)> {
        self.raise_goal(machines);
        for machine in machines {
            let Some((probe, _)) = machine.looked_at() else {
                continue;
            };
            let state = probe.meta_state();
            let Some(split) = state.splits().current.as_ref().filter(|_| self.aimed.is_none()) else {
                continue;
            };
            let leads = probe
                .replicas()
                .iter()
                .any(|view| view.group == split.parent.0 && view.leads);
            let step = (
                probe.split_phase(split.parent.0),
                matches!(split.stage, SplitStage::Active(_)),
            );
            let waiting = (self.ambushes.iter()).position(|(phase, is_active, _)| step == (Some(*phase), *is_active));
            if let Some(number) = waiting.filter(|_| leads) {
                let delay_ms = self.rng.below(2) * self.rng.below(4 * latency_ms);
                let name = self.ambushes.remove(number).2;
                self.aimed = Some((now_ms + delay_ms, split.parent.0, machine.number, name));
            }
        }
        let (_, parent, leader, name) = self.aimed.take_if(|(at_ms, ..)| *at_ms <= now_ms)?;
        Some((self.draw(parent, leader, machines), name))
    }

    /// `None` if a node gets an order instead.
    fn draw(&mut self, parent: u64, leader: usize, machines: &[Rc<Machine>]) -> Option<Fault> {
        let all = Vec::from_iter(1..=machines.len());
        let without = |node: usize| Vec::from_iter(all.iter().copied().filter(|other| *other != node));
        let follower = if all.len() > 1 {
            *self.rng.pick(&without(leader))
        } else {
            leader
        };
        Some(match self.rng.below(13) {
            // The parent may have dropped its data long before this node knows the child.
            10.. => {
                machines[self.rng.pick(&all) - 1].ask(Order::HoldRouting(500 + self.rng.below(4000)));
                return None;
            }
            0 | 1 => {
                machines[leader - 1].ask(Order::CancelSplits);
                return None;
            }
            2 => Fault::PowerLoss(all, self.rng.below(20)),
            3 => Fault::Full(*self.rng.pick(&all), 0),
            // It misses the fence, and its routing table grows old.
            4 if follower != leader => Fault::Partition(vec![follower], without(follower)),
            5 if follower != leader => Fault::Partition(vec![leader], without(leader)),
            6 => Fault::Transfer(parent, follower),
            7 => Fault::PowerLoss(vec![follower], self.rng.below(20)),
            _ => Fault::Kill(vec![leader]),
        })
    }

    /// Whether every node has all the groups that were asked for, and no split or move is in progress.
    #[must_use]
    pub fn have_ended(&self, machines: &[Rc<Machine>]) -> bool {
        machines.iter().all(|machine| {
            let state = machine.looked_at().map(|(probe, _)| probe.meta_state());
            state.is_some_and(|state| {
                state.groups().len() as u64 == self.goal.get()
                    && state.splits().current.is_none()
                    && state.moves() == 0
                    && optional_moves(&state, &ClusterSpace::default(), 1).is_empty()
            })
        })
    }
}

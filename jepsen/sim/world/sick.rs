//! Makes a leader sick, while a probe samples the service of every node.

use std::time::Duration;

use weir_jepsen::history::{self, Case, Leader, Stage};
use weir_jepsen::sick::{META_GROUP, NARROW_BYTES_PER_S, Probe, SLOW_LINK_DELAY, Sickness, is_balanced};

use super::{FORM_LIMIT_MS, World};
use crate::fault::Fault;
use crate::invariant::{Violation, violated};
use crate::network::{hide_refusals, node_name};
use crate::sick::strikes_meta_leader;
use crate::trace;

/// The time between two writes of a slow disk's journal.
const SLOW_DISK: Duration = Duration::from_millis(1000);

/// The same if all disks are slow.
const ALL_SLOW_DISKS: Duration = Duration::from_millis(500);

impl World {
    /// Lets a sickness begin, last and end.
    pub(super) fn sickness(&mut self, sickness: Sickness) -> Result<(), Violation> {
        self.until("all nodes are ready", FORM_LIMIT_MS, |world| {
            let is_at_rest = || sickness != Sickness::AllSlow || is_balanced(&world.leaders(), world.script.nodes());
            world.is_led() && world.are_all_ready() && is_at_rest()
        })?;
        let case = self.draw_case(sickness);
        let probe = self.start_probe(&case)?;
        self.alarms.expect_errors();
        self.last_id += 1;
        self.record_case(&case, Stage::Begin);
        for (is_active, time) in sickness.periods() {
            match is_active {
                true => self.make_sick(&case),
                false => self.cure(),
            }
            self.pass(time.as_millis() as u64)?;
        }
        probe.finish(self.leaders());
        self.cure();
        self.record_case(&case, Stage::End);
        Ok(())
    }

    fn are_all_ready(&self) -> bool {
        self.machines.iter().all(|machine| {
            let node = machine.node.borrow();
            node.as_ref().is_some_and(|node| node.admin().local.is_ready())
        })
    }

    /// The replicas that lead, by group.
    pub(super) fn leaders(&self) -> Vec<Leader> {
        let mut leaders = Vec::new();
        for (node, machine) in (1..).zip(&self.machines) {
            let views = machine.looked_at().into_iter().flat_map(|(probe, _)| probe.replicas());
            leaders.extend(views.filter(|view| view.leads).map(|view| Leader {
                group: view.group,
                node,
                term: Some(view.vote.0.term),
            }));
        }
        leaders.sort_unstable();
        leaders
    }

    /// Every group must have a leader.
    fn draw_case(&mut self, sickness: Sickness) -> Case {
        let mut candidates = self.leaders();
        candidates.retain(|leader| (leader.group == META_GROUP) == strikes_meta_leader(self.plan.seed));
        let leader = *self.rng.pick(&candidates);
        let mut followers = Vec::new();
        for (node, machine) in (1..).zip(&self.machines) {
            let mut views = machine.looked_at().into_iter().flat_map(|(probe, _)| probe.replicas());
            if node != leader.node && views.any(|view| view.group == leader.group) {
                followers.push(node);
            }
        }
        Case {
            sickness,
            group: leader.group,
            victim: leader.node,
            follower: *self.rng.pick(&followers),
            is_outbound: self.rng.chance(50),
            fixed_leaders: (sickness == Sickness::AllSlow).then(|| self.leaders()),
        }
    }

    fn start_probe(&mut self, case: &Case) -> Result<Probe, Violation> {
        let starting = Probe::start(self.script.probe_options(), case.clone());
        let mut started = self.script.jobs.start(starting);
        for _ in 0..FORM_LIMIT_MS {
            self.step()?;
            if let Ok(probe) = started.try_recv() {
                return probe.map_err(|failure| violated("liveness", failure));
            }
        }
        Err(self.overdue("the probe starts", FORM_LIMIT_MS))
    }

    fn record_case(&mut self, case: &Case, stage: Stage) {
        trace::line(&format!("{stage:?} of {case:?}; {}", self.describe()));
        let name = format!("sick-{}", case.sickness.name());
        self.begun.insert(name.clone(), 1);
        self.script.recorder.fault(history::Fault {
            id: self.last_id,
            name,
            stage,
            targets: case.targets(self.script.nodes()),
            effect: None,
            evidence: String::new(),
        });
    }

    fn make_sick(&mut self, case: &Case) {
        let victim = case.victim as usize;
        let others: Vec<usize> = (1..=self.machines.len()).filter(|node| *node != victim).collect();
        let (sender, receiver) = case.direction();
        let (sender, receiver) = (vec![sender as usize], vec![receiver as usize]);
        let journal = &self.machines[victim - 1].steps;
        let mut cut = |fault| self.links.cut(&self.sim, self.last_id, &fault);
        hide_refusals(true);
        match case.sickness {
            Sickness::HungDisk => journal.set_stall(Duration::MAX),
            Sickness::SlowDisk => journal.set_stall(SLOW_DISK),
            Sickness::StarvedCpu => {
                journal.set_stall(Duration::MAX);
                cut(Fault::Hold(vec![victim], others));
            }
            Sickness::BrokenLink => cut(Fault::Partition(sender, receiver)),
            Sickness::OneWayLink => cut(Fault::OneWay(sender, receiver)),
            Sickness::CutOff => cut(Fault::Partition(vec![victim], others)),
            // Real connections survive a short cut, but turmoil's do not survive a dropped packet.
            Sickness::Flapping => cut(Fault::Hold(vec![victim], others)),
            Sickness::NarrowLink => {
                let bytes_per_s = Some(u64::from(NARROW_BYTES_PER_S));
                for other in others {
                    self.wire(victim, other).bandwidth.set(bytes_per_s);
                    self.wire(other, victim).bandwidth.set(bytes_per_s);
                }
            }
            Sickness::AllSlow => self.set_delays(ALL_SLOW_DISKS, SLOW_LINK_DELAY),
        }
    }

    fn cure(&mut self) {
        self.links.mend(&self.sim, self.last_id);
        self.set_delays(Duration::ZERO, Duration::ZERO);
        self.set_rates(self.plan.rates);
        hide_refusals(false);
    }

    /// Sets what is added to the planned times of all journals, and of all links between nodes.
    fn set_delays(&self, journal: Duration, link: Duration) {
        let least = link + Duration::from_millis(self.plan.latency_ms.0);
        let most = link + Duration::from_millis(self.plan.latency_ms.1);
        for machine in &self.machines {
            machine.steps.set_stall(journal);
            let one = node_name(machine.number);
            for other in (1..machine.number).map(node_name) {
                self.sim.set_link_latency(one.clone(), other.clone(), least);
                self.sim.set_link_max_message_latency(one.clone(), other, most);
            }
        }
    }
}

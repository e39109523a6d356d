//! One simulation: the cluster, its faults, and the checks after every step.

mod disaster;
mod faults;
mod large;
mod operator;
mod sick;
mod upgrade;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use turmoil::Sim;
use weir_jepsen::history::{Mark, StateHash};

use self::disaster::Site;
use self::faults::End;
use crate::alarms::Alarms;
use crate::bandwidth::Rates;
use crate::clock::SimClock;
use crate::damage::SCRUB_INTERVAL;
use crate::disk::SimDisk;
use crate::fault::Fault;
use crate::invariant::{Counts, Invariants, Violation};
use crate::jobs::Jobs;
use crate::journal::Steps;
use crate::judge::{Judged, judge};
use crate::large::watch::Watch;
use crate::links::Links;
use crate::network::node_name;
use crate::node::Machine;
use crate::paced::Wire;
use crate::plan::Plan;
use crate::rng::Rng;
use crate::script::{Phase, Script};
use crate::split::Splits;
use crate::tier::Tier;
use crate::trace;
use crate::upgrade::Program;

/// Length of a simulated step, in milliseconds.
const STEP_MS: u64 = 1;

/// Time limit for the cluster to form, in simulated time.
const FORM_LIMIT_MS: u64 = 60_000;
/// Time limit for the cluster to recover after the last fault.
const HEAL_LIMIT_MS: u64 = 30_000;

/// How long clients continue once the cluster has recovered.
const AFTERGLOW_MS: u64 = 2_000;

/// Time limit for the last operations in flight, for the background work that they cause, and for the final reads.
const END_LIMIT_MS: u64 = 60_000;

/// Pause between convergence and the final reads.
const SETTLE_MS: u64 = 500;

/// The result of a simulation.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// The violated invariant, if any.
    pub violation: Option<String>,
    /// Counters of the checks.
    pub counts: Counts,
    /// Simulated time, in milliseconds.
    pub elapsed_ms: u64,
    /// Number of processes that ended, for any reason.
    pub ends: u64,
    /// Sectors lost in power losses.
    pub lost_sectors: u64,
    /// Number of faults of each kind.
    pub faults: BTreeMap<String, u64>,
    /// Number of the clients' operations.
    pub operations: u64,
    /// Number of successful operations.
    pub succeeded: u64,
    /// The history, as JSON lines.
    pub history: Vec<u8>,
    /// The checkers' verdict.
    pub verdict: String,
    /// The errors that they found.
    pub findings: String,
}

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Process {
    Runs,
    /// It restarts at this time, in milliseconds.
    Down(u64),
}

/// A running simulation.
pub struct World {
    plan: Plan,
    sim: Sim<'static>,
    machines: Vec<Rc<Machine>>,
    processes: Vec<Process>,
    links: Links,
    script: Rc<Script>,
    invariants: Invariants,
    alarms: Alarms,
    tier: Option<Tier>,
    splits: Option<Splits>,
    /// The checks of a seed with large replicas, while its load goes on.
    watch: Option<Watch>,
    /// The clusters of a seed with a disaster.
    sites: Vec<Site>,
    /// The bucket must have all objects that this many of the first nodes need. A node that went back may need deleted ones.
    checked_nodes: usize,
    rng: Rng,
    now_ms: u64,
    /// When the load began.
    load_ms: Option<u64>,
    next_fault: usize,
    next_upgrade: usize,
    /// The faults in progress, by the time of their end and their number.
    ends: BTreeMap<(u64, u64), (End, Fault)>,
    last_id: u64,
    ended: u64,
    begun: BTreeMap<String, u64>,
}

impl World {
    /// The cluster of the plan, at time 0.
    #[must_use]
    pub fn new(plan: Plan, script: Rc<Script>) -> Self {
        let mut sim = network(&plan);
        let invariants = Invariants::new(plan.seed, plan.look_at_one_of);
        let mut tier = plan
            .variant
            .tier
            .then(|| Tier::of(plan.seed, plan.load.as_millis() as u64));
        let splits = (plan.variant.splits).then(|| Splits::of(plan.seed, plan.cluster.groups));
        let mut alarms = Alarms::default();
        if let Some(tier) = &mut tier {
            // Its bucket fails.
            alarms.expect_errors();
            if plan.variant.disaster.is_some() {
                tier.expect_disaster();
            }
        }
        let mut machines = Vec::new();
        for number in 1..=plan.cluster.nodes {
            let machine = Rc::new(machine(&plan, number, &invariants, tier.as_ref(), splits.as_ref()));
            let (host, cluster) = (Rc::clone(&machine), plan.cluster.clone());
            sim.host(node_name(number), move || {
                crate::node::run(Rc::clone(&host), cluster.clone())
            });
            machines.push(machine);
        }
        let clients = Rc::clone(&script);
        sim.host(CLIENTS, move || crate::script::run(Rc::clone(&clients)));
        Self {
            sim,
            processes: vec![Process::Runs; machines.len()],
            links: Links::new(plan.cluster.nodes),
            machines,
            script,
            invariants,
            alarms,
            tier,
            splits,
            watch: None,
            sites: Vec::new(),
            checked_nodes: plan.cluster.nodes,
            rng: Rng::of(plan.seed, "world"),
            now_ms: 0,
            load_ms: None,
            next_fault: 0,
            next_upgrade: 0,
            ends: BTreeMap::new(),
            last_id: 0,
            ended: 0,
            begun: BTreeMap::new(),
            plan,
        }
    }

    /// Lets every disk report syncs that it did not do.
    pub fn plant_lying_disks(&self) {
        self.machines.iter().for_each(|machine| machine.disk.lie());
    }

    /// Runs the simulation to its end.
    pub fn run(mut self) -> Outcome {
        self.set_rates(self.plan.rates);
        let ended = match self.plan.variant.disaster {
            Some(disaster) => self.disaster(disaster),
            None => self.phases(),
        };
        let mut violation = ended.err().map(|violation| violation.to_string());
        if let Err(error) = self.script.recorder.finish() {
            violation.get_or_insert(format!("the history cannot be written: {error}"));
        }
        let history = self.script.history();
        let judged = match &violation {
            None if self.sites.is_empty() => judge(&history),
            None => {
                let (operations, succeeded) = self.count_writes();
                Judged {
                    verdict: "valid".to_owned(),
                    operations,
                    succeeded,
                    ..Judged::default()
                }
            }
            Some(_) => Judged {
                verdict: "cut off".to_owned(),
                ..Judged::default()
            },
        };
        let violation = violation.or(judged.violation);
        if let Some(violation) = &violation {
            trace::line(&format!("VIOLATION {violation}"));
        }
        if self.splits.is_some() {
            let splits = self.groups() - self.plan.cluster.groups;
            self.begun.insert("splits".to_owned(), splits);
        }
        self.begun.append(&mut crate::alarms::take_reactions());
        Outcome {
            violation,
            counts: self.invariants.counts(),
            elapsed_ms: self.now_ms,
            ends: self.ended,
            faults: self.begun,
            lost_sectors: self
                .machines
                .iter()
                .map(|machine| machine.disk.counters().lost_sectors)
                .sum(),
            operations: judged.operations,
            succeeded: judged.succeeded,
            history,
            verdict: judged.verdict,
            findings: judged.findings,
        }
    }

    fn phases(&mut self) -> Result<(), Violation> {
        self.until("the cluster forms", FORM_LIMIT_MS, |world| {
            world.script.phase() == Phase::Load
        })?;
        self.load_ms = Some(self.now_ms);
        trace::line("the load begins");
        let load = self.plan.load.as_millis() as u64;
        let end = self.now_ms + load;
        while self.now_ms < end {
            self.faults()?;
            self.upgrades();
            self.step()?;
        }
        if let Some(sickness) = self.plan.sickness() {
            self.sickness(sickness)?;
        }
        if let Some(case) = self.plan.variant.large {
            self.large(case)?;
        }
        self.heal()?;
        trace::line("healed");
        self.script.recorder.mark(Mark::Healed);
        self.script.set_phase(Phase::Heal);
        self.end_damage()?;
        self.until("all nodes take writes again", HEAL_LIMIT_MS, |world| {
            world.script.phase() == Phase::Glow && world.is_led()
        })?;
        self.end_upgrade()?;
        self.until("splits end by themselves", END_LIMIT_MS, |world| {
            (world.splits.as_ref()).is_none_or(|splits| splits.have_ended(&world.machines))
        })?;
        if self.splits.is_some() {
            self.script.recorder.mark(Mark::SplitsEnded);
        }
        self.pass(AFTERGLOW_MS)?;
        self.script.set_phase(Phase::Stop);
        self.until("the last operations end", END_LIMIT_MS, |world| {
            world.script.phase() == Phase::Level
        })?;
        self.until("all is well again", HEAL_LIMIT_MS, |world| world.is_well())?;
        trace::line("converged");
        self.script.recorder.mark(Mark::Converged);
        self.pass(SETTLE_MS)?;
        self.script.set_phase(Phase::End);
        self.until("the last reads end", 2 * END_LIMIT_MS, |world| {
            world.script.phase() == Phase::Done
        })?;
        self.end_tier()?;
        self.until("replicas are level", HEAL_LIMIT_MS, |world| world.is_well())?;
        self.invariants.check_states(&self.machines)?;
        self.record_states();
        Ok(())
    }

    /// Waits until scrubs have found all damage, and no replica is left to repair or to replace.
    fn end_damage(&mut self) -> Result<(), Violation> {
        if !self.plan.variant.damage {
            return Ok(());
        }
        let nodes = Vec::from_iter(1..=self.machines.len());
        self.await_settled(&nodes)?;
        self.pass(2 * SCRUB_INTERVAL.as_millis() as u64)?;
        self.await_settled(&nodes)
    }

    /// Restarts all nodes, as new leaders look for orphans. Then nothing that is dead may stay in the bucket.
    fn end_tier(&mut self) -> Result<(), Violation> {
        if self.tier.is_none() {
            return Ok(());
        }
        (0..self.machines.len()).for_each(|at| self.end(at, false));
        self.until("dead objects and orphans are deleted", END_LIMIT_MS, |world| {
            world.is_led() && world.tier.as_ref().is_some_and(|tier| tier.is_tidy(&world.machines))
        })
    }

    /// Sets the bandwidths of all disks, and of all links between nodes.
    fn set_rates(&self, rates: Rates) {
        for machine in &self.machines {
            machine.steps.set_bandwidth(rates.disk);
            for other in &self.machines {
                self.wire(machine.number, other.number).bandwidth.set(rates.link);
            }
        }
    }

    fn wire(&self, sender: usize, receiver: usize) -> Arc<Wire> {
        Wire::between(self.sim.lookup(node_name(sender)), self.sim.lookup(node_name(receiver)))
    }

    fn pass(&mut self, time_ms: u64) -> Result<(), Violation> {
        for _ in 0..time_ms {
            self.step()?;
        }
        Ok(())
    }

    /// Records the replicas' state hashes, for the checker.
    fn record_states(&self) {
        for machine in &self.machines {
            let Some((probe, _)) = machine.looked_at() else {
                continue;
            };
            for view in probe.replicas() {
                // `check_states` has just proved that the states can be read.
                if let Ok((applied, hash)) = probe.state_hash(view.group) {
                    let hash = StateHash {
                        group: view.group,
                        applied,
                        hash: format!("{hash:032x}"),
                    };
                    let node = u32::try_from(machine.number).unwrap_or(u32::MAX);
                    self.script.recorder.state_hash(node, hash);
                }
            }
        }
    }

    fn until(&mut self, what: &'static str, limit_ms: u64, done: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let end = self.now_ms + limit_ms;
        while !done(self) {
            if self.now_ms >= end {
                return Err(self.overdue(what, limit_ms));
            }
            self.step()?;
        }
        Ok(())
    }

    fn overdue(&self, what: &str, limit_ms: u64) -> Violation {
        Violation {
            invariant: "liveness",
            seen: format!("{what}: not within {limit_ms} ms; {}", self.describe()),
        }
    }

    /// Simulates one step, and runs all checks.
    fn step(&mut self) -> Result<(), Violation> {
        self.now_ms += STEP_MS;
        trace::at(self.now_ms);
        self.script.set_now(self.now_ms);
        if let Err(error) = self.sim.step() {
            let seen = error.to_string();
            return Err(Violation {
                invariant: "the simulation goes on",
                seen,
            });
        }
        if let Some(panic) = crate::panics::take() {
            return Err(Violation {
                invariant: "nothing panics",
                seen: panic,
            });
        }
        self.ended_processes()?;
        if self.tier.as_ref().is_some_and(Tier::has_lied) {
            self.alarms.expect_lost_objects();
        }
        self.alarms.check(&self.machines)?;
        self.begin_again();
        self.end_faults();
        match self.plan.variant.disaster {
            Some(_) => self.note_progress(),
            None => self.invariants.check(&self.machines)?,
        }
        if let Some(tier) = &mut self.tier {
            tier.check(self.now_ms, &self.machines[..self.checked_nodes])?;
        }
        if let Some(watch) = &mut self.watch {
            watch.check()?;
        }
        if self.now_ms.is_multiple_of(1000) {
            trace::line("tick");
        }
        Ok(())
    }

    /// Takes down processes that ended by themselves, and machines that stopped.
    fn ended_processes(&mut self) -> Result<(), Violation> {
        for at in 0..self.machines.len() {
            let machine = Rc::clone(&self.machines[at]);
            let has_stopped = machine.disk.has_stopped();
            let ended = machine.ended.borrow_mut().take();
            if has_stopped {
                self.end(at, true);
                continue;
            }
            let Some(reason) = ended else {
                continue;
            };
            if !self.is_allowed(at, &reason) {
                return Err(Violation {
                    invariant: "processes end for a reason",
                    seen: format!("n{}: {reason}", at + 1),
                });
            }
            // Ending the process drops its state, which may write to the disk.
            let has_failed = machine.disk.has_failed();
            self.invariants.before_end(&machine);
            self.sim.crash(node_name(at + 1));
            // A failed disk may have lost data that it accepted. Its page cache is not trusted, so the machine reboots.
            self.end(at, has_failed);
        }
        Ok(())
    }

    /// Whether the injected faults justify this end of a process.
    fn is_allowed(&self, at: usize, reason: &str) -> bool {
        let counters = self.machines[at].disk.counters();
        // The node got the old program back while the cluster version rose.
        let is_too_old = self.machines[at].program.get().may_be_too_old() && reason.contains("a newer Weir");
        let is_expected = reason == "asked to" || self.alarms.is_removal(reason);
        // A damaged node rejoins with new files. Without space for them it says so, and tries again at its next start.
        let lacks_space = reason.contains("no storage space") || reason.contains("no space for the first segment");
        let cannot_rejoin = self.plan.variant.damage && reason.starts_with("it does not open") && lacks_space;
        is_too_old || is_expected || cannot_rejoin || counters.failed_syncs > 0
    }

    /// Ends a process, or cuts the power of a machine.
    fn end(&mut self, at: usize, loses_power: bool) {
        if matches!(self.processes[at], Process::Down(_)) {
            return;
        }
        let machine = Rc::clone(&self.machines[at]);
        self.invariants.before_end(&machine);
        machine.disk.kill();
        if loses_power && self.rng.chance(50) {
            // The other hosts do not notice that the connections are gone.
            self.links.silence(&self.sim, at + 1);
        }
        self.sim.crash(node_name(at + 1));
        machine.node.borrow_mut().take();
        machine.ended.borrow_mut().take();
        if loses_power {
            machine.disk.lose_power();
        }
        self.links.apply_all(&self.sim);
        self.ended += 1;
        let down = self.rng.between(20, 2500);
        self.processes[at] = Process::Down(self.now_ms + down);
        trace::line(&format!("n{} is down for {down} ms, power lost: {loses_power}", at + 1));
    }

    fn begin_again(&mut self) {
        for at in 0..self.processes.len() {
            if let Process::Down(until) = self.processes[at]
                && until <= self.now_ms
            {
                self.processes[at] = Process::Runs;
                trace::line(&format!("n{} begins again", at + 1));
                self.sim.bounce(node_name(at + 1));
            }
        }
    }

    /// The most groups that any node knows.
    fn groups(&self) -> u64 {
        let probes = self.machines.iter().filter_map(|machine| machine.looked_at());
        let known = probes.map(|(probe, _)| probe.meta_state().groups().len() as u64);
        known.fold(self.plan.cluster.groups, u64::max)
    }

    /// Whether every node is running and every group has a leader.
    fn is_led(&self) -> bool {
        let mut led = BTreeMap::new();
        for machine in &self.machines {
            let Some((probe, _)) = machine.looked_at() else {
                return false;
            };
            for view in probe.replicas() {
                *led.entry(view.group).or_insert(false) |= view.leads;
            }
        }
        led.len() as u64 == self.groups() + 1 && led.values().all(|led| *led)
    }

    /// Whether every node is running, and all replicas have applied the same entries.
    fn is_well(&self) -> bool {
        let mut applied: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        let mut leaders: BTreeMap<u64, u64> = BTreeMap::new();
        for machine in &self.machines {
            let Some((probe, _)) = machine.looked_at() else {
                return false;
            };
            for view in probe.replicas() {
                applied
                    .entry(view.group)
                    .or_default()
                    .push(view.applied.map_or(0, |id| id.index));
                *leaders.entry(view.group).or_default() += u64::from(view.leads);
            }
        }
        let copies = self.plan.cluster.nodes.min(3);
        let is_level = |(group, indices): (&u64, &Vec<u64>)| {
            (*group == 0 || indices.len() == copies) && indices.iter().all(|index| *index == indices[0])
        };
        applied.len() as u64 == self.groups() + 1
            && applied.iter().all(is_level)
            && leaders.values().all(|leaders| *leaders == 1)
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for (machine, process) in self.machines.iter().zip(&self.processes) {
            let views = machine.looked_at().map(|(probe, _)| probe.replicas());
            text.push_str(&format!("n{} {process:?} ", machine.number));
            for view in views.unwrap_or_default() {
                let applied = view.applied.map_or(0, |id| id.index);
                text.push_str(&format!(
                    "[g{} r{} at {applied}{}]",
                    view.group,
                    view.replica,
                    if view.leads { " leads" } else { "" }
                ));
            }
            if let Some((probe, _)) = machine.looked_at().filter(|_| self.splits.is_some()) {
                text.push_str(&format!(" {:?}", probe.meta_state().splits()));
            }
            text.push_str("; ");
        }
        text
    }
}

/// The host of the clients.
pub const CLIENTS: &str = "clients";

/// The network of a plan, without hosts.
pub(crate) fn network(plan: &Plan) -> Sim<'static> {
    let mut builder = turmoil::Builder::new();
    builder
        .rng_seed(Rng::of(plan.seed, "network").draw())
        .epoch(std::time::SystemTime::UNIX_EPOCH)
        .simulation_duration(Duration::from_secs(24 * 3600))
        .tick_duration(Duration::from_millis(STEP_MS))
        .min_message_latency(Duration::from_millis(plan.latency_ms.0))
        .max_message_latency(Duration::from_millis(plan.latency_ms.1))
        .tcp_capacity(1 << 16)
        .enable_random_order();
    builder.build()
}

pub(crate) fn machine(
    plan: &Plan,
    number: usize,
    invariants: &Invariants,
    tier: Option<&Tier>,
    splits: Option<&Splits>,
) -> Machine {
    let disk =
        SimDisk::new(number as u64, Rng::of(plan.seed, "disk").draw() ^ number as u64).traced(crate::trace::hash);
    disk.set_capacity(plan.cluster.disk_bytes);
    // The machines of a copy follow those of its original.
    let at = (number - 1) % plan.cluster.nodes;
    let clock = SimClock::default();
    clock.set_skew(plan.skews_ms[at]);
    let rng = Rng::new(Rng::of(plan.seed, "journal").draw() ^ number as u64);
    let steps = Steps::new(number, plan.journal.clone(), rng, disk.clone(), invariants.durable());
    Machine {
        number,
        disk,
        clock,
        steps: Arc::new(steps),
        node: RefCell::new(None),
        ended: RefCell::new(None),
        why_not_ready: RefCell::new(None),
        stop: Notify::new(),
        program: Cell::new(
            plan.upgrade
                .as_ref()
                .map_or(Program::Current, |upgrade| upgrade.programs[at]),
        ),
        order: RefCell::new(None),
        ordered: Notify::new(),
        poster: Arc::default(),
        starts_ms: Cell::new(plan.starts_ms[at]),
        tier: tier.map(|tier| tier.options(number)),
        goal: splits.map(Splits::goal).unwrap_or_default(),
        jobs: Jobs::default(),
    }
}

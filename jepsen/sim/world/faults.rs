//! Begins and ends the faults of a plan.

use std::time::Duration;

use weir_jepsen::history::{self, Stage};

use super::{Process, STEP_MS, World};
use crate::fault::Fault;
use crate::invariant::Violation;
use crate::node::Order;
use crate::tier::Tier;
use crate::upgrade::Program;
use crate::{trace, window};

/// How to undo a fault.
#[derive(Debug, Clone)]
pub(super) enum End {
    Cut(u64),
    Latency,
    Capacity(usize),
    Quota(usize),
    SlowDisk(usize),
    SyncFails(usize),
}

impl World {
    /// Begins the faults that are due.
    pub(super) fn faults(&mut self) -> Result<(), Violation> {
        let since = self.now_ms - self.load_ms.unwrap_or(self.now_ms);
        while let Some(timed) = self
            .plan
            .faults
            .get(self.next_fault)
            .filter(|timed| timed.at_ms <= since)
            .cloned()
        {
            self.next_fault += 1;
            trace::line(&format!("fault {:?} for {} ms", timed.fault, timed.lasts_ms));
            *self.begun.entry(timed.fault.name().to_owned()).or_default() += 1;
            self.begin(&timed.fault, timed.lasts_ms);
        }
        if let Some((at, name)) = window::look(&mut self.plan.ambushes, since, &self.machines) {
            trace::line(&format!("fault {name} on n{}", at + 1));
            *self.begun.entry(name.to_owned()).or_default() += 1;
            self.begin(&Fault::Kill(vec![at + 1]), 0);
        }
        if let Some((fault, name)) =
            (self.tier.as_mut()).and_then(|tier| tier.look(since, &self.machines, self.plan.latency_ms.1))
        {
            trace::line(&format!("fault {fault:?} in {name}"));
            *self.begun.entry(name.to_owned()).or_default() += 1;
            self.begin(&fault, 4 * self.plan.cluster.election_timeout.as_millis() as u64);
        }
        if let Some((fault, name)) =
            (self.splits.as_mut()).and_then(|splits| splits.look(since, &self.machines, self.plan.latency_ms.1))
        {
            trace::line(&format!("fault {fault:?} in {name}"));
            *self.begun.entry(name.to_owned()).or_default() += 1;
            if let Some(fault) = fault {
                self.begin(&fault, 2 * self.plan.cluster.election_timeout.as_millis() as u64);
            }
        }
        Ok(())
    }

    /// Records the begin or the end of a fault.
    fn record(&self, id: u64, fault: &Fault, stage: Stage) {
        self.script.recorder.fault(history::Fault {
            id,
            name: fault.name().to_owned(),
            stage,
            targets: fault.targets(),
            effect: None,
            evidence: String::new(),
        });
    }

    pub(super) fn begin(&mut self, fault: &Fault, lasts_ms: u64) {
        self.alarms.note_fault(fault);
        self.last_id += 1;
        let id = self.last_id;
        self.record(id, fault, Stage::Begin);
        let end = match self.strike(id, fault) {
            Some(end) => end,
            None => return self.record(id, fault, Stage::End),
        };
        self.ends.insert((self.now_ms + lasts_ms, id), (end, fault.clone()));
    }

    /// Injects a fault. Returns how to undo it, unless it is instantaneous.
    fn strike(&mut self, id: u64, fault: &Fault) -> Option<End> {
        match fault {
            Fault::Kill(nodes) => {
                nodes.iter().for_each(|node| self.end(node - 1, false));
                None
            }
            Fault::PowerLoss(nodes, changes) => {
                for node in nodes {
                    match changes {
                        0 => self.end(node - 1, true),
                        changes => self.machines[node - 1].disk.set_fuse(Some(*changes)),
                    }
                }
                None
            }
            Fault::Restart(node) => {
                self.machines[node - 1].stop.notify_waiters();
                None
            }
            Fault::Partition(..) | Fault::OneWay(..) | Fault::Hold(..) | Fault::Unreachable(_) => {
                self.links.cut(&self.sim, id, fault);
                Some(End::Cut(id))
            }
            Fault::Latency(most_ms) => {
                self.sim.set_max_message_latency(Duration::from_millis(*most_ms));
                Some(End::Latency)
            }
            Fault::SyncFails(node, syncs) => {
                self.machines[node - 1].disk.set_sync_fuse(Some(*syncs));
                Some(End::SyncFails(*node))
            }
            Fault::Full(node, bytes) => {
                let disk = &self.machines[node - 1].disk;
                disk.set_capacity(disk.used() + bytes);
                Some(End::Capacity(*node))
            }
            Fault::Quota(node) => {
                let disk = &self.machines[node - 1].disk;
                disk.set_quota(disk.used());
                Some(End::Quota(*node))
            }
            Fault::Damage {
                node,
                damage,
                is_killed,
            } => {
                if *is_killed {
                    self.end(node - 1, false);
                }
                damage.strike(&self.machines[node - 1].disk, &mut self.rng);
                None
            }
            Fault::SlowDisk(node, sync_ms) => {
                self.machines[node - 1].steps.set_sync_ms(Some(*sync_ms));
                Some(End::SlowDisk(*node))
            }
            Fault::Clock(node, skew_ms) => {
                self.machines[node - 1].clock.set_skew(*skew_ms);
                None
            }
            Fault::Alone {
                node,
                restarts,
                time_ms,
            } => {
                for at in 0..self.machines.len() {
                    let is_other = at + 1 != *node;
                    if is_other || *restarts {
                        self.end(at, false);
                        let down_ms = if is_other { *time_ms } else { STEP_MS };
                        self.processes[at] = Process::Down(self.now_ms + down_ms);
                    }
                }
                None
            }
            Fault::Transfer(group, node) => {
                self.machines[node - 1].ask(Order::Lead(*group, *node as u64));
                None
            }
        }
    }

    pub(super) fn end_faults(&mut self) {
        while let Some(entry) = self.ends.first_entry().filter(|entry| entry.key().0 <= self.now_ms) {
            let ((_, id), (end, fault)) = entry.remove_entry();
            self.undo(id, &end, &fault);
        }
    }

    fn undo(&mut self, id: u64, end: &End, fault: &Fault) {
        self.record(id, fault, Stage::End);
        trace::line(&format!("end of {end:?}"));
        match end {
            End::Cut(id) => self.links.mend(&self.sim, *id),
            End::Latency => self
                .sim
                .set_max_message_latency(Duration::from_millis(self.plan.latency_ms.1)),
            End::Capacity(node) => self.machines[node - 1].disk.set_capacity(self.plan.cluster.disk_bytes),
            End::Quota(node) => self.machines[node - 1].disk.set_quota(u64::MAX),
            End::SlowDisk(node) => self.machines[node - 1].steps.set_sync_ms(None),
            End::SyncFails(node) => self.machines[node - 1].disk.set_sync_fuse(None),
        }
    }

    /// Ends every fault, and restarts stopped nodes.
    pub(super) fn heal(&mut self) -> Result<(), Violation> {
        let troubles = self.tier.iter_mut().flat_map(Tier::heal);
        self.begun
            .extend(troubles.map(|(name, count)| (name.to_owned(), count)));
        for ((_, id), (end, fault)) in std::mem::take(&mut self.ends) {
            self.undo(id, &end, &fault);
        }
        for at in 0..self.machines.len() {
            self.replace(at, Program::Current);
            let machine = &self.machines[at];
            machine.disk.set_fuse(None);
            machine.clock.set_skew(0);
            if let Process::Down(until) = &mut self.processes[at] {
                *until = (*until).min(self.now_ms + 1);
            }
        }
        self.step()
    }
}

//! Runs the checks of a seed with large replicas, while its load goes on.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use super::ballast::Ballast;
use super::readiness::Readiness;
use super::sample::{Sample, latest_state};
use super::traffic::Traffic;
pub(crate) use super::traffic::Transfer;
use super::{Event, LOAD_BYTES_PER_S, RESERVE_BYTES};
use crate::invariant::{Checked, violated};
use crate::node::Machine;
use crate::paced::Wire;
use crate::trace::{self, now_ms};

/// The time between two checks.
const INTERVAL_MS: u64 = 50;

/// How often the trace shows the disks.
const DISK_TRACE_MS: u64 = 5_000;

/// The checks, from the moment at which a node has left.
pub(crate) struct Watch {
    machines: Vec<Rc<Machine>>,
    ballast: Rc<Ballast>,
    readiness: Readiness,
    traffic: Traffic,
    /// What the last check saw.
    sample: Sample,
    began_ms: u64,
    acknowledged_before_bytes: u64,
}

impl Watch {
    /// `wires` has the links by sender and receiver.
    pub(crate) fn new(
        machines: &[Rc<Machine>],
        wires: BTreeMap<(usize, usize), Arc<Wire>>,
        ballast: &Rc<Ballast>,
        absent: usize,
    ) -> Self {
        let sample = Sample::of(machines);
        Self {
            machines: machines.to_vec(),
            ballast: Rc::clone(ballast),
            readiness: Readiness::new(absent, sample.clone()),
            traffic: Traffic::new(now_ms(), wires, &latest_state(machines), ballast),
            sample,
            began_ms: now_ms(),
            acknowledged_before_bytes: ballast.acknowledged_bytes(),
        }
    }

    /// Allows a copy for each replica that a node has already.
    pub(crate) fn expect_copies(&mut self, node: usize) {
        self.traffic.expect_copies(&latest_state(&self.machines), node);
    }

    /// Notes that the absent node, or its replacement, starts.
    pub(crate) fn note_return(&mut self) {
        self.readiness.note_return(self.sample.clone());
    }

    pub(crate) fn note_event(&mut self, event: Event) {
        if event.may_restart_copy() {
            self.traffic.expect_restart();
        }
    }

    /// Notes that a node is down or cut off until `ends_ms`.
    pub(crate) fn note_outage(&mut self, node: usize, ends_ms: u64) {
        self.readiness.note_fault(node, ends_ms);
        self.traffic.expect_broken_connections();
    }

    /// A copy that is more than half done.
    pub(crate) fn advanced_transfer(&self) -> Option<Transfer> {
        self.traffic.advanced_transfer()
    }

    /// Whether all nodes are ready, and all groups have their voters.
    pub(crate) fn is_whole(&self) -> bool {
        self.sample.are_all_ready() && self.readiness.is_whole(&self.sample)
    }

    pub(crate) fn check(&mut self) -> Checked {
        if !now_ms().is_multiple_of(INTERVAL_MS) {
            return Ok(());
        }
        if now_ms().is_multiple_of(DISK_TRACE_MS) {
            let disks = self.machines.iter().map(|machine| &machine.disk);
            let disks = Vec::from_iter(disks.map(|disk| (disk.counters().transferred_bytes, disk.free())));
            trace::line(&format!("bytes transferred and free: {disks:?}"));
        }
        let sample = Sample::of(&self.machines);
        if sample.unready != self.sample.unready {
            trace::line(&format!("unready: {:?}", sample.unready));
        }
        self.sample = sample;
        self.ballast.direct(self.sample.ready_nodes());
        self.check_room()?;
        self.readiness.check(now_ms(), &self.sample)?;
        self.traffic
            .check(now_ms(), &latest_state(&self.machines), &self.ballast)
    }

    /// Every disk has room for the load, so only a copy can use it up.
    fn check_room(&self) -> Checked {
        const INVARIANT: &str = "a copy leaves room for appends";
        if let Some(request) = self.ballast.refusal() {
            return Err(violated(INVARIANT, format!("{request} got 507")));
        }
        for machine in &self.machines {
            let free_bytes = machine.disk.free();
            if free_bytes < RESERVE_BYTES {
                let seen = format!("n{} has only {free_bytes} bytes free", machine.number);
                return Err(violated(INVARIANT, seen));
            }
        }
        Ok(())
    }

    /// Checks that replicas have not caught up only because the load had stalled.
    pub(crate) fn finish(self) -> Checked {
        trace::line(&self.traffic.describe(now_ms(), &self.ballast));
        let offered_bytes = (now_ms() - self.began_ms) * LOAD_BYTES_PER_S / 1000;
        let acknowledged_bytes = self.ballast.acknowledged_bytes() - self.acknowledged_before_bytes;
        if acknowledged_bytes < offered_bytes * 2 / 3 {
            let seen = format!("{acknowledged_bytes} of {offered_bytes} bytes were acknowledged");
            return Err(violated("appends go on during a copy", seen));
        }
        Ok(())
    }
}

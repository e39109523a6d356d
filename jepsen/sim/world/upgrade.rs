//! Executes the rolling upgrade of a plan.

use std::collections::BTreeSet;

use weir_cluster::Versions;

use super::{HEAL_LIMIT_MS, World};
use crate::invariant::Violation;
use crate::node::Order;
use crate::trace;
use crate::upgrade::{Program, Step};

impl World {
    /// Executes the steps of the rolling upgrade that are due.
    pub(super) fn upgrades(&mut self) {
        let since = self.now_ms - self.load_ms.unwrap_or(self.now_ms);
        let steps = self.plan.upgrade.as_ref().map_or(&[][..], |upgrade| &upgrade.steps);
        let due: Vec<Step> = steps[self.next_upgrade..]
            .iter()
            .take_while(|(at_ms, _)| *at_ms <= since)
            .map(|(_, step)| *step)
            .collect();
        self.next_upgrade += due.len();
        for step in due {
            trace::line(&format!("upgrade {step:?}"));
            match step {
                Step::Raise(node) => self.machines[node - 1].ask(Order::Raise),
                // An operator never downgrades a node once the cluster no longer supports the old program.
                Step::Replace(_, program) if self.versions().last() > Some(&program.versions().newest) => {}
                Step::Replace(node, program) => {
                    if program.may_be_too_old() {
                        // The version may rise before the old program has started, which is then refused.
                        self.alarms.expect_errors();
                    }
                    self.replace(node - 1, program);
                }
            }
        }
    }

    pub(super) fn replace(&self, at: usize, program: Program) {
        let machine = &self.machines[at];
        if machine.program.replace(program) != program {
            machine.stop.notify_waiters();
        }
    }

    /// All versions in force: the cluster's on each node, and each replica's.
    fn versions(&self) -> BTreeSet<u32> {
        let probes = self.machines.iter().filter_map(|machine| machine.looked_at());
        probes.flat_map(|(probe, _)| probe.versions()).collect()
    }

    /// Completes a rolling upgrade: the version must rise everywhere.
    pub(super) fn end_upgrade(&mut self) -> Result<(), Violation> {
        if self.plan.upgrade.is_none() {
            return Ok(());
        }
        for _ in 0..HEAL_LIMIT_MS / 1000 {
            self.machines[0].ask(Order::Raise);
            self.pass(1000)?;
            if self.versions() == BTreeSet::from([Versions::KNOWN.newest]) {
                return Ok(());
            }
        }
        Err(Violation {
            invariant: "the cluster version rises",
            seen: format!("versions {:?}; {}", self.versions(), self.describe()),
        })
    }
}
